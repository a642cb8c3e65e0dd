package control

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

const (
	ulid1 = "01KE0Z3Q6V4W8N2M5T7R9X1Y3B"
	ulid2 = "01KE0ZBQ6V4W8N2M5T7R9X1Y3C"
)
