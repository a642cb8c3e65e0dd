package ingress

import (
	"bytes"
	"encoding/json"
	"testing"
)

func TestSameContent(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		a, b string
		same bool
	}{
		{`{"a": ["<ü/", 1]}`, "{\"\\u0061\":[\"\\u003c\\u00fc\\/\",\n1]}", true},
		{`["\ud800", 1]`, `["\ud800",1]`, true},
		{`"hot"`, `{"datacontenttype":"text/plain","base64":"aG90"}`, true},
		{`"hot"`, `{"base64":"aG90"}`, true},
		{`"hot"`, `{"base64":"aG91"}`, false},
		{`"hot"`, `{"base64":"aG90","n":1}`, false},
		{`"\ud800"`, `"\ud801"`, false},
		{`"a b"`, `"ab"`, false},
		{`0.10`, `0.1`, false},
		{`"1"`, `1`, false},
		{`{"a":1,"b":2}`, `{"b":2,"a":1}`, false},
	} {
		if SameContent([]byte(c.a), []byte(c.b)) != c.same || SameContent([]byte(c.b), []byte(c.a)) != c.same {
			t.Errorf("%s and %s: want %t", c.a, c.b, c.same)
		}
	}
}

// Values have the same tokens exactly if encoding/json reads the same tokens from them.
func FuzzSameTokens(f *testing.F) {
	f.Add([]byte(`{"a": "\u003c"}`), []byte(`{"a":"<"}`))
	f.Add([]byte(`[1,2]`), []byte(`[12]`))
	tokens := func(b []byte) []byte {
		var list []any
		d := json.NewDecoder(bytes.NewReader(b))
		d.UseNumber()
		for token, err := d.Token(); err == nil; token, err = d.Token() {
			if delim, ok := token.(json.Delim); ok {
				token = []string{delim.String()}
			}
			list = append(list, token)
		}
		out, _ := json.Marshal(list)
		return out
	}
	f.Fuzz(func(t *testing.T, a, b []byte) {
		got := sameTokens(a, b)
		if !json.Valid(a) || !json.Valid(b) || bytes.Contains(tokens(a), []byte("\ufffd")) { // encoding/json replaces invalid text
			return
		}
		if want := bytes.Equal(tokens(a), tokens(b)); got != want {
			t.Errorf("%s and %s: got %t", a, b, got)
		}
	})
}
