package cli

import (
	"time"

	"github.com/spf13/pflag"

	"postrider/internal/record"
	"postrider/node"
)

func ingressFlags(f *pflag.FlagSet, m *node.Messaging) {
	f.StringArrayVar(&m.Public, "public", nil, "take inputs from anybody for `AGENT`, on its topic …/agents/AGENT/inbox; may be repeated")
	f.StringArray("subscribe", nil, "take what comes on other topics, `FILTER=AGENT[/RUN]`; {1} in RUN is level 1 of the topic, the first is {0}; may be repeated")
}

func receiptTimeoutFlag(f *pflag.FlagSet, d *time.Duration) {
	f.DurationVar(d, "receipt-timeout", node.Defaults().Messaging.ReceiptTimeout, "after how long commands are shown as unreceipted whose receiver has not said what became of them, `DURATION`")
}

// onPoisonFlag is --on-poison.
func onPoisonFlag(f *pflag.FlagSet) {
	f.String("on-poison", "dead-letter", "`WHAT` becomes of a record that makes the broker hang up each time: dead-letter, or hold it and what comes after it in its run")
}

// parseMessaging reads --subscribe and --on-poison into m.
func parseMessaging(f *pflag.FlagSet, m *node.Messaging) (err error) {
	for _, s := range f.Lookup("subscribe").Value.(pflag.SliceValue).GetSlice() {
		rule, err := record.ParseRule(s)
		if err != nil {
			return usagef("--subscribe: %w", err)
		}
		m.Subscriptions = append(m.Subscriptions, node.Subscription(rule))
	}
	m.HoldPoison, err = holdPoison(f)
	return err
}

func holdPoison(f *pflag.FlagSet) (bool, error) {
	switch what := f.Lookup("on-poison").Value.String(); what {
	case "hold":
		return true, nil
	case "dead-letter":
		return false, nil
	default:
		return false, usagef("--on-poison: %q is not dead-letter or hold", what)
	}
}

// checkRecipients refuses agents that no input could ever reach.
func checkRecipients(m node.Messaging, hosted func(agent string) bool) error {
	agents := m.Public
	for _, r := range m.Subscriptions {
		agents = append(agents[:len(agents):len(agents)], r.Agent)
	}
	for i, a := range agents {
		flag := "--public"
		if i >= len(m.Public) {
			flag = "--subscribe"
		}
		if !hosted(a) {
			return withHint(usagef("%s: agent %s is neither hosted here nor has a route", flag, a),
				"--agent %[1]s=KIND:SPEC hosts it, --route %[1]s=NODE has its inputs handed over", a)
		}
	}
	return nil
}
