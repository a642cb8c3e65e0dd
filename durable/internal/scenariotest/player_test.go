package scenariotest

import (
	"context"
	"encoding/hex"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"postrider/durable"
	"postrider/durable/durabletest"
	"postrider/executor"
	"postrider/executor/admin"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/node"
)

var apps = map[any]func(int, logFunc) durable.App{"shop": newShop, "home": newHome, "garden": newGarden}

// instruction is one key of a step.
type instruction struct {
	key   string
	value any
}

// player plays one scenario. testdata/sdk/README.md describes the keys.
type player struct {
	pending   []instruction
	current   instruction
	variables object
	parts     object // the declarations of a scripted scenario
	mayPause  bool
	deep      string // the JSON for which "DEEP" stands

	failsTogether bool // gather is durable.All

	build   func(int, logFunc) durable.App
	app     durable.App
	n       *durabletest.Node
	stopped bool
	paused  map[string]string // the runs whose pauses are known
	refused int               // the inputs for runs that have ended, which are dead letters in a Sim

	running atomic.Pointer[node.Store]
	unknown atomic.Pointer[string] // a statement or a field that the interpreter does not have

	mu      sync.Mutex
	lines   []string
	checked int
	invoked map[string]int // by fake
	keys    []string
	times   list
}

// play returns the first mismatch, or "". Each key that builds an app starts another node.
func (p *player) play(t *testing.T) (failure string) {
	guarded := func(f func()) {
		defer catch(&failure)
		f()
	}

	for guarded(p.playUntilNewApp); failure == "" && len(p.pending) > 0; {
		if guarded(p.declare); failure != "" {
			break
		}

		durabletest.Test(t, p.app, func(_ *testing.T, n *durabletest.Node) {
			p.n, p.stopped, p.paused = n, false, map[string]string{}
			p.store(p.noteStore)
			guarded(p.playUntilNewApp)
			p.expectProblems()
		})
	}

	if failure != "" {
		return p.current.key + ": " + failure
	}
	return ""
}

func (p *player) playUntilNewApp() {
	for len(p.pending) > 0 && !slices.Contains([]string{"app", "declare"}, p.pending[0].key) {
		p.current, p.pending = p.pending[0], p.pending[1:]
		p.perform(p.current.key, p.current.value)
		if name := p.unknown.Load(); name != nil {
			failf("the interpreter does not have %q", *name)
		}
	}
}

func (p *player) declare() {
	p.current, p.pending = p.pending[0], p.pending[1:]
	if value := p.expand(p.current.value); p.current.key == "app" {
		p.build = apps[at(value, "0")]
		p.app = p.build(integer(at(value, "1")), p.log)
	} else {
		p.app, p.invoked = p.script(value), map[string]int{}
		p.variables["$flow given"] = value != nil
	}
	must(validate(p.app))
}

// expectProblems tells package durabletest that the scenario's own expectations cover the node's problems.
func (p *player) expectProblems() {
	p.n.Stop() // so that no run continues after its call
	for _, tool := range p.callsWith("uncertain") {
		p.n.Resolve(tool, errors.New("the scenario has ended"))
	}

	for _, run := range p.column("SELECT name FROM run WHERE name <> ?", record.NodeRun) {
		p.n.Show(run)
	}
	p.n.DeadLetters()
	p.n.Errors()
}

func (p *player) perform(key string, value any) {
	switch {
	case strings.HasPrefix(key, "$"):
		p.variables[key] = value
	case slices.Contains([]string{"child", "parent", "home", "handlers", "fields", "options", "tools", "fakes"}, key):
		p.parts[key] = p.expand(value)
	case key == "save":
		maps.Copy(p.variables, p.expand(value).(object))
	case key == "only" || key == "settle":
	case key == "request":
		args := p.expand(value).(list)
		p.variables["$reply"] = request(p.app, text(args[0]), args[1].(object))
	case key == "raises":
		matches(p.refusal(at(value, "0").(object)), p.expand(at(value, "1")))
	case !p.check(key, p.expand(value)):
		p.drive(key, arguments(p.expand(value)))
		p.catchUp()
		if next := p.pending; !p.mayPause && (len(next) == 0 || next[0].key != "paused") {
			if pause := p.newPause(); pause != "" && !strings.Contains(pause, "compensation") {
				failf("%s", pause)
			}
		}
	}
}

// refusal performs an action that must fail, and returns its error.
func (p *player) refusal(step object) (text string) {
	defer catch(&text)
	for key, value := range step {
		p.perform(key, value)
	}
	return ""
}

var variable = regexp.MustCompile(`^\$[\w.]+$`)

func (p *player) expand(value any) any {
	switch v := value.(type) {
	case object:
		if _, both := v["javascript"]; both && len(v) == 2 {
			if words, ok := v["python"].(string); ok {
				return p.expand(inGo(words))
			}
			return p.expand(v["python"])
		}
		if v["characters"] != nil {
			return strings.Repeat("x", integer(v["characters"]))
		}

		expanded := object{}
		for key, item := range v {
			expanded[key] = p.expand(item)
		}
		return expanded
	case list:
		expanded := list{}
		for _, item := range v {
			expanded = append(expanded, p.expand(item))
		}
		return expanded
	case string:
		if variable.MatchString(v) {
			name, path, _ := strings.Cut(v, ".")
			return at(p.expand(p.variables[name]), path)
		}
	}
	return value
}

func (p *player) log(line string) (count int) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.lines = append(p.lines, line)
	for _, other := range p.lines {
		if other == line {
			count++
		}
	}
	return count
}

// drive performs an action.
func (p *player) drive(key string, args list) {
	first, second := text(item(args, 0)), item(args, 1)
	switch key {
	case "begin":
		if p.parts["parent"] != nil {
			p.send(list{"parent", "p", "start"}, "")
		} else if p.variables["$flow given"] == true {
			p.send(list{"flow", "r", "start"}, "")
		}
	case "send":
		p.send(args, "")
	case "form":
		p.send(args, `{"form":true}`)
	case "publish", "bytes", "retain":
		for _, payload := range args[1:] {
			p.publish(key, first, payload)
		}
	case "publish_with":
		if at(args, "2.retain") == true {
			p.publish("retain", first, second)
		} else if !p.stopped || integer(at(args, "2.qos")) > 0 {
			p.publish("publish", first, second)
		}
	case "advance":
		p.n.Advance(duration(first))
	case "until_done":
		p.n.Advance(duration(second))
	case "reconnect":
		p.n.Reconnect()
	case "stop":
		p.n.Stop()
		p.stopped = true
	case "start":
		p.stopped = false
		p.deploy(p.app)
	case "replace":
		p.build = apps[first]
		p.deploy(p.build(integer(second), p.log))
	case "deploy":
		p.deploy(p.build(integer(args[0]), p.log))
	case "edit", "reload":
		p.replace(key, p.script(p.expand(p.current.code())))
	case "refused":
		matches(p.stranded(p.build(integer(args[0]), p.log)), second)
	default:
		p.operate(key, first, second)
	}
}

// code returns the code of an edit, which may be inside a step that must fail.
func (i instruction) code() any {
	if i.key == "raises" {
		return at(i.value, "0.reload")
	}
	return i.value
}

// replace deploys a scripted app. For reload, it first checks the runs as the command replay does.
func (p *player) replace(key string, app durable.App) {
	if key == "reload" {
		if problems := p.stranded(app); problems != "" {
			failf("%s", problems)
		}
	}
	p.deploy(app)
}

func (p *player) deploy(app durable.App) {
	must(validate(app))
	if p.app = app; !p.stopped {
		p.n.Deploy(app)
		p.store(p.noteStore)
	}
}

func (p *player) noteStore(_ context.Context, s *node.Store) error {
	p.running.Store(s)
	return nil
}

func (p *player) send(args list, attributes string) {
	in := executor.Input{
		Tenant: record.DefaultTenant, Agent: text(args[0]), Run: text(args[1]), Type: text(item(args, 2)),
		Data: encode(item(args, 3)), Source: "cli", Attributes: attributes,
	}
	p.store(func(ctx context.Context, s *node.Store) error {
		_, err := executor.Submit(ctx, s, in)
		if errors.Is(err, executor.ErrConflict) {
			p.refused++
			return nil
		}
		return err
	})
}

func (p *player) publish(key, topic string, value any) {
	payload, isText := value.(string)
	if !isText {
		payload = string(encode(value))
	}

	switch payload = strings.ReplaceAll(payload, `"DEEP"`, p.deep); key {
	case "bytes":
		decoded, err := hex.DecodeString(payload)
		must(err)
		p.n.Publish(topic, string(decoded))
	case "retain":
		p.n.Retain(topic, payload)
	default:
		p.n.Publish(topic, payload)
	}
}

// operate performs an operator's action on a run or a tool's call.
func (p *player) operate(key, name string, argument any) {
	needs := func(status string) {
		if waiting := p.callsWith(status); !slices.Contains(waiting, name) {
			failf("the calls with the status %s are %q", status, waiting)
		}
	}

	switch key {
	case "approve":
		needs("awaiting_approval")
		p.n.Approve(name)
	case "approve_all":
		for slices.Contains(p.callsWith("awaiting_approval"), name) {
			p.n.Approve(name)
		}
	case "reject":
		needs("awaiting_approval")
		p.n.Reject(name, text(argument))
	case "resolve":
		needs("uncertain")
		p.n.Resolve(name, argument)
	case "fail":
		needs("uncertain")
		p.n.Resolve(name, errors.New(text(argument)))
	case "retry":
		needs("uncertain")
		p.n.Retry(name)
	case "cancel", "force_cancel":
		cancel := admin.Cancel
		if key == "force_cancel" {
			cancel = admin.ForceCancel
		}
		p.store(func(ctx context.Context, s *node.Store) error {
			_, err := cancel(ctx, s, record.DefaultTenant, name, text(argument))
			return err
		})
	case "resume":
		equal(p.show(name).Status, "paused")
		p.n.Resume(name)
	case "skip_undo":
		p.n.SkipUndo(name)
	default:
		failf("unknown key")
	}
}

// catchUp lets the time pass that a Sim does not need: for calls, for the shortest timers and for the node's backoff. A Sim
// has that only for the calls of unattended workflows.
func (p *player) catchUp() {
	const delays = `
		SELECT '1ms' FROM call WHERE status = 'started'
		UNION ALL SELECT '1ms' FROM inbox WHERE due_us - arrived_us <= 1000 AND source = 'timer' AND due_us > ?1
		UNION ALL SELECT '1s' FROM run WHERE status = 'waiting' AND (attempts > 0 OR last_error LIKE '%broken%')
		UNION ALL SELECT '1s' FROM call WHERE status = 'pending' AND attempts > 0 AND NOT ?2`
	for range 200 {
		if p.stopped {
			return
		}

		needed := p.column(delays, p.running.Load().SteadyUS(), at(p.parts, "options.unattended") == true)
		if len(needed) == 0 {
			return
		}
		p.n.Advance(duration(needed[0]))
	}
}

// newPause describes a run that has paused or broken since the last call, or returns "".
func (p *player) newPause() (pause string) {
	now := map[string]string{}
	for _, line := range p.column(`SELECT name || iif(status = 'paused', ' is paused: ', ' waits for other code: ')
			|| last_error || ' ' || COALESCE(error_detail, '')
		FROM run WHERE status = 'paused' OR status = 'waiting' AND last_error LIKE '%broken%'`) {
		run, _, _ := strings.Cut(line, " ")
		if now[run] = line; p.paused[run] == "" {
			pause = line
		}
	}
	p.paused = now
	return pause
}

// store is Operate, except that an error is a mismatch.
func (p *player) store(f func(context.Context, *node.Store) error) {
	var err error
	p.n.Operate(func(ctx context.Context, s *node.Store) error {
		err = f(ctx, s)
		return nil
	})
	must(err)
}

func (p *player) column(query string, args ...any) (values []string) {
	p.store(func(ctx context.Context, s *node.Store) (err error) {
		values, err = sqlite.Column[string](ctx, s, "query", query, args...)
		return err
	})
	return append([]string{}, values...)
}
