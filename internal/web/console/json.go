package console

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/internal/record"
)

// Limits for the bytes of one value that a page shows.
const (
	inlineBytes  = 160
	previewBytes = 2 << 10
	fullBytes    = 1 << 20
)

// jsonBlock shows up to limit bytes of a user's data. It indents JSON that is on one long line, which changes only
// white space. If it decodes escapes, the exact bytes follow.
func jsonBlock(data []byte, limit int) g.Node {
	exact := shortened(data, limit)

	shown := exact
	var indented bytes.Buffer
	if len(data) > 80 && len(data) <= limit && !bytes.ContainsRune(data, '\n') && isShallow(data) &&
		json.Indent(&indented, data, "", "  ") == nil {
		shown = indented.String()
	}
	readable := decodeEscapes(shown, data)

	return g.Group{
		codeBlock(text(readable)),
		g.If(len(data) > limit, h.P(h.Class("muted small"),
			g.Textf("The first %s of %s.", byteSize(int64(limit)), byteSize(int64(len(data)))))),
		g.If(readable != shown, exactBytes(exact)),
	}
}

// argumentsBlock shows JSON that an operator approves: in full, with its own layout, and without any invisible character.
func argumentsBlock(data []byte) g.Node {
	exact := string(data)
	readable := decodeEscapes(exact, data)
	return g.Group{exactBlock(readable), g.If(readable != exact, exactBytes(exact))}
}

func exactBlock(s string) g.Node { return h.Pre(h.Class("arguments"), h.Code(exactText(s))) }

func exactBytes(s string) g.Node {
	return h.Details(h.Class("exact"), h.Summary(g.Text("Exact bytes")), exactBlock(s))
}

// inlineJSON returns the start of a user's data with its escapes decoded. The page must lead to the exact bytes.
func inlineJSON(data []byte, limit int) string {
	const longestEscape = len(`\u0041`) // per decoded byte
	return record.Shorten(decodeEscapes(shortened(data, longestEscape*limit), data), limit)
}

func shortened(data []byte, limit int) string {
	return record.Shorten(string(data[:min(len(data), limit+1)]), limit)
}

// decodeEscapes replaces the \u escapes of visible characters in s, which is the start of data in any layout. The result
// is JSON for the same value. If data is not JSON, its backslashes mean nothing, and s is returned unchanged.
func decodeEscapes(s string, data []byte) string {
	if !strings.Contains(s, `\u`) || !json.Valid(data) {
		return s
	}

	var b strings.Builder
	afterLetter := false // a combining mark has no shape of its own, and would blend into a quote or an escape
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		part := s[:size]
		if r == '\\' {
			r, size = escapeAt(s)
			part = s[:size]
			if isVisible(r) && !strings.ContainsRune(`"\ `, r) && (afterLetter || !unicode.IsMark(r)) {
				part = string(r)
			} else {
				r = '\\'
			}
		}

		b.WriteString(part)
		s, afterLetter = s[size:], unicode.IsLetter(r) || afterLetter && unicode.IsMark(r)
	}
	return b.String()
}

// escapeAt returns the length of the escape at the start of s. The character is 0 unless that is a complete \u escape or
// surrogate pair.
func escapeAt(s string) (_ rune, size int) {
	unit := func(at int) rune {
		if len(s) < at+6 || s[at:at+2] != `\u` {
			return 0
		}
		n, _ := strconv.ParseUint(s[at+2:at+6], 16, 16) // 0 if the text was shortened here
		return rune(n)
	}

	switch first := unit(0); {
	case first == 0:
		return 0, min(2, len(s))
	case !utf16.IsSurrogate(first):
		return first, 6
	default:
		if r := utf16.DecodeRune(first, unit(6)); r != utf8.RuneError {
			return r, 12
		}
		return 0, 6
	}
}

// isShallow reports whether data can be indented without growing much, which deep nesting would cause. It also counts
// brackets in strings, which is good enough for a choice of layout.
func isShallow(data []byte) bool {
	depth := 0
	for _, c := range data {
		switch c {
		case '[', '{':
			if depth++; depth > 16 {
				return false
			}
		case ']', '}':
			depth = max(depth-1, 0)
		}
	}
	return true
}
