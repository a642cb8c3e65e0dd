package cli

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
)

// A flag counts as a duration, a size or an integer if its type, its placeholder or its help says so. A new flag that escapes
// config.AcceptUnits, such as a uint64 or a size that is not called BYTES, fails here.
func TestEveryNumericFlagAcceptsUnits(t *testing.T) {
	tested := map[string]int{}
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			placeholder, usage := pflag.UnquoteUsage(f)
			integer := strings.Contains(f.Value.Type(), "int")
			var given, want string
			switch {
			case placeholder == "DURATION" || strings.Contains(f.Value.Type(), "duration"):
				given, want = "1.5d", "1d12h"
			case placeholder == "BYTES" || placeholder == "SIZE" || integer && strings.Contains(f.Name+usage, "bytes"):
				given, want = "0.25 gib", "256MiB"
			case integer:
				given, want = "010", "10"
			default:
				return
			}
			tested[given]++
			if err := f.Value.Set(given); err != nil || f.Value.String() != want {
				t.Errorf("%s --%s %s: read as %s, %v, want %s", c.CommandPath(), f.Name, given, f.Value, err, want)
			}
		})
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(Commands())
	if len(tested) != 3 {
		t.Errorf("tested %v, want flags of all three kinds", tested)
	}
}

// devFlags returns the parsed flags of postrider dev.
func devFlags(t *testing.T, flags ...string) (config.Settings, invocation) {
	t.Helper()
	ran, err := run(t, append([]string{"dev"}, flags...)...)
	if err != nil {
		t.Fatal(err)
	}
	return ran[0].options.(config.Settings), ran[0]
}

func TestUnitsReachTheOptions(t *testing.T) {
	t.Setenv("POSTRIDER_KEEP_FOR", "2w")
	t.Setenv("POSTRIDER_MIN_FREE_DISK", "500MB")
	n, _ := devFlags(t, "--dedup-window=7d", "--max-wal=1.5GiB", "--max-record=64kB", "--max-attempts=010")
	if n.Retention.KeepFor != 336*time.Hour || n.Limits.MinFree != 500e6 || n.Retention.DedupWindow != 168*time.Hour ||
		n.Limits.MaxWAL != 3<<29 || n.Steps.MaxRecord != 64000 || n.Steps.MaxAttempts != 10 {
		t.Errorf("%+v", n.Options)
	}
}

func TestHelpShowsReadableDefaults(t *testing.T) {
	help, _ := helpOf(t, "serve")
	help = strings.Join(strings.Fields(help), " ")
	for _, want := range []string{"(default 7d)", "(default 1m)", "(default 256MiB)", "(default 256KiB)", "(default 10000)"} {
		if !strings.Contains(help, want) {
			t.Errorf("the help lacks %s", want)
		}
	}
	if strings.Contains(help, "(default 0") {
		t.Errorf("the help shows a default of zero: %s", help)
	}
}

func TestInvalidNumbersAreUsageErrorsWithACause(t *testing.T) {
	for flag, want := range map[string]string{
		"--keep-for=7":            `--keep-for: want a duration such as 90s or 5m, not "7", a number without a unit`,
		"--keep-for=1000000d":     "292 years",
		"--max-wal=256M":          "write MiB for powers of 1024, or MB for powers of 1000",
		"--max-wal=32MB":          "--max-wal: 32MB is below the minimum of 32MiB",
		"--min-free-disk=-1MB":    "--min-free-disk: -1MB is below the minimum of 0",
		"--max-continue=10,000":   "thousands separators",
		"--max-backlog=1,000,000": "thousands separators",
		"--max-backlog=10.000":    "thousands separators",
		"--max-backlog=5,-1":      "is not N or N,M",
		"--max-backlog=10,000":    `"10,000" is ambiguous; write 10000 for one limit of that many records, or 10 for a limit of 10`,
		"--max-backlog=100,050":   "write 100050 for one limit of that many records, or 100,50 for separate limits",
		"--max-backlog=0,050":     "ambiguous",
		"--max-backlog=1,500":     "write 1500 for one limit of that many records, or 1 for a limit of 1 in total, or 0,500 for a limit of 500 for each tenant",
		"--max-backlog=1000,1001": "ambiguous",
	} {
		_, err := run(t, "dev", flag)
		if _, usage := errors.AsType[*cmdkit.UsageError](err); !usage || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want a usage error with %s", flag, err, want)
		}
	}
}

func TestBacklogLimitsKeepTheirMeaning(t *testing.T) {
	for value, want := range map[string][2]int64{
		"10000": {10000, 0}, "1000,100": {1000, 100}, "0,100": {0, 100}, "1000,0": {1000, 0}, "100,100": {100, 100}, "1000, 100": {1000, 100}, "0,0": {},
	} {
		if n, _ := devFlags(t, "--max-backlog", value); [2]int64{n.Limits.MaxBacklog, n.Limits.MaxTenantBacklog} != want {
			t.Errorf("%s: limits %+v, want %v", value, n.Limits, want)
		}
	}
}

func TestEnvironmentFileSavedOnWindows(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, value := range map[string]string{
		"DB": "edge.db\r", "NODE": "edge-1\r", "LEGACY_TOPICS": "false\r", "WORKERS": "\r", "AGENT": "a=go:counter\r\n\r\nb=go:counter\r",
	} {
		t.Setenv("POSTRIDER_"+name, value)
	}
	n, ran := devFlags(t)
	if ran.db != "edge.db" || n.Name != "edge-1" || n.Steps.Workers != 64 ||
		!slices.Equal(n.AgentSpecs, []string{"a=go:counter", "b=go:counter"}) {
		t.Errorf("database %q, flags %+v", ran.db, n)
	}
	if err := os.WriteFile("edge.db\r", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := run(t, "dev"); err == nil || !strings.Contains(err.Error(), "quotes or white space") {
		t.Errorf("with an existing database of the untrimmed name: %v", err)
	}
}
