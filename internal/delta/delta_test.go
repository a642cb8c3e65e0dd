package delta

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestMain(m *testing.M) {
	if err := flag.Set("rapid.seed", "1"); err != nil { // the command line overrides it
		panic(err)
	}
	m.Run()
}

// noise returns random text that cannot be compressed by more than a quarter.
func noise(r *rand.Rand, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return base64.RawURLEncoding.AppendEncode(nil, b)[:n]
}

func decode(t interface{ Fatalf(string, ...any) }, chain ...Stored) []byte {
	var s State
	for _, c := range chain {
		size, err := s.Apply(c.Codec, c.Bytes)
		if err != nil || c.Codec != Compressed && size != c.Size {
			t.Fatalf("codec %d of %d bytes: size %d, want %d, error %v", c.Codec, len(c.Bytes), size, c.Size, err)
		}
	}
	b, err := s.Bytes()
	if err != nil {
		t.Fatalf("%v", err)
	}
	return b
}

// Every state in a chain of arbitrary edits and codecs is decoded byte for byte.
func TestStatesRoundTrip(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		r := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
		size := rapid.SampledFrom([]int{0, 100, 5_000, 20_000, 200_000}).Draw(t, "size")
		state := noise(r, size)
		var base []byte
		var chain []Stored
		for range rapid.IntRange(1, 12).Draw(t, "states") {
			for range rapid.IntRange(0, 4).Draw(t, "changes") {
				at := r.IntN(len(state) + 1)
				to := at + r.IntN(min(len(state)-at, 3_000)+1)
				switch rapid.SampledFrom([]string{"insert", "replace", "remove", "repeat", "move", "number"}).Draw(t, "change") {
				case "insert":
					state = slices.Insert(state, at, noise(r, r.IntN(2_000))...)
				case "replace":
					copy(state[at:to], noise(r, to-at))
				case "remove":
					state = slices.Delete(state, at, to)
				case "repeat":
					state = slices.Insert(state, at, bytes.Repeat([]byte("again "), r.IntN(2_000))...)
				case "move":
					state = append(bytes.Clone(state[at:]), state[:at]...)
				case "number":
					state = append(fmt.Appendf(nil, "%d", r.Uint32()), state...)
				}
			}
			s := Encode(base, state)
			if len(s.Bytes) > len(state) {
				t.Fatalf("%d bytes are stored as %d", len(state), len(s.Bytes))
			}
			s.Bytes = bytes.Clone(s.Bytes)
			if !s.OnBase {
				chain = nil
			}
			chain = append(chain, s)
			if !bytes.Equal(decode(t, chain...), state) {
				t.Fatalf("a state of %d bytes changed in the round trip with codec %d", len(state), s.Codec)
			}
			base = bytes.Clone(state)
		}
	})
}

func TestListBehindAChangingHeaderIsFoundWithoutHashing(t *testing.T) {
	t.Parallel()
	list := noise(rand.New(rand.NewPCG(1, 2)), 50_000)
	got := shiftedRanges(fmt.Appendf(nil, "9%s", list), fmt.Appendf(nil, "10%s, more", list))
	if !slices.Equal(got, []shifted{{1, 2, len(list)}}) {
		t.Errorf("got the ranges %v", got)
	}
}

func TestChangesInSeveralListsAreFoundWithoutHashing(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	open, entries := noise(r, 100_000), noise(r, 200_000)
	waiting := func(n int) []byte { return bytes.Repeat([]byte(`"call echo",`), n) }
	base := slices.Concat([]byte("9"), waiting(2000), open, entries)
	next := slices.Concat([]byte("10"), waiting(1999), open[:30_000], open[30_055:], entries, noise(r, 130))

	hashed := len(next)
	for _, found := range shiftedRanges(base, next) {
		hashed -= found.n
	}
	if hashed > 200 {
		t.Errorf("%d bytes remain to be hashed", hashed)
	}

	s := Encode(base, next)
	if len(s.Bytes) > 170 || !bytes.Equal(decode(t, Stored{Codec: Full, Bytes: base, Size: len(base)}, s), next) {
		t.Errorf("the splice of %d bytes is too long, or does not return the state", len(s.Bytes))
	}
}

func TestResultThatMovesFromTheHeaderIsFoundWithoutHashingTheList(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	entries, older, newer := noise(r, 200_000), noise(r, 3000), noise(r, 9000)
	base, next := slices.Concat(older, entries), slices.Concat(newer, entries, older)

	if got := shiftedRanges(base, next); !slices.Equal(got, []shifted{{len(older), len(newer), len(entries)}}) {
		t.Errorf("got the ranges %v", got)
	}
	s := Encode(base, next)
	if s.Size > len(newer)+50 || !bytes.Equal(decode(t, Stored{Codec: Full, Bytes: base, Size: len(base)}, s), next) {
		t.Errorf("the splice of %d bytes is too long, or does not return the state", s.Size)
	}
}

func TestEncodeStoresOnlyTheChanges(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	old, more := noise(r, 300_000), noise(r, 1_000)
	log := func(n int, parts ...[]byte) []byte {
		return fmt.Appendf(nil, `{"n":%d,"log":["%s"],"at":"%d"}`, n, bytes.Join(parts, nil), n*n)
	}
	var rows, changed strings.Builder // one field changes in each row
	for i := range 2_000 {
		id := noise(r, 60)
		fmt.Fprintf(&rows, `{"id":"%s","seen":%d},`, id, i)
		fmt.Fprintf(&changed, `{"id":"%s","seen":%d},`, id, i+i%100/99)
	}
	for _, c := range []struct {
		name       string
		base, next []byte
		codec      Codec
		most       int
	}{
		{"small", old, []byte("null"), Full, 4},
		{"unchanged", old, old, Splice, 20},
		{"appended at the end", log(5, old), log(5, old, more), Splice, 1_030},
		{"changed at both ends", log(99, old), log(100, old, more), Splice, 1_040},
		{"inserted in the middle", log(99, old), log(100, old[:1e5], more, old[1e5:]), Splice, 1_050},
		{"parts swapped", log(99, old), log(100, old[1e5:], old[:1e5]), Splice, 60},
		{"oldest part removed", log(99, old), log(100, old[1e3:], more), Splice, 1_050},
		{"one row in 100 changed", []byte(rows.String()), []byte(changed.String()), Splice, 200},
		{"repetitive addition", old, log(1, old, bytes.Repeat(more, 50)), Compressed, 1_200},
		{"everything changed", old, noise(r, 300_000), Compressed, 230_000},
		{"no base, repetitive", nil, bytes.Repeat(more, 50), Compressed, 1_200},
		{"no base, random bytes", nil, func() (b []byte) {
			for range 10_000 {
				b = binary.LittleEndian.AppendUint64(b, r.Uint64())
			}
			return b
		}(), Full, 80_000},
	} {
		s := Encode(c.base, c.next)
		if s.Codec != c.codec || len(s.Bytes) > c.most {
			t.Errorf("%s: codec %d in %d bytes, want %d in at most %d", c.name, s.Codec, len(s.Bytes), c.codec, c.most)
		}
		if got := decode(t, Stored{Codec: Full, Bytes: c.base, Size: len(c.base)}, s); !bytes.Equal(got, c.next) {
			t.Errorf("%s: the state changed in the round trip", c.name)
		}
	}
}

// Applying a splice to the wrong base is detected, even if all its ranges are within bounds.
func TestWrongBaseIsDetected(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	base := noise(r, 10_000)
	other := bytes.Clone(base)
	other[5_000] ^= 1
	splice := Encode(base, append(bytes.Clone(base), "more"...))
	var s State
	if _, err := s.Apply(Full, other); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Apply(splice.Codec, splice.Bytes); err != nil {
		t.Fatal(err)
	}
	if b, err := s.Bytes(); !errors.Is(err, ErrCorrupt) {
		t.Errorf("%d bytes and error %v, want ErrCorrupt", len(b), err)
	}
}

// A splice that would exceed MaxSize is rejected before the state is assembled.
func TestStateLargerThanMaxSizeIsRejected(t *testing.T) {
	t.Parallel()
	double := []byte{0, 0, 0, 0, 0} // checksum; insert nothing
	double = binary.AppendUvarint(double, 1<<20)
	double = append(double, 0, 0)
	double = binary.AppendUvarint(double, 1<<20)
	double = binary.AppendVarint(double, -1<<20)
	var s State
	if _, err := s.Apply(Full, make([]byte, 1<<20)); err != nil {
		t.Fatal(err)
	}
	made := 0
	for ; made < 10; made++ {
		if _, err := s.Apply(Splice, double); err != nil {
			if !errors.Is(err, ErrCorrupt) {
				t.Error(err)
			}
			break
		}
		double = double[:5]
		n := s.len()
		double = binary.AppendUvarint(double, uint64(n))
		double = append(double, 0, 0)
		double = binary.AppendUvarint(double, uint64(n))
		double = binary.AppendVarint(double, -int64(n))
	}
	if made != 4 {
		t.Errorf("1 MiB was doubled %d times, want 4", made)
	}
	var p State
	if _, err := p.Apply(Compressed, encoder().EncodeAll(make([]byte, 2*MaxSize), nil)); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a compressed splice of 32 MiB: error %v, want ErrCorrupt", err)
	}
}

// FuzzApply checks that arbitrary stored bytes produce a state or an error. The state never exceeds MaxSize, and never uses
// much more memory than its length.
func FuzzApply(f *testing.F) {
	r := rand.New(rand.NewPCG(1, 2))
	base := noise(r, 6_000)
	for _, next := range [][]byte{base, append(noise(r, 5_000), base...), append(bytes.Clone(base[100:]), base[:200]...), bytes.Repeat(base, 3)} {
		for _, s := range []Stored{Encode(base, next), Encode(nil, next)} {
			f.Add(int64(s.Codec), s.Bytes)
		}
	}
	f.Fuzz(func(t *testing.T, codec int64, stored []byte) {
		var s State
		if _, err := s.Apply(Full, base); err != nil {
			t.Fatal(err)
		}
		for range 3 { // also apply the bytes to their own result
			if _, err := s.Apply(Codec(codec), stored); err != nil {
				if !errors.Is(err, ErrCorrupt) {
					t.Fatalf("error %v", err)
				}
				return
			}
			if s.len() > max(MaxSize, len(stored)) || len(s.pieces) > 2+2*s.len()/maxJoinedPiece {
				t.Fatalf("%d bytes in %d pieces", s.len(), len(s.pieces))
			}
		}
		if b, err := s.Bytes(); err == nil && len(b) != s.len() {
			t.Fatalf("%d bytes, want %d", len(b), s.len())
		}
	})
}
