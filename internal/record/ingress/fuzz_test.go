package ingress

import (
	"strings"
	"testing"
)

// A valid rule must be able to name a run for the shortest topic that its filter matches.
func FuzzParseRule(f *testing.F) {
	for _, seed := range []string{"plant/+/temp=thermostat/{1}", "a=b/#=logger/x-{1...}", "#=a", "+=a/{1}", "a=b/}{"} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, text string) {
		r, err := ParseRule(text)
		if err != nil {
			return
		}

		want := r.Filter + "=" + r.Agent
		if r.Run != "" {
			want += "/" + r.Run
		}
		if text != want {
			t.Fatalf("%q was parsed as %+v", text, r)
		}

		levels := strings.Split(strings.TrimSuffix(r.Filter, "/#"), "/")
		if _, err := expandTemplate(r.Run, levels, true); err != nil {
			t.Fatalf("%q was accepted, but: %v", text, err)
		}
	})
}
