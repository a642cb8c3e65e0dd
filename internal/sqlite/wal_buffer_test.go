package sqlite

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

func insertBytes(id int64, data []byte) Unit {
	return func(ctx context.Context, tx *Tx) error {
		_, _, err := tx.Exec(ctx, "INSERT INTO row (id, data) VALUES (?, ?)", id, data)
		return err
	}
}

func mustHaveBytes(t *testing.T, s *Store, id int64, want []byte) {
	t.Helper()
	var got []byte
	if err := s.Get(t.Context(), "SELECT data FROM row WHERE id = ?", []any{id}, &got); err != nil || !bytes.Equal(got, want) {
		t.Errorf("row %d has %d bytes that differ from the %d written; error %v", id, len(got), len(want), err)
	}
}

func randomBytes(seed byte, n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(data) // never fails
	return data
}

// The sizes fill the buffer partly, about exactly and many times over. The last exceeds the page cache, so SQLite spills pages
// before the commit and then rewrites their checksums.
func TestCommitsOfAnySizeReachTheWAL(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	s, reader := open(t, path, Options{Create: true}), open(t, path, Options{ReadOnly: true})
	for i, size := range []int{1, walBufferSize - 5*4096, walBufferSize - 4*4096, walBufferSize, 10 * walBufferSize, 3 << 20} {
		data := randomBytes(byte(i), size)
		if err := s.Write(t.Context(), insertBytes(int64(i), data)); err != nil {
			t.Fatal(err)
		}
		mustHaveBytes(t, reader, int64(i), data)
	}
	if s.writer.walBuffer.offset == 0 {
		t.Error("no write was collected")
	}
}

// If the pages that a transaction spills were collected, some would be written after its rollback, over another store's commit.
func TestRolledBackPagesDoNotOverwriteALaterCommit(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	s, other := open(t, path, Options{Create: true}), open(t, path, Options{})
	err := s.Write(t.Context(), func(ctx context.Context, tx *Tx) error {
		if err := insertBytes(1, randomBytes(1, 3<<20))(ctx, tx); err != nil {
			return err
		}
		if n := len(s.writer.walBuffer.data); n > 0 {
			t.Errorf("%d bytes are collected before the commit", n)
		}
		return errUnit
	})
	if !errors.Is(err, errUnit) {
		t.Fatal(err)
	}
	data := randomBytes(2, 3<<20)
	if err := errors.Join(other.Write(t.Context(), insertBytes(2, data)), s.Write(t.Context(), insert(3))); err != nil {
		t.Fatal(err)
	}
	mustHaveBytes(t, s, 2, data)
}

func TestClosedStoreReleasesItsWALBuffer(t *testing.T) {
	t.Parallel()
	s := open(t, newPath(t), Options{Create: true})
	buffer := s.writer.walBuffer
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	for _, registered := range []func(func(key, value any) bool){walBuffersByID.Range, walBuffersByFile.Range} {
		for key, value := range registered {
			if value == buffer {
				t.Errorf("the buffer is still registered under %v", key)
			}
		}
	}
}

// walWrites are the lengths that recordWALWrite has received. A method of a VFS cannot be a closure.
var walWrites []int32

func recordWALWrite(_ *libc.TLS, _, _ uintptr, n int32, _ int64) int32 {
	walWrites = append(walWrites, n)
	return lib.SQLITE_OK
}

func TestWALGrowsByBlocksAndIsRewrittenAtOnce(t *testing.T) {
	b := &walBuffer{offset: 96, base: &lib.Tsqlite3_io_methods{FxWrite: cFunc(recordWALWrite)}}
	for _, c := range []struct {
		bytes int
		want  []int32
	}{
		{9000, []int32{4000, 4096, 904}},
		{9000, []int32{9000}},
		{17000, []int32{12192, 4096, 712}},
	} {
		b.data, walWrites = make([]byte, c.bytes), nil
		if b.flush(nil, 0); !slices.Equal(walWrites, c.want) {
			t.Errorf("%d bytes were written as %v, want %v", c.bytes, walWrites, c.want)
		}
	}
}
