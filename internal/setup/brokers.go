package setup

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"postrider/internal/sqlite"
)

// brokersBytes is more than the brokers take in a relay's report, unless one has refused a very long filter.
const brokersBytes = 4096

// ReadDevicesBroker returns the last reported state of the device broker, or else of the uplink, or else the zero value.
// The relay may have stopped since.
func ReadDevicesBroker(ctx context.Context, store *sqlite.Store) (Broker, error) {
	brokers, err := readBrokers(ctx, store)
	if err != nil || len(brokers) == 0 {
		return Broker{}, err
	}
	return brokers[len(brokers)-1], nil
}

// readBrokers returns the Brokers of the relay's last report, or nil. The executor needs them after every commit, so it
// decodes only the start of the report. The rules that follow the brokers grow with the number of devices.
func readBrokers(ctx context.Context, store *sqlite.Store) ([]Broker, error) {
	var start []byte
	const query = "SELECT COALESCE((SELECT substr(report, 1, ?) FROM setup WHERE process = ?), '')"
	if err := store.Get(ctx, query, []any{brokersBytes, processRelay}, &start); err != nil {
		return nil, fmt.Errorf("read the brokers of the relay: %w", err)
	}
	if len(start) == 0 {
		return nil, nil
	}

	var r Relay
	rest, first := bytes.CutPrefix(start, []byte(`{"brokers":`))
	if first && json.NewDecoder(bytes.NewReader(rest)).Decode(&r.Brokers) == nil {
		return r.Brokers, nil
	}

	_, _, err := readRow(ctx, store, processRelay, &r)
	return r.Brokers, err
}
