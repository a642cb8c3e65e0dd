package released

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The flags that write the pin. Package compat has their commands.
var (
	Pin    = flag.Bool("pin", false, "run the last release in place of this tree, and write its pin and its missing stored data")
	update = flag.Bool("update", false, "remove the facts that this tree no longer has from the pin")
)

func pinPath(name string) string { return filepath.Join(repoRoot, "testdata/compat", name) }

// ReadPin returns the facts in one of the pin's files.
func ReadPin(t testing.TB, name string) []string {
	t.Helper()
	return lines(readFile(t, pinPath(name)))
}

// CheckPin fails the test for each line of the pin's file that is missing from facts. With -update it removes those lines
// instead, and with -pin it writes facts to the file.
func CheckPin(t testing.TB, name string, facts []string) {
	t.Helper()
	if *Pin {
		writeFacts(t, pinPath(name), facts)
		return
	}

	var kept []string
	for _, line := range ReadPin(t, name) {
		switch {
		case slices.Contains(facts, line):
			kept = append(kept, line)
		case !*update:
			t.Errorf("%s: removed or changed since %s: %s", name, Last.Version, line)
		}
	}
	if *update {
		writeFacts(t, pinPath(name), kept)
	}
}

// writeFacts writes nothing after a failure, which may have left out some facts.
func writeFacts(t testing.TB, path string, facts []string) {
	t.Helper()
	if !t.Failed() {
		writeFile(t, path, strings.Join(slices.Compact(slices.Sorted(slices.Values(facts))), "\n")+"\n")
	}
}

func lines(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == '\n' })
}

func readFile(t testing.TB, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

func writeFile(t testing.TB, path, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, []byte(text), 0o600))
}
