package tool

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"postrider/internal/host/endpoint"
)

const maxConfig = 16 << 20

// serverConfig is one entry of mcpServers, with its variables expanded.
type serverConfig struct {
	name     string
	position string // FILE:LINE

	command, dir string
	args, env    []string

	url     *url.URL // nil for a stdio server
	headers http.Header

	protocolVersion string // "": try handshakeVersion first

	include, exclude []string // patterns of tool names; a nil include allows all
	secrets          []string // values that messages must not contain
}

// configParser reads one file. It reports every problem, and skips each server that has an error.
type configParser struct {
	file   string
	lookup func(string) (string, bool)
	report func(err error, warning bool)

	server string // the name of the server that is being read
	failed bool   // the server that is being read has an error
}

// readConfig returns the enabled servers of a file.
func readConfig(file string, lookup func(string) (string, bool), report func(err error, warning bool)) []serverConfig {
	data, err := readLimited(file)
	if err != nil {
		report(err, false)
		return nil
	}
	return (&configParser{file: file, lookup: lookup, report: report}).parse(data)
}

func (p *configParser) parse(data []byte) (servers []serverConfig) {
	root, err := parseJSONFile(data)
	if err != nil {
		p.errorf(root, "%w", err)
		return nil
	}

	root.key = "the file"
	var entries []value
	found := false
	for _, v := range p.object(root) { // the other keys of a client's settings are not about servers
		if v.key == "mcpServers" || v.key == "servers" {
			entries, found = append(entries, p.object(v)...), true
		}
	}

	switch {
	case p.failed:
		return nil
	case !found:
		p.errorf(root, `the key "mcpServers" is missing; want {"mcpServers": {"NAME": {"command": …}}}`)
	case len(entries) == 0:
		p.warnf(root, "the file has no servers")
	}

	for _, v := range entries {
		p.server, p.failed = v.key, false
		if c, enabled := p.parseServer(v); enabled && !p.failed {
			servers = append(servers, c)
		}
	}
	return servers
}

var notInName = regexp.MustCompile(`[^A-Za-z0-9_-]+`)

// synonyms maps the keys of other clients to those that parseServer handles.
var synonyms = map[string]string{
	"transport": "type", "transportType": "type", "serverUrl": "url", "httpUrl": "url",
	"allowedTools": "includeTools", "enabledTools": "includeTools", "tools": "includeTools", "disabledTools": "excludeTools",
}

func (p *configParser) parseServer(entry value) (c serverConfig, enabled bool) {
	entry.key = "the entry"
	settings := slices.DeleteFunc(p.object(entry), value.null)
	if p.disabled(settings) || p.failed {
		return c, false
	}
	// A dot separates the server from the tool, and other characters have a meaning in patterns and lists.
	c = serverConfig{name: notInName.ReplaceAllString(p.server, "_"), position: fmt.Sprintf("%s:%d", p.file, entry.line), headers: http.Header{}}
	if !validName.MatchString(c.name) {
		p.errorf(entry, "the name must be 1 to 64 characters from A-Z a-z 0-9 _ -")
	} else if c.name != p.server {
		p.warnf(entry, "the name may have only A-Z a-z 0-9 _ -, so its tools are named %s.TOOL", c.name)
	}

	// env overrides envFile, and the arguments depend on both and on the command.
	rank := map[string]int{"envFile": -2, "env": -1, "command": -1}
	slices.SortStableFunc(settings, func(a, b value) int { return rank[a.key] - rank[b.key] })

	given := map[string]value{}
	for _, v := range settings {
		key := cmp.Or(synonyms[v.key], v.key)
		if first, ok := given[key]; ok && !slices.Equal(first.raw, v.raw) {
			p.errorf(v, "%q conflicts with %q", v.key, first.key)
		}
		given[key] = v
		p.setting(&c, key, v)
	}
	if !p.failed {
		p.checkTransport(c, entry, given)
	}
	return c, true
}

func (p *configParser) disabled(settings []value) bool {
	for _, v := range settings {
		if v.key != "disabled" && v.key != "enabled" {
			continue
		}
		var set bool
		if json.Unmarshal(v.raw, &set) != nil {
			p.errorf(v, "%q must be true or false, without quotes", v.key)
		} else if set == (v.key == "disabled") {
			return true
		}
	}
	return false
}

func (p *configParser) setting(c *serverConfig, key string, v value) {
	switch key {
	case "command":
		c.command = p.text(c, v)
	case "args":
		c.args = p.arguments(c, v)
	case "cwd":
		c.dir = p.text(c, v)
	case "env":
		for _, e := range slices.DeleteFunc(p.object(v), value.null) {
			if e.key == "" || strings.ContainsAny(e.key, "=\x00") {
				p.errorf(e, `"env" has an invalid variable name`)
			}
			text := p.text(c, e)
			c.env, c.secrets = append(c.env, e.key+"="+text), append(c.secrets, text)
		}
	case "url":
		var err error
		if c.url, err = endpoint.Parse(p.text(c, v)); err != nil && !p.failed {
			p.errorf(v, "%w", err)
		}
	case "headers":
		e := p.expander()
		e.Token = true
		for _, h := range slices.DeleteFunc(p.object(v), value.null) {
			text := strings.TrimSpace(p.expand(c, h, e))
			if err := endpoint.CheckHeader(h.key, text); err != nil {
				p.errorf(h, `"headers": %w`, err)
			}
			c.headers.Set(h.key, text)
			c.secrets = append(c.secrets, endpoint.HeaderSecrets(text)...)
		}
	case "protocolVersion":
		if version := p.text(c, v); version == handshakeVersion || version == latestVersion {
			c.protocolVersion = version
		} else {
			p.warnf(v, `"protocolVersion" is ignored unless it is %q or %q`, handshakeVersion, latestVersion)
		}
	case "includeTools":
		c.include = p.list(c, v)
	case "excludeTools":
		c.exclude = p.list(c, v)
	case "type", "disabled", "enabled", "name", "description": // handled elsewhere, or only informative
	case "autoApprove", "alwaysAllow", "trust":
		p.warnf(v, "%q is ignored; only the tools that match --approve wait for approval", v.key)
	case "timeout":
		p.warnf(v, "%q is ignored; use --tool-timeout", v.key)
	case "envFile":
		p.envFile(c, v)
	case "oauth", "auth", "headersHelper":
		p.warnf(v, `%q is ignored; give a token in "headers"`, v.key)
	default:
		p.warnf(v, "the unknown setting %q is ignored", v.key)
	}
}

// checkTransport checks that the settings describe exactly one transport.
func (p *configParser) checkTransport(c serverConfig, entry value, given map[string]value) {
	if (c.command == "") == (c.url == nil) {
		p.errorf(entry, `want either "command" or "url"`)
		return
	}

	transport, unused := "stdio", []string{"headers"}
	if c.url != nil {
		transport, unused = "http", []string{"args", "env", "envFile", "cwd"}
	}
	for _, key := range unused {
		if v, ok := given[key]; ok && len(v.raw) > len("{}") {
			p.warnf(v, "%q is ignored for a server of type %s", key, transport)
		}
	}

	v, ok := given["type"]
	if !ok {
		return
	}
	switch name := p.text(&c, v); strings.NewReplacer("-", "", "_", "", " ", "").Replace(strings.ToLower(name)) {
	case "":
	case "stdio", "local":
		if transport != "stdio" {
			p.errorf(v, `the type %s needs "command"`, name)
		}
	case "http", "streamablehttp", "streamable", "remote":
		if transport != "http" {
			p.errorf(v, `the type %s needs "url"`, name)
		}
	case "sse":
		p.errorf(v, `the type sse is not supported; use "type": "http" with the server's streamable HTTP URL, which often ends in /mcp`)
	default:
		p.errorf(v, "unknown type %s; must be stdio or http", v.raw)
	}
}

// object returns the members of v, and refuses duplicate keys.
func (p *configParser) object(v value) []value {
	members, ok := v.children('{')
	if !ok {
		p.errorf(v, "%s must be a JSON object", v.key)
	}
	lines := map[string]int{}
	for _, m := range members {
		if first, ok := lines[m.key]; ok {
			p.errorf(m, "%q is already defined in line %d", m.key, first)
		}
		lines[m.key] = m.line
	}
	return members
}

// elements returns the elements of the array v.
func (p *configParser) elements(v value) []value {
	elements, ok := v.children('[')
	if !ok {
		p.errorf(v, "%q must be an array of strings", v.key)
	}
	for i := range elements {
		elements[i].key = fmt.Sprintf("%s[%d]", v.key, i)
	}
	return elements
}

func (p *configParser) list(c *serverConfig, v value) []string {
	texts := []string{} // nil would include all tools
	for _, element := range p.elements(v) {
		texts = append(texts, p.text(c, element))
	}
	return texts
}

func (p *configParser) errorf(v value, format string, args ...any) {
	p.failed = true
	p.report(p.at(v, fmt.Errorf(format, args...)), false)
}

func (p *configParser) warnf(v value, format string, args ...any) {
	p.report(p.at(v, fmt.Errorf(format, args...)), true)
}

func (p *configParser) at(v value, err error) error {
	switch {
	case validName.MatchString(p.server):
		err = fmt.Errorf("server %s: %w", p.server, err)
	case p.server != "":
		err = fmt.Errorf("server %q: %w", p.server, err)
	}
	return fmt.Errorf("%s:%d: %w", p.file, v.line, err)
}
