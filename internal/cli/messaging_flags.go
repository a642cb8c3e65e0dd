package cli

import (
	"strconv"
	"time"

	"github.com/spf13/pflag"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/node"
)

func ingressFlags(f *pflag.FlagSet, m *node.Messaging) {
	f.StringArrayVar(&m.Public, "public", nil, "accept inputs for `AGENT` from any MQTT client on the topic .../agents/AGENT/inbox; may be repeated")
	f.StringArray("subscribe", nil,
		"turn messages on other topics into inputs, as `FILTER=AGENT[/RUN]`; {n} in RUN is level n of the topic, counted from 0, "+
			"and {n...} is the topic from that level on; may be repeated")
	f.StringArrayVar(&m.Ignore, "ignore", nil,
		"exclude the topics that match `FILTER` from --subscribe, and discard their messages; may be repeated; "+
			"not read from the environment")
	setFlagGroup(f, groupMessaging, "public", "subscribe", "ignore")
}

func receiptTimeoutFlag(f *pflag.FlagSet, d *time.Duration) {
	f.DurationVar(d, "receipt-timeout", node.Defaults().Messaging.ReceiptTimeout,
		"report a command as unreceipted after `DURATION` without a receipt from the receiving node")
	setFlagGroup(f, groupMessaging, "receipt-timeout")
}

func batchFlag(f *pflag.FlagSet, d *time.Duration) {
	f.DurationVar(d, "batch", 0,
		"ship a run's events in compressed batches, for which they wait at most `DURATION`, up to 1h; "+
			"upgrade the folds first (default: 0, no batches)")
	setFlagGroup(f, groupBroker, "batch")
}

func checkBatch(f *pflag.FlagSet, d time.Duration) error {
	switch {
	case d < 0:
		return cmdkit.Usagef("--batch: must not be negative")
	case d > node.MaxBatch:
		return cmdkit.Usagef("--batch: %s is above the maximum of 1h", f.Lookup("batch").Value)
	}
	return nil
}

// onPoisonFlag defines --on-poison. holdPoison reads its value.
func onPoisonFlag(f *pflag.FlagSet) {
	f.String("on-poison", "dead-letter",
		"`ACTION` for a record that repeatedly makes the broker disconnect: dead-letter, or hold the record and the later records of its run")
	setFlagGroup(f, groupBroker, "on-poison")
}

// parseMessaging reads --subscribe and --on-poison into m, and checks --ignore.
func parseMessaging(f *pflag.FlagSet, m *node.Messaging) (err error) {
	if err := parseSubscriptions(f, m); err != nil {
		return err
	}
	for _, filter := range m.Ignore {
		if err := record.CheckFilter(filter); err != nil {
			return cmdkit.Usagef("--ignore: filter %w", err)
		}
	}

	m.HoldPoison, err = holdPoison(f)
	return err
}

func parseSubscriptions(f *pflag.FlagSet, m *node.Messaging) error {
	for _, s := range f.Lookup("subscribe").Value.(pflag.SliceValue).GetSlice() {
		rule, err := ingress.ParseRule(s)
		if err != nil {
			return cmdkit.Usagef("--subscribe: %w", err)
		}
		m.Subscriptions = append(m.Subscriptions, node.Subscription(rule))
	}
	return nil
}

func holdPoison(f *pflag.FlagSet) (bool, error) {
	switch what := f.Lookup("on-poison").Value.String(); what {
	case "hold":
		return true, nil
	case "dead-letter":
		return false, nil
	default:
		return false, cmdkit.Usagef("--on-poison: %q is not dead-letter or hold", what)
	}
}

// checkRecipients rejects a --public or --subscribe whose agent is not hosted and has no route, since no input could reach it.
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
			return cmdkit.WithHint(cmdkit.Usagef("%s: agent %s is not hosted here and has no route", flag, a),
				"host it with --agent %[1]s=KIND:SPEC, or route its inputs to another node with --route %[1]s=NODE", a)
		}
	}
	return nil
}

func topicRootFlag(f *pflag.FlagSet, root *string) {
	f.StringVar(root, "topic-root", record.DefaultRoot, "root `TOPIC` that prefixes Postrider's topics; nodes and folds must use the same one")
	setFlagGroup(f, groupBroker, "topic-root")
}

// legacyTopicsFlag defines --legacy-topics, which is true by default, and stores its inverse in off.
func legacyTopicsFlag(f *pflag.FlagSet, off *bool) {
	f.VarPF((*invertedBool)(off), "legacy-topics", "",
		"also use the topics that do not name their writer, which version 0.1.0 needs; turn off with --legacy-topics=false").NoOptDefVal = "true"
	setFlagGroup(f, groupBroker, "legacy-topics")
}

// invertedBool is a boolean flag that stores the opposite of its value.
type invertedBool bool

func (b *invertedBool) Type() string   { return "bool" }
func (b *invertedBool) String() string { return strconv.FormatBool(!bool(*b)) }

func (b *invertedBool) Set(s string) error {
	on, err := strconv.ParseBool(s)
	if err == nil {
		*b = invertedBool(!on)
	}
	return err
}
