package executor

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"postrider/executor/admin"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/setup"
)

func TestMessageQueuedBeyondItsMaxAgeIsADeadLetter(t *testing.T) {
	t.Parallel()
	sent := func(ago time.Duration) func(*ingress.Inbound) {
		return func(in *ingress.Inbound) {
			in.ID, in.Attributes = "e", `{"time":"`+time.Now().Add(-ago).Format(time.RFC3339)+`"}`
		}
	}

	for name, c := range map[string]struct {
		change func(*ingress.Inbound)
		want   record.Outcome
	}{
		"a press":            {func(*ingress.Inbound) {}, record.DeadInput},
		"without a run":      {func(in *ingress.Inbound) { in.Run = "" }, record.DeadInput},
		"a short gap":        {func(in *ingress.Inbound) { in.Gap = 30 * time.Second }, record.Stored},
		"a retained state":   {func(in *ingress.Inbound) { in.State = true }, record.Stored},
		"a topic of latest":  {func(in *ingress.Inbound) { in.Topic = "s/state" }, record.Stored},
		"another topic":      {func(in *ingress.Inbound) { in.Topic = "order" }, record.Stored},
		"its own expiry":     {func(in *ingress.Inbound) { in.Expires = time.Now().UnixMicro() + 1e6 }, record.Stored},
		"a recent time":      {sent(time.Second), record.Stored},
		"an old time":        {sent(time.Minute), record.DeadInput},
		"an impossible time": {sent(-time.Hour), record.DeadInput},
	} {
		runInBubble(t, name, func(t *testing.T) {
			var v valueLog
			n := newNode(t, v.agents(), Options{MaxAge: maxAge30s.MaxAge, Latest: []string{"s/state"}})
			in := reading("s/door", "press")
			in.Gap = 90 * time.Second
			c.change(&in)
			if got, err := n.Receive(t.Context(), []ingress.Inbound{in}); err != nil || got[0] != c.want {
				t.Fatalf("the message is %s (%v), want %s", got, err, c.want)
			}

			if n.settle(); c.want == record.DeadInput {
				v.mustHave(t, "")
				advance(time.Hour)
				if _, err := admin.Requeue(t.Context(), n.store, admin.Selection{All: true}, ""); err != nil {
					t.Fatal(err)
				}
				n.settle()
			}
			v.mustHave(t, "press")
		})
	}
}

func TestSeparateRelayAppliesTheNodesMaxAge(t *testing.T) {
	t.Parallel()
	var v valueLog
	n := newNode(t, v.agents(), maxAge30s)
	describe := func() setup.Node { return setup.Node{Skips: n.skip.Skips} }
	setup.NewNodeReporter(n.store, describe, slog.New(slog.DiscardHandler)).Update(t.Context())

	press, event := reading("s/door", "press"), reading("s/door", "event")
	event.ID = "e"
	n.Deliver(event)

	press.Gap, event.Gap = time.Hour, time.Hour
	if got := n.Deliver(press, event); got[0] != record.DeadInput || got[1] != record.Duplicate {
		t.Errorf("an old press and a redelivered event are %s", got)
	}
}

func TestDeclaredSkipsApplyOnlyToTheirAgent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var v valueLog
		n := newNode(t, v.agents(), Options{AppSkips: []setup.Skip{
			{Flag: setup.Latest, Filter: "own", Agent: "a"}, {Flag: setup.Latest, Filter: "other", Agent: "b"},
		}})
		n.Deliver(reading("own", "1"), reading("own", "2"), reading("other", "3"), reading("other", "4"))
		n.settle()
		v.mustHave(t, "2 3 4")
	})
}
