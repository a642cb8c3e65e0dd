package config

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/record/ingress"
	"postrider/internal/secret"
)

// variable is the value of a flag's environment variable, read as its author meant it. Programs differ in what they
// remove from an environment file: docker --env-file keeps quotes, and Compose and systemd keep indentation.
type variable struct {
	flag   string
	values []string
	doubts []string // how the value was read where it could also be meant literally; they never quote it
}

// verbatimFlags take a user's own data.
var verbatimFlags = []string{"data", "id", "inject", "reason", "type"}

// readVariable returns the values that text gives a flag. Only a repeatable flag can get several.
func readVariable(flag, text string, repeatable bool) variable {
	v := variable{flag: flag}
	if text == "" {
		return v
	}

	plain := strings.TrimRight(strings.ReplaceAll(text, "\r\n", "\n"), "\r") // from a file saved on Windows
	clean := v.unquote(strings.TrimSpace(plain))
	switch {
	case slices.Contains(verbatimFlags, flag) && repeatable:
		v.values = strings.Split(plain, "\n")
	case slices.Contains(verbatimFlags, flag):
		v.values = []string{plain}
	case clean != text && cmdkit.Exists(text): // earlier versions created databases with such names
		v.values = []string{text}
		v.doubt("its quotes or white space are kept, because a file has that name")
	case clean != plain && identifiesPeers(flag):
		v.values = []string{plain}
		v.doubt("its quotes or white space are kept, because peers may know it in that form")
	case repeatable:
		v.readList(clean)
	default:
		v.values = []string{clean}
	}
	v.values = slices.DeleteFunc(v.values, func(value string) bool { return value == "" })

	if takesAnyText(flag) && len(v.doubts) == 0 {
		v.noteRemovedText(plain)
	}
	return v
}

// noteRemovedText names the first kind of text that the values have lost.
func (v *variable) noteRemovedText(original string) {
	kept := strings.Join(v.values, "\n")
	lost := func(text string) bool { return strings.Count(original, text) > strings.Count(kept, text) }

	switch {
	case slices.ContainsFunc([]string{`"`, "'", "“"}, lost):
		v.doubt("its quotes were removed; docker --env-file and lists in Compose files keep them")
	case len(v.values) > 1+strings.Count(strings.TrimSpace(original), "\n")+strings.Count(original, `\n`):
		v.doubt("a line was split into several values")
	case lost(" ") || lost("\t"):
		v.doubt("its indentation, comments or trailing spaces were removed")
	}
}

// identifiesPeers reports whether a flag has always worked with quotes, as long as all peers had the same ones.
func identifiesPeers(flag string) bool {
	return flag == "topic-root" || strings.HasSuffix(flag, "client-id")
}

// takesAnyText reports whether a flag would also accept its value with quotes and white space.
func takesAnyText(flag string) bool {
	return flag == "subscribe" || flag == "db" || strings.HasSuffix(flag, "-user")
}

func (v *variable) doubt(text string) {
	if !slices.Contains(v.doubts, text) {
		v.doubts = append(v.doubts, text)
	}
}

// quotedWithComment matches a quoted value that a comment follows.
var quotedWithComment = regexp.MustCompile(`(?s)^("[^"]*"|'[^']*')[ \t]+#[^\n]*$`)

// curlyQuotes matches a value that was copied from a document.
var curlyQuotes = regexp.MustCompile(`^“([^“”"]*)”$`)

// unquote removes the quotes around a whole value, unless they are those of a program's path in a command.
func (v *variable) unquote(s string) string {
	inner, quoted := secret.Unquote(quotedWithComment.ReplaceAllString(curlyQuotes.ReplaceAllString(s, `"$1"`), "$1"))
	if !quoted || v.flag == "app" && cmdkit.Exists(inner) {
		return s
	}
	return strings.TrimSpace(inner)
}

var (
	// These match the start of another value of --agent or --tool.
	escapedSpec = regexp.MustCompile(`\\n\s*([-\w]+=(exec|https?|llm|go):)`)
	foldedSpec  = regexp.MustCompile(`[ ,;]\w[-\w]*=(exec|https?|llm|go):`)

	commentLine   = regexp.MustCompile(`^#($|[^=/])`) // the others are topic filters, valid or not
	ruleSeparator = regexp.MustCompile(`[ \t,;]+`)
)

// readList reads the values of a repeatable flag, which are on separate lines.
func (v *variable) readList(text string) {
	if strings.HasPrefix(text, "[") && json.Unmarshal([]byte(text), &v.values) == nil {
		return
	}
	v.values = nil
	if v.flag == "subscribe" && strings.HasPrefix(text, "[") && strings.HasSuffix(text, "]") { // a list in YAML
		text = strings.TrimSpace(text[1 : len(text)-1])
	}

	// docker --env-file ends a value at the end of its line, and takes the following lines for other variables.
	if quote := text[:min(len(text), 1)]; (quote == `"` || quote == "'") && strings.Count(text, quote) == 1 {
		text = text[1:]
		v.doubt(`it has no closing quote, so further lines may be missing; for docker --env-file, separate them with \n`)
	}

	text = v.breakLines(text)
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(line), ` \`))
		if commentLine.MatchString(line) && strings.Contains(text, "\n") {
			continue
		}

		for _, prefix := range []string{"- ", "--" + v.flag + " ", "--" + v.flag + "="} {
			line = strings.TrimPrefix(line, prefix)
		}
		line = v.unquote(line)
		if v.flag == "subscribe" {
			v.values = append(v.values, splitRules(line)...)
			continue
		}

		if (v.flag == "agent" || v.flag == "tool") && foldedSpec.MatchString(line) {
			v.doubt("a line seems to have several values, but is read as one; in YAML, write | instead of >")
		}
		v.values = append(v.values, line)
	}
}

// breakLines replaces the escape \n by a line break, except inside a command, where it may be an argument.
func (v *variable) breakLines(text string) string {
	switch v.flag {
	case "app":
		return text
	case "agent", "tool":
		return escapedSpec.ReplaceAllString(text, "\n$1")
	}
	return strings.ReplaceAll(text, `\n`, "\n")
}

// splitRules splits subscriptions that are on one line, as after YAML's > has folded them. A topic may contain spaces and
// commas, so it splits only if every part is a rule.
func splitRules(line string) []string {
	parts := ruleSeparator.Split(strings.TrimRight(line, ",;"), -1)
	for i := range parts {
		parts[i], _ = secret.Unquote(parts[i])
		if _, err := ingress.ParseRule(parts[i]); err != nil {
			return []string{line}
		}
	}
	return parts
}
