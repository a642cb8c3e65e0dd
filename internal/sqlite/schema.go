package sqlite

import (
	"regexp"
	"slices"
	"strings"
)

// equal reports whether two objects have the same definition. SQLite stores a CREATE statement as it was written, so the
// comparison has to skip comments and white space.
func (o object) equal(other object) bool {
	return o.kind == other.kind && o.name == other.name && (o.sql == other.sql || slices.Equal(sqlTokens(o.sql), sqlTokens(other.sql)))
}

// hasKeyword reports whether the definition has the keyword outside comments and quotes.
func (o object) hasKeyword(keyword string) bool {
	return slices.ContainsFunc(sqlTokens(o.sql), func(token string) bool { return strings.EqualFold(token, keyword) })
}

// sqlTokens splits SQL text where SQLite does, and drops comments and white space. Tokens keep their case and quotes. An
// unterminated comment or quote extends to the end of the text. Bind parameters are not recognized: a schema has none.
func sqlTokens(text string) (tokens []string) {
	for text != "" {
		switch {
		case strings.IndexByte(" \t\n\f\r", text[0]) >= 0:
			text = text[1:]
		case strings.HasPrefix(text, "--"):
			_, text, _ = strings.Cut(text, "\n")
		case strings.HasPrefix(text, "/*"):
			_, text, _ = strings.Cut(text[2:], "*/")
		default:
			token := sqlToken.FindString(text)
			tokens, text = append(tokens, token), text[len(token):]
		}
	}
	return tokens
}

// sqlToken matches the token at the start of a non-empty text. The first alternative that matches wins.
var sqlToken = regexp.MustCompile(`^(?s:` + strings.Join([]string{
	`[xX]'[^']*'?`,        // blob
	`(?:'[^']*'?)+`,       // string; a doubled quote continues it
	`(?:"[^"]*"?)+`,       // quoted identifier
	"(?:`[^`]*`?)+",       // quoted identifier
	`\[[^\]]*\]?`,         // quoted identifier without escapes
	`0[xX][[:xdigit:]_]+`, // hexadecimal number
	`(?:\d[\d_]*\.?|\.\d)[\d_]*(?:[eE][+-]?\d[\d_]*)?`, // decimal number
	`[\w$[:^ascii:]]+`,             // keyword or identifier
	`->>?|<<|>>|<>|[<>=!]=|\|\||.`, // operator or punctuation
}, "|") + `)`)
