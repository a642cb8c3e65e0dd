package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// plainWord matches a word that a shell passes on unchanged.
var plainWord = regexp.MustCompile(`^[A-Za-z0-9_./+:@,-]+$`)

// shellQuote returns s as one word for a POSIX shell.
func shellQuote(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// shellCommand joins a program and its arguments into a command for sh -c. It uses double quotes where they suffice, so that
// the command stays readable when shellQuote quotes it again.
func shellCommand(words []string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		if quoted[i] = shellQuote(word); quoted[i] != word && !strings.ContainsAny(word, "\"$`\\") {
			quoted[i] = `"` + word + `"`
		}
	}
	return strings.Join(quoted, " ")
}

// programName returns the command that runs this program, for use in the commands that it suggests.
func programName() string {
	self := os.Args[0]
	switch dir := filepath.Dir(self); {
	case strings.Contains(filepath.ToSlash(self), "/go-build"):
		return "go run ."
	case filepath.IsAbs(self) && slices.Contains(filepath.SplitList(os.Getenv("PATH")), dir):
		self = filepath.Base(self)
	}
	return shellQuote(self)
}
