package record

import (
	"bytes"
	"errors"
	"fmt"
	"sync"

	"github.com/klauspost/compress/zstd"

	"postrider/internal/rawjson"
)

// A batch is one zstd frame (RFC 8878) that holds a CloudEvents JSON batch: an array whose elements are exactly the bytes
// that each event has as a message of its own. The sender and the receiver both enforce these limits.
const (
	MaxBatchEvents = 64
	MaxBatchBytes  = 64 << 10 // size of the JSON array
)

const (
	zstdMagic = "\x28\xb5\x2f\xfd"

	// maxBatchFrame bounds the time for a frame of empty blocks. It leaves room for the headers of incompressible content.
	maxBatchFrame = MaxBatchBytes + 1<<10

	// maxBatchWindow is the window that RFC 8878 recommends as a limit. Streaming encoders declare windows up to this size
	// however little they write. The decoder allocates no window, because it decodes into the result.
	maxBatchWindow = 8 << 20
)

var errBatchTooLarge = fmt.Errorf("decodes to more than %d bytes", MaxBatchBytes)

// The codecs are created on first use, and are safe for concurrent use. Each keeps one set of tables, so callers take turns.
// The fastest level needs less than 0.5 MiB. On batches of readings, the next two save a few percent and need 1.5 and 4.5 MiB.
var (
	batchEncoder = sync.OnceValues(func() (*zstd.Encoder, error) {
		return zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
			zstd.WithWindowSize(MaxBatchBytes), zstd.WithLowerEncoderMem(true),
			zstd.WithSingleSegment(true)) // so that the header always states the content size
	})
	batchDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
		return zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true),
			zstd.WithDecoderMaxMemory(maxBatchWindow))
	})
)

// IsBatch reports whether a payload starts with zstd's magic number. No JSON text does.
func IsBatch(payload []byte) bool { return bytes.HasPrefix(payload, []byte(zstdMagic)) }

// BatchFits reports whether n encoded events with a total of size bytes are within the limits of a batch.
func BatchFits(n, size int) bool { return n <= MaxBatchEvents && arraySize(n, size) <= MaxBatchBytes }

// arraySize adds the brackets and commas to the size of n elements.
func arraySize(n, size int) int { return size + n + 1 }

// AppendBatch appends the batch of events to dst. Each event is the output of AppendCloudEvent. There must be at least one,
// and together they must pass BatchFits.
func AppendBatch(dst []byte, events [][]byte) ([]byte, error) {
	size := 0
	for _, e := range events {
		size += len(e)
	}
	if len(events) == 0 || !BatchFits(len(events), size) {
		return dst, fmt.Errorf("encode batch: %d events of %d bytes are outside the limits of 1 to %d events and %d bytes",
			len(events), size, MaxBatchEvents, MaxBatchBytes)
	}

	array := make([]byte, 0, arraySize(len(events), size))
	for _, e := range events {
		array = append(append(array, ','), e...)
	}
	array[0] = '['
	array = append(array, ']')

	encoder, err := batchEncoder()
	if err != nil {
		return dst, fmt.Errorf("encode batch: %w", err)
	}
	return encoder.EncodeAll(array, dst), nil
}

// ParseBatch returns the elements of a batch, of which there is at least one. Each is a JSON value for ParseCloudEvent to
// check. They share a new buffer of at most MaxBatchBytes. Decoding stops at that size, whatever the frame's header claims.
func ParseBatch(payload []byte) ([][]byte, error) {
	array, err := decompressBatch(payload)
	if err != nil {
		return nil, fmt.Errorf("parse batch: %w", err)
	}

	events, err := splitBatch(array)
	if err != nil {
		return nil, fmt.Errorf("parse batch: %w", err)
	}
	return events, nil
}

func decompressBatch(frame []byte) ([]byte, error) {
	size, err := checkBatchFrame(frame)
	if err != nil {
		return nil, err
	}

	decoder, err := batchDecoder()
	if err != nil {
		return nil, err
	}
	array, err := decoder.DecodeAll(frame, make([]byte, 0, size))
	switch {
	case errors.Is(err, zstd.ErrDecoderSizeExceeded) && size == MaxBatchBytes:
		return nil, errBatchTooLarge
	case errors.Is(err, zstd.ErrDecoderSizeExceeded):
		return nil, fmt.Errorf("decodes to more than the %d bytes that its header states", size)
	case err != nil:
		return nil, fmt.Errorf("decompress: %w", err)
	}
	return array, nil
}

// checkBatchFrame checks that frame is exactly one zstd frame, and returns the size that its content may have. The decoder
// alone would also accept further frames, which other readers ignore.
func checkBatchFrame(frame []byte) (size int, err error) {
	if !IsBatch(frame) {
		return 0, errors.New("not a zstd frame")
	}
	if len(frame) > maxBatchFrame {
		return 0, fmt.Errorf("the frame has %d bytes, more than %d", len(frame), maxBatchFrame)
	}

	var h zstd.Header
	blocks, err := h.DecodeAndStrip(frame)
	switch {
	case err != nil:
		return 0, fmt.Errorf("frame header: %w", err)
	case h.DictionaryID != 0:
		return 0, fmt.Errorf("the frame needs dictionary %d", h.DictionaryID)
	case h.WindowSize > maxBatchWindow:
		return 0, fmt.Errorf("the frame needs a window of %d bytes, more than %d", h.WindowSize, maxBatchWindow)
	case h.FrameContentSize > MaxBatchBytes:
		return 0, errBatchTooLarge
	}

	end := blocksEnd(blocks)
	if h.HasCheckSum {
		end += 4
	}
	switch {
	case end > len(blocks):
		return 0, errors.New("the frame is truncated")
	case end < len(blocks):
		return 0, fmt.Errorf("%d bytes follow the frame", len(blocks)-end)
	case h.HasFCS:
		return int(h.FrameContentSize), nil
	}
	return MaxBatchBytes, nil
}

// blocksEnd returns the index after the last block of a frame, which is beyond b if b is truncated. A block's header has 24
// bits: from the lowest, a flag for the last block, two for the type and 21 for the size.
func blocksEnd(b []byte) int {
	const headerSize, runLength = 3, 1

	end := 0
	for last := false; !last; {
		if end+headerSize > len(b) {
			return end + headerSize
		}
		header := int(b[end]) | int(b[end+1])<<8 | int(b[end+2])<<16

		size := header >> 3
		if header>>1&3 == runLength {
			size = 1 // the size counts the repetitions of one byte
		}
		end += headerSize + size
		last = header&1 != 0
	}
	return end
}

func splitBatch(b []byte) ([][]byte, error) {
	i := rawjson.SkipSpace(b, 0)
	if i == len(b) || b[i] != '[' {
		return nil, errors.New("not a JSON array")
	}
	if next := rawjson.SkipSpace(b, i+1); next < len(b) && b[next] == ']' {
		return nil, errors.New("has no events")
	}

	var events [][]byte
	for more := true; more; more = i < len(b) && b[i] == ',' {
		if len(events) == MaxBatchEvents {
			return nil, fmt.Errorf("has more than %d events", MaxBatchEvents)
		}

		start := rawjson.SkipSpace(b, i+1)
		end, err := rawjson.SkipEnvelope(b, start)
		if err != nil {
			return nil, fmt.Errorf("event %d: %w", len(events)+1, err)
		}
		events = append(events, b[start:end:end])
		i = rawjson.SkipSpace(b, end)
	}

	if i == len(b) || b[i] != ']' {
		return nil, fmt.Errorf("after event %d: %w", len(events), rawjson.Unexpected(b, i))
	}
	if i = rawjson.SkipSpace(b, i+1); i < len(b) {
		return nil, fmt.Errorf("trailing data after the JSON array: %w", rawjson.Unexpected(b, i))
	}
	return events, nil
}
