package console

import (
	"bytes"
	"encoding/json"
	"html"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestEscapesOfVisibleCharactersAreDecoded(t *testing.T) {
	for in, want := range map[string]string{
		`{"K\u00fcche":"\u0421\u043F \u5ba2\u5385"}`: `{"Küche":"Сп 客厅"}`,
		`"\ud83d\ude00 \u003cb\u003e \u0026"`:        `"😀 <b> &"`,
		`"Ku\u0308che \u0915\u093f\u0902"`:           "\"Ku\u0308che \u0915\u093f\u0902\"",
		`"\\u00fc \\\u00fc"`:                         `"\\u00fc \\ü"`,
		`"\u2764\ufe0f \ud83d\u00fc"`:                `"❤\ufe0f \ud83dü"`,
	} {
		if got := inlineJSON([]byte(in), 100); got != want {
			t.Errorf("%s is shown as %s, want %s", in, got, want)
		}
	}
}

func TestOtherEscapesStay(t *testing.T) {
	for what, in := range map[string]string{
		"control characters":       `"\u0000\u001b\n\u000a\u007f\u0085"`,
		"bidirectional controls":   `"\u202e\u2066\u200f\u061c"`,
		"invisible characters":     `"\u200b\u200d\u00ad\ufeff\u3164\u2800\u034f\udb40\udc41"`,
		"spaces":                   `"\u0020\u00a0\u2028\u3000"`,
		"the syntax of strings":    `"\u0022\u005c\"\/"`,
		"unpaired surrogates":      `"\ude00\ud83d"`,
		"private and unassigned":   `"\ue000\uffff\u0378"`,
		"a mark without a letter":  `"\u0338 \n\u0308\u200b\u0308"`,
		"a payload that is a text": `C:\u00fcber`,
	} {
		if got := inlineJSON([]byte(in), 100); got != in {
			t.Errorf("%s: %s is shown as %s", what, in, got)
		}
	}
}

func TestExactBytesFollowDecodedJSON(t *testing.T) {
	data := `{"room":  "K\u00fcche", "padding": "` + strings.Repeat("x", 80) + `"}`
	for name, page := range map[string]string{
		"value":     rendered(jsonBlock([]byte(data), previewBytes)),
		"arguments": rendered(argumentsBlock([]byte(data))),
	} {
		readable, exact, _ := strings.Cut(html.UnescapeString(page), "Exact bytes")
		if !strings.Contains(readable, `"Küche"`) || !strings.Contains(exact, ">"+data+"<") {
			t.Errorf("%s: %s", name, page)
		}
	}

	if page := rendered(jsonBlock([]byte(`"Küche\u200b"`), previewBytes)); strings.Contains(page, "Exact bytes") {
		t.Errorf("nothing was decoded, but the bytes are repeated: %s", page)
	}
}

func TestDiffShowsAChangedEscape(t *testing.T) {
	page := html.UnescapeString(rendered(stateDiff([]byte(`["\u00fc","\u00e4"]`), []byte(`["ü","\u00f6"]`), 100)))
	for _, want := range []string{`<del>"\u00fc"</del>`, `<ins>"ü"</ins>`, `<del>"ä"</del>`, `<ins>"ö"</ins>`} {
		if !strings.Contains(page, want) {
			t.Errorf("no %s in %s", want, page)
		}
	}
}

// Decoding keeps the value, and adds no character that a reader cannot see.
func FuzzDecodeEscapes(f *testing.F) {
	f.Add([]byte(`{"K\u00fcche":["\ud83d\ude00\u0022\\u0041\u202e",9007199254740993]}`), uint8(11))
	f.Add([]byte(`"\ud83d\ud83d\ude00\u005cu0041"`), uint8(8))
	f.Fuzz(func(t *testing.T, data []byte, limit uint8) {
		if short := inlineJSON(data, int(limit)); utf8.Valid(data) && !utf8.ValidString(short) {
			t.Errorf("%q is shortened to %q", data, short)
		}
		if !json.Valid(data) || !utf8.Valid(data) {
			return
		}

		value := func(b []byte) (v any) {
			d := json.NewDecoder(bytes.NewReader(b))
			d.UseNumber()
			if err := d.Decode(&v); err != nil {
				t.Fatalf("%s: %v", b, err)
			}
			return v
		}
		decoded := decodeEscapes(string(data), data)
		if !reflect.DeepEqual(value(data), value([]byte(decoded))) {
			t.Errorf("%s became %s", data, decoded)
		}
		for _, r := range decoded {
			if !isVisible(r) && !bytes.ContainsRune(data, r) {
				t.Errorf("%s became %q", data, decoded)
			}
		}
	})
}
