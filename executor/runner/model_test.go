package runner_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/admin"
	"postrider/executor/query"
	"postrider/executor/runner"
	"postrider/internal/test/testsize"
)

// Calls meet random outcomes, decisions, rewinds, restarts and restores. Then an operator settles whatever is left.
func TestCallsUnderRandomEvents(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testsize.Race(12, 3)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			test(t, runner.Options{Approve: []string{"refund"}, Timeout: 2 * time.Second}, func(w *world) {
				m := model{world: w, random: rand.New(rand.NewPCG(seed, 1)), outcomes: rand.New(rand.NewPCG(seed, 2)),
					allowed: map[string]int{}, received: map[string]int{}, approved: map[string]bool{}}
				w.behave(m.tool)
				w.send("r", "{}")
				for i := range 50 {
					m.act(i)
					m.checkEvents()
				}
				for slices.ContainsFunc(w.calls(), func(c query.CallInfo) bool { return !c.Finished() }) {
					m.decideOne()
					w.pass(time.Second)
				}
				m.checkResults()
			})
		})
	}
}

type model struct {
	*world
	random *rand.Rand

	lock     sync.Mutex
	outcomes *rand.Rand
	allowed  map[string]int // retries by the operator, by key
	received map[string]int
	approved map[string]bool
	last     int // number of the last call that the tool received
}

func (m *model) tool(ctx context.Context, r agent.ToolRequest) (json.RawMessage, error) {
	m.lock.Lock()
	outcome, delay := m.outcomes.IntN(6), time.Duration(m.outcomes.IntN(2500))*time.Millisecond
	if outcome != 0 {
		n, _ := strconv.Atoi(string(r.Args[1 : len(r.Args)-1]))
		if m.received[r.Key]++; m.received[r.Key] > 1+m.allowed[r.Key] || r.Tool == "refund" && !m.approved[r.Key] || n < m.last {
			m.Errorf("call %d of %s: received %d times after %d retries, approved: %t, previous call: %d", n, r.Tool, m.received[r.Key], m.allowed[r.Key], m.approved[r.Key], m.last)
		}
		m.last = n
	}
	m.lock.Unlock()
	select {
	case <-ctx.Done():
		return nil, errLost
	case <-time.After(delay):
		return r.Args, []error{errDown, errLost, errors.New("declined"), nil, nil, nil}[outcome]
	}
}

func (m *model) act(i int) {
	switch n := m.random.IntN(20); {
	case n < 5:
		tool := func() string { return []string{" pay", " pay", " refund", " unknown"}[m.random.IntN(4)] }
		m.send("r", callsOf(strconv.Itoa(2*i)+tool(), strconv.Itoa(2*i+1)+tool()))
	case n < 8:
		m.rewind(max(0, m.run("r").Step-m.random.Int64N(4)))
	case n == 8:
		m.restart()
	case n == 9:
		m.restore(time.Second, m.random.IntN(2) == 0)
	default:
		m.decideOne()
		m.pass(time.Second)
	}
}

func (m *model) decideOne() {
	waiting := slices.DeleteFunc(m.calls(), func(c query.CallInfo) bool {
		return c.Status != query.CallUncertain && c.Status != query.CallAwaitingApproval
	})
	if len(waiting) == 0 {
		return
	}
	c, yes := waiting[m.random.IntN(len(waiting))], m.random.IntN(3) > 0
	m.lock.Lock()
	do := admin.RejectCall
	switch {
	case c.Status == query.CallAwaitingApproval && yes:
		m.approved[c.ID], do = true, admin.ApproveCall
	case yes:
		m.allowed[c.ID]++
		do = admin.RetryCall
	}
	m.lock.Unlock()
	if c.Status == query.CallUncertain && !yes {
		m.resolve(c.CallID, "0")
	} else {
		m.decide(do, c.CallID)
	}
}

// checkEvents checks that the last event about each call tells a consumer whether it waits for a person.
func (m *model) checkEvents() {
	waits := func(status string) bool { return status == query.CallUncertain || status == query.CallAwaitingApproval }
	m.pass(time.Nanosecond) // no timer fires between the reads below
	for _, c := range m.calls() {
		events := append([]string{"none"}, m.events(c)...)
		if last := events[len(events)-1]; last != c.Status && (waits(last) || waits(c.Status)) {
			m.Fatalf("call %s is %s, but its events are %v", c.CallID, c.Status, events)
		}
	}
}

// checkResults checks that the live lineage has consumed one result for each of its calls, and no others.
func (m *model) checkResults() {
	var want []string
	for _, c := range m.calls() {
		if !c.Undone {
			want = append(want, c.CallID+":"+c.Outcome)
		}
		if c.Status == query.CallCancelled && (!c.Undone || m.received[c.ID] > 0) {
			m.Errorf("call %s is cancelled; undone: %t, received %d times", c.CallID, c.Undone, m.received[c.ID])
		}
	}
	got := each(m.results("r"), func(r agent.CallResult) string { return r.ID + ":" + string(r.Status) })
	if slices.Sort(want); !slices.Equal(slices.Sorted(slices.Values(got)), want) {
		m.Errorf("results %v, want %v", got, want)
	}
}
