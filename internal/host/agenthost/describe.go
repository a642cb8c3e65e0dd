package agenthost

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"postrider/internal/host/endpoint"
	"postrider/internal/host/subprocess"
)

// omitted stands for the parts of a command that are not shown.
const omitted = "…"

var (
	assignment = regexp.MustCompile(`^[A-Za-z_]\w*=`)
	moduleName = regexp.MustCompile(`^[A-Za-z_][\w.]*$`)
)

// DescribeCommand returns the parts of a shell command that cannot be secrets: the programs and source files that exist
// on this machine, and the module of python -m. Any other word could be a secret, whatever it looks like.
func DescribeCommand(command string) string {
	var shown []string
	dir := ""
	for _, words := range splitCommand(command) {
		if len(words) == 0 {
			continue
		}
		if len(shown) > 0 {
			shown = append(shown, omitted)
		}
		if len(words) == 2 && words[0] == "cd" {
			dir = inDir(dir, words[1])
		}
		shown = append(shown, describeWords(words, dir, command)...)
	}
	return strings.Join(slices.Compact(shown), " ")
}

// DescribeProgram is DescribeCommand for a program and its arguments, which run in dir.
func DescribeProgram(words []string, dir string) string {
	return strings.Join(slices.Compact(describeWords(words, dir, "")), " ")
}

// describeWords describes one simple command. A path that is not part of literal may contain the value of a variable, so
// it loses its directory.
func describeWords(words []string, dir, literal string) []string {
	shown := slices.Repeat([]string{omitted}, len(words))
	start := slices.IndexFunc(words, func(w string) bool { return w != "exec" && w != "env" && !assignment.MatchString(w) })
	if start < 0 {
		return shown
	}

	for i := start; i < len(words); i++ {
		word := words[i]
		switch {
		case !plainName.MatchString(word):
		case i == start && isProgram(word, dir), isSource(word) && isFile(inDir(dir, word)):
			if shown[i] = word; !strings.Contains(literal, word) {
				shown[i] = filepath.Base(word)
			}
		case i == start+2 && words[i-1] == "-m" && strings.HasPrefix(filepath.Base(shown[start]), "python") &&
			moduleName.MatchString(word) && strings.Contains(literal, "-m "+word):
			shown[i-1], shown[i] = "-m", word
		}
	}
	return shown
}

func isProgram(word, dir string) bool {
	if strings.Contains(word, "/") {
		return isFile(inDir(dir, word))
	}
	path, _ := subprocess.FindProgram(word) // empty after an error
	return path != ""
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

func inDir(dir, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

// DescribeSetup returns the agent's kind, and its command without secrets.
func (e *Exec) DescribeSetup() (kind, source string) { return "exec", e.source }

// DescribeSetup returns the agent's kind, and its URL without secrets.
func (h *HTTP) DescribeSetup() (kind, source string) { return "http", endpoint.Describe(h.url) }
