package tool

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"postrider/internal/host/subprocess"
)

// inherited lists the variables that a stdio server receives from the node.
var inherited = []string{"HOME", "LANG", "LC_ALL", "LOGNAME", "PATH", "SHELL", "TERM", "TMPDIR", "TZ", "USER"}

func minimalEnv(hidden []string) []string {
	env := []string{} // a nil Cmd.Env would mean all variables
	for _, name := range inherited {
		if value, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+value)
		}
	}
	return withoutVariables(env, hidden)
}

// program returns the command that starts a stdio server. It looks for the program as the server itself would: in the PATH
// of env, and relative to the server's directory.
func (c serverConfig) program(env []string) (*exec.Cmd, error) {
	dir, err := filepath.Abs(expandHome(c.dir))
	if err != nil {
		return nil, fmt.Errorf("find the working directory: %w", err)
	}
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return nil, fmt.Errorf("cwd %s is not a directory", dir)
	}

	command, search := expandHome(c.command), "/usr/local/bin:/usr/bin:/bin"
	for _, entry := range env {
		if value, ok := strings.CutPrefix(entry, "PATH="); ok {
			search = value
		}
	}
	folders := strings.Split(search, ":")
	if strings.Contains(command, "/") {
		folders = []string{""}
	}

	problem := "not found"
	for _, folder := range folders {
		path := filepath.Join(folder, command)
		if !filepath.IsAbs(path) {
			path = filepath.Join(dir, path)
		}
		if _, err := exec.LookPath(path); err == nil {
			path, args, err := subprocess.Interpret(path, append([]string{path}, c.args...), search)
			if err != nil {
				return nil, &serverError{err.Error(), err}
			}
			return &exec.Cmd{
				Path:        path,
				Args:        args,
				Dir:         dir,
				Env:         env,
				SysProcAttr: subprocess.ProcAttr(),
			}, nil
		} else if errors.Is(err, os.ErrPermission) {
			problem = "is not executable"
		}
	}

	if first, _, ok := strings.Cut(c.command, " "); ok { // the rest may be secret
		return nil, &serverError{fmt.Sprintf(`command "%s …" %s; put its arguments in "args"`, first, problem),
			subprocess.ErrNoProgram}
	}
	return nil, &serverError{fmt.Sprintf("command %s %s", c.command, problem), subprocess.ErrNoProgram}
}

func expandHome(path string) string {
	if home, err := os.UserHomeDir(); err == nil && (path == "~" || strings.HasPrefix(path, "~/")) {
		return home + path[1:]
	}
	return path
}
