package ingress

import (
	"bytes"
	"encoding/json"

	"postrider/internal/rawjson"
)

// TrimPadding removes the bytes that some senders put around JSON: a leading UTF-8 byte order mark, and trailing NULs
// with any white space after them. It never changes valid JSON.
func TrimPadding(b []byte) []byte {
	b = bytes.TrimPrefix(b, []byte("\ufeff"))
	tail := len(bytes.TrimRight(b, "\x00 \t\r\n"))
	if nul := bytes.IndexByte(b[tail:], 0); nul >= 0 {
		return b[:tail+nul]
	}
	return b
}

// appendJSONCopy adds the field json to the unfinished data of a plain message whose text is padded JSON. It adds
// nothing if the data would then exceed the limits of an input, because the text alone can still be delivered.
func appendJSONCopy(data, text []byte) []byte {
	const field, end = `,"json":`, `,"retained":false}`
	value := TrimPadding(text)
	if len(value) == len(text) || len(data)+len(field)+len(value)+len(end) > MaxInput ||
		!rawjson.Valid(value) || rawjson.Depth(value) == rawjson.MaxDepth {
		return data
	}
	return append(append(data, field...), value...)
}

// WithoutJSONCopy returns the data of a plain message without the field json, if that field only repeats the field
// text. It returns any other data unchanged.
func WithoutJSONCopy(data []byte) []byte {
	var m struct {
		Topic, Text string
		Retained    bool
	}
	if json.Unmarshal(data, &m) != nil {
		return data
	}

	text := rawjson.AppendField(rawjson.AppendField(nil, `{"topic":`, m.Topic), `,"text":`, m.Text)
	end := append(rawjson.AppendBool(nil, `,"retained":`, m.Retained), '}')
	if !bytes.Equal(data, append(appendJSONCopy(bytes.Clone(text), []byte(m.Text)), end...)) {
		return data
	}
	return append(text, end...)
}
