package fold

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"postrider/internal/record"
)

func TestMalformedMessagesAreStoredAndBounded(t *testing.T) {
	t.Parallel()
	f := openNew(t, Options{})
	const topic = "postrider/v1/acme/events/0/n1/r1"
	command := ev("A", 2, 1)
	command.Kind = record.Command
	wrongFork := opened("B", "A", 2, 2, gen(2, 1))
	wrongFork.LSN = 9
	ownParent := opened("B", "B", 2, 2, gen(2, 1))
	notOpened := opened("B", "A", 2, 2, gen(2, 1), data("{}"))
	notOpened.Data = []byte(`{}`)
	batch := []Arrived{
		{Topic: topic, Payload: bytes.Repeat([]byte("x"), 5000), Err: errors.New("no JSON")}, {Record: command},
		{Record: wrongFork}, {Record: ownParent}, {Record: notOpened}, {Topic: topic, Err: errors.New("empty")}, {Record: ev("A", 1, 0)},
	}
	res, err := f.Apply(t.Context(), batch)
	if err != nil || res != (Result{Stored: 1, Malformed: 6}) {
		t.Fatalf("%+v, %v", res, err)
	}
	var size, kept int
	if err := f.store.Reader().QueryRow("SELECT size, length(payload) FROM malformed WHERE reason = 'no JSON' AND topic = ?", topic).Scan(&size, &kept); err != nil || size != 5000 || kept != 1024 {
		t.Errorf("size %d, kept %d, %v", size, kept, err)
	}
	flood := make([]Arrived, 3000)
	for i := range flood {
		flood[i].Err = fmt.Errorf("flood %d", i)
	}
	if _, err := f.Apply(t.Context(), flood); err != nil {
		t.Fatal(err)
	}
	var n int
	var last string
	if err := f.store.Reader().QueryRow("SELECT count(*), (SELECT reason FROM malformed ORDER BY id DESC LIMIT 1) FROM malformed").Scan(&n, &last); err != nil || n != maxMalformed || last != "flood 2999" {
		t.Errorf("%d malformed messages are kept, the last with reason %q (error: %v)", n, last, err)
	}
	if v := verify(t, f); v.Malformed != 3006 || !v.OK() {
		t.Errorf("%+v", v)
	}
}

func TestArriveChecksTopicAndRecord(t *testing.T) {
	t.Parallel()
	topics := record.Topics{Root: "x/y"}
	r := ev("A", 1, 0)
	good := topics.Of(&r)
	wire := r.AppendCloudEvent(nil)
	if a := Arrive(topics, good, wire); a.Err != nil || a.Record.Key != r.Key || a.Record.LSN != 1 || string(a.Record.Data) != string(r.Data) {
		t.Errorf("%+v", a)
	}
	other := ev("A", 1, 0, run("r2"))
	for _, c := range []struct {
		what, topic string
		payload     []byte
	}{
		{"topic of another run", topics.Of(&other), wire},
		{"topic of another tenant", topics.Events("other", "n1", "r1"), wire},
		{"topic of another node", topics.Events("acme", "n2", "r1"), wire},
		{"truncated payload", good, wire[:len(wire)-1]},
		{"empty payload", good, nil},
		{"not a Postrider topic", "x/y/v1/acme/events", wire},
		{"wrong partition", strings.Replace(good, fmt.Sprint("/", record.Partition("acme", "r1"), "/"), "/99/", 1), wire},
	} {
		if a := Arrive(topics, c.topic, c.payload); a.Err == nil || a.Topic != c.topic || string(a.Payload) != string(c.payload) {
			t.Errorf("%s: %+v", c.what, a)
		}
	}
}

func TestBatchIsAllOrNothing(t *testing.T) {
	t.Parallel()
	broken := false
	f := openNew(t, Options{Store: failOn("INSERT INTO malformed", func() bool { return broken })})
	apply(t, f, ev("A", 1, 0))
	before := dump(t, f)
	broken = true
	batch := append(arrived([]record.Record{ev("A", 1, 0), ev("A", 2, 1), ev("B", 7, 6, gen(3, 9))}), Arrived{Err: errors.New("x")})
	if _, err := f.Apply(t.Context(), batch); !errors.Is(err, errDiskFull) {
		t.Fatalf("apply: %v", err)
	}
	if after := dump(t, f); after != before {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
	// The failed batch must not remain in the cache either, because the rows for branch B and epoch 9 were rolled back.
	broken = false
	if res, err := f.Apply(t.Context(), batch); err != nil || res != (Result{Stored: 2, Duplicates: 1, Malformed: 1}) {
		t.Errorf("retry: %+v, %v", res, err)
	}
	if v := verify(t, f); v.Duplicates != 1 || v.Records != 3 {
		t.Errorf("%+v", v)
	}
}
