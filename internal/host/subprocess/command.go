package subprocess

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

// plainWords matches a command without shell metacharacters.
var plainWords = regexp.MustCompile(`^[A-Za-z0-9_./+:@,-]+( +[A-Za-z0-9_./+:@,=-]+)*$`)

// shellBuiltins are builtins and keywords, which exec cannot run or would run differently.
var shellBuiltins = []string{".", ":", "alias", "case", "cd", "command", "do", "done", "else", "esac", "eval", "exec",
	"exit", "export", "fi", "for",
	"if", "in", "read", "return", "set", "shift", "source", "then", "time", "trap", "ulimit", "umask", "unset", "until",
	"wait", "while"}

// isSimpleCommand reports whether a command is one program with its arguments. The shell then execs the program instead
// of forking it, so that Linux's parent-death signal reaches the agent itself.
func isSimpleCommand(command string) bool {
	first, _, _ := strings.Cut(command, " ")
	return plainWords.MatchString(command) && !slices.Contains(shellBuiltins, first)
}

// ShellCommand returns a command that runs with sh -c, with ProcAttr and without the POSTRIDER_ variables. Without sh, it
// runs with the launcher.
func ShellCommand(command string) *exec.Cmd { return shellCommand(command, "", launcherName) }

func shellCommand(command, prefix, launcher string) (cmd *exec.Cmd) {
	if shell := findShell(); shell == "" {
		cmd = launcherCommand(launcher, command)
	} else {
		if isSimpleCommand(command) {
			prefix += "exec "
		}
		cmd = &exec.Cmd{Path: shell, Args: []string{"sh", "-c", prefix + command}}
	}

	cmd.Env, cmd.SysProcAttr = childEnv(), ProcAttr()
	return cmd
}

// WithDefault returns a command that runs command with a variable, unless the environment already sets it. A simple
// command stays simple. The name and the value must need no quotes.
func WithDefault(command, name, value string) string {
	switch {
	case os.Getenv(name) != "":
		return command
	case findShell() == "":
		return name + "=" + value + " " + command[len(commandEnd.FindString(command)):]
	case isSimpleCommand(command):
		return "env " + name + "=" + value + " " + command
	}
	return "export " + name + "=" + value + "; " + command
}

// GatedShellCommand is ShellCommand, but the shell first waits for a line on its stdin, and exits if there is none. So
// the caller can record the process before the command has any effect.
func GatedShellCommand(command string) *exec.Cmd {
	const gate = "read -r POSTRIDER_GATE || exit; " // on one line, which keeps the line numbers in errors
	return shellCommand(command, gate, gatedLauncherName)
}

// CheckCommand returns an ErrNoProgram or an ErrNoInterpreter if it is certain that the shell cannot run command. It
// reports whether the command is simple enough to be checked.
func CheckCommand(command string) (checked bool, err error) {
	path, err := FindProgram(command)
	if path != "" {
		err = checkInterpreter(path)
	}
	return isSimpleCommand(command) || path != "" || err != nil, err
}

// ErrNoProgram means that the program in a command does not exist or cannot be executed.
var ErrNoProgram = errors.New("no such program")

// FindProgram returns the path of a simple command's program, or an ErrNoProgram. It searches PATH as the shell will.
// The path is empty if only the shell can find it; a problem then fails the first step instead.
func FindProgram(command string) (path string, err error) {
	if findShell() == "" {
		return findWithoutShell(command)
	}

	program, _, _ := strings.Cut(command, " ")
	if !isSimpleCommand(command) || os.Getenv("PATH") == "" { // without PATH, the shell uses its own default
		return "", nil
	}

	path, err = exec.LookPath(program)
	switch {
	case err == nil, errors.Is(err, exec.ErrDot): // the shell accepts a program found through a relative PATH entry
		return path, nil
	case errors.Is(err, exec.ErrNotFound), errors.Is(err, os.ErrNotExist):
		return "", &noProgramError{text: fmt.Sprintf("command %s not found", program)}
	case errors.Is(err, os.ErrPermission):
		if _, err := os.Stat(program); err != nil {
			return "",
				&noProgramError{text: fmt.Sprintf("command %s: %s for one of its directories", program, errors.Unwrap(err))}
		}
		return "", &noProgramError{text: fmt.Sprintf("command %s is not executable", program)}
	}
	return "", &noProgramError{text: fmt.Sprintf("command %s: %s", program, errors.Unwrap(err))}
}

// noProgramError is an ErrNoProgram with its own message.
type noProgramError struct {
	text  string
	cause error // may be nil
}

func (m *noProgramError) Error() string { return m.text }

func (m *noProgramError) Unwrap() error { return m.cause }

func (m *noProgramError) Is(target error) bool { return target == ErrNoProgram }

// SDKCacheVariable limits the caches of an SDK. It is the only POSTRIDER_ variable that children inherit.
const SDKCacheVariable = "POSTRIDER_SDK_CACHE_MIB"

// SDKCacheInDev makes an SDK cache only concurrent workflows, so that each step of the others finds nondeterminism.
// Unlike a second variable, it yields to a 0 that the app's command sets.
const SDKCacheInDev = "00"

// childEnv returns the environment without the node's variables, which may hold a broker password, and without those
// that systemd sets for the node's own notifications.
func childEnv() []string {
	return slices.DeleteFunc(os.Environ(), func(s string) bool {
		name, _, _ := strings.Cut(s, "=")
		return strings.HasPrefix(name, "POSTRIDER_") && name != SDKCacheVariable ||
			name == "NOTIFY_SOCKET" || name == "WATCHDOG_USEC" || name == "WATCHDOG_PID"
	})
}
