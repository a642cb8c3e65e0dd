package fold

import (
	"slices"
	"testing"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

// The session may still have every filter of a 0.1.0 fold that consumed all partitions.
func TestAtMost50Subscriptions(t *testing.T) {
	t.Parallel()
	f, topics := openNew(t, Options{}), record.Topics{}
	var all []int
	for p := range record.Partitions {
		all = append(all, p)
	}
	earlier := slices.Concat(topics.EventsFilters("", all), topics.ResendFilters("", f.name, all), topics.HeadsFilters("", all), []string{topics.NodeStateFilter()})
	for n := range all {
		for _, noLegacy := range []bool{false, true} {
			s, err := NewSubscriber(f, SubscriberOptions{Topics: record.Topics{NoLegacy: noLegacy}, Partitions: all[:n+1]})
			if err != nil {
				t.Fatal(err)
			}
			filters := slices.Compact(slices.Sorted(slices.Values(slices.Concat(earlier, s.sub.Filters, s.sub.QoS0Filters))))
			if len(filters) > 50 {
				t.Errorf("%d partitions, NoLegacy %t: %d subscriptions", n+1, noLegacy, len(filters))
			}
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
	filter, legacy := messageFilter{s: s}, s.o.Topics.Heads("t", 3)
	heads := (&control.Heads{Node: "n", Epoch: 1}).Append(nil)
	expect := func(why, topic string, payload []byte, want string) {
		t.Helper()
		a, got := Arrive(s.o.Topics, topic, payload), accepted
		if filter.drops(&a) {
			got = dropped
		} else if a.Err != nil {
			got = malformed
		}
		if got != want {
			t.Errorf("%s: %s, want %s", why, got, want)
		}
	}
	birth := control.Birth{Node: "n", Instance: "i", Epoch: 1, Online: true, DB: record.DatabaseID("n")}
	s.presence.update(&birth)
	expect("another writer", record.Named(legacy, "other"), heads, malformed)
	expect("another partition", record.Named(s.o.Topics.Heads("t", 4), "n"), heads, dropped)
	expect("doctor's probe", s.o.Topics.Probe("t", "heads", "probe", "n"), record.CompatibleAccessProbe("x"), dropped)
	expect("receipts of the node named heads", record.Named(s.o.Topics.Receipts("heads"), "n"), (&record.Receipt{From: "n"}).Append(nil), dropped)
	expect("legacy, which may be all that the broker allows", legacy, heads, accepted)
	expect("named", record.Named(legacy, "n"), heads, accepted)
	expect("legacy after named", legacy, heads, dropped)
	birth.DB = ""
	s.presence.update(&birth)
	expect("legacy after an earlier version took the name", legacy, heads, accepted)
	s.o.Topics.NoLegacy = true
	expect("legacy while turned off", legacy, heads, dropped)
}
