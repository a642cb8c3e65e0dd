// Package delta keeps a state as what differs from an earlier one. It finds what stayed wherever it stands now, so that a
// state which changes at both ends, as {"n":5,"log":[…]} does, costs what is new in it. It looks at bytes alone: what comes
// back is what went in, or an error.
package delta

import (
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sort"
	"sync"

	"github.com/klauspost/compress/zstd"
)

// Codec says how a state is stored.
type Codec int64

const (
	Unchanged  Codec = iota // as the earlier one: in no bytes
	Full                    // in its own bytes
	Splice                  // by a splice on the earlier one
	Compressed              // the same, as zstd; without an earlier one, on an empty state
)

const (
	// MaxSize is the longest state, in bytes. Nothing longer is put together, whatever the stored bytes say.
	MaxSize = 16 << 20
	// SmallSize is the size below which states are stored in full and splices uncompressed. SQLite writes a page anyway.
	SmallSize = 4 << 10
)

// ErrCorrupt: a state was stored in other bytes than these, or on another one.
var ErrCorrupt = errors.New("stored state is corrupt")

// Stored is a state as it is stored.
type Stored struct {
	Codec  Codec
	Bytes  []byte
	OnBase bool // the earlier state is needed to read it
	Size   int  // of Bytes unpacked: what it costs to read
}

// Encode chooses the shortest of the ways to store next that are worth their time. A nil base is none. The result may share
// memory with next.
func Encode(base, next []byte) Stored {
	if len(next) < SmallSize {
		return Stored{Full, next, false, len(next)}
	}
	if base != nil {
		if splice := diff(base, next); len(splice) < len(next)/4*3 {
			if packed := compress(splice); len(packed) < len(splice) {
				return Stored{Compressed, packed, true, len(splice)}
			}
			return Stored{Splice, splice, true, len(splice)}
		}
	}
	if packed := compress(diff(nil, next)); len(packed) < len(next)/8*7 {
		return Stored{Compressed, packed, false, len(next)}
	}
	return Stored{Full, next, false, len(next)}
}

// zstd's coders are made on first use and serve any number of goroutines. Entropy coding of what has no repetition takes a
// quarter off Base64.
var (
	encoder = sync.OnceValue(func() *zstd.Encoder {
		return must(zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithAllLitEntropyCompression(true), zstd.WithLowerEncoderMem(true)))
	})
	decoder = sync.OnceValue(func() *zstd.Decoder {
		return must(zstd.NewReader(nil, zstd.WithDecoderMaxMemory(MaxSize+SmallSize))) // the longest splice inserts all
	})
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err) // only wrong options fail
	}
	return v
}

// compress returns a short splice as it is.
func compress(splice []byte) []byte {
	if len(splice) < SmallSize {
		return splice
	}
	return encoder().EncodeAll(splice, nil)
}

// State is a state in the making. It is kept in pieces, so that many splices, one on the other, cost their own bytes and
// not the state's each time. The zero value is the empty state.
type State struct {
	pieces []piece
	sum    uint32 // of the bytes that it should have
}

type piece struct {
	bytes []byte
	end   int // in the state
}

// maxJoinedPiece is the size up to which adjacent pieces are joined. Whatever the splices contain, a state has at most one
// piece per maxJoinedPiece/2 bytes.
const maxJoinedPiece = 256

// Apply makes the state that comes next, of which it may keep parts of stored, and returns Stored.Size. After an error,
// which is ErrCorrupt, the state is of no use.
func (s *State) Apply(codec Codec, stored []byte) (size int, err error) {
	switch codec {
	case Unchanged:
		return 0, nil
	case Full:
		*s = State{sum: checksum(stored)}
		s.add(stored)
		return len(stored), nil
	case Compressed:
		splice, err := decoder().DecodeAll(stored, nil)
		if err != nil {
			return 0, fmt.Errorf("%w: %w", ErrCorrupt, err)
		}
		stored = splice
	case Splice:
	default:
		return 0, fmt.Errorf("%w: codec %d is unknown", ErrCorrupt, codec)
	}
	next, err := s.splice(stored)
	*s = next
	return len(stored), err
}

// Bytes puts the state together. ErrCorrupt when it is not the one that was stored: a splice was applied to another.
func (s *State) Bytes() ([]byte, error) {
	var b []byte
	if len(s.pieces) == 1 {
		b = s.pieces[0].bytes
	} else {
		b = make([]byte, 0, s.len())
		for _, p := range s.pieces {
			b = append(b, p.bytes...)
		}
	}
	if checksum(b) != s.sum {
		return nil, fmt.Errorf("%w: checksum", ErrCorrupt)
	}
	return b, nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli) // processors have an instruction for it

func checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

func (s *State) len() int {
	if len(s.pieces) == 0 {
		return 0
	}
	return s.pieces[len(s.pieces)-1].end
}

func (s *State) add(b []byte) {
	if len(b) == 0 {
		return
	}
	end := s.len() + len(b)
	if n := len(s.pieces); n > 0 && len(s.pieces[n-1].bytes)+len(b) <= maxJoinedPiece {
		last := &s.pieces[n-1]
		last.bytes, last.end = append(last.bytes, b...), end
		return
	}
	s.pieces = append(s.pieces, piece{slices.Clip(b), end}) // what is joined to it goes elsewhere
}

// copy adds a range of another state.
func (s *State) copy(from *State, at, n int) {
	i := sort.Search(len(from.pieces), func(i int) bool { return from.pieces[i].end > at })
	for ; n > 0; i++ {
		p := from.pieces[i]
		b := p.bytes[len(p.bytes)-(p.end-at):]
		b = b[:min(n, len(b))]
		s.add(b)
		at, n = at+len(b), n-len(b)
	}
}
