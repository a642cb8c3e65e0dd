package ingress

import (
	"flag"
	"os"
	"testing"

	"postrider/internal/record"
)

func TestMain(m *testing.M) {
	// Set before the flags are parsed, so that -rapid.seed overrides it; 0 picks a random seed.
	if err := flag.Set("rapid.seed", "1"); err != nil {
		panic(err)
	}
	m.Run()
}

const ulid1 = "01KE0Z3Q6V4W8N2M5T7R9X1Y3B" // the branch of the golden records

func sample() record.Record  { return goldenRecord("event.json") }
func full() record.Record    { return goldenRecord("event-full.json") }
func command() record.Record { return goldenRecord("command-expiry.json") }

func goldenRecord(name string) record.Record {
	b, err := os.ReadFile("../../../testdata/wire/" + name)
	if err != nil {
		panic(err)
	}
	r, err := record.ParseCloudEvent(b)
	if err != nil {
		panic(err)
	}
	return r
}
