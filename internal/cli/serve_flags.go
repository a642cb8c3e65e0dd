package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"postrider/internal/httpapi"
	"postrider/internal/kind"
	"postrider/internal/record"
	"postrider/node"
)

func (n *serveFlags) register(f *pflag.FlagSet, nodeUsage string) {
	f.SortFlags = false
	f.StringVar(&n.Name, "node", "", nodeUsage)
	f.StringArrayVar(&n.agentSpecs, "agent", nil, "agent to host, `NAME=KIND:SPEC`; may be repeated")
	f.IntVar(&n.exec.Procs, "agent-procs", 0, "processes of each exec agent, at most `N` (default one per core)")
	f.DurationVar(&n.exec.StepTimeout, "step-timeout", 60*time.Second, "how long an exec agent may be silent in a step, `DURATION`")
	f.IntVar(&n.Steps.Workers, "workers", n.Steps.Workers, "runs in hand at once, at most `N`")
	f.IntVar(&n.Steps.MaxAttempts, "max-attempts", n.Steps.MaxAttempts, "failed attempts after which a step is exhausted, `N`")
	f.String("on-exhausted", "pause", "`WHAT` then: pause the run, or dead-letter its input")
	onPoisonFlag(f)
	f.Int64Var(&n.Steps.MaxContinue, "max-continue", n.Steps.MaxContinue, "steps in a row without input, at most `N`; then the run is paused")
	f.IntVar(&n.Steps.MaxRecord, "max-record", n.Steps.MaxRecord, "`BYTES` of data that one record may have")
	f.StringArrayVar(&n.routes, "route", nil, "where inputs for an agent go that is not hosted here, `AGENT=NODE`, or AGENT=NODE,best-effort; may be repeated")
	f.DurationVar(&n.Retention.DedupWindow, "dedup-window", n.Retention.DedupWindow, "how long ids of inputs are remembered, `DURATION`")
	f.DurationVar(&n.Retention.KeepShipped, "keep-shipped", n.Retention.KeepShipped, "how long records are kept after they were shipped, `DURATION` of at least 1m; 0 keeps them for good")
	f.Int64Var(&n.Retention.KeepSteps, "keep-steps", n.Retention.KeepSteps, "newest steps of a run to which it can be rewound, at least `N` (default all, unless --keep-for is given)")
	f.DurationVar(&n.Retention.KeepFor, "keep-for", n.Retention.KeepFor, "how long a run can be rewound to a step, at least, `DURATION` of at least 1m (default for good, unless --keep-steps is given)")
	f.Int64Var(&n.Limits.MinFree, "min-free-disk", n.Limits.MinFree, "`BYTES` that must be left on the disk, or a quarter of a small one, for new inputs to be taken; 0 is no limit")
	f.Int64Var(&n.Limits.MaxWAL, "max-wal", n.Limits.MaxWAL, "`BYTES` of write-ahead log, which grows while a reader keeps a transaction open, with which no new inputs are taken; at least 32 MiB, 0 is no limit")
	f.StringVar(&n.maxBacklog, "max-backlog", "", "`RECORDS` that wait for the broker with which no new inputs are taken; RECORDS,N does so for a tenant with N of its own, except for inputs over MQTT (default no limit)")
	ingressFlags(f, &n.Messaging)
	receiptTimeoutFlag(f, &n.Messaging.ReceiptTimeout)
	topicRootFlag(f, &n.TopicRoot)
	f.StringVar(&n.Listen, "listen", "127.0.0.1:8420", "`ADDR` of metrics, health and inputs over HTTP; port 0 takes a free one, off is none")
	f.StringVar(&n.TokenFile, "token-file", "", "`FILE` with the token that inputs over HTTP then need; required where --listen is no loopback address")
}

// check refuses values that are out of range: 0 would mean a default further in.
func (n *serveFlags) check(f *pflag.FlagSet) error {
	if n.Name != "" {
		if err := record.CheckName(n.Name); err != nil {
			return usagef("--node: %w", err)
		}
	}
	if err := record.CheckRoot(n.TopicRoot); err != nil {
		return usagef("--topic-root: %w", err)
	}
	if err := checkListen(&n.Listen); err != nil {
		return err
	}
	switch {
	case f.Changed("token-file") && n.TokenFile == "":
		return usagef("--token-file: the name of a file is missing")
	case n.TokenFile == "" && httpapi.IsPublic(n.Listen):
		return withHint(usagef("--listen %s is open to the network, which takes --token-file FILE", n.Listen),
			"(umask 077; head -c 24 /dev/urandom | base64 > FILE) makes one; --listen 127.0.0.1:8420 needs none")
	}
	for _, flag := range []struct {
		name    string
		value   int64
		minimum int64
	}{
		{"agent-procs", int64(n.exec.Procs), 0}, {"step-timeout", int64(n.exec.StepTimeout), int64(time.Millisecond)}, {"workers", int64(n.Steps.Workers), 1},
		{"max-attempts", int64(n.Steps.MaxAttempts), 1}, {"max-continue", n.Steps.MaxContinue, 1}, {"max-record", int64(n.Steps.MaxRecord), 1},
		{"dedup-window", int64(n.Retention.DedupWindow), int64(time.Minute)}, {"receipt-timeout", int64(n.Messaging.ReceiptTimeout), int64(time.Minute)},
		{"keep-shipped", int64(n.Retention.KeepShipped), int64(time.Minute)}, {"keep-steps", n.Retention.KeepSteps, 1}, {"keep-for", int64(n.Retention.KeepFor), int64(time.Minute)},
		{"min-free-disk", n.Limits.MinFree, 0}, {"max-wal", n.Limits.MaxWAL, 32 << 20},
	} {
		if flag.value == 0 && (strings.HasPrefix(flag.name, "keep-") || flag.name == "max-wal") {
			continue // there is no limit
		}
		if flag.value < flag.minimum {
			value, minimum := f.Lookup(flag.name).Value, strconv.FormatInt(flag.minimum, 10)
			if value.Type() == "duration" {
				minimum = time.Duration(flag.minimum).String()
			}
			return usagef("--%s: %s is too small, at least %s is allowed", flag.name, value, minimum)
		}
	}
	// A flag's 0 turns these off. In node.Options, 0 is the default and a negative value is off.
	n.Retention.KeepShipped = cmp.Or(n.Retention.KeepShipped, -1)
	n.Limits.MinFree = cmp.Or(n.Limits.MinFree, -1)
	n.Limits.MaxWAL = cmp.Or(n.Limits.MaxWAL, -1)
	if err := n.parseBacklog(); err != nil {
		return err
	}
	for _, r := range n.routes {
		if err := n.parseRoute(r); err != nil {
			return usagef("--route %s: %w", r, err)
		}
	}
	if err := parseMessaging(f, &n.Messaging); err != nil {
		return err
	}
	switch what := f.Lookup("on-exhausted").Value.String(); what {
	case "pause":
	case "dead-letter":
		n.Steps.DeadLetter = true
	default:
		return usagef("--on-exhausted: %q is not pause or dead-letter", what)
	}
	return nil
}

// parseBacklog parses --max-backlog.
func (n *serveFlags) parseBacklog() error {
	if n.maxBacklog == "" {
		return nil
	}
	all, each, both := strings.Cut(n.maxBacklog, ",")
	var err error
	if n.Limits.MaxBacklog, err = strconv.ParseInt(all, 10, 64); err == nil && both {
		n.Limits.MaxTenantBacklog, err = strconv.ParseInt(each, 10, 64)
	}
	if err != nil || n.Limits.MaxBacklog < 0 || n.Limits.MaxTenantBacklog < 0 {
		return usagef("--max-backlog: %q is not RECORDS or RECORDS,N", n.maxBacklog)
	}
	return nil
}

// parseRoute parses one --route.
func (n *serveFlags) parseRoute(s string) error {
	agent, to, ok := strings.Cut(s, "=")
	to, quality, more := strings.Cut(to, ",")
	switch {
	case !ok:
		return errors.New("is not AGENT=NODE")
	case more && quality != "best-effort":
		return fmt.Errorf("%q is not best-effort, which is all that may follow a node", quality)
	case n.Routes[agent].Node != "":
		return fmt.Errorf("agent %s has a route already", agent)
	}
	if err := record.CheckName(agent); err != nil {
		return fmt.Errorf("agent %w", err)
	}
	if err := record.CheckName(to); err != nil {
		return fmt.Errorf("node %w", err)
	}
	if n.Routes == nil {
		n.Routes = map[string]node.Route{}
	}
	n.Routes[agent] = node.Route{Node: to, BestEffort: more}
	return nil
}

// accepts reports whether an agent is hosted or has a route.
func (n *serveFlags) accepts(agent string) bool {
	_, routed := n.Routes[agent]
	return routed || slices.ContainsFunc(n.agentSpecs, func(spec string) bool {
		name, _, _ := strings.Cut(spec, "=")
		return name == agent
	})
}

// serveFlags holds the flags of serve and dev. Most bind directly to node.Options; the rest need parsing first.
type serveFlags struct {
	node.Options
	agentSpecs []string // NAME=KIND:SPEC
	exec       kind.ExecOptions
	routes     []string // AGENT=NODE[,best-effort]
	maxBacklog string
}
