package durable

import (
	"bytes"
	"encoding/json"
	"testing"
)

func FuzzParseState(f *testing.F) {
	f.Add(`{"postrider_journal":4,"waiting":["sleep"],"journal":[{"kind":"start","data":{"a": 1},"ops":["sleep"]}]}`)
	f.Add(`{ "journal" : [ ] , "postrider_journal" : 4 }`)
	f.Add(`{"postrider_journal":4,"progress":{"journal":[1]},"journal":[null]}`)
	f.Fuzz(func(t *testing.T, text string) {
		s, err := parseState([]byte(text))
		if err != nil || !json.Valid([]byte(text)) {
			return
		}

		data := json.RawMessage("[1,\n 2]")
		s.entries = append(s.entries, &entry{Kind: kindInput, Data: data})
		again, err := parseState(s.encode())
		if err != nil || len(again.entries) != len(s.entries) || !bytes.Equal(again.entries[len(s.entries)-1].Data, data) {
			t.Errorf("%s has become %s: %v", text, s.encode(), err)
		}
	})
}
