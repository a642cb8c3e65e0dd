package history

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/bits"
	"slices"

	"postrider/internal/delta"
	"postrider/internal/sqlite"
)

// A state is stored as what differs from that of an earlier step, its base, which may have a base itself, and so on to one
// that stands alone. It builds on the newest, and when a block of 128 steps is full, on that block's first; so does the first
// of a block of 128 blocks, and so on. So a state has at most 128 bases for each power of 128 in the number of steps, and what
// it grows by is written about once for each.
//
// The bases of a step's state are among those of the step before it in the lineage, and that step itself: who keeps a step
// with its bases can read all that follow.

const (
	BlockBits    = 7
	baseReadCost = 512 // bytes that take as long to read as it takes to find one more checkpoint, or less
)

// Base is a checkpoint that a state is made of, and how many bytes it adds to what is read.
type Base struct{ ID, Step, Size int64 }

// WithBases begins a query in which base lists the checkpoints that the state of checkpoint ?1 is made of, that one among
// them: as long as it is kept, so are they.
const WithBases = `WITH RECURSIVE base (id, base_id) AS (SELECT id, base_id FROM checkpoint WHERE id = ?1
	UNION ALL SELECT c.id, c.base_id FROM base b JOIN checkpoint c ON c.id = b.base_id) `

// StateQuery is what readState reads, of checkpoint ?1: the oldest comes first.
const StateQuery = WithBases + "SELECT id, step, codec, COALESCE(base_id, 0), state FROM checkpoint WHERE id IN (SELECT id FROM base) ORDER BY id"

// ErrPruned: the checkpoint was removed, or one that its state is made of.
var ErrPruned = errors.New("the state is no longer kept")

// ReadState puts a state together from what stateQuery found: readState(tx.QueryContext(ctx, stateQuery, checkpoint)). All
// who read a state do it here.
func ReadState(rows *sql.Rows, err error) (state []byte, bases []Base, _ error) {
	if err != nil {
		return nil, nil, err
	}
	defer rows.Close()
	var s delta.State
	found := false
	for rows.Next() {
		var b Base
		var on int64
		var codec delta.Codec
		var stored []byte
		if err := rows.Scan(&b.ID, &b.Step, &codec, &on, &stored); err != nil {
			return nil, nil, err
		}
		if !found && on != 0 {
			return nil, nil, ErrPruned
		}
		found = true
		size, err := s.Apply(codec, stored)
		if err != nil {
			return nil, nil, fmt.Errorf("checkpoint %d: %w", b.ID, err)
		}
		if codec != delta.Same {
			b.Size = int64(size)
			bases = append(bases, b)
		}
	}
	if err := rows.Err(); err != nil {
		return nil, nil, err
	}
	if !found {
		return nil, nil, ErrPruned
	}
	state, err = s.Bytes()
	return state, bases, err
}

// Encoded is what a checkpoint says of its state.
type Encoded struct {
	delta.Stored
	bases []Base // without itself
}

// BaseID is the checkpoint that it builds on, or NULL.
func (s *Encoded) BaseID() any {
	if len(s.bases) == 0 {
		return nil
	}
	return s.bases[len(s.bases)-1].ID
}

// BasesWith are the bases of the states that build on it, once it is a checkpoint.
func (s *Encoded) BasesWith(checkpoint, step int64) []Base {
	return append(slices.Clip(s.bases), Base{checkpoint, step, int64(s.Size)}) // clipped: the unit may run again
}

// encode says how the state after c's step is best stored; nil is an unchanged one. With an error, which is that its base
// could not be read, it is stored on its own.
func EncodeState(ctx context.Context, store *sqlite.Store, step int64, state, previous []byte, previousBases []Base) (Encoded, error) {
	if state == nil {
		return Encoded{delta.Stored{Codec: delta.Same}, previousBases}, nil
	}
	var err error
	on, bases := previous, basesOf(previousBases, step)
	size := int64(0)
	for _, b := range bases {
		size += b.Size + baseReadCost
	}
	switch {
	case len(state) < delta.Small || size > 2*int64(len(state)): // to begin anew costs little more, and saves who reads it a lot
		on = nil
	case len(bases) < len(previousBases):
		on, _, err = ReadState(store.Query(ctx, StateQuery, bases[len(bases)-1].ID))
	}
	s := Encoded{delta.Encode(on, state), bases}
	if !s.OnBase {
		s.bases = nil
	}
	return s, err
}

// basesOf chooses, of the bases of a step's state, those of the state after a later step.
func basesOf(bases []Base, step int64) []Base {
	top := bases[len(bases)-1].Step
	shift := (bits.Len64(uint64(step^top)) - 1) / BlockBits * BlockBits
	return bases[:1+slices.IndexFunc(bases, func(b Base) bool { return b.Step>>shift == top>>shift })]
}
