//go:build sdk

package sdktest

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"postrider/internal/test/benchtest"
	"postrider/internal/test/testkit"
)

// A Python node and a JavaScript node take orders, and ask each other for credit through Mosquitto. Meanwhile they are
// killed, runs are rewound, and the workflow gets another call. The tools' own logs must then show what the runs claim.
// POSTRIDER_TEST_KILLS sets the number of kills, and POSTRIDER_TEST_SEED selects another schedule.
func TestOrdersSurviveKillsRewindsAndACodeChange(t *testing.T) {
	t.Parallel()
	kills, seed := setting(t, "POSTRIDER_TEST_KILLS", "100"), setting(t, "POSTRIDER_TEST_SEED", "1")
	t.Logf("POSTRIDER_TEST_SEED=%d POSTRIDER_TEST_KILLS=%d", seed, kills)

	broker := benchtest.Mosquitto(t)
	random := rand.New(rand.NewPCG(uint64(seed), 0))
	shops := []*shop{openShop(t, python, javascript, broker), openShop(t, javascript, python, broker)}
	for _, s := range shops {
		s.place("nobody").veteran = true
	}

	for round := range kills {
		victim, plan := shops[random.IntN(len(shops))], newRound(random)
		logged := len(victim.log())
		for _, s := range shops {
			if round == kills/2 {
				s.changeCode()
			}
			s.operate(plan.failUncertain)
			s.place(plan.refuser)
		}

		victim.rewindAnOrder(plan)
		victim.kill(logged, plan)
	}

	for _, s := range shops {
		s.finish()
	}
	for i, s := range shops {
		s.audit(shops[1-i])
		t.Logf("%s: %v", s.name, s.counts)
	}
}

func setting(t *testing.T, name, otherwise string) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv(name), otherwise))
	must(t, err)
	return n
}

// round has all random choices between two kills, so that a seed gives the same ones however the nodes are timed.
type round struct {
	refuser       string
	failUncertain bool // rather than retry a call that has not acted
	rewind        int  // 0 undoes the answer, 1 goes to any step, and 2 does nothing
	order, step   int  // select what is rewound
	lines         int  // of the tools' log before the kill
	inRecovery    bool // kill a node that has just restarted
	delay         time.Duration
}

func newRound(random *rand.Rand) round {
	refusers := []string{"nobody", "nobody", "nobody", "nobody", "reserve", "credit", "charge", "decision", "decision", "ship"}
	return round{
		refuser:       refusers[random.IntN(len(refusers))],
		failUncertain: random.IntN(4) == 0,
		rewind:        random.IntN(3),
		order:         random.Int(),
		step:          random.Int(),
		lines:         1 + random.IntN(20),
		inRecovery:    random.IntN(8) == 0,
		delay:         time.Duration(random.IntN(200)) * time.Millisecond,
	}
}

// shop is a node with the app orders, and its operator.
type shop struct {
	*node
	peer    language
	orders  []*order
	changed bool
	undone  map[string]bool // the keys of the calls that rewinds have listed
	failed  map[string]bool // the keys of the uncertain calls that the operator has failed
	counts  map[string]int
}

type order struct {
	id, customer, refuser string
	veteran               bool // waits for its decision until the code has changed, and is never rewound
	afterChange           bool
	decided               bool // its decision is pending, or a kept step has consumed it
	undoneQuestions       int
}

func openShop(t *testing.T, l, peer language, broker string) *shop {
	p := newProject(t, l)
	n := p.newNode("serve", "--broker", broker, "--app", p.program("orders", peer.name), "--agent-procs", "1",
		"--max-attempts", "100")
	n.start()
	return &shop{node: n, peer: peer, undone: map[string]bool{}, failed: map[string]bool{}, counts: map[string]int{}}
}

// place starts an order, and sends the missing decisions. Some of them arrive before their workflow waits for them.
func (s *shop) place(refuser string) *order {
	s.decide()

	number := len(s.orders)
	o := &order{id: fmt.Sprint("o", number), customer: fmt.Sprint("c", number%4), refuser: refuser, afterChange: s.changed}
	s.orders = append(s.orders, o)
	s.send("order", o.id, "start", object{"id": o.id, "customer": o.customer, "refuser": refuser})
	return o
}

func (s *shop) decide() {
	for _, o := range s.orders {
		if o.decided || o.veteran && !s.changed {
			continue
		}

		code, response := s.request(runPath("order", o.id)+"/inputs?type=decision", o.refuser != "decision")
		if code != http.StatusAccepted {
			wantText(s.t, "the refusal", string(response), "is failed")
		}
		o.decided = code == http.StatusAccepted
	}
}

// kill waits until the tools have logged some lines, or have run out of work, and then kills and restarts the node.
func (s *shop) kill(logged int, plan round) {
	if plan.inRecovery && s.counts["kills"] > 0 {
		<-time.After(plan.delay / 10)
	} else {
		var active time.Time
		seen := logged
		testkit.Eventually(s.t, "the tools log their calls", func() bool {
			if lines := len(s.log()); lines > seen {
				seen, active = lines, time.Now()
			}
			return seen >= logged+plan.lines || seen > logged && time.Since(active) > 100*time.Millisecond
		})
	}
	s.stop(syscall.SIGKILL)
	s.counts["kills"]++

	if plan.inRecovery {
		s.launch()
		<-time.After(plan.delay)
		s.stop(syscall.SIGKILL)
		s.counts["further kills during start-up"]++
	}
	s.start()
}

// operate decides the uncertain calls from the tools' log, unless the node warns that a function may still act.
func (s *shop) operate(failUncertain bool) {
	for _, c := range s.calls("uncertain") {
		if strings.Contains(s.cli(0, "calls", "show", c.ID, "--db", s.db()), "may yet perform the action") {
			continue
		}

		path := "/calls/" + c.ID
		veteran := c.Run == s.orders[0].id // it must not fail, because changeCode waits for it
		_, refusal, refused := strings.Cut(c.Error, "the retry failed: ")
		switch {
		case slices.Contains(s.log(), fmt.Sprintf("act %s %s %s", c.Tool, c.Run, c.ID)):
			s.post(path+"/resolve", object{"result": c.ID})
			s.counts["uncertain, had acted"]++
		case refused: // the error is not final, so every further retry would be uncertain too
			s.post(path+"/resolve", object{"error": refusal})
			s.failed[c.ID] = true
			s.counts["uncertain, refused at the retry"]++
		case c.Undone || failUncertain && !veteran && c.Tool != "refund" && c.Tool != "release":
			s.post(path+"/resolve", object{"error": "operator refused " + c.ID})
			s.failed[c.ID] = true
			s.counts["uncertain, failed"]++
		default:
			s.post(path+"/retry", nil)
			s.counts["uncertain, retried"]++
		}
	}
}

// rewindAnOrder rewinds one of the newest orders, which may be running or may have ended.
func (s *shop) rewindAnOrder(plan round) {
	recent := s.orders[max(1, len(s.orders)-8):]
	for i := range recent {
		o := recent[(plan.order%len(recent)+i)%len(recent)]
		r := run{Agent: "order", Run: o.id}
		steps := s.steps(r)
		answer := slices.IndexFunc(steps, func(s step) bool { return strings.HasPrefix(s.InputType, "reply") })

		if plan.rewind == 0 && answer >= 0 {
			s.rewindOrder(o, steps[answer].Step-1, true)
			return
		}
		if plan.rewind == 1 && len(steps) > 1 {
			s.rewindOrder(o, 1+plan.step%(len(steps)-1), false)
			return
		}
	}
}

// rewindOrder notes what the rewind has undone. It never selects inputs, so an answer must come again by itself.
func (s *shop) rewindOrder(o *order, to int, undoesAnswer bool) {
	path := runPath("order", o.id)
	journal := fetch[struct{ State object }](s.node, fmt.Sprint(path, "/steps/", to), nil).State["journal"]
	keepsQuestion := strings.Contains(fmt.Sprint(journal), "ask credit@")
	report := s.rewindAndResume(path, to)
	s.counts["rewinds"]++

	for _, c := range report.Calls {
		if c.Step <= to {
			s.t.Fatalf("a rewind of %s to step %d lists %+v", o.id, to, c)
		}
		s.undone[c.ID] = true
	}
	if !keepsQuestion {
		o.undoneQuestions++
	}

	redelivered := false
	for _, in := range report.Inputs {
		redelivered = redelivered || strings.HasPrefix(in.Type, "reply") && in.Becomes == "pending again"
		o.decided = o.decided && !(in.Type == "decision" && in.Becomes == "left consumed")
	}
	if redelivered {
		s.counts["answers delivered again"]++
	} else if undoesAnswer && keepsQuestion {
		s.t.Fatalf("a rewind of %s to step %d does not deliver the answer again: %+v", o.id, to, report)
	}
}

// changeCode deploys the guarded version, after postrider replay has refused the other one and accepted it.
func (s *shop) changeCode() {
	s.awaitOperated("the veteran waits for its decision", func() bool {
		r := s.run(s.orders[0].id)
		return r.Step > 0 && fmt.Sprint(s.state(r.Run)["waiting"]) == "[receive decision]"
	})

	candidate := newProject(s.t, s.language)
	replay := []string{"replay", "--all", "--app", s.program("orders", s.peer.name), "--db", s.db()}
	candidate.write("version", "2")
	line := candidate.line("orders", "ctx.call(notify, o)")
	wantText(s.t, "replay", candidate.cli(1, replay...), fmt.Sprintf("orders%s:%d", s.extension, line))

	candidate.write("version", "3")
	candidate.cli(0, replay...)
	candidate.wantLog(0)

	s.deploy(3)
	s.changed = true
}

func (s *shop) awaitOperated(what string, ok func() bool) {
	testkit.EventuallyEvery(s.t, 20*time.Millisecond, what+" on node "+s.name, func() bool {
		s.operate(false)
		return ok()
	})
}

// finish waits until every order has ended, and no call is left.
func (s *shop) finish() {
	s.awaitOperated("all orders have ended", func() bool {
		s.decide()
		ended := true
		for _, r := range s.runs() {
			if r.Status == "paused" {
				s.t.Fatalf("run %s is paused: %s", r.Run, r.LastError)
			}
			ended = ended && (r.Agent != "order" || r.Status == "done" || r.Status == "failed")
		}
		return ended && len(s.calls("pending,started,uncertain")) == 0
	})
}

// action is a line of the tools' log.
type action struct{ tool, key string }

func (s *shop) audit(peer *shop) {
	actions := s.keptActions()
	for _, o := range s.orders {
		granted, _ := peer.state(o.customer)["granted"].(object)
		credits, _ := strconv.Atoi(fmt.Sprint(granted[o.id]))
		if credits > 1+o.undoneQuestions {
			s.t.Errorf("%s: %s got credit %d times, after %d undone questions", s.name, o.id, credits, o.undoneQuestions)
		}
		s.auditOrder(o, actions[o.id], credits)
	}

	for _, letter := range s.deadLetters() {
		if letter.Type != "decision" { // one may arrive while its order fails
			s.t.Errorf("%s has a dead letter: %+v", s.name, letter)
		}
	}
	for _, count := range []string{"shipped", "compensated", "answers delivered again", "actions undone by rewinds"} {
		if s.counts[count] == 0 {
			s.t.Errorf("the test has not covered this on %s: %s", s.name, count)
		}
	}
}

// keptActions checks that no call has acted twice, and returns each order's actions without those that rewinds have undone.
func (s *shop) keptActions() map[string][]action {
	calls := map[string]call{}
	for _, c := range list[call](s.node, "/calls?limit=1000") {
		calls[c.ID] = c
	}

	kept, acted := map[string][]action{}, map[string]bool{}
	for _, line := range s.log() {
		fields := strings.Fields(line)
		phase, tool, id, key := fields[0], fields[1], fields[2], fields[3]
		c := calls[key]
		switch {
		case c.Tool != tool || c.Run != id || c.Undone != s.undone[key]:
			s.t.Errorf("%s logged %q for the call %+v; listed by a rewind: %t", s.name, line, c, s.undone[key])
		case phase != "act":
			continue
		case acted[key] && tool == "stock":
			s.counts["idempotent repeats"]++
		case acted[key] || s.failed[key]:
			s.t.Errorf("%s logged %q twice, or after the call was failed", s.name, line)
		case s.undone[key]:
			s.counts["actions undone by rewinds"]++
		default:
			kept[id] = append(kept[id], action{tool, key})
		}
		acted[key] = true
	}

	s.counts["actions"] = len(acted)
	return kept
}

// auditOrder checks that an order's kept actions are exactly those of its outcome.
func (s *shop) auditOrder(o *order, actions []action, credits int) {
	state := s.state(o.id)
	outcome, _ := state["outcome"].(object)
	notifies := state["changed"] != nil
	if len(actions) > 1 && actions[0].tool == "stock" && actions[1].tool == "price" { // they overlap
		actions[0], actions[1] = actions[1], actions[0]
	}

	var tools []string
	var keys []any
	for _, a := range actions {
		tools, keys = append(tools, a.tool), append(keys, a.key)
	}
	plan := []string{"price", "stock", "reserve", "credit", "notify", "charge", "decision", "ship"}
	if !notifies {
		plan = slices.DeleteFunc(plan, func(name string) bool { return name == "notify" })
	}

	refuser := ""
	if receipts, shipped := outcome["result"].([]any); shipped {
		s.counts["shipped"]++
		keys = slices.Insert(keys, min(3, len(keys)), any(fmt.Sprint("credit ", o.id, " ", credits)))
		if !slices.Equal(receipts, keys) || o.refuser != "nobody" {
			s.t.Errorf("%s: %+v has the receipts %v, want %v", s.name, *o, receipts, keys)
		}
		if o.veteran && notifies || o.afterChange && !notifies {
			s.t.Errorf("%s: %+v has taken the wrong side of ctx.changed", s.name, *o)
		}
	} else {
		s.counts["compensated"]++
		refuser = s.refuser(o, fmt.Sprint(outcome["error"]))
	}

	if want := wantedActions(plan, refuser, tools); !slices.Equal(tools, want) {
		s.t.Errorf("%s: %+v ended with %v after the actions %q, want %q", s.name, *o, outcome, tools, want)
	}
}

// refuser returns the part of the plan at which an order has failed.
func (s *shop) refuser(o *order, reason string) string {
	if key, ok := strings.CutPrefix(reason, "operator refused "); ok {
		return fetch[call](s.node, "/calls/"+key, nil).Tool
	}
	if reason != o.refuser+" refused" {
		s.t.Errorf("%s: %+v has failed with %q", s.name, *o, reason)
	}
	return o.refuser
}

// wantedActions returns the tools of a plan before the refuser, and their compensations.
func wantedActions(plan []string, refuser string, got []string) (want []string) {
	if refuser == "price" && slices.Contains(got, "stock") { // gather does not stop its other call
		return []string{"stock"}
	}

	compensation := map[string]string{"reserve": "release", "charge": "refund"}
	var undo []string
	for _, name := range plan {
		if name == refuser {
			return append(want, undo...)
		}
		if name != "credit" && name != "decision" {
			want = append(want, name)
		}
		if tool, ok := compensation[name]; ok {
			undo = slices.Insert(undo, 0, tool)
		}
	}
	return want
}
