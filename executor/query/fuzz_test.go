package query

import "testing"

func FuzzTailCursor(f *testing.F) {
	f.Add(TailCursor{}.String())
	f.Add("01ARZ3NDEKTSV4RRFFQ69G5FAV-1-2a-7fffffffffffffff-3")
	f.Add("-0-0-0-8000000000000000")

	f.Fuzz(func(t *testing.T, text string) {
		c, err := ParseTailCursor(text)
		if err == nil && (c.String() != text || min(c.gen, c.step, c.deadUS, c.dead) < 0) {
			t.Fatalf("%q was parsed as %#v", text, c)
		}
	})
}
