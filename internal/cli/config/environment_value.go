package config

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"postrider/internal/secret"
)

// verbatimFlags take a user's own data.
var verbatimFlags = []string{"data", "id", "inject", "reason", "type"}

// identifiesPeers reports whether a flag works with quotes, as long as all peers have the same ones.
func identifiesPeers(flag string) bool {
	return flag == "topic-root" || strings.HasSuffix(flag, "client-id")
}

// takesSpecs reports whether a flag's values are NAME=KIND:SPEC.
func takesSpecs(flag string) bool { return flag == "agent" || flag == "tool" }

// readVariable returns the values that the text of its environment variable gives a flag. Only a repeatable flag can get
// several. An error never quotes the text, which may contain a secret.
func readVariable(flag, text string, repeatable bool) (values []string, err error) {
	text = strings.TrimRight(strings.ReplaceAll(text, "\r\n", "\n"), "\r") // from a file saved on Windows
	verbatim := slices.Contains(verbatimFlags, flag) || identifiesPeers(flag)

	switch {
	case verbatim && repeatable:
		values = strings.Split(text, "\n")
	case verbatim:
		values = []string{text}
	case strayQuotes.MatchString(strings.TrimSpace(text)):
		err = errors.New("the value " + hasStrayQuotes)
	case repeatable:
		values, err = readList(flag, trim(text))
	default:
		values = []string{trim(text)}
	}
	return slices.DeleteFunc(values, func(value string) bool { return value == "" }), err
}

// trim removes white space and one pair of quotes. Programs differ in what they remove from an environment file:
// docker --env-file keeps quotes, and Compose and systemd keep indentation.
func trim(s string) string {
	inner, _ := secret.Unquote(strings.TrimSpace(s))
	return strings.TrimSpace(inner)
}

// readList reads the values of a repeatable flag, which are a JSON array or on separate lines.
func readList(flag, text string) ([]string, error) {
	var array []string
	if strings.HasPrefix(text, "[") && json.Unmarshal([]byte(text), &array) == nil {
		return array, nil
	}

	lines := strings.Split(breakLines(flag, text), "\n")
	for i, line := range lines {
		if problem := lineProblem(flag, strings.TrimSpace(line), len(lines) > 1); problem != "" {
			return nil, fmt.Errorf("line %d %s", i+1, problem)
		}
		lines[i] = trim(line)
	}
	return lines, nil
}

// These match the start of another value of --agent or --tool.
var (
	escapedSpec = regexp.MustCompile(`\\n\s*([-\w]+=(exec|https?|llm|go):)`)
	foldedSpec  = regexp.MustCompile(`[ ,;]\w[-\w]*=(exec|https?|llm|go):`)
)

// breakLines replaces the escape \n by a line break, except inside a command, where it may be an argument.
func breakLines(flag, text string) string {
	switch {
	case flag == "app":
		return text
	case takesSpecs(flag):
		return escapedSpec.ReplaceAllString(text, "\n$1")
	}
	return strings.ReplaceAll(text, `\n`, "\n")
}

const hasStrayQuotes = "has curly quotes, or a comment after its quotes; remove them"

var (
	strayQuotes  = regexp.MustCompile(`^“[^“”"]*”$|^("[^"]*"|'[^']*')[ \t]+#[^\n]*$`)
	openQuote    = regexp.MustCompile(`^("[^"]*|'[^']*)$`)
	commentLine  = regexp.MustCompile(`^#($|[^=/])`) // the others are topic filters, valid or not
	severalRules = regexp.MustCompile(`=.*[ \t,;].*=|[,;]["']?$|^\[.*\]$`)
)

// lineProblem describes any syntax of YAML or a shell in a line of a list. Paths, patterns and topic filters may contain
// any text, so their flags would accept such a line, and then match nothing.
func lineProblem(flag, line string, amongOthers bool) string {
	switch {
	case strayQuotes.MatchString(line):
		return hasStrayQuotes
	case openQuote.MatchString(line):
		return `has no closing quote; docker --env-file ends a value with its line, so separate values with \n there`
	case amongOthers && commentLine.MatchString(line):
		return "is a comment; move it out of the value"
	case strings.HasPrefix(line, "- "), strings.HasPrefix(line, "--"+flag):
		return "starts with a list marker or the flag's name; remove that"
	case strings.HasSuffix(line, ` \`):
		return "ends with a backslash; remove it"
	case flag == "subscribe" && severalRules.MatchString(line):
		return "is a list of rules; put each on a line of its own, with | instead of > in YAML, or write a JSON array"
	}
	return ""
}
