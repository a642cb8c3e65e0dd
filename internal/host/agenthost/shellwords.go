package agenthost

import (
	"os"
	"regexp"
	"strings"
)

// shellToken matches a redirection with its target, an operator or a word. A word is a sequence of wordParts.
var (
	shellToken = regexp.MustCompile(`(\d*[<>]+&?\s*)?((?:` + wordPart.String() + `)+)|[;&|()\n]+`)
	wordPart   = regexp.MustCompile(`'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^\s;&|()<>'"\\]+`)
)

// splitCommand splits a shell command into simple commands and their words, without redirections. It handles quotes, ~ and
// variables of the environment, which is enough to find the files that the command names. It runs nothing.
func splitCommand(command string) [][]string {
	commands := [][]string{nil}
	for _, m := range shellToken.FindAllStringSubmatch(command, -1) {
		switch redirection, word := m[1], m[2]; {
		case word == "":
			commands = append(commands, nil)
		case redirection == "":
			last := &commands[len(commands)-1]
			*last = append(*last, expandWord(word))
		}
	}
	return commands
}

func expandWord(word string) string {
	if strings.HasPrefix(word, "~/") {
		word = "$HOME" + word[1:]
	}
	return wordPart.ReplaceAllStringFunc(word, func(part string) string {
		switch part[0] {
		case '\'':
			return part[1 : len(part)-1]
		case '"':
			return os.ExpandEnv(strings.ReplaceAll(part[1:len(part)-1], `\"`, `"`))
		case '\\':
			return part[1:]
		}
		return os.ExpandEnv(part)
	})
}
