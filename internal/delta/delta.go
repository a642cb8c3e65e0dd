// Package delta encodes a state as its difference from an earlier state, called the base. It finds unchanged byte ranges
// even if they have moved. A state that changes at both ends, such as {"n":5,"log":[…]}, therefore needs space only for its
// new bytes. States are opaque bytes: decoding returns exactly the bytes that were encoded, or an error.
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

// Codec identifies the encoding of a stored state.
type Codec int64

const (
	Unchanged  Codec = iota // same as the base; no bytes are stored
	Full                    // the state's bytes, verbatim
	Splice                  // a splice against the base
	Compressed              // a zstd-compressed splice, against the empty state if there is no base
)

const (
	// MaxSize is the maximum size of a state, in bytes. Decoding rejects a splice that would produce a larger state.
	MaxSize = 16 << 20
	// SmallSize is the size below which Encode stores a state in full and leaves a splice uncompressed.
	SmallSize = 4 << 10
)

// ErrCorrupt means that the stored bytes are damaged or were applied to the wrong base.
var ErrCorrupt = errors.New("stored state is corrupt")

// Stored is an encoded state.
type Stored struct {
	Codec  Codec
	Bytes  []byte
	OnBase bool // decoding requires the base
	Size   int  // approximate uncompressed size of Bytes, as a measure of the cost of decoding
}

// Encode encodes next against base, which is nil if there is no base. It stores a state smaller than SmallSize in full.
// For a larger state, it uses a splice if that saves more than a quarter of the size, or else compression without the base
// if that saves more than an eighth. Smaller savings are not worth the decoding time. The result may share memory with next.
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

// EncodeSmall is Encode for a state below SmallSize that is rarely read. It uses a splice if that halves the size, so that
// more checkpoints share a page.
func EncodeSmall(base, next []byte) Stored {
	if splice := diff(base, next); len(splice) < len(next)/2 {
		return Stored{Splice, splice, true, len(splice)}
	}
	return Stored{Full, next, false, len(next)}
}

// The zstd encoder and decoder are created on first use and are safe for concurrent use. The encoder applies entropy coding
// even to data without repetitions, which shrinks Base64 by a quarter.
var (
	encoder = sync.OnceValue(func() *zstd.Encoder {
		return must(zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithAllLitEntropyCompression(true), zstd.WithLowerEncoderMem(true)))
	})
	decoder = sync.OnceValue(func() *zstd.Decoder {
		return must(zstd.NewReader(nil, zstd.WithDecoderMaxMemory(MaxSize+SmallSize))) // the largest splice inserts a whole state
	})
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err) // only invalid options cause an error
	}
	return v
}

// compress compresses a splice. It returns a splice smaller than SmallSize unchanged.
func compress(splice []byte) []byte {
	if len(splice) < SmallSize {
		return splice
	}
	return encoder().EncodeAll(splice, nil)
}

// UncompressedSize returns the size that Apply would return, without decoding.
func UncompressedSize(codec Codec, stored []byte) int64 {
	var h zstd.Header
	if codec == Compressed && h.Decode(stored) == nil {
		return int64(min(h.FrameContentSize, 2*MaxSize))
	}
	return int64(len(stored))
}

// State is a state that is being decoded. It is held as a list of pieces, so that applying a chain of splices does not copy
// the whole state for each splice. The zero value is the empty state.
type State struct {
	pieces []piece
	sum    uint32 // expected checksum of the assembled state
}

type piece struct {
	bytes []byte
	end   int // offset in the state at which the piece ends
}

// maxJoinedPiece is the size up to which adjacent pieces are joined. Whatever the splices contain, a state has at most one
// piece per maxJoinedPiece/2 bytes.
const maxJoinedPiece = 256

// Apply replaces s with the next state, decoded from stored, and returns the uncompressed size of stored. s may retain
// references to stored. Every error wraps ErrCorrupt and leaves s unusable.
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
		return 0, fmt.Errorf("%w: unknown codec %d", ErrCorrupt, codec)
	}
	next, err := s.splice(stored)
	*s = next
	return len(stored), err
}

// Bytes assembles and returns the state. It fails with ErrCorrupt if the checksum does not match, for example because a
// splice was applied to the wrong base.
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
		return nil, fmt.Errorf("%w: checksum mismatch", ErrCorrupt)
	}
	return b, nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli) // CRC-32C is hardware-accelerated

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
	s.pieces = append(s.pieces, piece{slices.Clip(b), end}) // clipped, so that a later append cannot overwrite b's array
}

// copy appends n bytes of another state, starting at offset at.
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
