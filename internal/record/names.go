package record

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// NodeRun is the reserved run that carries a tenant's handed-over inputs, and its reports of expired records. CheckName
// rejects it, so no other run has this name.
const NodeRun = "~node"

// maxTopic is the maximum length of an MQTT string, whose length prefix has two bytes.
const maxTopic = 65535

// maxRoot limits the topic root, so that the longest topic under it (six names and the fixed levels) fits in maxTopic.
const maxRoot = 1024

// CheckName validates the name of a tenant, run, agent, node or fold. A name has 1 to 64 characters from A-Z, a-z, 0-9,
// _ and -, so it can appear unescaped between slashes in topics and sources. The error text is meant to follow a noun,
// as in "agent %w".
func CheckName(s string) error {
	if s == "" {
		return errors.New("is empty")
	}
	if len(s) > 64 {
		return fmt.Errorf("%.20q… is longer than 64 bytes", s)
	}

	for i := range len(s) {
		if !isNameByte(s[i]) {
			return fmt.Errorf("%q has a character other than A-Z, a-z, 0-9, _ and -", s)
		}
	}

	return nil
}

func isNameByte(c byte) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '_' || c == '-'
}

// CheckRun validates the run name of a record. It is like CheckName but also accepts NodeRun.
func CheckRun(s string) error {
	if s == NodeRun {
		return nil
	}
	return CheckName(s)
}

// CheckBranch validates a branch ULID: 26 uppercase characters of Crockford's base 32 that encode at most 128 bits.
// Only this canonical form is accepted, because branches are compared as text.
func CheckBranch(s string) error {
	if len(s) != 26 {
		return fmt.Errorf("%.30q is not a ULID: it has %d characters, not 26", s, len(s))
	}
	if s[0] > '7' {
		return fmt.Errorf("%q is not a ULID: it exceeds 128 bits", s)
	}

	for i := range len(s) {
		switch c := s[i]; {
		case '0' <= c && c <= '9', 'A' <= c && c <= 'Z' && c != 'I' && c != 'L' && c != 'O' && c != 'U':
		default:
			return fmt.Errorf("%q is not a ULID: character %d must be 0-9 or A-Z except I, L, O and U", s, i+1)
		}
	}

	return nil
}

// CheckText validates a string that becomes a CloudEvents attribute, such as a type, subject, input ID or correlation
// ID. CloudEvents forbids control characters and Unicode noncharacters. The codec still accepts them, so that a
// committed record can always be shipped. Call CheckText before the commit.
func CheckText(s string) error {
	if !utf8.ValidString(s) {
		return fmt.Errorf("%.40q is not UTF-8", s)
	}

	for _, c := range s {
		if IsControl(c) {
			return fmt.Errorf("%.40q has the control character %U", s, c)
		}
		if IsNonCharacter(c) {
			return fmt.Errorf("%.40q has the noncharacter %U", s, c)
		}
	}

	return nil
}

// CheckRoot validates the topic root. A root has 1 to 1024 bytes and passes CheckText. It has no wildcard and no empty
// level, and does not start with $.
func CheckRoot(s string) error {
	if s == "" {
		return errors.New("is empty")
	}
	if len(s) > maxRoot {
		return fmt.Errorf("%.40q… is longer than %d bytes", s, maxRoot)
	}
	if err := checkTopicText(s); err != nil {
		return err
	}
	if strings.HasPrefix(s, "/") || strings.HasSuffix(s, "/") || strings.Contains(s, "//") {
		return fmt.Errorf("%q has an empty level", s)
	}
	return nil
}

// checkTopicText performs the checks that every published topic must pass. A broker may close the connection if a topic
// fails them, which would make the record a poison record.
func checkTopicText(s string) error {
	if err := CheckText(s); err != nil {
		return err
	}
	if strings.ContainsAny(s, "+#") {
		return fmt.Errorf("%.40q has a wildcard", s)
	}
	if s[0] == '$' {
		return fmt.Errorf("%.40q starts with $", s)
	}
	return nil
}

// IsControl reports whether c is a C0 or C1 control character, or DEL.
func IsControl(c rune) bool { return c < 0x20 || 0x7f <= c && c <= 0x9f }

// IsNonCharacter reports whether c is a Unicode noncharacter.
func IsNonCharacter(c rune) bool { return c&0xfffe == 0xfffe || 0xfdd0 <= c && c <= 0xfdef }

// Truncate shortens s to at most n bytes without splitting a character.
func Truncate(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n]
}

// Shorten is like Truncate, but appends an ellipsis if it removed anything.
func Shorten(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return Truncate(s, n) + "…"
}

// DefaultTenant is the tenant used when none is specified.
const DefaultTenant = "default"
