package fold

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"pgregory.net/rapid"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/test/mqtttest"
)

var topicOfR1 = record.Topics{}.Events("acme", "n1", "r1")

// frameOf encodes records as a batch of events.
func frameOf(t interface{ Fatalf(string, ...any) }, records ...record.Record) []byte {
	var payloads [][]byte
	for _, r := range records {
		payloads = append(payloads, r.AppendCloudEvent(nil))
	}

	frame, err := record.AppendBatch(nil, payloads)
	if err != nil {
		t.Fatalf("%v", err)
	}
	return frame
}

// The histories have rewinds, restores, marks and conflicts, and arrive in any order and with duplicates.
func TestBatchedEventsAreStoredLikeSingleOnes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	rapid.Check(t, func(t *rapid.T) {
		list, _ := addMarksAndConflicts(t, newHistory(t, "n1").sent())
		list = rapid.Permutation(withDuplicates(t, list)).Draw(t, "order")

		var singles, batches []Arrived
		for rest := list; len(rest) > 0; {
			topic, n := record.Topics{}.Of(&rest[0]), 0
			for ; n < min(len(rest), record.MaxBatchEvents) && rest[n].Key.Run == rest[0].Key.Run; n++ {
				singles = append(singles, Arrive(record.Topics{}, topic, rest[n].AppendCloudEvent(nil)))
			}
			batches, rest = append(batches, Arrive(record.Topics{}, topic, frameOf(t, rest[:n]...))), rest[n:]
		}

		store := func(messages []Arrived) string {
			f := tempFold(t, dir)
			defer f.remove()
			result, err := f.Apply(t.Context(), messages)
			if err != nil {
				t.Fatal(err)
			}
			return fmt.Sprintf("%+v\n%s", result, dumpOf(t, f.Fold))
		}
		if got, want := store(batches), store(singles); got != want {
			t.Fatalf("got\n%s\nwant\n%s", got, want)
		}
	})
}

func TestMalformedBatchesAndElementsAreKept(t *testing.T) {
	t.Parallel()
	b, reg := mqtttest.StartBroker(t), prometheus.NewRegistry()
	f := openNew(t, Options{Metrics: reg})
	subscribe(t, f, subscriberOptions(b.URL()))

	whole := frameOf(t, events(2)...)
	publish(t, b, topicOfR1, whole[:len(whole)-1], frameOf(t,
		ev("A", 1, 0),
		ev("A", 2, 1, run("r2")),
		ev("A", 2, 1, func(r *record.Record) { r.Node = "n2" }),
		ev("A", 2, 1, func(r *record.Record) { r.Key.Tenant = "other" }),
		ev("A", 2, 1, func(r *record.Record) { r.Kind, r.ToAgent, r.ToRun, r.InputID = record.Command, "a", "r", "pr:1" }),
		ev("A", 2, 1),
	))
	awaitRecords(t, f, 2)

	var reasons string
	if err := f.store.Reader().QueryRow("SELECT group_concat(reason, char(10)) FROM malformed").Scan(&reasons); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"parse batch: the frame is truncated", "event 2 of a batch: ", "event 5 of a batch: "} {
		if !strings.Contains(reasons, want) {
			t.Errorf("the reasons lack %q:\n%s", want, reasons)
		}
	}
	if v := verify(t, f); !v.OK() || v.Records != 2 || v.Malformed != 5 {
		t.Errorf("%+v", v)
	}
}

func TestBatchIsAcknowledgedAfterItsLastEvent(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	proxy := mqtttest.NewProxy(t, b.Addr())

	// The last event fails until the disk is repaired.
	var inserts atomic.Int64
	var repaired atomic.Bool
	f := openNew(t, Options{Store: failOn(insertRecord, func() bool { return inserts.Add(1)%10 == 0 && !repaired.Load() })})
	subscribe(t, f, subscriberOptions(proxy.URL()))

	publish(t, b, topicOfR1, frameOf(t, events(10)...))
	proxy.Await("redeliveries", func(c mqtttest.Counts) bool { return c.Redelivered >= 2 })
	if acks, stored := proxy.Counts().ClientPubacks, countRecords(t, f); acks > 0 || stored > 0 {
		t.Errorf("%d PUBACKs and %d events, although the last event was not stored", acks, stored)
	}

	repaired.Store(true)
	proxy.Await("the PUBACK", func(c mqtttest.Counts) bool { return c.ClientPubacks > 0 })
	if stored := countRecords(t, f); stored != 10 {
		t.Errorf("%d events are stored, want 10", stored)
	}
}

func TestCommitLimitsCountDecodedEvents(t *testing.T) {
	t.Parallel()
	large := ev("A", 1, 0, data(`"`+strings.Repeat("x", 60_000)+`"`))
	for name, c := range map[string]struct {
		records  []record.Record
		messages int
	}{
		"events": {events(record.MaxBatchEvents), maxBatch / record.MaxBatchEvents},
		"bytes":  {[]record.Record{large}, maxBatchBytes/len(large.AppendCloudEvent(nil)) + 1},
	} {
		frame, queue := frameOf(t, c.records...), make(chan mqtt.Message, maxBatch)
		for range cap(queue) {
			queue <- mqtt.Message{Topic: topicOfR1, Payload: frame, Size: len(frame)}
		}

		b := receiveBatch{ignores: func(*Arrived) bool { return false }}
		b.fill(queue)
		if len(b.acks) != c.messages || len(b.arrived) != c.messages*len(c.records) {
			t.Errorf("%s: a commit has %d messages and %d events, want %d messages", name, len(b.acks), len(b.arrived), c.messages)
		}
	}
}

// Otherwise a few batches would look like an overflowing queue, and delay the report of an undelivered event.
func TestBatchTakesOnePlaceInTheBrokersQueue(t *testing.T) {
	t.Parallel()
	batch := Arrive(record.Topics{}, topicOfR1, frameOf(t, events(record.MaxBatchEvents)...))

	var r requester
	r.observe(slices.Concat(batch.events, batch.events))
	if r.observed.traffic != 2 {
		t.Errorf("two batches count as %d messages", r.observed.traffic)
	}
}
