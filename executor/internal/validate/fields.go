package validate

import (
	"encoding/json"
	"errors"
	"fmt"
	"unicode/utf8"

	"postrider/agent"
	"postrider/internal/errcode"
	"postrider/internal/rawjson"
	"postrider/internal/record"
)

// MaxInput is the maximum size of an input's data. It fits into a frame to an agent together with the largest state.
const MaxInput = 8 << 20

// The latest time that can be stored: the end of MaxYear, in microseconds since 1970.
const (
	MaxYear = 9999
	MaxUS   = 253402300799_999999
)

// CommandIDPrefix is reserved for the input IDs of agents' commands.
const CommandIDPrefix = "pr:"

// ID checks that s is 1 to 512 bytes of valid text.
func ID(s string) error {
	if s == "" || len(s) > 512 {
		return fmt.Errorf("has %d bytes; 1 to 512 are allowed", len(s))
	}
	return record.CheckText(s)
}

// Type checks that s is 1 to 255 bytes of valid text.
func Type(s string) error {
	if s == "" || len(s) > 255 {
		return fmt.Errorf("has %d bytes; 1 to 255 are allowed", len(s))
	}
	return record.CheckText(s)
}

// InputType is Type for an input. It also rejects the type of call results, which only the node may create.
func InputType(s string) error {
	if s == agent.TypeCallResult {
		return fmt.Errorf("%s is reserved for the results of the node's own calls", s)
	}
	return Type(s)
}

// JSON checks that b is one JSON value in UTF-8 of at most limit bytes. The error for a larger one names source.
func JSON(b []byte, limit int, source errcode.SizeLimit) error {
	return JSONAfter(b, nil, limit, source)
}

// JSONAfter is JSON for a later version of previous, which must be empty or valid. See rawjson.ValidAfter.
func JSONAfter(b, previous []byte, limit int, source errcode.SizeLimit) error {
	switch {
	case len(b) > limit:
		return source.Exceeded(len(b), limit)
	case !utf8.Valid(b):
		return errors.New("is not UTF-8")
	}
	if rawjson.ValidAfter(b, previous) {
		return nil
	}

	var v json.RawMessage
	err := json.Unmarshal(b, &v)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("is not JSON: %w at byte %d", err, syntax.Offset)
	}
	return fmt.Errorf("is not JSON: %w", err)
}

// Reason checks an operator's reason, which may be empty. Its error wraps ErrInvalid.
func Reason(reason string) error {
	if err := record.CheckText(reason); err != nil || len(reason) > 1024 {
		return &FieldError{
			Field: "reason",
			Err:   errors.New("must be at most 1024 bytes of text without control characters"),
		}
	}
	return nil
}
