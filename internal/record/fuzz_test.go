package record

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"unicode/utf8"
)

func addGolden(f *testing.F) {
	files, err := filepath.Glob(filepath.Join(wireDir(f), "*.json"))
	if err != nil || len(files) == 0 {
		f.Fatal("no golden files", err)
	}
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
}

// Any accepted input must be JSON in UTF-8 and a valid record, and must survive encoding and parsing again.
func FuzzParseCloudEvent(f *testing.F) {
	addGolden(f)
	f.Add([]byte(`{"\u0069d":"1","id":null,"data":"\ud800"}`))
	f.Fuzz(func(t *testing.T, in []byte) {
		r, err := ParseCloudEvent(in)
		if err != nil {
			if !reflect.DeepEqual(r, Record{}) {
				t.Fatalf("got a record together with error %v", err)
			}
			if !utf8.ValidString(err.Error()) {
				t.Fatalf("the error is not UTF-8: %q", err)
			}
			return
		}
		if !utf8.Valid(in) || !json.Valid(in) {
			t.Fatal("accepted invalid JSON")
		}
		if err := r.Check(); err != nil {
			t.Fatalf("accepted an invalid record: %v", err)
		}
		var envelope struct {
			Data json.RawMessage `json:"data"`
		}
		// encoding/json matches keys case-insensitively and keeps the last match, so compare only if there is a single match.
		if bytes.Count(bytes.ToLower(in), []byte("data\"")) == 1 {
			if err := json.Unmarshal(in, &envelope); err == nil && !bytes.Equal(envelope.Data, r.Data) {
				t.Fatalf("data is %q, encoding/json has %q", r.Data, envelope.Data)
			}
		}
		out := r.AppendCloudEvent(nil)
		again, err := ParseCloudEvent(out)
		if err != nil || !reflect.DeepEqual(again, r) {
			t.Fatalf("%v\n got %+v\nwant %+v", err, again, r)
		}
	})
}

func FuzzParseTopic(f *testing.F) {
	var s Topics
	for _, topic := range []string{s.Events("acme", "n", "a"), s.Resend("acme", "f", "n", "a"), s.NodeState("n"), s.Sync("acme", 3), "postrider/v1/a/nodes/n/inbox",
		s.NodeInbox("a", "n", "w"), s.Receipts("n", "w"), s.Heads("a", 3, "w")} {
		f.Add(topic)
	}
	f.Fuzz(func(t *testing.T, topic string) {
		p, err := s.Parse(topic)
		if err != nil {
			return
		}
		var back string
		switch p.Kind {
		case EventsTopic:
			back = s.Events(p.Tenant, p.Node, p.Run)
		case NodeInboxTopic:
			back = s.NodeInbox(p.Tenant, p.Node, p.Writer)
		case AgentInboxTopic:
			back = s.AgentInbox(p.Tenant, p.Agent)
		case NodeStateTopic:
			back = s.NodeState(p.Node)
		case ReceiptsTopic:
			back = s.Receipts(p.Node, p.Writer)
		case SyncTopic:
			back = s.Sync(p.Tenant, p.Part)
		case HeadsTopic:
			back = s.Heads(p.Tenant, p.Part, p.Writer)
		case ResendTopic:
			back = s.Resend(p.Tenant, p.Fold, p.Node, p.Run)
		}
		if p.Legacy() {
			back = back[:len(back)-1]
		}
		if back != topic {
			t.Fatalf("topic %s was rebuilt as %s", topic, back)
		}
	})
}
