package relay_test

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/outbox"
)

// pollFixture is a connected node that has shipped one run, all of which the fold "wall" has confirmed.
type pollFixture struct {
	*syncFixture
	stored  outbox.Standing
	part    int // of the run
	publish func(topic string, payloads ...string)
	heads   chan partHeads
	resent  chan record.Record
}

type partHeads struct {
	part int
	control.Heads
}

func newPollFixture(t *testing.T) *pollFixture {
	t.Helper()
	keys := someRuns(1, 1)
	f := &pollFixture{syncFixture: newSyncFixture(t), part: record.Partition(keys[0].tenant, keys[0].run),
		heads: make(chan partHeads, 100), resent: make(chan record.Record, 100)}
	f.feed(keys, 1, "go")
	f.awaitStatus(keys, "idle")
	stop := f.ship()
	f.awaitShipped()
	stop()
	awaitClosed(f.proxy)

	var err error
	if f.stored, err = f.box.Standing(t.Context()); err != nil {
		t.Fatal(err)
	}
	folds := outbox.NewFoldTracker(f.box, slog.New(slog.DiscardHandler))
	folds.Observe("tenant0", 0, new(f.poll(f.part, f.stored.Epoch, f.stored.ShipSeq)))
	if err := folds.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}

	f.lose(func(p mqtttest.Packet) bool {
		topic, _ := record.Topics{Root: root}.Parse(p.Topic())
		if h, err := control.ParseHeads(p.Payload()); err == nil && isHeads(p) && strings.HasSuffix(p.Topic(), nodeName) {
			f.heads <- partHeads{topic.Part, h}
		}
		if r, err := record.ParseCloudEvent(p.Payload()); err == nil && topic.Kind == record.ResendTopic {
			f.resent <- r
		}
		return false
	})
	f.ship()
	f.publish = newPublisher(t, f.broker)
	return f
}

// poll returns a poll of a fold that consumes one partition.
func (f *pollFixture) poll(part int, epoch, seq int64) control.Sync {
	return control.Sync{Fold: "wall", Topics: record.ReadsNamed, Check: 1 << part, Consumes: &control.Scope{Parts: []int{part}},
		Confirmed: []control.Confirmed{{Node: nodeName, DB: f.stored.DB, Epoch: epoch, Seqs: []int64{seq}}}}
}

// replies sends a request, and returns the heads that the node sends for it. A check of an unknown fold, which is
// answered after them, marks their end.
func (f *pollFixture) replies(topic string, m control.Sync) (list []partHeads) {
	f.t.Helper()
	last := (f.part + 2) % record.Partitions
	end := f.poll(last, f.stored.Epoch, 0)
	end.Fold = "end"
	f.publish(topic, string(m.Append(nil)))
	f.publish(record.Topics{Root: root}.DirectSync("tenant0", nodeName), string(end.Append(nil)))

	for {
		h := testkit.Receive(f.t, "heads", f.heads)
		if h.part == last {
			return list
		}
		list = append(list, h)
	}
}

func TestNodeAnswersAPollFromItsNumbers(t *testing.T) {
	t.Parallel()
	f, topics := newPollFixture(t), record.Topics{Root: root}
	direct, shared := topics.DirectSync("tenant0", nodeName), topics.Sync("tenant0", f.part)
	epoch, seq, empty := f.stored.Epoch, f.stored.ShipSeq, (f.part+1)%record.Partitions
	addressed := func(node string) control.Sync {
		m := f.poll(f.part, epoch, 0)
		m.Nodes = &control.NameSpan{From: node, Before: node + "-"}
		return m
	}

	for _, c := range []struct {
		name, topic string
		request     control.Sync
		runs        []int // in each reply
	}{
		{"all confirmed", direct, f.poll(f.part, epoch, seq), nil},
		{"unchanged", direct, f.poll(f.part, epoch, control.Unchanged), nil},
		{"replaced fold", direct, f.poll(f.part, epoch, 0), []int{1}},
		{"earlier epoch", direct, f.poll(f.part, epoch-1, seq), []int{1}},
		{"empty partition without a cursor", direct, f.poll(empty, epoch, 0), []int{0}},
		{"empty partition with a cursor", direct, f.poll(empty, epoch, seq), nil},
		{"tenant that a restore has emptied", topics.DirectSync("gone", nodeName), f.poll(empty, epoch-1, 0), []int{0}},
		{"unknown tenant", topics.DirectSync("gone", nodeName), f.poll(empty, epoch, 0), nil},
		{"heads request", direct, control.Sync{Fold: "wall", Topics: record.ReadsNamed, Part: f.part, Paged: true}, []int{1}},
		{"shared topic", shared, addressed(nodeName), []int{1}},
		{"another node on the shared topic", shared, addressed("other"), nil},
		{"another node's topic", topics.DirectSync("tenant0", "other"), f.poll(f.part, epoch, 0), nil},
	} {
		var runs []int
		for _, h := range f.replies(c.topic, c.request) {
			runs = append(runs, len(h.Runs))
		}
		if !slices.Equal(runs, c.runs) {
			t.Errorf("%s: the replies list %v runs, want %v", c.name, runs, c.runs)
		}
	}

	probe := f.poll(empty, epoch, seq)
	probe.Probe = []string{nodeName}
	if got := f.replies(direct, probe); len(got) != 1 || !got[0].Probe || got[0].part != empty {
		t.Errorf("a probe for partition %d got %+v", empty, got)
	}
}

func TestNodeResendsARangeThatIsRequestedOnItsDirectTopic(t *testing.T) {
	t.Parallel()
	f := newPollFixture(t)
	direct := record.Topics{Root: root}.DirectSync("tenant0", nodeName)
	head := f.replies(direct, f.poll(f.part, f.stored.Epoch, 0))[0].Runs[0]

	m := control.Sync{Fold: "wall", Part: f.part,
		Ranges: []control.Range{{Node: nodeName, Run: head.Run, Branch: head.Branch, From: 2, To: 2}}}
	f.publish(direct, string(m.Append(nil)))
	if r := testkit.Receive(t, "the event", f.resent); r.LSN != 2 {
		t.Errorf("got %+v", r)
	}
}
