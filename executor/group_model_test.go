package executor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/internal/record/ingress"
	"postrider/internal/test/testsize"
)

// behaviours are the inputs of chainAgent. Each is the JSON of its effects, or a word.
var behaviours = []string{
	`{}`,
	`{"events": [{"type": "e", "data": 1}, {"type": "f"}]}`,
	`{"messages": [{"topic": "lamp", "text": "on", "retain": true}]}`,
	`{"commands": [{"type": "t", "data": {"events": [{"type": "own"}]}}]}`,
	`{"commands": [{"run": "other", "type": "t", "data": {}}, {"agent": "b@n2", "run": "far", "type": "t"}]}`,
	`{"cancel": ["watchdog"], "commands": [{"type": "t", "id": "watchdog", "in": "1s", "data": {}}]}`,
	`{"cancel": ["watchdog"]}`,
	`{"commands": [{"type": "t", "in": "1s", "expires_in": "2s", "data": {}}]}`,
	`{"calls": [{"tool": "unknown"}]}`,
	`{"next": "continue"}`,
	`"unchanged"`,
	`"grow"`,
	`"fail once"`,
	`"terminal"`,
}

// rareBehaviours stop the run.
var rareBehaviours = []string{`{"pause": "by itself"}`, `{"next": "done"}`, `{"calls": [{"tool": "pay"}]}`}

// chainState depends on everything that the run's steps have received, in order.
type chainState struct {
	Sum uint32
	Log string
}

func chainAgent(_ context.Context, s agent.Step) (e agent.Effects, err error) {
	var state chainState
	if err := json.Unmarshal(s.State, &state); err != nil {
		return e, err
	}

	data := "no input"
	if s.Input != nil {
		data = string(s.Input.Data)
	}
	state.Sum = crc32.ChecksumIEEE(fmt.Append(nil, state.Sum, s.Number, s.Attempt, s.LastError, s.Cancelled, data))

	switch {
	case s.Input == nil && state.Sum%3 != 0:
		e.Next = agent.Continue
	case data == `"unchanged"`:
		return e, nil
	case data == `"grow"`: // soon large enough to be stored as a difference
		for i := range uint32(200) {
			state.Log += strconv.FormatUint(uint64(state.Sum*(i+1)), 36)
		}
	case data == `"fail once"` && s.Attempt == 1:
		return e, errors.New("broken")
	case data == `"terminal"`:
		return e, &agent.Error{Code: agent.Terminal, Message: "no"}
	case slices.Contains(behaviours, data) && data[0] == '{', slices.Contains(rareBehaviours, data):
		if e, err = agent.DecodeEffects([]byte(data)); err != nil {
			return e, err
		}
	}

	e.Cancellable = true
	e.State, err = json.Marshal(state)
	return e, err
}

// round is a part of a history: inputs arrive, time passes, more inputs arrive, and the run consumes them all. An operator
// may act meanwhile.
type round struct {
	Early, Late []string
	Wait        time.Duration
	Action      string // pause, cancel, rewind or none
	At          int    // the pure run's invocation during which the operator acts

	claim string // set by the pure run: run.claim just after the action, or "" if there was none
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func drawInputs(r *rand.Rand) []string {
	inputs := make([]string, 1+r.IntN(40))
	for i := range inputs {
		if inputs[i] = pick(r, behaviours...); r.IntN(150) == 0 {
			inputs[i] = pick(r, rareBehaviours...)
		}
	}
	return inputs
}

func drawRound(r *rand.Rand) *round {
	return &round{
		Early:  drawInputs(r),
		Late:   drawInputs(r),
		Wait:   pick(r, 0, 1500*time.Millisecond, time.Minute),
		Action: pick(r, "none", "pause", "cancel", "rewind"),
		At:     2 + r.IntN(30),
	}
}

// player plays rounds on a node. The pure node goes first. It notes at which claim each action took effect, and the
// ordinary node then acts at the same claim.
type player struct {
	*slowNode
	pure        bool
	round       *round
	invocations int
	inputs      int
}

func newPlayer(t *testing.T, pure bool) *player {
	p := &player{pure: pure}
	o := Options{
		MaxAttempts: 2,
		BackoffMin:  1,
		BackoffMax:  1,
		Calls:       approvalFirst{},
		Latest:      []string{"latest"},
		MaxAge:      map[string]time.Duration{"fresh": time.Second},
	}
	if pure {
		o.Pure = []string{"a"}
	}

	p.slowNode = newSlowNode(t, singleAgent(func(ctx context.Context, s agent.Step) (agent.Effects, error) {
		if s.Run == "r" {
			p.interfere()
		}
		return chainAgent(ctx, s)
	}), o)
	return p
}

func (p *player) claimToken(offset int) string {
	return p.Value("SELECT claim + ? FROM run WHERE name = 'r'", offset)
}

// interfere runs in each invocation of the agent.
func (p *player) interfere() {
	p.invocations++

	switch {
	case p.pure && p.invocations == p.round.At:
		if p.act() {
			p.round.claim = p.claimToken(0)
		}
	case !p.pure && p.round.claim == p.claimToken(1):
		p.act()
	}
}

// act performs the round's action if the run is in flight, and reports whether it did.
func (p *player) act() bool {
	<-time.After(time.Microsecond) // until the worker waits for this step
	if p.Show("r").Status != "running" {
		return false
	}

	var err error
	switch ctx := context.Background(); p.round.Action {
	case "pause":
		_, err = admin.Pause(ctx, p.store, "d", "r", "")
	case "cancel":
		_, err = admin.Cancel(ctx, p.store, "d", "r", "")
	case "rewind":
		_, err = admin.Rewind(ctx, p.store, "d", "r", p.Show("r").Step*3/4, "")
	default:
		return false
	}
	return err == nil
}

func (p *player) deliver(inputs []string) {
	var batch []ingress.Inbound
	for _, data := range inputs {
		p.inputs++
		in := mqttInput("a", "r", fmt.Sprint("i", p.inputs), data)
		in.Topic = []string{"latest", "fresh", "", "", "", "", ""}[p.inputs%7]
		batch = append(batch, in)
	}
	if len(batch) > 0 {
		p.Deliver(batch...)
	}
}

func (p *player) play(r *round) {
	p.round, p.invocations = r, 0
	p.deliver(r.Early)
	p.elapsed.Add(int64(r.Wait))
	p.deliver(r.Late)
	p.settle()

	if p.Show("r").Status == "paused" {
		if _, err := admin.Resume(context.Background(), p.store, "d", "r", ""); err != nil {
			p.T.Fatalf("resume: %v", err)
		}
		p.settle()
	}
}

var generatedID = regexp.MustCompile(`\b[0-9A-Z]{26}\b`)

// history returns all tables, without generated IDs and the column that says whether a crash could be blamed on a claim.
func (p *player) history() map[string]string {
	p.Exec("UPDATE run SET claim_alone = 0")

	tables := dump(p.T, p.store, true)
	for name, rows := range tables {
		tables[name] = generatedID.ReplaceAllString(rows, "<id>")
	}
	return tables
}

// Every table of the database is compared, so this includes states as they are stored, records, timers and attempts.
func TestPureHistoryEqualsOrdinaryHistory(t *testing.T) {
	t.Parallel()

	var grouped, discarded, actions, deltas int
	for seed := testsize.Full(1, 0); seed < testsize.Full(2, 8); seed++ { // seed 0 alone would store no differences
		r := rand.New(rand.NewPCG(uint64(seed), 0))

		synctest.Test(t, func(t *testing.T) {
			pure, ordinary := newPlayer(t, true), newPlayer(t, false)
			for range 6 {
				next := drawRound(r)
				pure.play(next)
				ordinary.play(next)
				actions += min(len(next.claim), 1)
			}
			mustEqual(t, fmt.Sprint("seed ", seed), pure.history(), ordinary.history())

			grouped += len(ordinary.takeGroups()) - len(pure.takeGroups())
			discarded += pure.discarded()
			deltas += strings.Count(pure.Value("SELECT group_concat(codec) FROM checkpoint WHERE step > 128"), "2")
		})
	}

	t.Logf("%d commits saved, %d steps discarded, %d actions, %d differences", grouped, discarded, actions, deltas)
	if grouped == 0 || discarded == 0 || actions == 0 || deltas == 0 {
		t.Error("the cases do not cover everything")
	}
}

// The first step of a block builds on a state from 128 steps earlier, which a lookahead may not have committed yet.
func TestPureRunStoresALargeStateAsTheSameDifferences(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		constant := strings.Repeat("x", 200_000)
		agents := singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
			return agent.Effects{State: fmt.Appendf(nil, `[%d,"%s"]`, s.Number, constant)}, nil
		})

		var stored []map[string]string
		for _, o := range []Options{pureA, noBackoff} {
			n := newSlowNode(t, agents, o)
			n.queue(times(140, "{}")...)
			n.settle()
			stored = append(stored, map[string]string{"checkpoint": n.Value(
				"SELECT group_concat(concat_ws(' ', step, codec, base_id, length(state)), char(10)) FROM checkpoint")})
		}
		mustEqual(t, "pure", stored[0], stored[1])
	})
}

// An ordinary agent may do both, because its step is committed before the run's next one starts.
func TestPureAgentMayReuseItsBuffersAndChangeItsInput(t *testing.T) {
	inParallelBubble(t, func(t *testing.T) {
		number, ids := make([]byte, 1), make([]string, 1)
		agents := singleAgent(func(_ context.Context, s agent.Step) (agent.Effects, error) {
			if s.Input.Type == agent.TypeCallResult {
				return agent.Effects{}, nil
			}

			number[0], ids[0] = byte('0'+s.Number), fmt.Sprint(s.Number-1)
			clear(s.Input.Data)
			return agent.Effects{
				Events:      []agent.Event{{Type: "e", Data: number}},
				Messages:    []agent.Message{{Topic: "lamp", Payload: number}},
				Commands:    []agent.Command{{Type: "t", ID: fmt.Sprint(s.Number), In: time.Hour, Data: number}},
				Calls:       []agent.Call{{Tool: "pay", ID: fmt.Sprint(s.Number), Args: number}},
				Cancel:      ids,
				CancelCalls: ids,
			}, nil
		})

		var histories []map[string]string
		for _, pure := range [][]string{nil, {"a"}} {
			p := player{slowNode: newSlowNode(t, agents, Options{Pure: pure, Calls: approvalFirst{}, MaxAttempts: 1})}
			p.queue(times(5, "{}")...)
			p.settle()
			if histories = append(histories, p.history()); pure != nil && p.takeGroups()[0] != 5 {
				t.Error("the five queued inputs did not share a commit")
			}
		}
		mustEqual(t, "pure", histories[1], histories[0])
	})
}
