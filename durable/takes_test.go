package durable_test

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"postrider/durable"
	"postrider/durable/durabletest"
)

func receiver(w *W, typ string) *durable.Future[int] {
	return durable.Go(w, func() (int, error) { return durable.Receive[int](w, typ, durable.Forever) })
}

func sleeper(w *W, d time.Duration) *durable.Future[int] {
	return durable.Go(w, func() (int, error) { return 0, w.Sleep(d) })
}

func TestCancelGivesBackAnInputUnlessWaitFollows(t *testing.T) {
	start(t, appOf(func(w *W, _ none) (result string, _ error) {
		_ = w.Sleep(time.Second)
		waited, dropped := receiver(w, "a"), receiver(w, "a")
		dropped.Cancel()
		waited.Cancel()
		receive := func() (int, error) { return durable.Receive[int](w, "a", 0) }
		for _, f := range []func() (int, error){waited.Wait, receive, dropped.Wait, receive} {
			n, _ := f()
			result += strconv.Itoa(n)
		}
		return result, nil
	}), func(_ *testing.T, n *Node) {
		for i := range 3 {
			n.Send("w", "r", "a", i+1)
		}
		n.Advance(time.Second)
		want(n, `result "1203"`, "events [workflow.done]")
	})
}

func TestReceiveGoesBeforeTheLoserOfFirst(t *testing.T) {
	start(t, appOf(func(w *W, _ none) (string, error) {
		durable.First(w, receiver(w, "a"), sleeper(w, time.Second))
		n, err := durable.Receive[int](w, "a", time.Hour)
		return strconv.Itoa(n), err
	}), func(_ *testing.T, n *Node) {
		n.Advance(time.Second)
		n.Send("w", "r", "a", 7)
		want(n, `result "7"`)
	})
}

func TestAnswerInAnUnreadFutureIsReported(t *testing.T) {
	start(t, appOf(func(w *W, _ none) (string, error) {
		durable.Go(w, func() (int, error) {
			return durable.Ask[int](w, durable.Command{Agent: "child", Run: "c", Type: "start"}, durable.Forever)
		})
		return "", w.Sleep(time.Second)
	}, durable.NewWorkflow("child", func(*W, none) (int, error) { return 1, nil })), func(t *testing.T, n *Node) {
		n.Advance(time.Second)
		if got := n.EventData("workflow.unread"); !slices.Equal(got, []string{`{"ask child start":1}`}) {
			t.Error(got)
		}
	})
}

func TestNoInputVanishesOrIsReadTwice(t *testing.T) {
	for seed := range uint64(12) {
		flow := durable.NewWorkflow("w", func(w *W, first int) (none, error) {
			for round := first; ; round++ {
				dice := rand.New(rand.NewPCG(seed, uint64(round)))
				futures := []*durable.Future[int]{receiver(w, "a"), receiver(w, "ab"[dice.IntN(2):][:1]), sleeper(w, time.Second)}
				winner := futures[durable.First(w, futures[0], futures[1], futures[2])]
				for _, f := range futures {
					if dice.IntN(3) > 0 {
						f.Cancel()
					}
				}

				if value, _ := winner.Wait(); value > 0 {
					w.Emit("read", value)
				}
				if err := w.Sleep(time.Second); err != nil {
					return none{}, err
				}
				if dice.IntN(5) == 0 {
					return none{}, w.Restart(round + 1)
				}
			}
		})

		durabletest.Test(t, durable.App{flow}, func(t *testing.T, n *Node) {
			n.Send("w", "r", "start", 0)
			dice, sent := rand.New(rand.NewPCG(seed, 1000)), 0
			for range 20 {
				if dice.IntN(3) == 0 {
					n.Advance(time.Second)
				} else {
					sent++
					n.Send("w", "r", "ab"[dice.IntN(2):][:1], sent)
				}
			}
			n.Cancel("r")

			read, unread := n.EventData("read"), 0
			for _, event := range n.EventData("workflow.unread") {
				var counts struct{ A, B int }
				if err := json.Unmarshal([]byte(event), &counts); err != nil {
					t.Fatal(err)
				}
				unread += counts.A + counts.B
			}

			distinct := slices.Compact(slices.Sorted(slices.Values(read)))
			if len(distinct) != len(read) || len(read)+unread != sent {
				t.Errorf("seed %d: of %d inputs, %v are read and %d are reported", seed, sent, read, unread)
			}
		})
	}
}
