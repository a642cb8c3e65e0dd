package subprocess

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// ErrNoInterpreter means that the #! line of a script names a program that does not exist.
var ErrNoInterpreter = errors.New("its interpreter cannot be found")

// checkInterpreter returns an ErrNoInterpreter if the file is a script that cannot start. The system would report the
// script itself as not found.
func checkInterpreter(path string) error {
	words := shebang(path)
	if len(words) == 0 || !filepath.IsAbs(words[0]) {
		return nil
	}

	interpreter := words[0]
	if filepath.Base(interpreter) == "env" && len(words) == 2 {
		interpreter = words[1]
	}

	if strings.HasSuffix(interpreter, "\r") {
		return fmt.Errorf("script %s has Windows line endings (CRLF), so %w", path, ErrNoInterpreter)
	}
	if _, err := os.Stat(words[0]); errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("script %s starts with #!%s, but %w", path, words[0], ErrNoInterpreter)
	}
	return nil
}

// Interpret returns the file to execute and its arguments for the program at path, or the error of checkInterpreter. They
// differ from path and args only for a script that starts with "#!/usr/bin/env NAME" on a system without env. NAME is then
// looked up in the directories of search.
func Interpret(path string, args []string, search string) (string, []string, error) {
	line := shebang(path)
	if len(line) < 2 || !isMissingEnv(line[0]) || strings.HasSuffix(line[len(line)-1], "\r") {
		return path, args, checkInterpreter(path)
	}

	if line = line[1:]; len(line) > 1 && line[0] == "-S" && !strings.ContainsAny(strings.Join(line, " "), `"'\$#`) {
		line = line[1:]
	}
	interpreter, err := lookPath(line[0], search)
	if err != nil {
		return "", nil, fmt.Errorf("script %s needs %s, but %w", path, line[0], ErrNoInterpreter)
	}
	return interpreter, slices.Concat(line, []string{path}, args[1:]), nil
}

// isPlainText reports whether a file is text without a #! line, which only a shell runs.
func isPlainText(path string) bool {
	start := fileStart(path)
	return start != "" && !strings.HasPrefix(start, "#!") && !strings.Contains(start, "\x00")
}

// shebang returns the words of a file's #! line, or nil if it has none or cannot be read.
func shebang(path string) []string {
	line, _, complete := strings.Cut(fileStart(path), "\n")
	line, isScript := strings.CutPrefix(line, "#!")
	if !complete || !isScript {
		return nil
	}
	return strings.FieldsFunc(line, func(r rune) bool { return r == ' ' || r == '\t' })
}

// fileStart returns as much of a file as Linux reads to choose how to run it, or "" if it cannot be read.
func fileStart(path string) string {
	const size = 256
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return ""
	}
	defer f.Close()

	start, _ := io.ReadAll(io.LimitReader(f, size))
	return string(start)
}
