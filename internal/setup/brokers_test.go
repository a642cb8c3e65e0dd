package setup

import (
	"context"
	"slices"
	"strings"
	"testing"

	"postrider/internal/sqlite"
	"postrider/internal/test/testkit"
)

func TestReadBrokersDecodesNoRules(t *testing.T) {
	store := testkit.NewStore(t, sqlite.Options{})
	read := func(want []Broker) {
		t.Helper()
		if got, err := readBrokers(t.Context(), store); err != nil || !slices.Equal(got, want) {
			t.Fatalf("got %.200v, %v; want %.200v", got, err, want)
		}
	}
	save := func(report Relay) {
		t.Helper()
		err := store.Write(t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
			return saveRow(ctx, tx, processRelay, report)
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	read(nil)

	report := Relay{
		Brokers: []Broker{{Role: Uplink, Error: "no route"}, {Role: Device, Receiving: true}},
		Rules:   slices.Repeat([]Rule{{Kind: Subscribe, Filter: "lamps/1"}}, 1000),
	}
	save(report)
	if n := testing.AllocsPerRun(10, func() { read(report.Brokers) }); n >= 1000 {
		t.Errorf("%v allocations, so the rules were decoded", n)
	}

	report.Brokers[0].Refused = strings.Repeat("x", brokersBytes)
	save(report)
	read(report.Brokers)
}
