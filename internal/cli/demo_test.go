package cli

import (
	"bytes"
	"errors"
	"reflect"
	"strings"
	"testing"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/demo"
)

func TestDemoRejectsIrrelevantFlags(t *testing.T) {
	for _, flag := range []string{"--db=x.db", "--tenant=acme", "--tenant=default"} {
		var usage *cmdkit.UsageError
		if ran, err := run(t, "demo", flag); !errors.As(err, &usage) || len(ran) != 0 || !strings.Contains(err.Error(), strings.SplitN(flag, "=", 2)[0]) {
			t.Errorf("%s: %v, ran %v", flag, err, ran)
		}
	}
	t.Setenv("POSTRIDER_DB", "x.db") // ignored, because it may be meant for other commands
	t.Setenv("POSTRIDER_TENANT", "acme")
	for _, c := range []struct {
		args string
		want demo.Options
	}{{"demo", demo.Options{}}, {"demo --keep -o json", demo.Options{Keep: true, JSON: true}}, {"demo --log-level=info", demo.Options{Plain: true}}} {
		if ran, err := run(t, strings.Fields(c.args)...); err != nil || len(ran) != 1 || !reflect.DeepEqual(ran[0].options, c.want) {
			t.Errorf("%s: %v, %v", c.args, ran, err)
		}
	}
}

func TestDemoLogsOnlyWhenItFailsOrIsAsked(t *testing.T) {
	broken := errors.New("broken")
	for _, c := range []struct {
		args  []string
		fails error
		want  bool
	}{{nil, nil, false}, {nil, broken, true}, {[]string{"--log-level", "warn"}, nil, true}} {
		var out bytes.Buffer
		a := &app{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out}
		root := a.rootCommand()
		a.intercept = func(any) error {
			a.Log.Warn("something is wrong", "component", "relay")
			a.Log.Info("something is right")
			return c.fails
		}
		root.SetArgs(append([]string{"demo"}, c.args...))
		if err := root.ExecuteContext(t.Context()); !errors.Is(err, c.fails) {
			t.Errorf("%v", err)
		}
		if got := strings.Contains(out.String(), `msg="something is wrong" component=relay`); got != c.want || strings.Contains(out.String(), "right") {
			t.Errorf("%v, %v: logged %q", c.args, c.fails, &out)
		}
	}
}
