package record

import (
	"crypto/sha256"
	"encoding/binary"
	"strconv"

	"postrider/internal/rawjson"
)

// ContentHash returns the hash used to compare two records with the same (BranchKey, LSN). It is the SHA-256 of these
// fields, each preceded by its length as 8 big-endian bytes:
//
//  1. The type.
//  2. The subject, empty if absent.
//  3. Occurred, as decimal microseconds.
//  4. The destination: empty for an event, toagent NUL torun NUL inputid for a command, and the topic for a message.
//  5. The data without surrounding whitespace, or null if it is empty. A message's data is hashed unchanged.
func ContentHash(r *Record) [32]byte {
	var buf [1024]byte
	b := appendSized(buf[:0], r.Type)
	b = appendSized(b, r.Subject)
	var number [20]byte
	b = appendSized(b, strconv.AppendInt(number[:0], r.Occurred, 10))

	data := rawjson.TrimSpace(r.Data)
	switch r.Kind {
	case Command:
		b = binary.BigEndian.AppendUint64(b, uint64(len(r.ToAgent)+1+len(r.ToRun)+1+len(r.InputID)))
		b = append(append(b, r.ToAgent...), 0)
		b = append(append(b, r.ToRun...), 0)
		b = append(b, r.InputID...)
	case Message:
		b = appendSized(b, r.Topic)
		data = r.Data
	default:
		b = appendSized(b, "")
	}

	if len(data) == 0 && r.Kind != Message {
		data = null // the wire form of absent data
	}
	return sha256.Sum256(appendSized(b, data))
}

var null = []byte("null")

func appendSized[T string | []byte](b []byte, s T) []byte {
	return append(binary.BigEndian.AppendUint64(b, uint64(len(s))), s...)
}
