package cli

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"postrider/internal/ops"
	"postrider/internal/test/mqtttest"
)

// Text from a broker, an agent or a database is escaped in every output format. Any failed check fails the command.
func TestDoctorEscapesUntrustedText(t *testing.T) {
	const evil = "\x1b[2Jgone\nx ok \u009b31m"
	// The agent returns that text as its error. The broker check fails before it connects, on a file whose name contains the text.
	script := filepath.Join(t.TempDir(), "refuse.sh")
	reply := `{"id":"%s","error":{"code":"terminal","message":%s}}\n`
	source := `while read -r step; do id=${step#*'"id":"'}; printf '` + reply + `' "${id%%'"'*}" '` + string(ops.AppendJSON(nil, evil)) + `'; done`
	if err := os.WriteFile(script, []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, form := range []string{"table", "json", "jsonl"} {
		var out bytes.Buffer
		a := &app{Stdout: &out, Stderr: &out}
		db := filepath.Join(t.TempDir(), "none.db")
		root := a.rootCommand()
		root.SetArgs([]string{"doctor", "--db", db, "--broker", mqtttest.Port(t), "--broker-password-file", db + evil,
			"--agent", "a=exec:sh " + script, "--agent", "b\x1b=go:b", "-o", form})
		err := root.ExecuteContext(t.Context())
		if !errors.Is(err, errChecksFailed) || !strings.HasSuffix(err.Error(), ": broker, agent b\x1b, settings") {
			t.Errorf("%s: %v", form, err)
		}
		if strings.Count(out.String(), "gone") != 2 || strings.ContainsAny(out.String(), "\x1b\u009b") || strings.Count(out.String(), "\n") != map[string]int{"table": 15, "json": 14, "jsonl": 14}[form] {
			t.Errorf("%s: %q", form, &out)
		}
		if _, err := os.Stat(db); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: a database was created: %v", form, err)
		}
	}
}

func TestDoctorAcceptsEveryFlagOfServe(t *testing.T) {
	_, serve := helpOf(t, "serve")
	_, doctor := helpOf(t, "doctor")
	serve.Flags().VisitAll(func(f *pflag.Flag) {
		if own := doctor.Flags().Lookup(f.Name); own == nil || own.Value.Type() != f.Value.Type() {
			t.Errorf("doctor does not take --%s as serve does", f.Name)
		}
	})
}
