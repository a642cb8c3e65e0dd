package history

import (
	"encoding/binary"
	"fmt"
	"math/bits"

	"github.com/oklog/ulid/v2"
)

// branchIDAfter returns a new branch ID that is greater than last, even if the clock was set back. last may be empty.
// Folds rely on this order to tell expired runs from those that a restore has discarded. TestBranchIDsAscend.
func branchIDAfter(last string) (string, error) {
	fresh := ulid.Make()
	if id := fresh.String(); id > last {
		return id, nil
	}

	id, err := ulid.ParseStrict(last)
	if err != nil {
		return "", fmt.Errorf("branch ID %q: %w", last, err)
	}

	// The increment is random, so that two copies of a database do not choose the same ID.
	low, carry := bits.Add64(binary.BigEndian.Uint64(id[8:]), binary.BigEndian.Uint64(fresh[8:]), 1)
	binary.BigEndian.PutUint64(id[8:], low)
	binary.BigEndian.PutUint64(id[:8], binary.BigEndian.Uint64(id[:8])+carry)
	return id.String(), nil
}
