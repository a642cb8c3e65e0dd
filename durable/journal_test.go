package durable

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"postrider/internal/rawjson"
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

func TestEncodingFindsEveryStateThatTheNodeWouldRefuse(t *testing.T) {
	t.Parallel()
	nested := func(depth int) string { return strings.Repeat("[", depth) + strings.Repeat("]", depth) }
	places := map[string]func(*state, json.RawMessage){
		"entry": func(s *state, v json.RawMessage) { s.entries = append(s.entries, &entry{Data: v}) },
		"undo":  func(s *state, v json.RawMessage) { s.Undo = []*undo{{text: []byte(`{"effect":` + string(v) + `}`)}} },
	}

	for place, put := range places {
		for _, v := range []string{`"é"`, "\"\xff\"", nested(rawjson.MaxDepth - 3), nested(rawjson.MaxDepth - 2)} {
			s, err := parseState([]byte(`{"postrider_journal":4,"journal":[{"kind":"start"}]}`))
			if err != nil {
				t.Fatal(err)
			}

			put(&s, json.RawMessage(v))
			b := s.encode()
			if valid := utf8.Valid(b) && rawjson.Valid(b); valid != (s.flaw == nil) {
				t.Errorf("with %.10q of %d bytes in an %s, valid is %t, but the flaw is %v", v, len(v), place, valid, s.flaw)
			}
		}
	}
}
