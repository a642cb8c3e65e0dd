package tool

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"unicode/utf8"

	"postrider/internal/errcode"
	"postrider/internal/units"
)

const (
	maxExcerpt = 2 << 10 // bytes of a tool's output that an error quotes
	bom        = "\ufeff"
)

var errNotUTF8 = unusablef("its result is not valid UTF-8; encode binary data, for example as base64")

// unusablef returns the error of a tool that has acted, but whose result the agent cannot get.
func unusablef(format string, args ...any) error {
	return fmt.Errorf("%w %s", errcode.ErrToolRan, fmt.Sprintf(format, args...))
}

func tooLarge(limit int) error {
	return unusablef("its result exceeds the limit of %s %s", units.FormatSize(int64(limit)), errcode.ToolMaxResult.Advice())
}

// outputLimit returns how much output is read for a result of up to maxResult bytes. It leaves room for a BOM and a final
// line break, which are not part of the result.
func outputLimit(maxResult int) int { return maxResult + len(bom) + len("\r\n") }

// textResult converts the output of a program or the body of a response to a result.
func textResult(output []byte, maxResult int) (json.RawMessage, error) {
	if len(output) > outputLimit(maxResult) {
		return nil, tooLarge(maxResult)
	}
	if !utf8.Valid(output) {
		return nil, errNotUTF8
	}
	output = bytes.TrimPrefix(output, []byte(bom))
	result := bytes.Trim(output, " \t\r\n")
	switch {
	case len(result) == 0:
		return json.RawMessage("null"), nil
	case !json.Valid(result):
		result = jsonString(strings.TrimRight(string(output), "\r\n"))
	}
	if len(result) > maxResult {
		return nil, tooLarge(maxResult)
	}
	return result, nil
}

// jsonString encodes s without escaping HTML characters, which would only make the result longer.
func jsonString(s string) json.RawMessage {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(s) // cannot fail for a string
	return bytes.TrimSpace(b.Bytes())
}

// excerpt returns up to limit bytes from the start of s, as valid UTF-8.
func excerpt(s string, limit int) string {
	if s = strings.TrimSpace(s); len(s) > limit {
		s = s[:limit] + "…"
	}
	return strings.ToValidUTF8(s, "\ufffd")
}
