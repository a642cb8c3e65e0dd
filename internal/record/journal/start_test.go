package journal

import "testing"

func TestStartOf(t *testing.T) {
	t.Parallel()
	const head = `{"postrider_journal":4,"next":{"journal":[{"kind":"start","step":9}]},`
	for state, want := range map[string]int64{
		head + `"journal":[{"kind":"input","step":1},{"kind":"start","step":2}, is not read`: 2,
		head + `"journal":[{"kind":"abort","step":1}],"later":{"kind":"start","step":3}}`:    0,
		head + `"journal":null}`: 0,
		head + `"waiting":[]}`:   0,
		head:                     0,
		`{"journal":[{"kind":"start","step":1}]}`: 0,
		``: 0,
	} {
		if start, ok := StartOf([]byte(state)); start.Step != want || ok != (want != 0) {
			t.Errorf("%s: got step %d and %t, want step %d", state, start.Step, ok, want)
		}
	}
}
