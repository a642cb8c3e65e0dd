package ops

import (
	"encoding/base64"
	"encoding/json"
	"unicode/utf8"

	"postrider/internal/rawjson"
)

// Raw is JSON that Object copies byte for byte. A json.RawMessage would be compacted and escaped.
type Raw []byte

// Object builds a JSON object from alternating names and values.
func Object(pairs ...any) []byte {
	b := []byte{'{'}
	for i := 0; i < len(pairs); i += 2 {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(AppendJSON(b, pairs[i]), ':')
		if v, ok := pairs[i+1].(Raw); ok {
			b = append(b, v...)
		} else {
			b = AppendJSON(b, pairs[i+1])
		}
	}
	return append(b, '}')
}

// runObject is Object for something that belongs to a run. It adds the run's original name, unless that is empty.
func runObject(originalName string, pairs ...any) []byte {
	if originalName != "" {
		pairs = append(pairs, "original_name", originalName)
	}
	return Object(pairs...)
}

// Array builds a JSON array, copying each value byte for byte.
func Array(values [][]byte) Raw {
	b := []byte{'['}
	for i, v := range values {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(b, v...)
	}
	return append(b, ']')
}

// AppendJSON appends v to b as JSON that is safe to print on a terminal.
func AppendJSON(b []byte, v any) []byte { return rawjson.AppendPrintable(b, v) }

// payload returns data as arguments for Object: unchanged under "data" if it is valid JSON, otherwise under "data_base64".
func payload(data []byte) []any {
	if utf8.Valid(data) && json.Valid(data) {
		return []any{"data", Raw(data)}
	}
	return []any{"data_base64", base64.StdEncoding.EncodeToString(data)}
}

func rawOrNull(b []byte) any {
	if b == nil {
		return nil
	}
	return Raw(b)
}

// orNull returns nil (JSON null) for an empty text.
func orNull(s string) any {
	if s == "" {
		return nil
	}
	return s
}
