package cli

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/ops"
	"postrider/node"
)

// invocation records the options and databases of an intercepted long-running command.
type invocation struct {
	options    any
	db, foldDB string
}

// tree builds the command tree. Long-running commands are recorded in ran instead of being run.
func tree(out *bytes.Buffer) (a *app, root *cobra.Command, ran *[]invocation) {
	ran = &[]invocation{}
	a = &app{Stdin: strings.NewReader(""), Stdout: out, Stderr: out}
	a.intercept = func(options any) error { *ran = append(*ran, invocation{options, a.db, a.foldDB}); return nil }
	return a, a.rootCommand(), ran
}

func run(t *testing.T, args ...string) (ran []invocation, err error) {
	t.Helper()
	var out bytes.Buffer
	_, root, list := tree(&out)
	root.SetArgs(args)
	err = root.ExecuteContext(t.Context())
	return *list, err
}

func TestEveryCommandHasHelpWithAnExample(t *testing.T) {
	_, root, _ := tree(&bytes.Buffer{})
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		if c.Short == "" || !strings.Contains(c.Example, "postrider ") {
			t.Errorf("%s: no short help, or no example", c.CommandPath())
		}
		for line := range strings.Lines(c.Example) {
			if !strings.HasPrefix(line, "  ") {
				t.Errorf("%s: example %q is not indented", c.CommandPath(), line)
			}
		}
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(root)
}

func TestObjectKeepsRawBytes(t *testing.T) {
	state := "{ \"a\" : 1.0,\n \"b\":\"<&>\\u0041\", \"big\":12345678901234567890 }"
	got := string(ops.Object("run", "<r>", "state", ops.Raw(state), "n", int64(1)))
	if want := `{"run":"<r>","state":` + state + `,"n":1}`; got != want {
		t.Errorf("object: %s, want %s", got, want)
	}
	for form, want := range map[string]string{"json": state + "\n", "jsonl": strings.ReplaceAll(state, "\n", " ") + "\n"} {
		var out bytes.Buffer
		a := &app{Stdout: &out, output: form}
		if err := a.printJSON([]byte(state)); err != nil || out.String() != want {
			t.Errorf("-o %s: %v, %q, want %q", form, err, out.String(), want)
		}
	}
}

func TestListOutputFormats(t *testing.T) {
	for _, c := range []struct {
		form, want string
		values     []string
	}{
		{"json", "[]\n", nil}, {"json", "[1]\n", []string{"1"}}, {"json", "[1,\n2]\n", []string{"1", "2"}},
		{"jsonl", "", nil}, {"jsonl", "1\n2\n", []string{"1", "2"}},
	} {
		var out bytes.Buffer
		l := list{app: &app{Stdout: &out, output: c.form}}
		var err error
		for _, v := range c.values {
			err = errors.Join(err, l.add([]byte(v)))
		}
		if err := errors.Join(err, l.end()); err != nil || out.String() != c.want {
			t.Errorf("%s %v: %v, %q, want %q", c.form, c.values, err, out.String(), c.want)
		}
	}
}

func TestTableIsEscapedAndAligned(t *testing.T) {
	var out bytes.Buffer
	a := &app{Stdout: &out}
	if err := a.table([]string{"A", "B"}, [][]string{{"x\ty", ""}, {"\x1b[1m", "z"}}); err != nil {
		t.Fatal(err)
	}
	if want := "A        B\nx\\ty     -\n\\x1b[1m  z\n"; out.String() != want {
		t.Errorf("%q, want %q", out.String(), want)
	}
}

func TestFlagsComeFromTheEnvironment(t *testing.T) {
	t.Setenv("POSTRIDER_AGENT", "one=go:counter\ntwo=exec:cat -")
	t.Setenv("POSTRIDER_BROKER", "from-env")
	t.Setenv("POSTRIDER_ON_EXHAUSTED", "dead-letter")
	t.Setenv("POSTRIDER_STEP_TIMEOUT", "3s")
	t.Setenv("POSTRIDER_DB", "env.db")
	ran, err := run(t, "serve", "--broker", "from-flag")
	if err != nil || len(ran) != 1 {
		t.Fatalf("%v, ran %d", err, len(ran))
	}
	n := ran[0].options.(config.Settings)
	if !slices.Equal(n.AgentSpecs, []string{"one=go:counter", "two=exec:cat -"}) || n.Broker.URL != "from-flag" || !n.Steps.DeadLetter ||
		n.Exec.StepTimeout != 3*time.Second || ran[0].db != "env.db" || n.Steps.Workers != 64 {
		t.Errorf("%+v", n)
	}
	t.Setenv("POSTRIDER_STEP_TIMEOUT", "soon")
	var usage *cmdkit.UsageError
	if _, err := run(t, "serve"); !errors.As(err, &usage) || !strings.Contains(err.Error(), "POSTRIDER_STEP_TIMEOUT") {
		t.Errorf("%v does not name the variable", err)
	}
}

func TestDefaultDatabases(t *testing.T) {
	ran, err := run(t, "dev", "--db", "some/where.db")
	if err != nil {
		t.Fatal(err)
	}
	if n := ran[0].options.(config.Settings); ran[0].db != "some/where.db" || node.DevFoldPath(ran[0].db) != "some/where.fold.db" || n.Dev == nil || n.Name != "" {
		t.Errorf("dev: %+v", n)
	}
	if got := node.DevFoldPath("x"); got != "x.fold.db" {
		t.Errorf("fold path: %s", got)
	}
	ran, err = run(t, "fold", "--broker", "b", "--partitions", "3,0-1")
	if err != nil {
		t.Fatal(err)
	}
	if f := new(ran[0].options.(config.Settings)).FoldOptions(); ran[0].foldDB != "postrider.fold.db" || f.Tenant != "" || !slices.Equal(f.Partitions, []int{0, 1, 3}) {
		t.Errorf("fold: %+v", f)
	}
	ran, err = run(t, "relay", "--broker", "b")
	if err != nil {
		t.Fatal(err)
	}
	if r := ran[0].options.(config.Settings); ran[0].db != "postrider.db" {
		t.Errorf("relay: %+v", r)
	}
}

func TestDue(t *testing.T) {
	for _, c := range []struct {
		in   time.Duration
		at   string
		want int64
		bad  bool
	}{
		{0, "", 0, false}, {time.Second, "", 0, false}, {-1, "", 0, true}, {1, "2026-01-01T00:00:00Z", 0, true},
		{0, "1970-01-01T01:00:01.5+01:00", 1_500_000, false}, {0, "0001-01-01T00:00:00Z", 0, true}, {0, "noon", 0, true},
	} {
		got, err := due(c.in, c.at)
		if got != c.want || (err != nil) != c.bad {
			t.Errorf("due(%s, %q) = %d, %v", c.in, c.at, got, err)
		}
	}
}

func TestHintsSurviveWrapping(t *testing.T) {
	err := fmt.Errorf("outer: %w", cmdkit.WithHint(cmdkit.Usagef("inner"), "do %s", "this"))
	var usage *cmdkit.UsageError
	if cmdkit.HintOf(err) != "do this" || !errors.As(err, &usage) || err.Error() != "outer: inner" {
		t.Errorf("%v, hint %q", err, cmdkit.HintOf(err))
	}
	var out bytes.Buffer
	(&app{Stderr: &out}).printError(errors.New("two\nlines"), "and \x1b more")
	if want := "postrider: two\\nlines\nhint: and \\x1b more\n"; out.String() != want {
		t.Errorf("%q, want %q", out.String(), want)
	}
}

func TestFlagDefaultsMatchNodeDefaults(t *testing.T) {
	want := node.Defaults()
	check := func(flags ...string) {
		t.Helper()
		ran, err := run(t, append([]string{"serve", "--no-relay", "--listen=off", "--agent=a=go:counter"}, flags...)...)
		if err != nil {
			t.Fatal(err)
		}
		got := ran[0].options.(config.Settings).Options
		if want.Logger = got.Logger; !reflect.DeepEqual(got, want) {
			t.Errorf("%v:\n got %+v\nwant %+v", flags, got, want)
		}
	}
	check()
	want.Retention.KeepShipped, want.Limits.MinFree, want.Limits.MaxWAL = -1, -1, -1
	check("--keep-shipped=0", "--min-free-disk=0", "--max-wal=0")
	want = node.Defaults()
	want.Retention.MaxDisk = -1
	for _, off := range []string{"0", "0%", "0MB", "off"} {
		check("--max-disk=" + off)
	}
}

func TestCommandsForOneRunNeedOneTenant(t *testing.T) {
	t.Chdir(t.TempDir())
	for command := range strings.SplitSeq("send a, chat a, rewind r, replay r, fold show r, inbox drop --pending --run r, "+
		"runs show r, runs steps r, runs tail r, runs pause r, runs resume r, runs cancel r, runs reopen r, runs rm r", ",") {
		if _, err := run(t, strings.Fields(command+" --tenant=")...); !errors.Is(err, errAllTenants) {
			t.Errorf("%s: %v", command, err)
		}
	}
}
