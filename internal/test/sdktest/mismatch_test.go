//go:build sdk

package sdktest

import (
	"context"
	"regexp"
	"syscall"
	"testing"

	"postrider/internal/sqlite"
)

func TestMismatchShowsTheChangedArgumentOnlyToTheOperator(t *testing.T) {
	inAllLanguages(t, func(t *testing.T, p *project) {
		const values = `\s+recorded +(?:"|…x+)secret-1"\s+now +(?:"|…x+)secret-2"`
		explanations := map[string]string{
			"call":    `args(\.order)?\.card` + values,
			"ask":     `data\.card` + values,
			"send":    `data\.card` + values,
			"publish": `payload\.card` + values,
			"text":    `payload` + values,
			"run":     `never stored\.\s+now .*secret-2`,
		}
		want := func(kind, pattern, output string) {
			t.Helper()
			if !regexp.MustCompile(pattern).MatchString(output) {
				t.Errorf("%s: want %s in:\n%s", kind, pattern, output)
			}
		}

		n := p.serve(p.hosting("changed")...)
		for kind := range explanations {
			n.send("flow", kind, "start", kind)
		}
		n.settle()
		n.stop(syscall.SIGTERM)

		p.write("version", "2")
		replay := func(run string) string { return p.cli(1, p.hosting("changed", "replay", run, "--db", n.db())...) }
		for kind, pattern := range explanations {
			want(kind, pattern, replay(kind))
		}

		n.start()
		for kind := range explanations {
			n.send("flow", kind, "go", nil)
		}
		n.settle()
		explanations["run"] = `never stored; postrider replay shows the new ones\.\n\n`
		for kind, pattern := range explanations {
			n.wantStatus(kind, "paused", "does not match")
			want(kind, pattern, p.cli(0, "runs", "show", kind, "--db", n.db()))
		}

		n.stop(syscall.SIGTERM)
		store, err := sqlite.Open(t.Context(), n.db(), sqlite.NodeSchema(p.name, n.db()), sqlite.Options{})
		must(t, err)
		defer store.Close()
		var leaks int
		must(t, store.Get(t.Context(), `SELECT (SELECT count(*) FROM outbox WHERE instr(data, 'secret-2'))
			+ (SELECT count(*) FROM run WHERE instr(last_error, 'secret-'))`, nil, &leaks))
		if leaks > 0 {
			t.Errorf("%d records or errors have a value", leaks)
		}
		if lines := n.logLines("secret-"); len(lines) > 0 {
			t.Errorf("the log has a value: %q", lines)
		}

		must(t, store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error { // as retention would
			_, _, err := tx.Exec(ctx, "DELETE FROM inbox WHERE run_name = 'sent-0'")
			return err
		}))
		want("send", `no longer stored\.\s+now .*secret-2`, replay("send"))
	})
}
