package agent

import (
	"fmt"
	"reflect"
	"testing"
)

// Setting the state aside changes neither a reply nor its error.
func FuzzDecodeReplyAfter(f *testing.F) {
	const kept = `"journal":[{"step":1,"kind":"start","data":"a text that makes the state most of the line"}`
	for _, head := range []string{`{"id":"1","state":{"n":2,`, `{"state" : {`, "{\"id\":\"1\",\"state\":{\"\xff\":2,"} {
		for _, tail := range []string{
			`]}}`, `,{}]},"next":"done"}`, `,]}}`, `]},"state":1}`, `]},"heartbeat":true}`, `]},"x":1,"id":"2"}`, `]}`, `]}1}`,
		} {
			f.Add([]byte(head + kept + tail))
		}
	}

	f.Fuzz(func(t *testing.T, line []byte) {
		got, err := DecodeReplyAfter(line, []byte(`{"n":1,`+kept+`]}`))
		if want, wantErr := decodeReply(line); !reflect.DeepEqual(got, want) || fmt.Sprint(err) != fmt.Sprint(wantErr) {
			t.Errorf("%q: got %+v, %v; want %+v, %v", line, got, err, want, wantErr)
		}
	})
}
