package cli

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// operatorVariables lists the flags of operators' commands that a variable may set, besides the global flags. Do not add
// a flag that filters a list, selects the objects of an action, or has another meaning for a node. The filters here
// were released, and mean nothing to a node.
var operatorVariables = map[string]string{
	"audit":          "before limit",
	"backup":         "salvage",
	"chat":           "timeout",
	"demo":           "keep",
	"fold show":      "branches history",
	"fold verify":    "against postgres",
	"health":         "listen allow-degraded timeout",
	"import":         "node",
	"inbox dead":     "run after detail limit",
	"inbox drop":     "reason",
	"inbox ls":       "state run after detail limit",
	"inbox requeue":  "reason",
	"init":           "lang sdk",
	"outbox dead":    "run after causes limit",
	"outbox drop":    "reason",
	"outbox ls":      "state run kind after limit",
	"outbox requeue": "reason",
	"reload":         "reason",
	"replay":         "agent agent-header app step-timeout limit",
	"rewind":         "to reason inputs inject expect-step expect-branch dry-run",
	"runs cancel":    "reason",
	"runs pause":     "reason",
	"runs reopen":    "reason",
	"runs resume":    "reason",
	"runs rm":        "reason",
	"runs steps":     "before limit",
	"runs tail":      "last until-done",
	"sdk":            "lang",
	"send":           "type id data in at wait timeout",
}

// withAllVariables returns a command whose flags were read from args, and from an environment that has all their names.
func withAllVariables(t *testing.T, args string) *cobra.Command {
	t.Helper()
	a, root, _ := tree(&bytes.Buffer{})
	c, rest, err := root.Find(strings.Fields(args))
	if err != nil || c.ParseFlags(rest) != nil {
		t.Fatalf("cannot parse %s", args)
	}

	c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		value := "1"
		if f.Value.Type() == "duration" {
			value = "1s"
		}
		t.Setenv("POSTRIDER_"+strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_")), value)
	})

	_ = c.ValidateArgs(nil) // some commands exclude variables here; missing arguments do not matter
	if err := a.prepare(c); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestOnlyDeclaredFlagsAreReadFromTheEnvironment(t *testing.T) {
	for _, command := range commandPaths(Commands()) {
		t.Run(command, func(t *testing.T) {
			withAllVariables(t, command).LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
				want := slices.Contains(strings.Fields(operatorVariables[command]), f.Name)
				if slices.Contains([]string{"serve", "dev", "doctor", "relay", "fold", "bench", "restore"}, command) {
					want = !slices.Contains([]string{"ignore", "retained", "max-age", "latest"}, f.Name)
				}
				if f.Changed != want {
					t.Errorf("--%s is read from the environment: %t, want %t", f.Name, f.Changed, want)
				}
			})
		})
	}
}

func TestVariablesDoNotAddCodeToAReplay(t *testing.T) {
	for given, other := range map[string]string{"agent": "app", "app": "agent"} {
		if withAllVariables(t, "replay --all --"+given+" x").Flags().Changed(other) {
			t.Errorf("with --%s, the variable of --%s is read", given, other)
		}
	}
}
