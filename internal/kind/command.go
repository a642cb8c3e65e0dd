package kind

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

// words are what a simple command is made of: nothing there that means anything to a shell.
var words = regexp.MustCompile(`^[A-Za-z0-9_./+:@,-]+( +[A-Za-z0-9_./+:@,=-]+)*$`)

// notPrograms are first words that exec cannot run, or runs otherwise.
var notPrograms = []string{".", ":", "alias", "case", "cd", "command", "do", "done", "else", "esac", "eval", "exec", "exit", "export", "fi", "for",
	"if", "in", "read", "return", "set", "shift", "source", "then", "time", "trap", "ulimit", "umask", "unset", "until", "wait", "while"}

// simple reports whether a command is one program with its arguments. The shell then becomes that program instead of
// waiting for it beside it, and what happens to the one process happens to the agent: Linux kills it with the node.
func simple(command string) bool {
	first, _, _ := strings.Cut(command, " ")
	return words.MatchString(command) && !slices.Contains(notPrograms, first)
}

// ErrNoProgram: the command of an exec agent names a program that is not there, or is none.
var ErrNoProgram = errors.New("no such program")

// find says that the program of a simple command is missing, as far as that is known before it runs: it is looked for as
// the shell will. What only the shell can tell the first step says.
func find(command string) error {
	program, _, _ := strings.Cut(command, " ")
	if !simple(command) || os.Getenv("PATH") == "" { // the shell has a path of its own then
		return nil
	}
	_, err := exec.LookPath(program)
	switch {
	case err == nil, errors.Is(err, exec.ErrDot): // which the shell accepts
		return nil
	case errors.Is(err, exec.ErrNotFound), errors.Is(err, os.ErrNotExist):
		return &missing{fmt.Sprintf("command %s is not found", program)}
	case errors.Is(err, os.ErrPermission):
		return &missing{fmt.Sprintf("command %s is not executable", program)}
	}
	return &missing{fmt.Sprintf("command %s: %s", program, errors.Unwrap(err))}
}

// missing is an ErrNoProgram in words of its own.
type missing struct{ text string }

func (m *missing) Error() string { return m.text }

func (m *missing) Is(target error) bool { return target == ErrNoProgram }

// environment is this process's without its own settings: a broker's password may be among them.
func environment() []string {
	return slices.DeleteFunc(os.Environ(), func(s string) bool { return strings.HasPrefix(s, "POSTRIDER_") })
}
