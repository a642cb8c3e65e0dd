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

	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/host/kind"
	"postrider/internal/host/tool"
	"postrider/internal/record"
	"postrider/internal/schedule"
	"postrider/internal/web/httpapi"
	"postrider/node"
)

// register defines the flags that serve and dev share. nodeUsage is the help text of --node.
func (n *serveFlags) register(f *pflag.FlagSet, nodeUsage string) {
	f.SortFlags = false
	f.StringVar(&n.Name, "node", "", nodeUsage)
	f.StringArrayVar(&n.apps, "app", nil,
		"host the agents, tools, subscriptions and schedules that the program `COMMAND` declares; may be repeated")
	f.StringArrayVar(&n.agentSpecs, "agent", nil, "agent to host, as `NAME=KIND:SPEC`; may be repeated")
	headerFlag(f, "agent")
	f.IntVar(&n.exec.Procs, "agent-procs", 0,
		"run at most `N` processes per app or exec agent, and N requests at once per http agent (default: one process per CPU core, "+
			"or up to 16 while they wait; requests up to --workers)")
	f.StringArrayVar(&n.schedules, "schedule", nil, "send an input at fixed times, as `SPEC=AGENT/RUN`; SPEC is a cron expression, "+
		"optionally after CRON_TZ=ZONE, or an interval such as '@every 30s'; may be repeated")
	f.DurationVar(&n.exec.StepTimeout, "step-timeout", 60*time.Second,
		"fail an attempt if an app, an exec agent or an http agent is silent for `DURATION`")
	f.StringArrayVar(&n.Pure, "pure", nil,
		"declare that the steps of `AGENT` have no side effects of their own, so that several steps of a run can share a "+
			"commit; may be repeated, or list several")
	f.IntVar(&n.Steps.Workers, "workers", n.Steps.Workers, "keep at most `N` runs in flight at once")
	f.IntVar(&n.Steps.MaxAttempts, "max-attempts", n.Steps.MaxAttempts,
		"stop retrying a step, or a call of an idempotent tool, after `N` failed attempts")
	f.String("on-exhausted", "pause", "`ACTION` after the last failed attempt: pause or dead-letter")
	toolFlags(f, &n.tools)
	callFlags(f, &n.Calls)
	onPoisonFlag(f)
	batchFlag(f, &n.Batch)
	f.Int64Var(&n.Steps.MaxContinue, "max-continue", n.Steps.MaxContinue,
		"pause a run after `N` consecutive steps without input; warn after N in which it commands itself without a delay")
	f.IntVar(&n.Steps.MaxRecord, "max-record", n.Steps.MaxRecord, "maximum size of a record's data, in `BYTES`")
	f.StringArrayVar(&n.routes, "route", nil,
		"send inputs for an agent that is not hosted here to another node, as `AGENT=NODE`; add \",best-effort\" to bypass the outbox; may be repeated")
	f.DurationVar(&n.Retention.DedupWindow, "dedup-window", n.Retention.DedupWindow, "remember input IDs for `DURATION` to detect duplicates")
	f.DurationVar(&n.Retention.KeepShipped, "keep-shipped", n.Retention.KeepShipped,
		"keep shipped records for `DURATION`, at least 1m; 0 keeps them forever")
	f.Int64Var(&n.Retention.KeepSteps, "keep-steps", n.Retention.KeepSteps,
		"keep at least the newest `N` steps of each run for rewinding (default: all, unless --keep-for is set)")
	f.DurationVar(&n.Retention.KeepFor, "keep-for", n.Retention.KeepFor,
		"keep steps for rewinding for at least `DURATION`, minimum 1m (default: forever, unless --keep-steps is set)")
	f.DurationVar(&n.Retention.KeepFinished, "keep-finished", n.Retention.KeepFinished,
		"remove a done or failed run after `DURATION` without activity, at least 1m, and not before --keep-shipped (default: 0, which keeps it forever)")
	f.DurationVar(&n.Retention.KeepIdle, "keep-idle", n.Retention.KeepIdle,
		"remove an idle run and its state after `DURATION` without activity, at least 1m, and not before --keep-shipped (default: 0, which keeps it forever)")
	f.Int64Var(&n.Limits.MinFree, "min-free-disk", n.Limits.MinFree,
		"reject new inputs when free disk space is below `BYTES` or a quarter of the disk, whichever is less; 0 disables the limit")
	f.Int64Var(&n.Limits.MaxWAL, "max-wal", n.Limits.MaxWAL,
		"reject new inputs when the write-ahead log reaches `BYTES`, at least 32 MiB; the log grows while a reader keeps a "+
			"transaction open; 0 disables the limit")
	f.StringVar(&n.maxBacklog, "max-backlog", "",
		"reject new inputs when `N` records are pending; N,M also rejects a tenant's inputs, except those over MQTT, when M of "+
			"its records are pending (default: no limit)")
	ingressFlags(f, &n.Messaging)
	skipFlags(f)
	receiptTimeoutFlag(f, &n.Messaging.ReceiptTimeout)
	topicRootFlag(f, &n.TopicRoot)
	legacyTopicsFlag(f, &n.NoLegacyTopics)
	f.StringVar(&n.Listen, "listen", "127.0.0.1:8420",
		"serve inputs, metrics and health checks on `ADDR`; port 0 picks a free port, \"off\" disables HTTP")
	f.StringVar(&n.TokenFile, "token-file", "", "`FILE` with the token for HTTP inputs; required unless --listen is a loopback address")
	adminTokenFlag(f, &n.AdminTokenFile)
	publicURLFlag(f, &n.PublicURL)
	tlsFlags(f, &n.TLS)

	setFlagGroup(f, groupNode, "node", "app", "agent", "agent-header", "agent-procs", "schedule")
	setFlagGroup(f, groupSteps, "step-timeout", "pure", "workers", "max-attempts", "on-exhausted", "max-continue")
	setFlagGroup(f, groupMessaging, "route")
	setFlagGroup(f, groupHTTP, "listen", "token-file")
	setFlagGroup(f, groupRetention, "dedup-window", "keep-shipped", "keep-steps", "keep-for", "keep-finished", "keep-idle")
	setFlagGroup(f, groupLimits, "max-record", "min-free-disk", "max-wal", "max-backlog")
}

// checkServeFlags is check, and also reads the headers, whose warnings it logs.
func (a *app) checkServeFlags(n *serveFlags, f *pflag.FlagSet) (err error) {
	if err := n.check(f); err != nil {
		return err
	}
	n.exec.Headers, err = a.configureHeaders(f, &n.tools, n.agentSpecs)
	return err
}

// check validates the flags and completes n.Options from them. It checks ranges itself because package node would replace
// a 0 with the default.
func (n *serveFlags) check(f *pflag.FlagSet) error {
	if n.Name != "" {
		if err := record.CheckName(n.Name); err != nil {
			return cmdkit.Usagef("--node: %w", err)
		}
	}
	if err := record.CheckRoot(n.TopicRoot); err != nil {
		return cmdkit.Usagef("--topic-root: %w", err)
	}
	if err := checkListen(f, &n.Listen, n.TLS); err != nil {
		return err
	}
	switch {
	case f.Changed("token-file") && n.TokenFile == "":
		return cmdkit.Usagef("--token-file must not be empty")
	case n.TokenFile == "" && httpapi.IsPublic(n.Listen):
		return cmdkit.WithHint(cmdkit.Usagef("--listen %s is not a loopback address, so --token-file FILE is required",
			n.Listen),
			"create a token with (umask 077; head -c 24 /dev/urandom | base64 > FILE), or use --listen 127.0.0.1:8420")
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
		{"keep-finished", int64(n.Retention.KeepFinished), int64(time.Minute)}, {"keep-idle", int64(n.Retention.KeepIdle), int64(time.Minute)},
		{"tool-timeout", int64(n.Calls.Timeout), int64(time.Millisecond)}, {"tool-max-result", int64(n.Calls.MaxResult), 1}, {"tool-concurrency", int64(n.Calls.Concurrency), 1},
		{"min-free-disk", n.Limits.MinFree, 0}, {"max-wal", n.Limits.MaxWAL, 32 << 20},
	} {
		if flag.value == 0 && (strings.HasPrefix(flag.name, "keep-") || flag.name == "max-wal") {
			continue // 0 means no limit
		}
		if flag.value < flag.minimum {
			return config.BelowMinimum(f.Lookup(flag.name), flag.minimum)
		}
	}
	if r := n.Retention; r.KeepShipped == 0 && (r.KeepFinished > 0 || r.KeepIdle > 0) {
		return cmdkit.WithHint(cmdkit.Usagef("--keep-shipped 0 keeps records forever, "+
			"so no run could expire after --keep-finished or --keep-idle"),
			"give --keep-shipped a duration, such as 7d")
	}
	// A flag's 0 turns these off. In node.Options, 0 is the default and a negative value is off.
	n.Retention.KeepShipped = cmp.Or(n.Retention.KeepShipped, -1)
	n.Limits.MinFree = cmp.Or(n.Limits.MinFree, -1)
	n.Limits.MaxWAL = cmp.Or(n.Limits.MaxWAL, -1)
	if err := checkBatch(f, n.Batch); err != nil {
		return err
	}
	if err := checkCallFlags(&n.Calls); err != nil {
		return err
	}
	names := strings.ReplaceAll(strings.Join(n.Pure, " "), ",", " ") // no agent's name has a comma or a space
	n.Pure = slices.Collect(strings.FieldsSeq(names))
	n.tools.MaxResult = n.Calls.MaxResult
	var err error
	if n.Limits.MaxBacklog, n.Limits.MaxTenantBacklog, err = parseBacklog(n.maxBacklog); err != nil {
		return err
	}
	for _, r := range n.routes {
		if err := n.parseRoute(r); err != nil {
			return cmdkit.Usagef("--route %s: %w", r, err)
		}
	}
	for _, s := range n.schedules {
		if err := n.parseSchedule(s); err != nil {
			return err
		}
	}
	if err := parseMessaging(f, &n.Messaging); err != nil {
		return err
	}
	if n.Skip, err = parseSkip(f); err != nil {
		return err
	}
	switch what := f.Lookup("on-exhausted").Value.String(); what {
	case "pause":
	case "dead-letter":
		n.Steps.DeadLetter = true
	default:
		return cmdkit.Usagef("--on-exhausted: %q is not pause or dead-letter", what)
	}
	return nil
}

// parseRoute parses one --route.
func (n *serveFlags) parseRoute(s string) error {
	agent, to, ok := strings.Cut(s, "=")
	to, quality, more := strings.Cut(to, ",")
	switch {
	case !ok:
		return errors.New("must be AGENT=NODE")
	case more && quality != "best-effort":
		return fmt.Errorf("unknown option %q; only best-effort may follow the node", quality)
	case n.Routes[agent].Node != "":
		return fmt.Errorf("agent %s already has a route", agent)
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

// parseSchedule splits one --schedule. Package node checks the parts.
func (n *serveFlags) parseSchedule(s string) error {
	rest, _ := schedule.CutZone(strings.TrimSpace(s)) // the zone has an = of its own
	_, to, _ := strings.Cut(rest, "=")
	agent, run, ok := strings.Cut(to, "/")
	if !ok {
		return cmdkit.WithHint(cmdkit.Usagef("--schedule: %.80q is not SPEC=AGENT/RUN", s),
			"for example, --schedule '0 22 * * *=thermostat/kitchen'")
	}
	if strings.ContainsAny(run, "={}") { // any text is a valid run, so these mistakes would go unnoticed
		return cmdkit.WithHint(cmdkit.Usagef("--schedule: the run %.80q contains = or braces", run),
			"a schedule has one fixed run; repeat the flag for more")
	}
	spec := strings.TrimSuffix(strings.TrimSpace(s), "="+to)
	n.Schedules = append(n.Schedules, node.Schedule{Spec: spec, Agent: strings.TrimSpace(agent), Run: run})
	return nil
}

// accepts reports whether an agent is hosted or has a route.
func (n *serveFlags) accepts(agent string) bool {
	_, routed := n.Routes[agent]
	return routed || n.hosts(agent)
}

func (n *serveFlags) hosts(agent string) bool {
	return slices.Contains(cmdkit.SpecNames(n.agentSpecs), agent)
}

// checkRecipients checks --public and --subscribe, unless that must wait until the apps have declared their agents.
func (n *serveFlags) checkRecipients() error {
	if len(n.apps) > 0 {
		return nil
	}
	return checkRecipients(n.Messaging, n.accepts)
}

// serveFlags holds the flags of serve and dev. Most bind directly to node.Options; the rest need parsing first.
type serveFlags struct {
	node.Options
	apps       []string // commands
	agentSpecs []string // NAME=KIND:SPEC
	exec       kind.ExecOptions
	tools      tool.Options
	routes     []string // AGENT=NODE[,best-effort]
	schedules  []string // SPEC=AGENT/RUN
	maxBacklog string
}

// parseBacklog parses --max-backlog, which is N or N,M. It refuses a pair that looks like one number with a thousands
// separator: nobody pads a limit with zeros, and a tenant's limit above the node's would have no effect.
func parseBacklog(s string) (total, tenant int64, err error) {
	if s == "" {
		return 0, 0, nil
	}
	first, second, pair := strings.Cut(s, ",")
	first, second = strings.TrimSpace(first), strings.TrimSpace(second)
	if total, err = strconv.ParseInt(first, 10, 64); err == nil && pair {
		tenant, err = strconv.ParseInt(second, 10, 64)
	}
	if err != nil || total < 0 || tenant < 0 {
		return 0, 0,
			cmdkit.Usagef("--max-backlog: %q is not N or N,M, "+
				"where N and M are record counts without thousands separators", s)
	}
	const ambiguous = "--max-backlog: %q is ambiguous; write %s for one limit of that many records, or "
	switch {
	case total > 0 && tenant > total:
		return 0, 0,
			cmdkit.Usagef(ambiguous+"%d for a limit of %[3]d in total, or 0,%d for a limit of %[4]d for each tenant", s,
				first+second, total, tenant)
	case len(second) > 1 && tenant == 0:
		return 0, 0, cmdkit.Usagef(ambiguous+"%d for a limit of %[3]d", s, first+second, total)
	case len(second) > 1 && second[0] == '0':
		return 0, 0,
			cmdkit.Usagef(ambiguous+"%d,%d for separate limits for the node and for each tenant", s, first+second,
				total, tenant)
	}
	return total, tenant, nil
}
