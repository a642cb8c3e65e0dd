package executor

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"postrider/agent"
	"postrider/executor/internal/history"
	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

// commitStates commits steps of run r, many per transaction. next computes each state from the previous one; nil leaves it
// unchanged.
func (n *node) commitStates(steps int, next func(step int64, old []byte) []byte) {
	n.T.Helper()
	n.Send("a", "r", "", "1")
	c := n.claimNext(n.T)
	n.o.MaxContinue = 1e9
	for steps > 0 {
		n.Write(func(ctx context.Context, tx *sqlite.Tx) (err error) {
			for first := c.step; steps > 0 && c.step>>history.BlockBits == first>>history.BlockBits; steps-- { // the next block needs committed bases
				plan := &stepPlan{state: next(c.step, c.state), next: agent.Continue}
				if steps == 1 {
					plan.next = agent.Wait
				}
				if plan.encoded, err = n.encode(ctx, c, plan.state); err == nil {
					c, err = n.commitStep(ctx, tx, attemptWith(c, plan), false)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	}
}

func (n *node) stateOf(checkpoint int64) ([]byte, []history.Base) {
	n.T.Helper()
	state, bases, err := history.ReadState(context.Background(), n.store, checkpoint)
	if err != nil {
		n.T.Fatalf("checkpoint %d: %v", checkpoint, err)
	}
	return state, bases
}

func noise(r *rand.Rand, size int) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

// A state that grows by 1 KiB of incompressible data per step needs at most three times the added bytes on disk, including
// the steps' other rows.
func TestStatesAreStoredAsDeltas(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	steps, more := growingStateSteps, 1024
	r := rand.New(rand.NewPCG(1, 2))
	before := n.fileBytes()
	n.commitStates(steps, func(step int64, old []byte) []byte {
		return slices.Concat(fmt.Append(nil, step), old[len(fmt.Sprint(step-1)):], noise(r, more))
	})
	ratio := float64(n.fileBytes()-before) / float64(steps*more)
	t.Logf("the file grew by %.2f bytes per byte of added state", ratio)
	if ratio > 3 {
		t.Errorf("the file grew by %.2f bytes per byte of added state, want at most 3", ratio)
	}
	if _, bases := n.stateOf(n.head()); len(bases) > 2<<history.BlockBits {
		t.Errorf("reading the last state needs %d checkpoints, want at most %d", len(bases), 2<<history.BlockBits)
	}
}

func (n *node) head() (checkpoint int64) {
	n.T.Helper()
	testkit.Must(n.T, n.store.Get(context.Background(), "SELECT b.head_id FROM run r JOIN branch b ON b.id = r.live WHERE r.name = 'r'", nil, &checkpoint))
	return checkpoint
}

// After any sequence of steps, rewinds and restarts, every step's state reads back as the agent returned it, at a bounded
// cost. This also holds for the steps that remain after pruning.
func TestStatesRoundTrip(t *testing.T) {
	t.Parallel()
	agents := singleAgent(scripted)
	n := newNode(t, agents, noBackoff)
	rapid.Check(t, func(t1 *rapid.T) {
		n.T = t1
		n.Exec("UPDATE run SET name = 'r' || id WHERE name = 'r'") // each case has its own run
		r := rand.New(rand.NewPCG(rapid.Uint64().Draw(t1, "seed"), 0))
		states := map[int64][]byte{} // by checkpoint
		var lineage []int64          // checkpoints of the lineage's steps, from step 1
		check := func(checkpoint int64, want []byte) {
			got, bases := n.stateOf(checkpoint)
			if !bytes.Equal(got, want) {
				t1.Fatalf("checkpoint %d: the state differs: stored %d bytes, read back %d", checkpoint, len(want), len(got))
			}
			size := int64(0)
			for _, b := range bases {
				size += b.Size
			}
			if len(bases) > 2<<history.BlockBits || size > int64(3*len(want)) {
				t1.Fatalf("checkpoint %d: reading a state of %d bytes costs too much: %d checkpoints totalling %d bytes", checkpoint, len(want), len(bases), size)
			}
		}
		for range rapid.IntRange(1, 5).Draw(t1, "rounds") {
			grow, keep := rapid.IntRange(0, 1000).Draw(t1, "grow"), rapid.SampledFrom([]int{100, 5_000, 50_000}).Draw(t1, "keep")
			var made [][]byte
			n.commitStates(rapid.IntRange(1, 150).Draw(t1, "steps"), func(step int64, old []byte) []byte {
				var state []byte
				if r.IntN(4) > 0 {
					state = append(fmt.Appendf(nil, "%d ", step), old[max(0, len(old)-keep):]...)
					copy(state[r.IntN(len(state)):], "a change")
					state = append(state, noise(r, r.IntN(grow+1))...)
					old = state
				}
				made = append(made, old)
				return state
			})
			head := n.head()
			for i, state := range made { // no other run has steps now
				lineage = append(lineage, head-int64(len(made)-1-i))
				states[lineage[len(lineage)-1]] = state
			}
			if rapid.Bool().Draw(t1, "restart") {
				n.restart(t, agents, noBackoff)
			}
			to := rapid.IntRange(max(1, len(lineage)-200), len(lineage)).Draw(t1, "to")
			n.Rewind("r", int64(to))
			lineage = lineage[:to]
		}
		for checkpoint, want := range states {
			check(checkpoint, want)
		}
		// Keeping a step and its bases keeps all later steps readable.
		kept := lineage[r.IntN(len(lineage)):]
		ids, err := json.Marshal(kept)
		testkit.Must(t1, err)
		n.Exec(history.WithBases+"DELETE FROM checkpoint WHERE id NOT IN (SELECT id FROM base) AND id NOT IN (SELECT value FROM json_each(?2))", kept[0], string(ids))
		for _, checkpoint := range kept {
			check(checkpoint, states[checkpoint])
		}
	})
}

// A large state is read after the claim. If it is missing after a rewind, the claim is fenced. Otherwise the error is
// reported.
func TestLoadStateOfADeletedCheckpoint(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	r := rand.New(rand.NewPCG(1, 2))
	n.commitStates(3, func(_ int64, old []byte) []byte { return append(old, noise(r, 5_000)...) })
	n.Send("a", "r", "", "1")
	c := n.claimNext(t)
	n.Exec("DELETE FROM checkpoint WHERE step < 3")
	if err := n.loadState(t.Context(), c); !errors.Is(err, history.ErrPruned) {
		t.Errorf("base deleted: got %v, want ErrPruned", err)
	}
	n.Exec("DELETE FROM checkpoint")
	if err := n.loadState(t.Context(), c); !errors.Is(err, history.ErrPruned) {
		t.Errorf("checkpoint deleted: got %v, want ErrPruned", err)
	}
	n.Exec("UPDATE run SET claim = claim + 1")
	if err := n.loadState(t.Context(), c); !errors.Is(err, history.ErrFenced) {
		t.Errorf("claim fenced: got %v, want ErrFenced", err)
	}
}

// An unreadable base does not fail a step: the full state is stored instead.
func TestStateWhoseBaseCannotBeRead(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	r := rand.New(rand.NewPCG(1, 2))
	state := noise(r, 100_000)
	n.commitStates(1<<history.BlockBits-1, func(step int64, old []byte) []byte { return append(fmt.Appendf(nil, "%02d", step), state...) })
	n.Send("a", "r", "", "1")
	c := n.claimNext(t)
	n.Exec("DELETE FROM checkpoint WHERE step = 1")
	s, err := n.encode(t.Context(), c, state)
	if !errors.Is(err, history.ErrPruned) || s.BaseID() != nil {
		t.Errorf("got error %v and base %v, want ErrPruned and no base", err, s.BaseID())
	}
}

// BenchmarkState measures runs of several lengths that add 1 KiB of random data to the state in each step. If the state
// grows, ratio is the bytes added divided by the growth of the file, including all rows of the steps. If the state is a
// window of the last 64 KiB, ns/op is the time to read it after any step, and ratio is that time for the first 64 steps
// divided by ns/op. A long run's states should be about as fast to read as a short run's.
func BenchmarkState(b *testing.B) {
	const more, window = 1 << 10, 64 << 10
	for _, steps := range []int{100, 1_000, 10_000} {
		for _, grows := range []bool{true, false} {
			name := "window"
			if grows {
				name = "grows"
			}
			b.Run(fmt.Sprintf("%s/steps=%d", name, steps), func(b *testing.B) {
				n := withFixture(b, &node{Executor: New(testkit.NewStore(b, sqlite.Options{}), "n1", singleAgent(scripted), noBackoff)})
				defer n.store.Close()
				testkit.Must(b, n.recoverClaims(b.Context()))
				r := rand.New(rand.NewPCG(1, 2))
				before := n.fileBytes()
				n.commitStates(steps, func(_ int64, old []byte) []byte {
					if !grows {
						old = old[max(0, len(old)+more-window):]
					}
					return append(old, noise(r, more)...)
				})
				head := n.head()
				if grows {
					for b.Loop() {
						n.stateOf(head)
					}
					b.ReportMetric(float64(steps*more)/float64(n.fileBytes()-before), "ratio")
					b.ReportMetric(1./3, "bar")
					return
				}
				var took, first time.Duration
				read := func(checkpoint int64) time.Duration {
					begin := time.Now()
					n.stateOf(checkpoint)
					return time.Since(begin)
				}
				for b.Loop() {
					took += read(head - r.Int64N(int64(steps)))
					b.StopTimer()
					first += read(head - int64(steps) + 1 + r.Int64N(64))
					b.StartTimer()
				}
				b.ReportMetric(first.Seconds()/took.Seconds(), "ratio")
				b.ReportMetric(0.25, "bar")
			})
		}
	}
}

func (n *node) fileBytes() (bytes int64) {
	n.T.Helper()
	testkit.Must(n.T, n.store.Get(context.Background(), "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size", nil, &bytes))
	return bytes
}

// The journal of a workflow that waits for an input has no bases, so a claim or a list reads one row.
func TestSmallJournalIsASpliceWhileItsWorkflowWorks(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), noBackoff)
	const steps = 40
	stateAfter := func(step int64, _ []byte) []byte {
		waiting := "run next"
		if step == steps {
			waiting = "receive go"
		}
		entries := strings.Repeat(`{"kind":"result","status":"ok","ops":["run next"]},`, int(step))
		return fmt.Appendf(nil, `{"postrider_journal":4,"waiting":[%q],"journal":[%s{}]}`, waiting, entries)
	}
	n.commitStates(steps, stateAfter)

	full := 0
	for step := int64(1); step <= steps; step++ {
		state, bases := n.stateOf(n.head() - steps + step)
		if want := stateAfter(step, nil); !bytes.Equal(state, want) {
			t.Errorf("step %d has the state %s, want %s", step, state, want)
		}
		if len(bases) > 16 {
			t.Errorf("reading step %d needs %d checkpoints", step, len(bases))
		}
		if len(bases) == 1 {
			full++
		}
	}
	if full > steps/4 {
		t.Errorf("%d of %d states are stored in full", full, steps)
	}
	if _, bases := n.stateOf(n.head()); len(bases) != 1 {
		t.Errorf("reading the last state needs %d checkpoints", len(bases))
	}
}
