//go:build sdk

package sdktest

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// statement is a part of a program for the apps named generated. Its kind is one of these:
//
//	call, send, publish   an action
//	workflow              a run with the name ID, which executes Body in order
//	sequence              Body in order
//	gather, all, race     Body concurrently, with ctx.gather, Promise.all or Promise.race
//	select, receives      Body in the order of the inputs, which come from ctx.select or a race of two receives
//	run                   a function of ctx.run, whose timeout the workflow ignores
//	sleep, wait           a timer, and a select that gets no input
//	fail, bug             a Failure, and another exception
type statement struct {
	Kind   string       `json:"kind"`
	ID     string       `json:"id"`
	Body   []*statement `json:"body,omitempty"`
	Time   string       `json:"time,omitempty"`   // the duration or timeout
	Takes  int          `json:"takes,omitempty"`  // the milliseconds for which a function waits
	Caught bool         `json:"caught,omitempty"` // the workflow ignores its Failure or Uncertain

	// Asyncio makes Python use its counterpart: TaskGroup, gather, wait, sleep, or wait_for around a wait or a plain call.
	Asyncio bool `json:"asyncio,omitempty"`

	FailFast *bool `json:"fail_fast,omitempty"` // of a gather

	Agent  string `json:"agent,omitempty"` // attended or unattended
	Detach bool   `json:"detach,omitempty"`

	// Outcomes has those of the first attempts; later ones succeed. "lost" acts without an answer, "dropped" does neither,
	// and "error" and "final" raise a Failure without acting.
	Outcomes []string `json:"outcomes,omitempty"`
	Tool     string   `json:"tool,omitempty"` // plain, idempotent or approved
	Retry    int      `json:"retry,omitempty"`
	Edited   bool     `json:"edited,omitempty"` // an edit of the code changes its arguments

	Undo      *statement `json:"undo,omitempty"`
	UndoFirst bool       `json:"undo_first,omitempty"`

	// The rest is for the operator.
	Input    string `json:"input,omitempty"`    // the type of the input that selects the statement
	Decision string `json:"decision,omitempty"` // approve, reject or ignore
	GiveUp   bool   `json:"give_up,omitempty"`  // fail an uncertain call that has not acted, rather than retry it
	Cancels  string `json:"cancels,omitempty"`  // a run to cancel once this action begins; a tool waits for that
	Force    bool   `json:"force,omitempty"`

	owner   *statement   // the workflow that executes it, or nil for the program itself
	undoes  *statement   // whose Undo it is
	follows []*statement // the actions and children that have finished before it starts
}

func (s *statement) isAction() bool {
	return s.Kind == "call" || s.Kind == "send" || s.Kind == "publish"
}

// awaitedBy returns the statement's owner, and its ancestors up to the first that is detached.
func (s *statement) awaitedBy() (workflows []*statement) {
	for w := s.owner; w != nil; w = w.owner {
		if workflows = append(workflows, w); w.Detach {
			break
		}
	}
	return workflows
}

// link sets follows, and returns what has finished after the statement.
func (s *statement) link(finished []*statement) []*statement {
	s.follows = finished
	for _, part := range s.Body {
		switch s.Kind {
		case "race":
			part.link(s.follows)
		case "gather", "all":
			finished = slices.Concat(finished, part.link(s.follows)[len(s.follows):])
		default:
			finished = part.link(finished)
		}
	}

	if s.isAction() || s.Kind == "workflow" {
		return append(slices.Clip(s.follows), s)
	}
	return finished
}

// String returns a line for each statement.
func (s *statement) String() string {
	head := *s
	head.Body = nil
	line, _ := json.Marshal(head)

	text := strings.NewReplacer(`"kind":`, "", `"id":`, "", `:true`, "", `"`, "", ",", " ").Replace(string(line))
	for _, part := range s.Body {
		text += strings.ReplaceAll("\n"+part.String(), "\n", "\n    ")
	}
	return text
}

// program is a workflow with its children. It ends in every interleaving, provided that the operator does its part.
type program struct {
	*statement
	all    []*statement // including the undos
	inputs []*statement // in the order in which they are sent
}

func (p *program) find(id string) *statement {
	if i := slices.IndexFunc(p.all, func(s *statement) bool { return s.ID == id }); i >= 0 {
		return p.all[i]
	}
	return nil
}

// has reports whether a workflow itself has a statement of a kind.
func (p *program) has(w *statement, kind string) bool {
	return slices.ContainsFunc(p.all, func(s *statement) bool { return s.Kind == kind && s.owner == w })
}

type generator struct {
	*rand.Rand
	program
	current    *statement // the workflow that gets new statements
	concurrent bool       // the program may have functions
}

func newGenerator(random *rand.Rand, name string) *generator {
	root := &statement{Kind: "workflow", ID: name, Agent: "attended"}
	return &generator{Rand: random, statement: root, all: []*statement{root}, current: root}
}

func generate(random *rand.Rand, name string, concurrent bool) *program {
	g := newGenerator(random, name)
	g.concurrent = concurrent
	g.fillWorkflow(g.statement, 0)
	g.planCancellation()
	if g.oneIn(2) {
		for _, s := range g.all {
			s.Asyncio = !g.oneIn(4)
		}
	}
	g.link(nil)
	return &g.program
}

// waitingProgram makes a call that an edit changes, registers its undo, sends a message, and waits for a cancellation.
func waitingProgram(name string) *program {
	g := newGenerator(nil, name)
	open, undo := g.add("call"), g.add("call")
	open.Tool, open.Edited, open.Undo = "plain", true, undo
	undo.Tool, undo.undoes = "plain", open

	g.Body = []*statement{open, g.add("send"), g.add("wait")}
	g.link(nil)
	return &g.program
}

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

func (g *generator) oneOf(choices ...string) string { return choices[g.IntN(len(choices))] }

func (g *generator) duration(limit int) string { return fmt.Sprint(1+g.IntN(limit), "ms") }

func (g *generator) add(kind string, body ...*statement) *statement {
	s := &statement{Kind: kind, ID: fmt.Sprint(g.ID, "-", len(g.all)), Body: body, owner: g.current}
	g.all = append(g.all, s)
	return s
}

func (g *generator) fillWorkflow(w *statement, depth int) {
	g.current = w
	defer func() { g.current = w.owner }()

	w.Agent = g.oneOf("attended", "attended", "unattended")
	w.Body = append([]*statement{g.mostlyWithUndo(g.call())}, g.block(depth)...)
	if g.oneIn(2 + 2*depth) {
		w.Body = append(w.Body, g.ending(depth))
	}

	// Even after a cancellation, an attended run with a bug and an empty undo list waits for a fix.
	if w.Agent == "attended" && g.has(w, "bug") {
		w.Body = slices.Insert(w.Body, 0, g.withUndo(g.add("publish")))
	}
}

func (g *generator) block(depth int) (body []*statement) {
	for range 1 + g.IntN(max(2, 4-2*depth)) {
		if g.concurrent && g.oneIn(2+depth) {
			body = append(body, g.functions())
		}
		if depth < 2 && g.oneIn(2+2*depth) {
			body = append(body, g.compound(depth+1))
		} else {
			body = append(body, g.simple())
		}
	}
	return body
}

func (g *generator) simple() *statement {
	switch kind := g.oneOf("call", "call", "call", "call", "send", "send", "publish", "publish", "sleep", "wait"); kind {
	case "call":
		return g.mostlyWithUndo(g.call())
	case "send", "publish":
		return g.mostlyWithUndo(g.add(kind))
	default:
		return g.timer(kind)
	}
}

func (g *generator) timer(kind string) *statement {
	s := g.add(kind)
	s.Time = g.duration(100)
	return s
}

func (g *generator) compound(depth int) *statement {
	s := g.add(g.oneOf("workflow", "workflow", "workflow", "gather", "gather", "all", "race", "select", "receives"))
	if (s.Kind == "select" || s.Kind == "receives") && (g.current != g.statement || g.inputs != nil) {
		s.Kind = "workflow"
	}

	switch s.Kind {
	case "workflow":
		s.Detach, s.Caught = g.oneIn(6), g.oneIn(4)
		if g.oneIn(5) {
			s.Time = g.duration(1000)
		}
		g.fillWorkflow(g.mostlyWithUndo(s), depth)
	case "gather", "all":
		s.Body = []*statement{g.add("sequence", g.block(depth)...), g.add("sequence", g.block(depth)...)}
		if g.oneIn(3) {
			s.Body = append(s.Body, g.add("sequence", g.simple(), g.ending(depth)))
		}
		s.FailFast = []*bool{nil, new(false), new(true)}[g.IntN(3)]
	case "race":
		s.Body = []*statement{g.timer("sleep"), g.mostlyWithUndo(g.call()), g.mostlyWithUndo(g.call())}[g.IntN(2):]
		for _, branch := range s.Body {
			branch.Caught = true // nothing awaits a loser
		}
	default:
		for range 3 {
			s.Body = append(s.Body, g.mostlyWithUndo(g.call()))
			s.Body[len(s.Body)-1].Input = g.oneOf("open", "close")
		}
		g.inputs = s.Body
	}
	return s
}

// ending returns a statement that keeps the workflow from succeeding.
func (g *generator) ending(depth int) *statement {
	switch kind := g.oneOf("fail", "bug", "gather", "wait"); kind {
	case "gather": // ends only if the failure stops the other branch
		kind, endless, last := g.oneOf("gather", "all"), g.endless(), g.call()
		if depth > 0 && last.Tool == "approved" { // a failure in an outer gather would withdraw it, and skip the failure
			last.Tool, last.Decision = "plain", ""
		}
		both := g.add(kind, endless, g.add("sequence", last, g.add("fail")))
		both.FailFast = []*bool{nil, new(true)}[g.IntN(2)]
		return g.add("sequence", g.withUndo(g.add("publish")), g.call(), both) // a call from the failing step would stay
	case "wait": // ends only if the cancellation reaches this run
		signal := g.add("send")
		for _, w := range signal.awaitedBy() {
			if signal.Cancels = w.ID; w.Time != "" {
				break
			}
		}
		return g.add("sequence", signal, g.add("wait"))
	default:
		return g.add(kind)
	}
}

// endless returns an approval that nobody gives, a wait for an input that nobody sends, a child with such a wait, or a
// function that does not return.
func (g *generator) endless() *statement {
	if g.concurrent && g.oneIn(4) {
		return g.function(true)
	}

	s := g.add(g.oneOf("call", "wait", "workflow"))
	switch s.Kind {
	case "call":
		s.Tool, s.Decision = "approved", "ignore"
	case "workflow":
		s.Agent, s.Body = "attended", []*statement{g.add("wait")}
		s.Body[0].owner = s
	}
	return s
}

func (g *generator) call() *statement {
	s := g.add("call")
	g.chooseTool(s, "plain", "plain", "idempotent", "idempotent", "approved")
	s.Caught, s.GiveUp = g.oneIn(4), g.oneIn(4)

	if s.Tool == "approved" {
		s.Decision = g.oneOf("approve", "approve", "approve", "approve", "approve", "reject")
	}
	if g.oneIn(12) {
		s.Time = g.duration(500)
	}
	return s
}

func (g *generator) chooseTool(s *statement, tools ...string) {
	s.Tool, s.Retry, s.Edited = g.oneOf(tools...), g.IntN(3), g.oneIn(3)
	if g.oneIn(3) {
		s.Outcomes = strings.Fields(g.oneOf("error", "final", "lost", "dropped", "error lost",
			"lost error", "lost error", "dropped error", "dropped final"))
	}
}

func (g *generator) mostlyWithUndo(s *statement) *statement {
	if g.oneIn(5) {
		return s
	}
	return g.withUndo(s)
}

func (g *generator) withUndo(s *statement) *statement {
	s.Undo, s.UndoFirst = g.add(g.oneOf("call", "call", "call", "call", "send", "publish")), g.oneIn(3)
	s.Undo.undoes = s
	if s.Undo.Kind == "call" {
		g.chooseTool(s.Undo, "plain", "idempotent")
	}
	return s
}

// planCancellation may choose a call, even an undo, during which its run or an ancestor is cancelled. Only a child without
// children is ended by force, because that would leave them running.
func (g *generator) planCancellation() {
	force := g.oneIn(5)
	calls := slices.DeleteFunc(slices.Clone(g.all), func(s *statement) bool {
		return s.Kind != "call" || force && (s.owner == g.statement || g.has(s.owner, "workflow"))
	})
	if len(calls) == 0 || !force && g.oneIn(3) {
		return
	}

	s := calls[g.IntN(len(calls))]
	target := s.owner
	for !force && target.owner != nil && g.oneIn(2) {
		target = target.owner
	}
	s.Cancels, s.Force = target.ID, force
}
