package tool

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"postrider/internal/host/variables"
)

// expander returns the expander for the values of the file.
func (p *configParser) expander() variables.Expander {
	return variables.Expander{Lookup: p.variable, Dir: filepath.Dir(p.file)}
}

// variable returns a variable of the environment, or else one that VS Code and Cursor define.
func (p *configParser) variable(name string) (string, bool) {
	if value, ok := p.lookup(name); ok {
		return value, true
	}

	switch name {
	case "userHome":
		return p.lookup("HOME")
	case "workspaceFolder", "workspaceRoot":
		return p.workspace(), true
	case "workspaceFolderBasename":
		return filepath.Base(p.workspace()), true
	case "cwd":
		dir, err := os.Getwd()
		return dir, err == nil
	case "pathSeparator", "/":
		return "/", true
	}
	return "", false
}

// workspace returns the project that the file belongs to. Editors keep the file in a hidden directory of the project.
func (p *configParser) workspace() string {
	dir, _ := filepath.Abs(filepath.Dir(p.file)) // without a working directory, the file could not have been read
	if !strings.HasPrefix(filepath.Base(dir), ".") {
		return dir
	}

	// A user's global settings belong to no project, and a server must not get the whole home directory instead.
	if home, _ := p.lookup("HOME"); filepath.Dir(dir) == filepath.Clean(home) {
		dir, _ = filepath.Abs(".")
		return dir
	}
	return filepath.Dir(dir)
}

// text returns a string with its variables expanded. It accepts a number or a Boolean too, as in "PORT": 8080.
func (p *configParser) text(c *serverConfig, v value) string { return p.expand(c, v, p.expander()) }

func (p *configParser) expand(c *serverConfig, v value, e variables.Expander) string {
	r := variables.Result{Text: string(v.raw)}
	var err error
	switch v.raw[0] {
	case '{', '[', 'n':
		err = errors.New("want a string")
	case '"':
		_ = json.Unmarshal(v.raw, &r.Text) // the file is valid JSON
		r, err = e.Expand(r.Text)
		c.secrets = append(c.secrets, slices.DeleteFunc(r.Values, p.isDirectory)...)
	}

	if strings.Contains(r.Text, "\x00") {
		err = errors.New("the value contains a NUL character")
	}
	if err != nil {
		p.errorf(v, "%q: %w", v.key, err)
	} else if r.Warning != nil {
		p.warnf(v, "%q: %w", v.key, r.Warning)
	}
	return r.Text
}

// isDirectory reports whether a variable's value is the home directory or the workspace. Hiding those would make an
// error about a missing program useless.
func (p *configParser) isDirectory(value string) bool {
	home, _ := p.lookup("HOME")
	return value == home || value == p.workspace()
}

var (
	scriptFlag = regexp.MustCompile(`^-[a-z]*c$`) // as in sh -c or bash -lc
	shellName  = regexp.MustCompile(`(^|/)(a|ba|da|fi|k|z)?sh$`)
)

// goesToShell reports whether a shell will expand the argument that follows words. It may run on another machine or in a
// container. -c also names a configuration file, so a script has several words unless a shell precedes it.
func goesToShell(words []string, argument []byte) bool {
	return filepath.Base(words[0]) == "ssh" ||
		scriptFlag.MatchString(words[len(words)-1]) && (slices.Contains(argument, ' ') || slices.ContainsFunc(words, shellName.MatchString))
}

// arguments returns the arguments of a stdio server. A reference to a variable of the entry's own env stays, because
// shells and programs such as mcp-remote expand it themselves.
func (p *configParser) arguments(c *serverConfig, v value) []string {
	e := p.expander()
	e.Leave = func(name string) bool {
		return slices.ContainsFunc(c.env, func(entry string) bool { return strings.HasPrefix(entry, name+"=") })
	}

	words := []string{c.command}
	for _, element := range p.elements(v) {
		e.Script = goesToShell(words, element.raw)
		words = append(words, p.expand(c, element, e))
	}
	return words[1:]
}

func readLimited(file string) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	data, err := io.ReadAll(io.LimitReader(f, maxConfig+1))
	if err == nil && len(data) > maxConfig {
		err = fmt.Errorf("%s is larger than 16 MiB", file)
	}
	return data, err
}
