package tool

import (
	"path/filepath"
	"regexp"
	"strings"
)

// envFile adds the variables of an environment file, whose path is relative to the workspace.
func (p *configParser) envFile(c *serverConfig, v value) {
	path := p.text(c, v)
	if !filepath.IsAbs(path) {
		path = filepath.Join(p.workspace(), path)
	}

	data, err := readLimited(path)
	if err != nil {
		p.warnf(v, "%q is ignored: %w", v.key, err)
		return
	}

	data, err = plainText(data)
	if err != nil {
		p.errorf(v, "%q: %s: %w", v.key, path, err)
		return
	}

	for rest, number := string(data)+"\n", 1; rest != ""; {
		entry := rest[:strings.IndexByte(rest, '\n')+1]
		if m := assignment.FindStringSubmatch(rest); m != nil && !strings.Contains(m[0], "\x00") {
			entry = m[0]
			text := envValue(m[2], m[3])
			c.env, c.secrets = append(c.env, m[1]+"="+text), append(c.secrets, text)
			if !strings.HasPrefix(m[2], "'") && parserSpecific.MatchString(text) {
				p.warnf(v, "%q: line %d of %s is taken literally; put the value in single quotes if you mean that", v.key, number, path)
			}
		} else if line := strings.TrimSpace(entry); line != "" && line[0] != '#' {
			p.warnf(v, "%q: line %d of %s is ignored; want NAME=VALUE, with matching quotes", v.key, number, path)
		}
		rest, number = rest[len(entry):], number+strings.Count(entry, "\n")
	}
}

var (
	// assignment matches an entry of an environment file. Its groups are the name, and either the quoted value or the rest
	// of the line.
	assignment = regexp.MustCompile(`^[\t\pZ]*(?:export[ \t]+)?([A-Za-z_][-.\w]*)[ \t]*=` +
		`(?:[\t\pZ]*("(?s:[^"\\]|\\.)*"|'[^']*')[\t\pZ]*(?:#.*)?|([\t\pZ]*(?:[^"'\s\pZ].*)?))\n`)

	// envComment spares values such as #fff and a#b.
	envComment = regexp.MustCompile(`(?:^#[\t\pZ]|[\t\pZ]#).*`)
	envEscapes = strings.NewReplacer(`\\`, `\\`, `\"`, `"`, `\n`, "\n", `\r`, "\r")

	// parserSpecific matches the variables that only python-dotenv expands, and the backticks that only npm's dotenv removes.
	parserSpecific = regexp.MustCompile("\\$\\{\\w.*\\}|^`")
)

// envValue reads a value like python-dotenv and npm's dotenv, where these agree.
func envValue(quoted, plain string) string {
	switch {
	case quoted == "":
		return strings.TrimSpace(envComment.ReplaceAllString(plain, ""))
	case quoted[0] == '"':
		return envEscapes.Replace(quoted[1 : len(quoted)-1])
	}
	return quoted[1 : len(quoted)-1]
}
