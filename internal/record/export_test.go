package record

import (
	"encoding/json"
	"fmt"
)

// Fixtures for the tests of the whole wire format, which also import package control.
const Branch1, Branch2 = ulid1, ulid2

var Events, WireDir, AddGolden = events, wireDir, addGolden

// ParseDead parses the data of a mark, as a consumer would. It ignores unknown fields.
func ParseDead(data []byte) (Dead, error) {
	var d Dead
	if err := json.Unmarshal(data, &d); err != nil {
		return Dead{}, fmt.Errorf("parse record.dead: %w", err)
	}
	return d, nil
}
