package record

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	ce "github.com/cloudevents/sdk-go/v2/event"
	"github.com/klauspost/compress/zstd"

	"postrider/internal/rawjson"
)

// readings returns n consecutive events whose data has 41 bytes and varies.
func readings(n int) (list [][]byte) {
	r, random := events()["event.json"], rand.New(rand.NewPCG(1, 2))
	for range n {
		list = append(list, r.AppendCloudEvent(nil))

		r.PrevLSN, r.LSN, r.Step = r.LSN, r.LSN+1, r.Step+1
		r.Occurred += 10e6 + random.Int64N(3000)
		r.Recorded = r.Occurred + random.Int64N(1000)
		r.Data = fmt.Appendf(nil, `{"celsius":%.2f,"rh":%.1f,"seq":%d}`, 20+5*random.Float64(), 40+9*random.Float64(), 1e6+r.LSN)
	}
	return list
}

func mustBatch(t testing.TB, list ...[]byte) []byte {
	t.Helper()
	frame, err := AppendBatch(nil, list)
	if err != nil {
		t.Fatal(err)
	}
	return frame
}

func arrayOf(list ...[]byte) string { return "[" + string(bytes.Join(list, []byte(","))) + "]" }

// streamed compresses content as a stream, so that the header states a window and no content size.
func streamed(t testing.TB, content string) []byte {
	t.Helper()
	var frame bytes.Buffer
	w, err := zstd.NewWriter(&frame, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err != nil {
		t.Fatal(err)
	}

	for _, part := range []string{content[:len(content)/2], content[len(content)/2:]} {
		if _, err := io.WriteString(w, part); err != nil {
			t.Fatal(err)
		}
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return frame.Bytes()
}

// The parts of a handmade frame, as in section 3.1.1 of RFC 8878.
const (
	unsizedHeader = zstdMagic + "\x00\x58" // a window of 2 MiB
	lastBlock     = "\x01\x00\x00"
)

func sizedHeader(size uint64) string {
	return string(binary.LittleEndian.AppendUint64([]byte(zstdMagic+"\xc0\x58"), size))
}

func blockHeader(kind, size int) string {
	return string(binary.LittleEndian.AppendUint32(nil, uint32(size<<3|kind<<1))[:3])
}

func rawBlock(s string) string { return blockHeader(0, len(s)) + s }
func spacesBlock(n int) string { return blockHeader(1, n) + " " }

type refusedBatch struct{ name, frame, err string }

func refusedBatches(t testing.TB) []refusedBatch {
	good := string(mustBatch(t, readings(3)...))
	plain := func(content string) string { return unsizedHeader + rawBlock(content) + lastBlock }
	bomb := strings.Repeat(spacesBlock(128<<10), 16_000) + lastBlock // 2 GiB
	large := string(streamed(t, `["`+strings.Repeat("ab", 1<<20)+`"]`))
	const tooLarge = "more than 65536 bytes"

	return []refusedBatch{
		{"no frame", "[{}]", "not a zstd frame"},
		{"only the magic number", zstdMagic, "frame header"},
		{"one byte too large", unsizedHeader + rawBlock("[{}]") + spacesBlock(MaxBatchBytes-3) + lastBlock, tooLarge},
		{"stated size too large", sizedHeader(MaxBatchBytes+1) + lastBlock, tooLarge},
		{"stated size at the maximum", sizedHeader(1<<64-1) + lastBlock, tooLarge},
		{"repeated bytes without a size", unsizedHeader + bomb, tooLarge},
		{"matches without a size", large, tooLarge},
		{"repeated bytes with a false size", sizedHeader(100) + bomb, "more than the 100 bytes that its header states"},
		{"less than the stated size", sizedHeader(100) + rawBlock("[{}]") + lastBlock, "decompress"},
		{"huge window", zstdMagic + "\x00\xf8" + rawBlock("[{}]") + lastBlock, "needs a window"},
		{"dictionary", zstdMagic + "\x01\x58\x07" + rawBlock("[{}]") + lastBlock, "needs dictionary 7"},
		{"endless empty blocks", unsizedHeader + strings.Repeat(rawBlock(""), 30_000) + lastBlock, "the frame has 90009 bytes"},
		{"two frames", plain("[{}") + plain("]"), "bytes follow the frame"},
		{"skippable frame after it", good + "\x50\x2a\x4d\x18\x00\x00\x00\x00", "8 bytes follow the frame"},
		{"skippable frame before it", "\x50\x2a\x4d\x18\x00\x00\x00\x00" + good, "not a zstd frame"},
		{"trailing byte", good + "\x00", "1 bytes follow the frame"},
		{"truncated", good[:len(good)-1], "truncated"},
		{"no last block", unsizedHeader + rawBlock("[{}]"), "truncated"},
		{"wrong checksum", good[:len(good)-4] + "\x00\x00\x00\x00", "decompress"},
		{"no content", plain(""), "not a JSON array"},
		{"an object", plain("{}"), "not a JSON array"},
		{"no events", plain("[ ]"), "has no events"},
		{"too many events", plain("[" + strings.Repeat("{},", MaxBatchEvents) + "{}]"), "more than 64 events"},
		{"deep nesting", plain(strings.Repeat("[", 60_000)), "event 1: nests deeper"},
		{"invalid element", plain("[{},{]"), "event 2:"},
		{"trailing comma", plain("[{},]"), "event 2:"},
		{"unclosed array", plain("[{}"), "after event 1"},
		{"two arrays", plain("[{}][{}]"), "trailing data"},
	}
}

func TestBatchKeepsTheBytesOfItsEvents(t *testing.T) {
	t.Parallel()
	full, deep := events()["event-full.json"], events()["event.json"]
	deep.Data = []byte(strings.Repeat("[", rawjson.MaxDepth) + strings.Repeat("]", rawjson.MaxDepth))

	for name, want := range map[string][][]byte{
		"one event":        readings(1),
		"most events":      readings(MaxBatchEvents),
		"unusual data":     {full.AppendCloudEvent(nil), deep.AppendCloudEvent(nil)},
		"the largest size": {[]byte("{}"), []byte(`"` + strings.Repeat("x", MaxBatchBytes-7) + `"`)},
	} {
		frame := mustBatch(t, want...)
		var h zstd.Header
		if err := h.Decode(frame); err != nil || !h.HasFCS || h.FrameContentSize != uint64(len(arrayOf(want...))) {
			t.Errorf("%s: the header does not state the size: %+v, %v", name, h, err)
		}

		spaced := " [\n" + string(bytes.Join(want[:1], nil)) + " ]\n"
		for _, c := range []struct {
			frame []byte
			want  [][]byte
		}{{frame, want}, {streamed(t, arrayOf(want...)), want}, {streamed(t, spaced), want[:1]}} {
			if got, err := ParseBatch(c.frame); err != nil || !slices.EqualFunc(got, c.want, bytes.Equal) {
				t.Errorf("%s: got %.100q, %v", name, got, err)
			}
		}
	}
}

func TestBatchBeyondTheLimitsIsNotEncoded(t *testing.T) {
	t.Parallel()
	for _, list := range [][][]byte{nil, readings(MaxBatchEvents + 1), {[]byte("{}"), make([]byte, MaxBatchBytes-4)}} {
		if frame, err := AppendBatch(nil, list); err == nil {
			t.Errorf("%d events became a frame of %d bytes", len(list), len(frame))
		}
	}
}

func TestBatchOfReadingsIsSmall(t *testing.T) {
	t.Parallel()
	if size := len(mustBatch(t, readings(MaxBatchEvents)...)) / MaxBatchEvents; size > 50 {
		t.Errorf("a reading takes %d bytes", size)
	}
}

// batch.zst is the output of AppendBatch. batch-streamed.zst has the same content, piped through zstd -19 of version 1.5.
func TestBatchSamplesAreCloudEventsBatches(t *testing.T) {
	t.Parallel()
	want := readings(3)
	for _, name := range []string{"batch.zst", "batch-streamed.zst"} {
		frame, err := os.ReadFile(filepath.Join(wireDir(t), name))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := ParseBatch(frame); err != nil || !slices.EqualFunc(got, want, bytes.Equal) {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}

	r, err := zstd.NewReader(bytes.NewReader(mustBatch(t, want...)), zstd.WithDecoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	var batch []ce.Event
	if err := json.NewDecoder(r).Decode(&batch); err != nil || len(batch) != len(want) {
		t.Fatalf("the CloudEvents SDK read %d events: %v", len(batch), err)
	}

	for i, e := range batch {
		single, err := ParseCloudEvent(want[i])
		if err != nil {
			t.Fatal(err)
		}
		if err := e.Validate(); err != nil || e.ID() != fmt.Sprint(single.LSN) || !bytes.Equal(e.Data(), single.Data) {
			t.Errorf("the CloudEvents SDK read %s: %v", e, err)
		}
	}
}

// maxBatchAllocation allows for the result, and for the decoder's tables and block buffers on its first use.
const maxBatchAllocation = 1 << 20

// parseBounded fails if ParseBatch allocates too much. The caller must not run in parallel with other tests.
func parseBounded(t *testing.T, frame []byte) ([][]byte, error) {
	t.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	list, err := ParseBatch(frame)
	runtime.ReadMemStats(&after)

	if n := after.TotalAlloc - before.TotalAlloc; n > maxBatchAllocation {
		t.Errorf("parsing %d bytes allocated %d", len(frame), n)
	}
	return list, err
}

func TestInvalidBatchIsRefusedInBoundedMemory(t *testing.T) {
	for _, c := range refusedBatches(t) {
		if list, err := parseBounded(t, []byte(c.frame)); err == nil || !strings.Contains(err.Error(), c.err) || list != nil {
			t.Errorf("%s: got %d events and %v, want %q", c.name, len(list), err, c.err)
		}
	}
}

// An accepted batch is within the limits, and a general decoder finds the same elements. The input is also tried as the
// content of a frame, which mutations of a compressed frame rarely reach.
func FuzzParseBatch(f *testing.F) {
	for _, c := range refusedBatches(f) {
		f.Add([]byte(c.frame[:min(len(c.frame), 1000)]))
	}
	f.Add(mustBatch(f, readings(5)...))
	f.Add(streamed(f, arrayOf(readings(5)...)))
	f.Add([]byte(` [ {"a":[1,"]"]} , null ] `))

	general, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	if err != nil {
		f.Fatal(err)
	}
	defer general.Close()

	f.Fuzz(func(t *testing.T, in []byte) {
		for _, frame := range [][]byte{in, []byte(unsizedHeader + rawBlock(string(in)) + lastBlock)} {
			list, err := parseBounded(t, frame)
			if err != nil {
				continue
			}

			content, err := general.DecodeAll(frame, nil)
			if err != nil || len(content) > MaxBatchBytes || len(list) == 0 || len(list) > MaxBatchEvents {
				t.Fatalf("accepted %d events in %d bytes: %v", len(list), len(content), err)
			}

			var want []json.RawMessage
			err = json.Unmarshal(content, &want)
			same := slices.EqualFunc(list, want, func(a []byte, b json.RawMessage) bool { return bytes.Equal(a, b) })
			if (err != nil || !same) && rawjson.Depth(content) <= rawjson.MaxDepth {
				t.Fatalf("got %q, encoding/json has %q: %v", list, want, err)
			}
		}
	})
}
