package durabletest

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
	"postrider/node"
)

// DeadLetters returns the inputs that the app or the node has refused, oldest first, each as "RUN TYPE: REASON". The test
// now counts as expecting them.
func (n *Node) DeadLetters() []string {
	n.T.Helper()
	n.settle()
	return n.problems.dead.look()
}

// Errors returns the lines that the node has logged at the level Error. The test now counts as expecting them.
func (n *Node) Errors() []string {
	n.wait()
	n.problems.mu.Lock()
	defer n.problems.mu.Unlock()
	return n.problems.logged.look()
}

// problems has what needs an operator on a real node.
type problems struct {
	runs     map[string]runProblem // the latest problem of each run
	dead     lines
	deadRows []int64
	calls    uncertainCalls
	retries  map[string]string // by tool, the latest error of a call that had to wait for a retry; the log omits it

	mu     sync.Mutex
	logged lines
}

type runProblem struct {
	text     string
	expected bool
}

type lines struct {
	all  []string
	seen int
}

func (l *lines) look() []string {
	l.seen = len(l.all)
	return slices.Clone(l.all)
}

// search adds the problems that the database now shows. An operator's pause is none.
func (p *problems) search(ctx context.Context, s *node.Store) error {
	type row struct {
		dead      int64 // inbox.id; 0 for the problem of a run
		run, text string
	}
	rows, err := sqlite.All(ctx, s, "search for problems", `
		SELECT 0, name, 'is paused: ' || last_error || COALESCE(char(10) || error_detail, '')
		FROM run
		WHERE status = 'paused' AND hold IS NULL
		UNION ALL
		SELECT 0, r.name, 'was aborted: ' || CAST(o.data AS TEXT)
		FROM outbox o JOIN branch b ON b.id = o.branch JOIN run r ON r.id = b.run
		WHERE o.type = ? AND r.status <> 'paused'
		UNION ALL
		SELECT id, run_name, type || ': ' || reason FROM inbox WHERE outcome = 'dead'`,
		[]any{journal.TypeAborted}, func(r *row) []any { return []any{&r.dead, &r.run, &r.text} })

	for _, r := range rows {
		if r.dead == 0 {
			p.noteRun(r.run, r.text)
		} else if !slices.Contains(p.deadRows, r.dead) {
			p.deadRows = append(p.deadRows, r.dead)
			p.dead.all = append(p.dead.all, r.run+" "+r.text)
		}
	}
	return errors.Join(err, p.calls.search(ctx, s), p.searchRetries(ctx, s))
}

func (p *problems) searchRetries(ctx context.Context, s *node.Store) error {
	type row struct{ tool, text string }
	rows, err := sqlite.All(ctx, s, "search for retries",
		"SELECT tool, error FROM call WHERE finished = 0 AND status = 'pending' AND error <> ''",
		nil, func(r *row) []any { return []any{&r.tool, &r.text} })

	for _, r := range rows {
		p.retries[r.tool] = r.text
	}
	return err
}

// noteRun keeps a run's first problem until the test has expected it.
func (p *problems) noteRun(run, text string) {
	known, hasProblem := p.runs[run]
	followsExpected := known.expected && known.text != text
	if !hasProblem || followsExpected {
		p.runs[run] = runProblem{text: text}
	}
}

// expect accepts the problems that a run has, except for a call that waits for a decision.
func (p *problems) expect(run string) {
	p.calls.expect(run)
	if known, ok := p.runs[run]; ok {
		p.runs[run] = runProblem{known.text, true}
	}
}

// resume accepts a run's pause, but not the next one.
func (p *problems) resume(run string) {
	if _, ok := p.runs[run]; ok {
		p.runs[run] = runProblem{expected: true}
	}
}

// has reports whether a run has had a problem.
func (p *problems) has(run string) bool {
	_, ok := p.runs[run]
	return ok
}

func (p *problems) overlooked() (list []string) {
	for _, run := range slices.Sorted(maps.Keys(p.runs)) {
		if !p.runs[run].expected {
			list = append(list, "run "+run+" "+p.runs[run].text+"\nIf the test expects this, read it with Show.")
		}
	}
	list = append(list, p.calls.overlooked()...)
	for _, text := range p.dead.all[p.dead.seen:] {
		list = append(list, "dead letter: "+text+"\nIf the test expects this, read it with DeadLetters.")
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	for _, text := range p.logged.all[p.logged.seen:] {
		if tool := loggedTool.FindStringSubmatch(text); tool != nil && p.retries[tool[1]] != "" {
			text += "\nThe call's error: " + p.retries[tool[1]]
		}
		list = append(list, "the node has logged: "+text+"\nIf the test expects this, read it with Errors.")
	}
	return list
}

var loggedTool = regexp.MustCompile(` tool=(\S+)`)

// nodeLog passes the lines of a slog.TextHandler to the test, and keeps the errors.
type nodeLog struct{ n *Node }

func (l nodeLog) Write(line []byte) (int, error) {
	if _, rest, _ := bytes.Cut(line, []byte(" ")); bytes.HasPrefix(rest, []byte("level=ERROR ")) { // after the time
		p := &l.n.problems
		p.mu.Lock()
		p.logged.all = append(p.logged.all, strings.TrimSpace(string(rest)))
		p.mu.Unlock()
	}
	return l.n.T.Output().Write(line)
}
