package config

import (
	"time"

	"postrider/executor/runner"
)

func (s *Settings) agentSettings() []setting {
	return []setting{
		{name: "node", in: nodes, env: true, value: &s.Name, parse: optionalName,
			brief: "name of the node, unique in the fleet", rareIn: Dev,
			help:   "node `NAME`, unique in the fleet; required on the first start",
			helpIn: map[Command]string{Dev: "node `NAME` (default: the host name)"}},
		{name: "app", in: relays | Replay, env: true, value: &s.Apps,
			brief: "app to host; init --sdk writes one",
			help:  "host the agents, tools, subscriptions and schedules that the program `COMMAND` declares",
			helpIn: map[Command]string{
				Relay:  "receive the subscriptions that the program `COMMAND` declares when the relay starts",
				Replay: "`COMMAND` that starts the new code of an app",
			}},
		{name: "agent", in: nodes | Replay, env: true, value: &s.AgentSpecs,
			help:   "agent to host, as `NAME=KIND:SPEC`",
			helpIn: map[Command]string{Replay: "new code of an agent, as `NAME=KIND:SPEC`"}},
		{name: "agent-header", in: nodes | Replay, env: true, value: new([]string),
			parse: s.headerParser("agent", &s.AgentSpecs, &s.Exec.Headers),
			help: "send a header to the http agents that match NAME, as `NAME=HEADER:VALUE`; " +
				"VALUE may contain ${VAR} and ${file:PATH}"},
		{name: "agent-procs", in: nodes, env: true, value: &s.Exec.Procs,
			help: "run at most `N` processes per app or exec agent, and N requests at once per http agent; " +
				"N slow steps then delay all others " +
				"(default: one process per CPU core, or up to 16 while they wait; requests up to --workers)"},
		{name: "schedule", in: nodes, env: true, value: new([]string), parse: s.parseSchedule,
			help: "send an input at fixed times, as `SPEC=AGENT/RUN`; SPEC is a cron expression, " +
				"optionally after CRON_TZ=ZONE, or an interval such as '@every 30s'"},
	}
}

func (s *Settings) stepSettings() []setting {
	s.Exec.StepTimeout = time.Minute
	return []setting{
		{name: "step-timeout", in: nodes | Replay, env: true, value: &s.Exec.StepTimeout, min: millisecond,
			help: "fail an attempt if an app, an exec agent or an http agent is silent for `DURATION` in a step; " +
				"the start of a process does not count, and may take a minute, or DURATION if that is longer"},
		{name: "pure", in: nodes, env: true, value: new([]string),
			parse: func(v string) error { s.Pure = append(s.Pure, splitList(v)...); return nil },
			help: "declare that the steps of `AGENT` have no side effects of their own, " +
				"so that several steps of a run can share a commit; may list several"},
		{name: "unattended", in: nodes, env: true, value: new([]string),
			parse: func(v string) error { s.Unattended = append(s.Unattended, splitList(v)...); return nil },
			help: "let no failure of `AGENT` wait for an operator: a failing input becomes a dead letter, " +
				"and a call with an unknown outcome gets the result uncertain; may list several"},
		{name: "workers", in: nodes, env: true, value: &s.Steps.Workers, min: 1,
			help: "keep at most `N` runs in flight at once"},
		{name: "max-attempts", in: nodes, env: true, value: &s.Steps.MaxAttempts, min: 1,
			help: "stop retrying a step after `N` failed attempts; " +
				"an idempotent call with as many unknown outcomes degrades health"},
		{name: "on-exhausted", in: nodes, env: true, value: new("pause"), choices: []string{"pause", "dead-letter"},
			parse: setIf("dead-letter", &s.Steps.DeadLetter),
			help:  "`ACTION` after the last failed attempt: pause or dead-letter"},
		{name: "max-continue", in: nodes, env: true, value: &s.Steps.MaxContinue, min: 1,
			help: "pause a run after `N` consecutive steps without input; " +
				"warn after N steps in which it sends itself a command without a delay"},
	}
}

func (s *Settings) toolSettings() []setting {
	t, c := &s.ToolOptions, &s.Calls
	return []setting{
		{name: "tool", in: nodes, env: true, value: &t.Specs,
			help: "tool that agents can call, as `NAME=KIND:SPEC`: NAME=exec:COMMAND or NAME=http:URL"},
		{name: "tool-header", in: nodes, env: true, value: new([]string), parse: s.headerParser("tool", &t.Specs, &t.Headers),
			help: "send a header to the http tools that match NAME, as `NAME=HEADER:VALUE`; " +
				"VALUE may contain ${VAR} and ${file:PATH}"},
		{name: "mcp-config", in: nodes, env: true, value: &t.MCPConfigs,
			help: "JSON `FILE` with mcpServers, whose tools are named SERVER.TOOL"},
		{name: "approve", in: nodes, env: true, value: new([]string), parse: patternParser(&c.Approve),
			help: "hold the calls of tools that match `GLOB` until an operator approves them"},
		{name: "idempotent", in: nodes, env: true, value: new([]string), parse: patternParser(&c.Idempotent),
			help: "retry the calls of tools that match `GLOB` under the same idempotency key if their outcome is unknown"},
		{name: "tool-timeout", in: nodes, env: true, value: &c.Timeout, min: millisecond,
			help: "stop a call `DURATION` after it has started, unless its tool declares a timeout; " +
				"its outcome is then unknown; waiting for its turn, or for an app or an MCP server to start, does not count"},
		{name: "tool-max-result", in: nodes, env: true, value: &c.MaxResult, min: 1, max: runner.ResultLimit,
			help: "maximum size of a call's result, in `BYTES`; at most 4 MiB"},
		{name: "tool-concurrency", in: nodes, env: true, value: &c.Concurrency, min: 1,
			help: "keep at most `N` calls of each tool in flight at once"},
		{name: "stop-timeout", in: nodes, env: true, value: &c.StopTimeout, min: millisecond,
			help: "at shutdown, give the calls in flight `DURATION` to finish; the outcome of a slower call is unknown " +
				"(default: the longest timeout of a tool)"},
	}
}

func (s *Settings) httpSettings() []setting {
	const listen = "metrics and health checks on `ADDR`; port 0 picks a free port, \"off\" disables HTTP"
	return []setting{
		{name: "listen", in: services, env: true, value: &s.Listen, parse: s.parseListen,
			brief:  "HTTP address, or \"off\"",
			help:   "serve inputs, " + listen,
			helpIn: map[Command]string{Relay: "serve " + listen, Fold: "serve " + listen}},
		{name: "token-file", in: nodes, env: true, value: &s.TokenFile, parse: notEmpty,
			help: "`FILE` with the token for HTTP inputs; required unless --listen is a loopback address"},
		{name: "share-results", in: nodes, env: true, value: new([]string),
			parse: func(v string) error { s.ShareResults = append(s.ShareResults, splitList(v)...); return nil },
			help:  "let all who may send HTTP inputs read the results and progress of `AGENT`; may list several"},
		{name: "admin-token-file", in: nodes | Fold, env: true, value: &s.AdminTokenFile, parse: notEmpty,
			brief: "token for the web console and the admin API", rareIn: Dev,
			help: "enable the admin API and the web console on --listen, with the tokens in `FILE`"},
		{name: "public-url", in: services, env: true, value: &s.PublicURL,
			help: "http or https `URL` at which people reach the console, as through a reverse proxy; " +
				"folds link to a node's URL"},
		{name: "tls-cert", in: services, env: true, value: &s.TLS.CertFile, parse: notEmpty, with: "tls-key",
			help: "serve HTTPS on --listen with the certificate chain in `FILE`, in PEM format; " +
				"a renewed file needs no restart"},
		{name: "tls-key", in: services, env: true, value: &s.TLS.KeyFile, parse: notEmpty,
			help: "private key `FILE` for --tls-cert; mode 0600 or 0640"},
	}
}

func (s *Settings) retentionSettings() []setting {
	r := &s.Retention
	return []setting{
		{name: "max-disk", in: nodes, env: true, value: new(""), parse: s.parseMaxDisk,
			brief: "delete old history beyond this: 2GB or 20%", rareIn: Dev,
			help: "keep the database and its write-ahead log within `LIMIT`, such as 2GB or 20% of the disk, by deleting " +
				"the oldest history; states, pending work and unsent records stay; 0 or off deletes nothing for space " +
				"(default: delete only when the disk is low)"},
		{name: "dedup-window", in: nodes, env: true, value: &r.DedupWindow, min: minute,
			help: "remember input IDs for `DURATION` to detect duplicates"},
		{name: "keep-shipped", in: nodes, env: true, value: &r.KeepShipped, min: minute, zeroIsOff: true,
			help: "keep shipped records for `DURATION`, at least 1m, and until the known folds have confirmed them; " +
				"0 keeps them forever"},
		{name: "keep-steps", in: nodes, env: true, value: &r.KeepSteps,
			help: "keep at least the newest `N` steps of each run for rewinding (default: all, unless --keep-for is set)"},
		{name: "keep-for", in: nodes, env: true, value: &r.KeepFor, min: minute, zeroIsOff: true,
			help: "keep steps for rewinding for at least `DURATION`, minimum 1m (default: forever, " +
				"unless --keep-steps is set)"},
		{name: "keep-finished", in: nodes, env: true, value: &r.KeepFinished, min: minute, zeroIsOff: true,
			help: "remove a done or failed run after `DURATION` without activity, at least 1m, " +
				"and not before --keep-shipped (default: 0, which keeps it forever)"},
		{name: "keep-idle", in: nodes, env: true, value: &r.KeepIdle, min: minute, zeroIsOff: true,
			help: "remove an idle run and its state, except an unfinished workflow, after `DURATION` without activity, " +
				"at least 1m, and not before --keep-shipped (default: 0, which keeps it forever)"},
	}
}

func (s *Settings) limitSettings() []setting {
	return []setting{
		{name: "max-record", in: nodes, env: true, value: &s.Steps.MaxRecord, min: 1,
			help: "maximum size of a record's data, in `BYTES`"},
		{name: "min-free-disk", in: nodes, env: true, value: &s.Limits.MinFree,
			help: "reject new inputs when free disk space is below `BYTES` or a quarter of the disk, " +
				"whichever is less; timers, schedules, call results and undo may use this reserve; 0 disables the limit"},
		{name: "max-wal", in: nodes, env: true, value: &s.Limits.MaxWAL, min: 32 << 20, zeroIsOff: true,
			help: "reject new inputs when the write-ahead log reaches `BYTES`, at least 32 MiB; " +
				"the log grows while a reader keeps a transaction open; 0 disables the limit"},
		{name: "max-backlog", in: nodes, env: true, value: new(""), parse: s.parseBacklog,
			help: "reject new inputs when `N` records are pending; N,M also rejects a tenant's inputs, " +
				"except those over MQTT, when M of its records are pending (default: no limit)"},
	}
}
