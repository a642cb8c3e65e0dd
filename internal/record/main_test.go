package record

import (
	"flag"
	"testing"
)

func TestMain(m *testing.M) {
	// Set before the flags are parsed, so that -rapid.seed overrides it; 0 picks a random seed.
	if err := flag.Set("rapid.seed", "1"); err != nil {
		panic(err)
	}
	m.Run()
}
