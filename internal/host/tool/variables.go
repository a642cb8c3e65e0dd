package tool

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

var (
	reference = regexp.MustCompile(`\$\{[^}]*\}?`)
	variable  = regexp.MustCompile(`(?s)^\$\{(?:env:)?([A-Za-z_][A-Za-z0-9_]*)(:-(.*))?\}$`)
)

// expand replaces ${VAR}, ${env:VAR} and ${VAR:-default} in s. It also returns the values that it took from the environment.
// Its errors quote only the name of a variable, because s may be a secret.
func expand(s string, lookup func(string) (string, bool)) (result string, values []string, err error) {
	result = reference.ReplaceAllStringFunc(s, func(ref string) string {
		m := variable.FindStringSubmatch(ref)
		if m == nil || strings.Contains(m[3], "${") {
			err = cmp.Or(err, errors.New("unsupported use of ${; write ${VAR} or ${VAR:-default} for an environment variable"))
			return ""
		}
		name, hasDefault, fallback := m[1], m[2] != "", m[3]
		v, ok := lookup(name)
		if !ok && !hasDefault {
			err = cmp.Or(err, fmt.Errorf("the environment variable %s is not set; set it, or write ${%[1]s:-default}", name))
		}
		values = append(values, v)
		return cmp.Or(v, fallback)
	})
	return result, values, err
}
