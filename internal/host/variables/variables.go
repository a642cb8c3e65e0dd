// Package variables expands the references to environment variables and files in MCP configurations and in headers.
//
// Its errors and warnings never quote the text, which may be a secret.
package variables

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"postrider/internal/secret"
)

// Expander replaces references. The zero value reads the environment, and files relative to the working directory.
type Expander struct {
	Lookup func(name string) (string, bool) // nil: os.LookupEnv
	Dir    string                           // the base of relative paths

	// Leave reports whether the receiver of the text expands a variable itself. It is asked about unset variables only.
	Leave func(name string) bool

	Script bool // the text goes to a shell, so $NAME and ~ are the shell's
	Token  bool // the text is a header, so it is no path, and quotes and white space around a variable's value are never meant
}

// Result is an expanded text.
type Result struct {
	Text    string
	Names   []string // the variables that the text refers to
	Values  []string // the values that were taken from variables and files
	Warning error    // describes the first part that may not mean what it was taken for
}

const name = `[A-Za-z_][A-Za-z0-9_]*`

var (
	reference = regexp.MustCompile(`^(-[-\w]+=)?~(/|$)|\$\{[^}]*\}?|\$` + name + `|%` + name + `%`)
	braced    = regexp.MustCompile(`(?s)^\$\{(?:env:)?(` + name + `|/)(?:(:?-)(.*))?\}$`)
	file      = regexp.MustCompile(`^\$\{file:([^}]+)\}$`)
)

// Expand replaces ${NAME}, ${env:NAME}, ${NAME:-default}, ${file:PATH}, $NAME and %NAME% in s, and the ~ at the start of
// a path, also after --flag=. It does not expand the values again.
func (e Expander) Expand(s string) (Result, error) {
	if e.Lookup == nil {
		e.Lookup = os.LookupEnv
	}

	var r Result
	var text strings.Builder
	done := 0
	for _, at := range reference.FindAllStringIndex(s, -1) {
		ref := s[at[0]:at[1]]
		var value string
		var err error
		switch {
		case strings.Contains(ref, "~") && !strings.Contains(ref, "{"):
			if value = ref; !e.Script && !e.Token {
				value = e.home(ref)
			}
		case file.MatchString(ref):
			value, err = e.readFile(&r, file.FindStringSubmatch(ref)[1])
		case strings.Contains(ref, "{"):
			value, err = e.expandBraced(&r, ref)
		default:
			value = e.expandBare(&r, s[:at[0]], ref, s[at[1]:])
		}
		if err != nil {
			return Result{}, err
		}

		text.WriteString(s[done:at[0]] + value)
		done = at[1]
	}

	r.Text = text.String() + s[done:]
	return r, nil
}

func (e Expander) expandBraced(r *Result, ref string) (string, error) {
	m := braced.FindStringSubmatch(ref)
	switch {
	case strings.HasPrefix(ref, "${input:"):
		return "", errors.New("${input:…} needs an editor that asks for the value; write ${VAR} or ${file:PATH}")
	case m == nil || strings.Contains(m[3], "${"):
		return "", errors.New("unsupported use of ${; write ${VAR}, ${VAR:-default} or ${file:PATH}")
	}

	name, operator, fallback := m[1], m[2], m[3]
	value, set := e.Lookup(name)
	switch {
	case !set && operator == "" && e.Leave != nil && e.Leave(name):
		return ref, nil
	case !set && operator == "":
		return "", fmt.Errorf("the environment variable %s is not set; set it, or write ${%[1]s:-default}", name)
	}

	if value = e.use(r, name, value); !set || value == "" && operator == ":-" {
		return fallback, nil
	}
	if value == "" && operator == "" && e.Token {
		r.warn("the environment variable %s is empty", name)
	}
	return value, nil
}

// expandBare replaces $NAME or %NAME% if it is a word of its own and the variable is set. Any other may be part of a
// password, so it stays.
func (e Expander) expandBare(r *Result, before, ref, after string) string {
	name := strings.Trim(ref, "$%")
	value, set := e.Lookup(name)
	isWord := (before == "" || strings.ContainsAny(before[len(before)-1:], " =:/,@")) &&
		(after == "" || strings.ContainsAny(after[:1], " /\\:,;&?@"))

	switch {
	case e.Script, !set && e.Leave != nil && e.Leave(name):
	case set && isWord:
		return e.use(r, name, value)
	case set:
		r.warn("%s is kept as text because it is part of a word; for the variable, write ${%s}", ref, name)
	case ref[0] == '$' || isWord && len(name) > 2: // not percent-encoding
		r.warn("text of the form $NAME is kept, because no such variable is set; " +
			"set it, or if the text is meant literally, move the value to a variable or a file")
	}
	return ref
}

// use records that the result contains a variable, and returns its value.
func (e Expander) use(r *Result, name, value string) string {
	inner, quoted := secret.Unquote(strings.TrimSpace(value))
	if e.Token {
		value = inner
	} else if quoted {
		r.warn("the value of %s keeps its quotes; docker --env-file does not remove them", name)
	}

	r.Names, r.Values = append(r.Names, name), append(r.Values, value)
	return value
}

func (e Expander) readFile(r *Result, path string) (string, error) {
	if path = strings.TrimSpace(path); strings.HasPrefix(path, "~/") {
		path = e.home(path)
	}
	if !filepath.IsAbs(path) {
		path = filepath.Join(e.Dir, path)
	}

	line, err := secret.ReadLine(path)
	if err != nil {
		return "", err
	}
	value := strings.TrimSpace(string(line))
	if value == "" {
		return "", fmt.Errorf("%s is empty", path)
	}

	r.Values = append(r.Values, value)
	return value, nil
}

// home replaces the first ~ in s.
func (e Expander) home(s string) string {
	if home, _ := e.Lookup("HOME"); home != "" {
		return strings.Replace(s, "~", home, 1)
	}
	return s
}

func (r *Result) warn(format string, args ...any) {
	r.Warning = cmp.Or(r.Warning, fmt.Errorf(format, args...))
}
