package sqlite

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// scriptStatement is one statement of a migration.
type scriptStatement struct {
	text   string
	line   int
	tokens []string // without the final semicolon, and in lower case unless they are quoted
}

var (
	// sqlSpace matches white space and comments as sqlTokens skips them.
	sqlSpace = regexp.MustCompile(`^(?s:[ \t\n\f\r]+|--[^\n]*|/\*.*?(?:\*/|$))*`)

	// These match the result of scriptStatement.head.
	createsObject = regexp.MustCompile(
		`^create (?:unique |virtual |temp |temporary )?(table|index|view|trigger) (?:if not exists )?(?:\S+ \. )?(\S+)`)
	redundant = regexp.MustCompile(`^(?:(?:begin|commit|end)(?: deferred| immediate| exclusive)?(?: transaction)?$|` +
		`pragma (?:foreign_keys|defer_foreign_keys|foreign_key_check)\b)`)
)

// splitStatements yields the statements of a script that are not empty.
func splitStatements(script string) iter.Seq[scriptStatement] {
	return func(yield func(scriptStatement) bool) {
		line := 1
		for rest := script; rest != ""; {
			space := sqlSpace.FindString(rest)
			line += strings.Count(space, "\n")

			s := firstStatement(rest[len(space):])
			s.line = line
			if len(s.tokens) > 0 && !yield(s) {
				return
			}

			line += strings.Count(s.text, "\n")
			rest = rest[len(space)+len(s.text):]
		}
	}
}

// firstStatement returns the statement at the start of a script, which must begin with a token.
func firstStatement(script string) (s scriptStatement) {
	rest := script
	for rest != "" {
		token := sqlToken.FindString(rest)
		rest = rest[len(token):]
		if token == ";" && !s.isInTrigger() {
			break
		}

		if !isQuoted(token) {
			token = strings.ToLower(token)
		}
		s.tokens = append(s.tokens, token)
		rest = rest[len(sqlSpace.FindString(rest)):]
	}

	s.text = script[:len(script)-len(rest)]
	return s
}

func isQuoted(token string) bool { return strings.ContainsAny(token[:1], "'\"`[") }

// head returns the first tokens, which say what kind of statement this is.
func (s scriptStatement) head() string { return strings.Join(s.tokens[:min(len(s.tokens), 9)], " ") }

// isInTrigger reports whether the tokens so far are a CREATE TRIGGER that lacks its END.
func (s scriptStatement) isInTrigger() bool {
	created := createsObject.FindStringSubmatch(s.head())
	if created == nil || created[1] != "trigger" {
		return false
	}
	return !slices.Equal(s.tokens[len(s.tokens)-2:], []string{";", "end"})
}

// isRedundant reports whether the statement asks for what every migration gets: a transaction, with foreign keys off
// and checked afterwards. The files of other tools often have such statements.
func (s scriptStatement) isRedundant() bool { return redundant.MatchString(s.head()) }

// check finds the mistakes for which SQLite would report nothing.
func (s scriptStatement) check() error {
	isInvisible := func(r rune) bool { return unicode.In(r, unicode.Z, unicode.Cf) }
	for _, token := range s.tokens {
		if !isQuoted(token) && strings.ContainsFunc(token, isInvisible) { // SQLite takes a no-break space for a letter
			return fmt.Errorf("%+q has an invisible character; replace it with a space", token)
		}
	}

	// With IF NOT EXISTS, SQLite skips an index or a trigger of a known name before it asks the authorizer.
	if created := createsObject.FindStringSubmatch(s.head()); created != nil {
		return checkNames(strings.Trim(created[2], "'\"`[]"))
	}
	return nil
}

// hashStatements identifies a script apart from its comments, white space, redundant statements and the case of unquoted
// words. Databases store the result, so it must never change (TestMigrationHashIsStable).
func hashStatements(script string) string {
	hash := sha256.New()
	for s := range splitStatements(script) {
		if !s.isRedundant() {
			hash.Write([]byte(strings.Join(s.tokens, "\x00") + "\x00;\x00"))
		}
	}
	return hex.EncodeToString(hash.Sum(nil))
}
