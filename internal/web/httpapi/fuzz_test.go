package httpapi

import "testing"

func FuzzParsePath(f *testing.F) {
	for _, rest := range []string{"inputs", "runs/r/inputs", "runs/a%2Fb/inputs/%2E%2E", "runs//inputs/", "%"} {
		f.Add("/v1/tenants/t/agents/a/" + rest)
	}

	f.Fuzz(func(t *testing.T, path string) {
		got, ok := parsePath(path)
		if !ok || !got.hasID {
			return
		}

		if again, ok := parsePath(got.path()); !ok || again != got {
			t.Fatalf("%q was parsed as %+v, but its canonical path as %+v", path, got, again)
		}
	})
}
