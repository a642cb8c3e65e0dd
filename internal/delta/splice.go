package delta

import (
	"bytes"
	"encoding/binary"
	"math/bits"
)

// A splice transforms a base state into a new state. It starts with the CRC-32C of the new state (4 bytes, little-endian).
// Insert and copy instructions follow in alternation, starting with an insert:
//
//	insert: uvarint length, followed by that many literal bytes
//	copy:   uvarint length, varint offset in the base relative to the end of the previous copy (initially 0)
//
// The splice may end after either instruction.

// blockSize is the shortest match, in bytes, that is worth a copy.
const blockSize = 16

// maxTableEntries bounds the hash table of base offsets, so that it fits in the processor's cache.
const maxTableEntries = 1 << 16

// diff returns the splice that transforms base into next.
func diff(base, next []byte) []byte {
	s := splicer{base: base, next: next, out: binary.LittleEndian.AppendUint32(nil, checksum(next))}
	head := commonPrefix(base, next)
	s.copy(0, 0, head)
	tail := commonSuffix(base[head:], next[head:])

	begin := head
	ranges := shiftedRanges(base[head:len(base)-tail], next[head:len(next)-tail])
	for _, r := range ranges {
		s.match(begin, head+r.from, head+r.at)
		s.copy(head+r.from, head+r.at, r.n)
		begin = head + r.from + r.n - maxShift // new items of a list resemble the last ones
	}
	if len(ranges) > 0 && ranges[0].from > maxShift { // a workflow moves a result from the header to the end
		s.match(head, head+ranges[0].from, len(next)-tail)
	}
	s.match(begin, len(base)-tail, len(next)-tail)
	s.copy(len(base)-tail, len(next)-tail, tail)
	if s.at < len(next) {
		s.insert(len(next))
	}
	return s.out
}

// findShifted searches up to maxShift bytes from the expected place, and then up to maxWideShift.
const (
	maxShift     = 512
	maxWideShift = 64 << 10
)

// shifted says that base[from:from+n] equals next[at:at+n]. n exceeds maxShift.
type shifted struct{ from, at, n int }

// shiftedRanges returns ranges, in order, that make up nearly all of next and have moved only a little, or nil. They need not
// be hashed. A workflow's state consists of such ranges: a step adds or removes a few items in each of its lists.
func shiftedRanges(base, next []byte) []shifted {
	ranges := findShifted(nil, base, next, 0, 0)
	rest := len(next)
	for _, r := range ranges {
		rest -= r.n
	}

	added := 2 * max(len(next)-len(base), 0) // as many bytes again may have moved
	if rest > min(len(next)/8, len(ranges)*SmallSize+added) {
		return nil
	}
	return ranges
}

// findShifted appends the range around the middle of base[begin:] and next[start:], and those before and after it.
func findShifted(ranges []shifted, base, next []byte, begin, start int) []shifted {
	const probeSize = 256 // spans several short items, which may differ in only a few bytes
	half := min(len(base)-begin, len(next)-start) / 2
	if half < SmallSize/2 {
		return ranges
	}

	from, at := begin+half, start+half
	probe := base[from : from+probeSize]
	if at = findNear(next, at, probe, min(half-probeSize, maxWideShift)); at < 0 {
		return ranges
	}

	before, after := commonSuffix(base[begin:from], next[start:at]), commonPrefix(base[from:], next[at:])
	if before+after <= maxShift {
		return ranges
	}
	ranges = findShifted(ranges, base[:from-before], next[:at-before], begin, start)
	ranges = append(ranges, shifted{from - before, at - before, before + after})
	return findShifted(ranges, base, next, from+after, at+after)
}

// findNear returns an offset of probe in b that is at most limit bytes from at, or -1. It tries short distances first,
// because in a list of equal items, a wide search would find an earlier one.
func findNear(b []byte, at int, probe []byte, limit int) int {
	for _, distance := range []int{0, maxShift, limit} {
		if found := bytes.Index(b[at-distance:at+distance+len(probe)], probe); found >= 0 {
			return at - distance + found
		}
	}
	return -1
}

type splicer struct {
	base, next []byte
	out        []byte
	at         int // offset in next up to which out is complete
	from       int // offset in base at which the last copied range ends
}

func (s *splicer) insert(to int) {
	s.out = binary.AppendUvarint(s.out, uint64(to-s.at))
	s.out = append(s.out, s.next[s.at:to]...)
	s.at = to
}

// copy emits an insert for the bytes of next that are still missing before at, and then a copy of base[from:from+n] for
// next[at:at+n].
func (s *splicer) copy(from, at, n int) {
	if n == 0 {
		return
	}
	s.insert(at)
	s.out = binary.AppendUvarint(s.out, uint64(n))
	s.out = binary.AppendVarint(s.out, int64(from-s.from))
	s.at, s.from = at+n, from+n
}

// match emits copies for the parts of next, up to end, that also occur in base[begin:stop]. It hashes sampled blocks of
// base and looks up each offset of next. Before a lookup it tries to continue from the last copy, skipping equally many
// bytes on both sides, which finds a replaced number or timestamp.
func (s *splicer) match(begin, stop, end int) {
	if stop-begin < blockSize || end-s.at < blockSize {
		return
	}

	stride := blockSize
	for (stop-begin)/stride > maxTableEntries {
		stride *= 2
	}
	shift := 64 - bits.Len(uint((stop-begin)/stride))
	// Each entry is an offset in base plus 1, so that 0 means empty. The table is filled backwards, so that the first of
	// several identical blocks wins: it has the most bytes after it to match.
	table := make([]int32, 1<<(64-shift))
	for i := begin + (stop-begin-blockSize)/stride*stride; i >= begin; i -= stride {
		table[hash(s.base, i)>>shift] = int32(i + 1)
	}

	for at := s.at; at+blockSize <= end; {
		from := at + s.from - s.at
		if from+blockSize > stop || !sameBlock(s.base, from, s.next, at) {
			if from = int(table[hash(s.next, at)>>shift]) - 1; from < 0 || !sameBlock(s.base, from, s.next, at) {
				at += 1 + (at-s.at)>>12*2 // skip faster through long new data; an odd step still reaches sampled offsets
				continue
			}
		}

		for at > s.at && from > 0 && s.base[from-1] == s.next[at-1] {
			at, from = at-1, from-1
		}
		n := commonPrefix(s.base[from:], s.next[at:end])
		s.copy(from, at, n)
		at += n
	}
}

func loadBlock(b []byte, i int) (uint64, uint64) {
	return binary.LittleEndian.Uint64(b[i:]), binary.LittleEndian.Uint64(b[i+8:])
}

func hash(b []byte, i int) uint64 {
	x, y := loadBlock(b, i)
	return (x*0x9E3779B185EBCA87 ^ y) * 0xC2B2AE3D27D4EB4F
}

func sameBlock(a []byte, i int, b []byte, j int) bool {
	x, y := loadBlock(a, i)
	v, w := loadBlock(b, j)
	return x == v && y == w
}

// commonPrefix returns the length of the longest common prefix.
func commonPrefix(a, b []byte) int {
	n, limit := 0, min(len(a), len(b))
	for step := 4096; step > 0; step /= 8 {
		for n+step <= limit && bytes.Equal(a[n:n+step], b[n:n+step]) {
			n += step
		}
	}
	return n
}

// commonSuffix returns the length of the longest common suffix.
func commonSuffix(a, b []byte) int {
	n, limit := 0, min(len(a), len(b))
	for step := 4096; step > 0; step /= 8 {
		for n+step <= limit && bytes.Equal(a[len(a)-n-step:len(a)-n], b[len(b)-n-step:len(b)-n]) {
			n += step
		}
	}
	return n
}

// splice returns the state that results from applying the splice by to s.
func (s *State) splice(by []byte) (next State, err error) {
	if len(by) < 4 {
		return State{}, ErrCorrupt
	}
	next.sum, by = binary.LittleEndian.Uint32(by), by[4:]

	var at int64
	for len(by) > 0 {
		n, k := binary.Uvarint(by)
		if k <= 0 || n > uint64(len(by)-k) || next.len()+int(n) > MaxSize {
			return State{}, ErrCorrupt
		}
		next.add(by[k : k+int(n)])
		if by = by[k+int(n):]; len(by) == 0 {
			break
		}

		n, k = binary.Uvarint(by)
		if k <= 0 {
			return State{}, ErrCorrupt
		}
		distance, l := binary.Varint(by[k:])
		if at += distance; l <= 0 || at < 0 || at > int64(s.len()) || n > uint64(s.len())-uint64(at) || next.len()+int(n) > MaxSize {
			return State{}, ErrCorrupt
		}
		next.copy(s, int(at), int(n))
		at, by = at+int64(n), by[k+l:]
	}
	return next, nil
}
