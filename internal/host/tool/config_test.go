package tool

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

// parsed returns one line for each problem and each server of a file.
func parsed(text string) string { return parsedAs("f", text) }

func parsedAs(file, text string) string {
	var lines []string
	p := configParser{file: file,
		lookup: func(name string) (string, bool) {
			value, ok := map[string]string{
				"KEY": "hunter2", "EMPTY": "", "NESTED": "${KEY}",
				"HOME": "/home/pi", "QUOTED": `"hunter2"`,
			}[name]
			return value, ok
		},
		report: func(err error, warning bool) {
			lines = append(lines, map[bool]string{true: "warning ", false: "error "}[warning]+err.Error())
		}}
	for _, c := range p.parse([]byte(text)) {
		if c.url != nil {
			lines = append(lines, fmt.Sprint(c.position, " ", c.name, " ", c.url, " ", c.headers))
		} else {
			lines = append(lines, fmt.Sprintf("%s %s %s %q %q %s", c.position, c.name, c.command, c.args, c.env, c.dir))
		}
	}
	return strings.Join(lines, "\n")
}

const sampleConfig = `{"theme": "dark", // of another client
  "mcpServers": { /* two
    lines */ "files": {"command": "npx", "args": ["//é,]", "${EMPTY:-a}${UNSET:-b}$", "${NESTED}",], "cwd": "/srv",
      "env": {"KEY": "${env:KEY}", "PORT": 8080, "NONE": null}, "disabled": false, "url": null},
    "web": {"type": "streamable-http", "serverUrl": "https://localhost/mcp", "headers": {"authorization": "Bearer ${KEY}"}},
    "off": {"disabled": true, "type": "sse", "url": "${UNSET}"},
  }
}
`

func TestConfigInEveryEncoding(t *testing.T) {
	inUTF16 := func(order binary.AppendByteOrder, s string) string {
		var b []byte
		for _, unit := range utf16.Encode([]rune(s)) {
			b = order.AppendUint16(b, unit)
		}
		return string(b)
	}
	crlf := strings.ReplaceAll(sampleConfig, "\n", "\r\n")
	for _, text := range []string{
		sampleConfig, bom + crlf, strings.ReplaceAll(sampleConfig, "\n", "\r"), strings.Replace(sampleConfig, "mcpServers", "servers", 1),
		inUTF16(binary.LittleEndian, bom+crlf), inUTF16(binary.BigEndian, bom+crlf),
	} {
		expect(t, parsed(text), `f:3 files npx ["//é,]" "ab$" "${KEY}"] ["KEY=hunter2" "PORT=8080"] /srv
f:5 web https://localhost/mcp map[Authorization:[Bearer hunter2]]`)
	}

	dir := t.TempDir()
	for text, want := range map[string]string{
		inUTF16(binary.LittleEndian, crlf):           "UTF-16 without a byte order mark",
		inUTF16(binary.BigEndian, crlf):              "UTF-16 without a byte order mark",
		inUTF16(binary.LittleEndian, bom+crlf) + "x": "not valid in the charset",
	} {
		if err := os.WriteFile(filepath.Join(dir, ".env"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		asEnvFile := parsedAs(filepath.Join(dir, "f"), `{"mcpServers": {"a": {"command": "a", "envFile": ".env"}}}`)
		for _, got := range []string{parsed(text), asEnvFile} {
			if !strings.HasPrefix(got, "error ") || !strings.Contains(got, want) {
				t.Errorf("%.10q: got %s, want an error with %q", text, got, want)
			}
		}
	}
}

func TestConfigProblemsNameTheServerAndLine(t *testing.T) {
	for settings, want := range map[string]string{
		`"args": []`: `error f:2: server a: want either "command" or "url"`,
		`"command": "x", "url": "http://localhost"`:      `error f:2: server a: want either~`,
		`"command": "x", "command": "y"`:                 `error f:3: server a: "command" is already defined in line 3`,
		`"command": ["x"]`:                               `error f:3: server a: "command": want a string`,
		`"command": "x", "args": "hunter2"`:              `error f:3: server a: "args" must be an array of strings`,
		`"command": "x", "args": ["hunter2 ${UNSET}"]`:   `error f:3: server a: "args[0]": the environment variable UNSET is not set~`,
		`"command": "x", "env": {"A": "${input:token}"}`: `error f:3: server a: "A": ${input:…} needs an editor~`,
		`"command": "x", "env": ["A=hunter2"]`:           `error f:3: server a: env must be a JSON object`,
		`"command": "x", "disabled": "true"`:             `error f:3: server a: "disabled" must be true or false~`,
		`"command": "x", "type": "http"`:                 `error f:3: server a: the type http needs "url"`,
		`"command": "x", "type": "ws"`:                   `error f:3: server a: unknown type "ws"~`,
		`"url": "http://localhost", "type": "sse"`:       `error f:3: server a: the type sse is not supported~`,
		`"url": "localhost/${KEY}"`:                      `error f:3: server a: the URL must start with~`,
		`"url": "http://a", "httpUrl": "http://b"`:       `error f:3: server a: "httpUrl" conflicts with "url"`,
		`"url": "http://a", "headers": {"A": "b\nc"}`:    `error f:3: server a: "headers": the header A contains a control~`,
		`"command": "x" "args": []`:                      `error f:3: invalid JSON: ~`,
		`"command": “x”`:                                 `error f:3: invalid JSON: unexpected character U+201C~`,
		"\"command\": \"caf\xe9\"":                       `error f:3: the text is not valid UTF-8~`,
		`"command": "x", "argz": []`:                     "warning f:3: server a: the unknown setting \"argz\" is ignored\nf:2 a x~",
		`"command": "x", "protocolVersion": "auto"`:      "warning f:3: server a: ~is ignored unless~\nf:2 a x~",
		`"command": "x", "autoApprove": []`:              "warning f:3: server a: ~--approve~\nf:2 a x~",
		`"url": "http://a", "env": {"A": "b"}`:           "warning f:3: server a: \"env\" is ignored~\nf:2 a http://a~",
		`"url": "http://a", "type": "streamableHttp"`:    "f:2 a http://a map[]",
		`"command": "x", "enabled": false`:               "",
	} {
		got := parsed("{\"mcpServers\": {\n\"a\": {\n" + settings + "}}}")
		expect(t, got, want)
		noSecret(t, got)
	}
	for text, want := range map[string]string{
		"":                                       "error f:1: the file is empty",
		"\n[]":                                   "error f:2: the file must be a JSON object",
		`{"a": {"command": "x"}}`:                `error f:1: the key "mcpServers" is missing~`,
		`{"mcpServers": {}}`:                     "warning f:1: the file has no servers",
		`{"mcpServers": {"a": null}}`:            "error f:1: server a: the entry must be a JSON object",
		"{\"servers\": {\"a\": {},\n\"a\": {}}}": `error f:2: "a" is already defined in line 1`,
		`{"mcpServers": {"org.x/my files": {"command": "x"}}}`: "warning ~its tools are named org_x_my_files.TOOL\nf:1 org_x_my_files x~",
	} {
		expect(t, parsed(text), want)
	}
}

func TestServerNamesAreUniqueAcrossFiles(t *testing.T) {
	dir := t.TempDir()
	_, err := Load(Options{MCPConfigs: []string{
		writeFile(t, filepath.Join(dir, "1.json"), `{"mcpServers": {"a_b": {"command": "x"}}}`),
		writeFile(t, filepath.Join(dir, "2.json"), `{"mcpServers": {"a.b": {"command": "y"}}}`),
	}})
	expect(t, fmt.Sprint(err), "mcp-config: ~2.json:1: server a_b is already defined at ~1.json:1")
}

func FuzzConfig(f *testing.F) {
	f.Add([]byte(sampleConfig))
	f.Add([]byte("\xff\xfe{\x00}\x00"))
	f.Add([]byte(`{"servers":{"a.b":{"url":"http://a","tools":["*"],"headers":{"a":1},"type":"http"}}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		p := configParser{file: "f", lookup: func(name string) (string, bool) { return name, len(name) > 1 }, report: func(err error, _ bool) {
			if text := err.Error(); !strings.HasPrefix(text, "f:") || strings.HasPrefix(text, "f:0") {
				t.Errorf("the problem has no position: %v", err)
			}
		}}
		for _, c := range p.parse(data) {
			if !validName.MatchString(c.name) || (c.command == "") == (c.url == nil) {
				t.Errorf("an invalid server was accepted: %+v", c)
			}
		}
	})
}
