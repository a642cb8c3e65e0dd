package console

import (
	"encoding/json"
	"fmt"
	"html"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	g "maragu.dev/gomponents"
)

func rendered(n g.Node) string { return g.Group{n}.String() }

func TestInvisibleCharactersAreRevealed(t *testing.T) {
	for _, c := range []struct{ in, text, exact string }{
		{"a <b>\n\tü", "a <b>\n\tü", "a <b>\n\tü"},
		{"a\u202e\u200bb\x00", "a[<U+202E><U+200B>]b[<U+0000>]", "a[<U+202E><U+200B>]b[<U+0000>]"},
		{"\xffa\U000e0041", `[\xff]a[<U+E0041>]`, `[\xff]a[<U+E0041>]`},
		{"a\u200db\u00a0c\ufe0f\u3164", "a\u200db\u00a0c\ufe0f\u3164", "a[<U+200D>]b[<U+00A0>]c[<U+FE0F><U+3164>]"},
	} {
		plain := func(n g.Node) string {
			return html.UnescapeString(strings.NewReplacer("<mark>", "[", "</mark>", "]").Replace(rendered(n)))
		}
		if text, exact := plain(text(c.in)), plain(exactText(c.in)); text != c.text || exact != c.exact {
			t.Errorf("%q is shown as %q and %q, want %q and %q", c.in, text, exact, c.text, c.exact)
		}
	}
}

func TestDiff(t *testing.T) {
	for _, c := range [][3]string{
		{`{"n": 9007199254740992, "same": [1]}`, `{"same": [1], "n": 9007199254740993}`, "n 9007199254740992>9007199254740993"},
		{`{"a":{"b":1.5,"gone":null}}`, `{"a":{"b":1.50,"x.y":"é"}}`, `a.b 1.5>1.50, a.gone null>, a["x.y"] >"é"`},
		{`[1,[2]]`, `[1,[2,null],{}]`, "[1][1] >null, [2] >{}"},
		{`{"a":[]}`, `{"a":{}}`, "a []>{}"},
		{`1`, `"1"`, ` 1>"1"`},
		{`{"a":1,"b":2}`, `{"b":2, "a":1}`, ""},
	} {
		var got []string
		for _, change := range diff(nil, "", []byte(c[0]), []byte(c[1]), 0) {
			got = append(got, fmt.Sprintf("%s %s>%s", change.path, []byte(change.before), []byte(change.after)))
		}
		if strings.Join(got, ", ") != c[2] {
			t.Errorf("%s to %s: got %q, want %s", c[0], c[1], got, c[2])
		}
	}
}

func TestDeepJSONDoesNotInflateAPage(t *testing.T) {
	deep := []byte(strings.Repeat("[", 5000) + strings.Repeat("]", 5000))
	if n := len(rendered(jsonBlock(deep, fullBytes))); n > 2*len(deep) {
		t.Errorf("%d bytes became %d", len(deep), n)
	}
}

// Whatever the data, only the console's own elements reach the page, and different states are never shown as unchanged.
func FuzzUsersData(f *testing.F) {
	f.Add([]byte(`{"<img src=x>":["</pre><script>"]}`), []byte(`{"<img src=x>":[1,"\u202e"]}`))
	f.Add([]byte(`{"a":1,"a":2}`), []byte(`{"a":0,"a":2}`))
	f.Add([]byte("null"), []byte("{}"))
	f.Add([]byte(`"\u003cb\u003e"`), []byte(`{"\u003ci\u003e":"\u003c/pre\u003e"}`))
	f.Add([]byte("<b>\u202e<i>"), []byte("<b>\x00"))
	f.Add([]byte("\xff<b>"), []byte(`"`+strings.Repeat("é", 80)+`"`))
	own := []string{`<ul class="diff">`, "", `<span class="muted">`, "", `<p class="muted small">`, "",
		`<details class="exact">`, "", `<pre class="arguments">`, ""}
	for tag := range strings.FieldsSeq("ul li div del ins code pre p mark span details summary") {
		own = append(own, "<"+tag+">", "", "</"+tag+">", "")
	}
	withoutOwn := strings.NewReplacer(own...)
	f.Fuzz(func(t *testing.T, before, after []byte) {
		page := rendered(g.Group{stateDiff(before, after, 100), jsonBlock(after, 100), argumentsBlock(before)})
		if strings.ContainsAny(withoutOwn.Replace(page), `<>"`) || !utf8.ValidString(page) {
			t.Errorf("unescaped: %q", page)
		}
		if json.Valid(before) && json.Valid(after) && string(before) != string(after) && !strings.Contains(page, "<ins>") && !strings.Contains(page, "<del>") {
			t.Errorf("no change is shown: %q", page)
		}
	})
}

func FuzzEventCursor(f *testing.F) {
	f.Add("1700000000000000/3/default/n1/r/01KG9Z3V0D5Z9Q0W8C6T4N2R1B")
	f.Add("-1/+2////")
	f.Fuzz(func(t *testing.T, cursor string) {
		if e, err := parseEventCursor(cursor); err == nil && e != nil {
			if again, err := parseEventCursor(eventCursor(e)); err != nil || eventCursor(again) != eventCursor(e) {
				t.Errorf("%q does not survive a round trip: %v", cursor, err)
			}
		}
	})
}

func TestDurationsAreRounded(t *testing.T) {
	for d, want := range map[time.Duration]string{
		999 * time.Microsecond: "<1 ms", 999600 * time.Microsecond: "1 s", 1400 * time.Millisecond: "1 s", 89 * time.Second: "89 s",
		2*time.Hour - 15*time.Second: "2 h", 24*time.Hour - time.Minute: "24 h", 72*time.Hour - 15*time.Second: "3 days",
		-3 * time.Minute: "-3 min",
	} {
		if got := duration(d); got != want {
			t.Errorf("%s is shown as %q, want %q", d, got, want)
		}
	}
}
