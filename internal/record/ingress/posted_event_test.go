package ingress

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"testing"
	"unicode/utf8"

	"postrider/internal/rawjson"
)

// SplitBatch agrees with encoding/json on what is an array and what its elements are.
func FuzzSplitBatch(f *testing.F) {
	for _, s := range []string{``, `[]`, ` [ ] `, `[1]`, `[ {"a":[1,2]} , "]" ]`, `[1,]`, `[,1]`, `[1 2]`, `[1`, `[1]x`, `{}`, `[1,2,3,4]`, "\ufeff[1]\x00"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		const limit = 3
		var want []json.RawMessage
		valid := json.Unmarshal(TrimPadding(b), &want) == nil && want != nil
		got, err := SplitBatch(b, limit)
		switch {
		case len(b) > rawjson.MaxDepth: // encoding/json counts the array towards its depth limit
		case valid && len(want) > limit:
			if !errors.Is(err, ErrBatchTooLong) {
				t.Fatalf("%d elements: %v", len(want), err)
			}
		case valid != (err == nil), valid && len(got) != len(want):
			t.Fatalf("got %q, %v; want %q", got, err, want)
		case valid:
			for i := range got {
				if !bytes.Equal(rawjson.TrimSpace(got[i]), want[i]) {
					t.Fatalf("element %d is %q, want %q", i, got[i], want[i])
				}
			}
		}
	})
}

// An event that is posted becomes the same input as on a public agent's topic.
func FuzzStructuredEvent(f *testing.F) {
	for _, more := range []string{``, `,"torun":"r","subject":"s","x":{"a":1}`, `,"toagent":"other"`, `,"inputid":"x","data":"a","datacontenttype":"text/plain"`, `,"time":1,"":2`} {
		f.Add([]byte(event(more)))
	}
	in := newIngress(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		want := in.Decode(agentInbox, b, false)[0]
		if _, err := ParseAttributes(want.Attributes); err != nil {
			t.Fatalf("attributes %q %v", want.Attributes, err)
		}
		got, err := Posted{Agent: "counter"}.Structured(b)
		got.Tenant = want.Tenant
		switch isEvent := want.Fault == "" && want.ID != ""; {
		case err == nil && !reflect.DeepEqual(got, want):
			t.Fatalf("got  %+v\nwant %+v", got, want)
		case err != nil && isEvent && !bytes.Contains([]byte(want.Attributes), []byte(omittedExtension)):
			t.Fatalf("only MQTT accepts the event: %v", err)
		}
	})
}

// The data of an event in binary mode is JSON, and has the same content as with data_base64 in structured mode.
func FuzzBinaryEvent(f *testing.F) {
	for _, contentType := range []string{"", "application/json", "text/plain", "text/csv; charset=latin1", "image/png"} {
		for _, body := range []string{" {\"n\": 1}\n", "hot", "\xff\x00", "\ufeff1\x00"} {
			f.Add(contentType, "s", []byte(body))
		}
	}
	f.Fuzz(func(t *testing.T, contentType, subject string, body []byte) {
		to := Posted{Agent: "a"}
		got, err := to.Binary(map[string]string{"specversion": "1.0", "id": "7", "source": "/press/3", "type": "hot", "subject": subject, "datacontenttype": contentType}, body)
		if err != nil || len(body) == 0 {
			return
		}
		if a, err := ParseAttributes(got.Attributes); err != nil || a.Subject != subject || !json.Valid(got.Data) || !utf8.Valid(got.Data) {
			t.Fatalf("attributes %q, data %q, error %v", got.Attributes, got.Data, err)
		}
		encoded, _ := json.Marshal(body)
		other, err := to.Structured([]byte(event(string(rawjson.AppendField(nil, `,"datacontenttype":`, contentType)) + `,"data_base64":` + string(encoded))))
		if err != nil || other.ID != got.ID || other.Run != got.Run {
			t.Fatalf("in structured mode: %+v, %v", other, err)
		}
		if !SameContent(got.Data, other.Data) {
			t.Fatalf("binary mode gives %s, structured mode %s", got.Data, other.Data)
		}
	})
}

func TestTextIsNotEscapedBeyondTheLimit(t *testing.T) {
	t.Parallel()
	if data, err := bodyData("text/plain", make([]byte, MaxInput/4)); err == nil {
		t.Errorf("got %d bytes", len(data))
	}
}
