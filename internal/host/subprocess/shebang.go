package subprocess

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// ErrNoInterpreter means that the #! line of a script names a program that does not exist.
var ErrNoInterpreter = errors.New("its interpreter cannot be found")

// CheckInterpreter returns an ErrNoInterpreter if the file is a script that cannot start. The system would report the
// script itself as not found.
func CheckInterpreter(path string) error {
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

// shebang returns the words of a file's #! line, or nil if it has none or cannot be read.
func shebang(path string) []string {
	const maxLine = 256 // as in Linux
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil
	}
	defer f.Close()

	start, _ := io.ReadAll(io.LimitReader(f, maxLine))
	line, _, complete := strings.Cut(string(start), "\n")
	line, isScript := strings.CutPrefix(line, "#!")
	if !complete || !isScript {
		return nil
	}
	return strings.FieldsFunc(line, func(r rune) bool { return r == ' ' || r == '\t' })
}
