//go:build faults

package compat

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/released"
)

// These tests take too much processor time for the default run.

func TestPinJSONLinesOutput(t *testing.T) { testOutput(t, "jsonl") }

func TestPinOperatorJSONLines(t *testing.T) { testOperatorOutput(t, "jsonl") }

func TestPinDemoJSONOutput(t *testing.T) {
	t.Parallel()
	var f facts
	f.addJSON(t, "demo", current(t, t.TempDir()).run("demo --keep -o json"))
	released.CheckPin(t, "output-demo.txt", f)
}

// The commands below change nothing. A command reads a variable if an invalid value changes its result.
func TestEnvironmentVariables(t *testing.T) {
	t.Parallel()
	b, broker := v010.loadUpgraded(t), " --broker "+mqtttest.Port(t)
	const noDB = " --db missing/x.db --listen off"
	noVariable := strings.Fields(`help version status result error follow since until prefix search problems retired
		skip allow-changes ignore max-age latest drop-older pending force retained package same-disk
		all checkout pending-failure`)
	tested := []string{"dir", "approve", "idempotent"}

	doctor := strings.Fields("doctor --db missing.db --tool t=exec:cat")
	if r := b.try(doctor, "POSTRIDER_APPROVE=a", "POSTRIDER_IDEMPOTENT=i"); strings.Count(r.stdout, "matches no tool") != 2 {
		t.Errorf("doctor ignores POSTRIDER_APPROVE or POSTRIDER_IDEMPOTENT: %v", r)
	}
	if r := b.try(strings.Fields("bench --for 100ms"), "POSTRIDER_DIR=missing"); r.code == 0 {
		t.Error("bench ignores POSTRIDER_DIR")
	}
	for command, flags := range map[string]string{
		"serve --agent a=go:counter" + noDB + broker: `node no-relay agent-procs step-timeout workers max-attempts on-exhausted max-continue
			max-record route dedup-window keep-shipped keep-steps keep-for min-free-disk max-wal max-backlog token-file
			admin-token-file keep-finished keep-idle mcp-config schedule tls-cert tls-key
			tool tool-concurrency tool-max-result tool-timeout
			agent-header app pure stop-timeout tool-header max-disk share-results unattended`,
		"relay" + noDB + broker + " --device-broker " + mqtttest.Port(t): `device-broker-user device-broker-password-file
			device-broker-ca device-broker-cert device-broker-key device-broker-client-id device-broker-alpn
			device-broker-keepalive device-broker-timeout
			device-broker-in-cert device-broker-in-key device-broker-in-password-file device-broker-in-user
			device-broker-max-inflight device-broker-max-inflight-bytes device-broker-max-rate`,
		"relay" + noDB + broker: `broker-user broker-password-file broker-ca broker-cert broker-key broker-client-id on-poison public
			subscribe receipt-timeout topic-root legacy-topics broker-alpn broker-keepalive broker-timeout
			broker-in-cert broker-in-key broker-in-password-file broker-in-user
			broker-max-inflight broker-max-inflight-bytes broker-max-rate batch device-broker public-url device-status`,
		"serve --no-relay" + noDB:         "agent",
		"relay" + noDB:                    "broker",
		"fold" + noDB + broker:            "name partitions retry-marks postgres",
		"dev --agent invalid":             "mqtt listen",
		"fold show unknown":               "db branches history",
		"backup " + foldDB:                "salvage",
		"init " + foldDB:                  "lang sdk",
		"fold verify":                     "against",
		"send unknown run":                "type id data in at wait timeout",
		"runs show unknown":               "db tenant output log-level log-format",
		"runs steps unknown":              "limit before",
		"runs tail unknown":               "last until-done",
		"rewind unknown":                  "to dry-run",
		"rewind rewound --to 0 --dry-run": "reason inputs inject expect-step expect-branch",
		"inbox ls --state dead":           "run after detail",
		"health --listen off":             "allow-degraded",
		"outbox ls":                       "state kind",
		"outbox dead":                     "causes",
		"bench --dir missing":             "for",
		"demo --output invalid":           "keep",
	} {
		args := strings.Fields(command)
		baseline := b.try(args)
		if again := b.try(args); again != baseline {
			t.Errorf("%s: the result varies: %v, then %v", command, baseline, again)
		}
		for flag := range strings.FieldsSeq(flags) {
			name := "POSTRIDER_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
			if b.try(args, name+"=#/,\x01\xff") == baseline {
				t.Errorf("%s ignores %s: %v", command, name, baseline)
			}
			tested = append(tested, flag)
		}
	}

	flags := strings.Join(released.ReadPin(t, "commands.txt"), "\n")
	for _, m := range regexp.MustCompile(` --(\S+)`).FindAllStringSubmatch(flags, -1) {
		if !slices.Contains(tested, m[1]) && !slices.Contains(noVariable, m[1]) {
			t.Errorf("the variable of --%s is not tested", m[1])
		}
	}
}
