package fold

import (
	"slices"
	"testing"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

// The session may still have every filter of a 0.6.0 fold that consumed all partitions.
func TestAtMost50Subscriptions(t *testing.T) {
	t.Parallel()
	f, topics := openNew(t, Options{}), record.Topics{}
	var all []int
	for p := range record.Partitions {
		all = append(all, p)
	}
	earlier := slices.Concat(topics.EventsFilters("", all), topics.ResendFilters("", f.name, all), topics.LegacyHeadsFilters("", all), []string{topics.HeadsFilter(""), topics.NodeStateFilter()})
	for n := range all {
		s, err := NewSubscriber(f, SubscriberOptions{Partitions: all[:n+1]})
		if err != nil {
			t.Fatal(err)
		}
		filters := slices.Compact(slices.Sorted(slices.Values(slices.Concat(earlier, s.sub.Filters, s.sub.QoS0Filters))))
		if len(filters) > 50 {
			t.Errorf("%d partitions: %d subscriptions", n+1, len(filters))
		}
	}
}

func TestWhichHeadsAFoldAccepts(t *testing.T) {
	t.Parallel()
	const accepted, dropped, malformed = "accepted", "dropped", "malformed"
	s, err := NewSubscriber(openNew(t, Options{}), SubscriberOptions{Partitions: []int{3}})
	if err != nil {
		t.Fatal(err)
	}
	heads := (&control.Heads{Node: "n", Epoch: 1}).Append(nil)
	expect := func(why, topic string, payload []byte, want string) {
		t.Helper()
		a, got := Arrive(s.o.Topics, topic, payload), accepted
		if s.ignores(&a) {
			got = dropped
		} else if a.Err != nil {
			got = malformed
		}
		if got != want {
			t.Errorf("%s: %s, want %s", why, got, want)
		}
	}
	topics := s.o.Topics
	expect("its writer", topics.Heads("t", 3, "n"), heads, accepted)
	expect("another writer", topics.Heads("t", 3, "other"), heads, malformed)
	expect("another partition", topics.Heads("t", 4, "n"), heads, dropped)
	expect("doctor's probe", topics.Probe("t", "heads", "probe", "n"), record.AccessProbe("x"), dropped)
	expect("receipts of the node named heads", topics.Receipts("heads", "n"), (&record.Receipt{From: "n"}).Append(nil), dropped)
	expect("legacy topic", "postrider/v1/t/heads/3", heads, dropped)
}
