//go:build faults

package node

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/internal/test/benchtest"
	"postrider/outbox"
)

const (
	consoleToken = "admin-token-for-the-console-benchmarks"
	stuckEach    = 20 // number of paused runs, of dead inputs, of dead records and of approvals, at any size
)

// consoleNode is a running node with an admin token.
type consoleNode struct {
	*Node
	b    *testing.B
	size int // see fill
}

// startConsoleNode runs a node in dir until the benchmark ends. It adds the HTTP options to o.
func startConsoleNode(b *testing.B, dir string, o Options) *consoleNode {
	o.Name, o.Logger = "n1", slog.New(slog.DiscardHandler)
	o.Listen, o.AdminTokenFile = "127.0.0.1:0", filepath.Join(dir, "admin.token")
	benchtest.Must(b, os.WriteFile(o.AdminTokenFile, []byte(consoleToken), 0o600))
	n, err := Open(b.Context(), filepath.Join(dir, "node.db"), o)
	benchtest.Must(b, err)
	stopped := make(chan error, 1)
	go func() { stopped <- n.Run(context.WithoutCancel(b.Context())) }()
	b.Cleanup(func() {
		http.DefaultClient.CloseIdleConnections()
		benchtest.Must(b, n.Close())
		benchtest.Must(b, <-stopped)
	})
	return &consoleNode{Node: n, b: b}
}

// get fetches a page and discards it.
func (n *consoleNode) get(path string) error {
	req, err := http.NewRequestWithContext(n.b.Context(), http.MethodGet, "http://"+n.HTTPAddr()+path, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+consoleToken)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err = io.Copy(io.Discard, resp.Body); err == nil && (resp.StatusCode != http.StatusOK || resp.Request.URL.Path != req.URL.Path) {
		err = fmt.Errorf("GET %s: %s from %s", path, resp.Status, resp.Request.URL) // a redirect leads to the login page
	}
	return err
}

// historyOptions are for a node with a broker and a fold, whose agent does what the type of each input says.
func historyOptions() Options {
	tool := agent.ToolFunc(func(context.Context, agent.ToolRequest) (json.RawMessage, error) { return []byte(`"ok"`), nil })
	step := func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		effects, err := echo(ctx, s)
		switch s.Input.Type {
		case "pause":
			effects.Pause = "out of paper"
		case "start":
			startWorkflow(&effects)
		case "look", "pay":
			effects.Calls = []agent.Call{{Tool: s.Input.Type, Args: s.Input.Data}}
		}
		return effects, err
	}
	return Options{Dev: &Dev{}, Agents: map[string]agent.Agent{"a": agent.Func(step)},
		Tools: agent.Tools{"look": tool, "pay": tool}, Calls: Calls{Approve: []string{"pay"}}}
}

// startWorkflow writes the journal of a workflow that waits for 100 calls, and for an input with a timeout.
func startWorkflow(effects *agent.Effects) {
	const calls = 100
	ops := strings.Repeat(`"call look 0123456789ab",`, calls)
	entry := `{"step":1,"tag":"t","kind":"start","ops":[` + ops + `"receive go timeout"]}`
	effects.State = []byte(`{"postrider_journal":1,"journal":[` + entry + `]}`)
	effects.Commands = []agent.Command{{Type: "workflow.timer", ID: fmt.Sprint("t.", calls), In: 24 * time.Hour}}
}

// fill gives a node with historyOptions the given number of runs named run-N and of audit entries, and as many steps in the run
// named long. Every tenth run makes a call. fill returns when all records are shipped and folded.
func (n *consoleNode) fill(size int) {
	n.size = size
	n.sendAll(size, func(i int) (run, inputType string) {
		if run = fmt.Sprint("run-", i); i%10 == 0 {
			return run, "look"
		}
		return run, "done"
	})
	n.sendAll(size, func(int) (run, inputType string) { return "long", "tick" })
	for _, inputType := range []string{"pause", "terminal", "pay"} {
		n.sendAll(stuckEach, func(i int) (string, string) { return fmt.Sprint("stuck-", inputType, "-", i), inputType })
	}
	n.sendAll(1, func(int) (run, inputType string) { return "workflow", "start" })
	n.awaitQuiet()
	benchtest.Must(n.b, n.Store().Write(n.b.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, `INSERT INTO audit (at_us, action, subject) SELECT created_us, 'resume', 'default/' || name FROM run`)
		if err == nil {
			_, _, err = tx.Exec(ctx, `INSERT INTO dead (branch, lsn, record, reason, attempts, first_error, first_us, last_error, last_us)
				SELECT branch, lsn, id, 'poison', 3, 'disconnected', recorded_us, 'disconnected', recorded_us FROM outbox ORDER BY id LIMIT ?`, stuckEach)
		}
		return err
	}))
}

// sendAll sends inputs concurrently, so that they share commits.
func (n *consoleNode) sendAll(count int, input func(i int) (run, inputType string)) {
	var next atomic.Int64
	var senders sync.WaitGroup
	for range 64 {
		senders.Go(func() {
			for i := int(next.Add(1)); i <= count; i = int(next.Add(1)) {
				run, inputType := input(i)
				if _, err := n.Send(n.b.Context(), Input{Agent: "a", Run: run, Type: inputType, Data: fmt.Appendf(nil, `{"n":%d}`, i)}); err != nil {
					n.b.Error(err)
					return
				}
			}
		})
	}
	senders.Wait()
}

// awaitQuiet waits until no step is due and the fold has every record. That takes longer than testkit.Eventually allows.
func (n *consoleNode) awaitQuiet() {
	ctx, cancel := context.WithTimeout(n.b.Context(), 20*time.Minute)
	defer cancel()
	for tick := time.Tick(time.Second); ; <-tick {
		load, err := query.ReadLoad(ctx, n.Store())
		benchtest.Must(n.b, err)
		box, err := outbox.New(n.Store(), n.Name()).Summary(ctx)
		benchtest.Must(n.b, err)
		var unfinished, records, folded, unchecked int
		benchtest.Must(n.b, n.Store().Get(ctx, "SELECT (SELECT count(*) FROM call WHERE finished = 0), max(id) FROM outbox", nil, &unfinished, &records))
		benchtest.Must(n.b, n.dev.fold.Reader().QueryRowContext(ctx, "SELECT (SELECT count(*) FROM doubt), coalesce(max(id), 0) FROM record").Scan(&unchecked, &folded))
		idle := query.Load{Timers: 1} // of the workflow
		if load == idle && box.Pending == 0 && unfinished == stuckEach && folded == records && unchecked == 0 {
			return
		}
	}
}
