package validate

import (
	"encoding/json"
	"errors"
	"fmt"
	"unicode/utf8"

	"postrider/internal/record"
)

// MaxInput is the most data of one input: what a frame to an agent has room for beside the largest state.
const MaxInput = 8 << 20

// The latest time that can be stored: the end of MaxYear, in microseconds since 1970.
const (
	MaxYear = 9999
	MaxUS   = 253402300799_999999
)

// CommandIDPrefix starts the input ids of agents' commands, and of nothing else.
const CommandIDPrefix = "pr:"

func ID(s string) error {
	if s == "" || len(s) > 512 {
		return fmt.Errorf("has %d bytes; 1 to 512 are allowed", len(s))
	}
	return record.CheckText(s)
}

func Type(s string) error {
	if s == "" || len(s) > 255 {
		return fmt.Errorf("has %d bytes; 1 to 255 are allowed", len(s))
	}
	return record.CheckText(s)
}

func JSON(b []byte, limit int) error {
	switch {
	case len(b) > limit:
		return fmt.Errorf("has %d bytes; at most %d are allowed", len(b), limit)
	case !utf8.Valid(b):
		return errors.New("is not UTF-8")
	}
	if record.IsJSON(b) {
		return nil
	}
	var v json.RawMessage
	err := json.Unmarshal(b, &v)
	var syntax *json.SyntaxError
	if errors.As(err, &syntax) {
		return fmt.Errorf("is not JSON: %w at byte %d", err, syntax.Offset)
	}
	return fmt.Errorf("is not JSON: %w", err)
}

func Reason(reason string) error {
	if err := record.CheckText(reason); err != nil || len(reason) > 1024 {
		return fmt.Errorf("%w reason: at most 1024 bytes of text without control characters", ErrInvalid)
	}
	return nil
}

// Truncate shortens s to n bytes at a character's start.
func Truncate(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n]
}
