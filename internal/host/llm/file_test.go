package llm

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

const (
	minimalFile = "---\nmodel: m\nbase_url: http://127.0.0.1:1/v1\n"
	fullFile    = minimalFile + payTool + `name: pumps
description: Looks after pumps.
publish: [a/+, "#"]
temperature: 0.5
timeout: 90s
max_result: 1KiB
options: {stop: [2030-01-01], logit_bias: {13: -100}}
---
Prüfe die Pumpen.

---
Rule two.
`
)

func TestFileIsReadAsEditorsSaveIt(t *testing.T) {
	t.Parallel()
	want, err := parseFile("f", []byte(fullFile))
	if err != nil || want.prompt != "Prüfe die Pumpen.\n\n---\nRule two." || string(encode(want.options)) != `{"logit_bias":{"13":-100},"stop":["2030-01-01"],"temperature":0.5}` {
		t.Fatalf("%+v, %v", want, err)
	}
	crlf := strings.ReplaceAll(fullFile, "\n", "\r\n")
	little, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(crlf)
	big, _ := unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewEncoder().String(crlf)
	for i, text := range []string{crlf, "\uFEFF" + crlf, little, big, strings.ReplaceAll(fullFile, "\n", "\r"), strings.Replace(fullFile, "---\n", "--- \n", 2),
		strings.Replace(fullFile, "/v1", "/v1/", 1), strings.Replace(fullFile, "/v1", "/v1/chat/completions", 1)} {
		if got, err := parseFile("f", []byte(text)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("variant %d: %+v, %v", i, got, err)
		}
	}
}

func TestToolsAreAStringOrAList(t *testing.T) {
	t.Parallel()
	for _, value := range []string{"files.read_*, pay", "files.read_*,pay,", "[files.read_*, pay]", "# a comment\n- files.read_* # another\n- pay", "files.read_*, pay, # a comment", "\n- files.read_*\n- name: pay"} {
		f, err := parseFile("f", []byte(minimalFile+"tools: "+value+"\n---"))
		if err != nil || len(f.tools) != 2 || f.tools[0].pattern != "files.read_*" || f.tools[1].pattern != "pay" {
			t.Errorf("%q: %+v, %v", value, f, err)
		}
	}
}

func TestMistakesInTheFileAreNamedWithTheirLine(t *testing.T) {
	t.Parallel()
	mistakes := map[string]string{
		"model: m\n":                        "line 1: the file must start with",
		"---\nmodel: m\n":                   "no closing line",
		"---\n---\n":                        "model is missing",
		"---\nmodel: m\n---\n":              "base_url is missing",
		"\r\n\r\n---\r\nmodels: m\r\n---":   `line 4: unknown key "models"`,
		"---\nbase_url: localhost:1\n---\n": "line 2: base_url: the URL must start with http://",
		minimalFile + "---\ncaf\xe9":        "line 5: the text is not UTF-8",
	}
	for settings, want := range map[string]string{
		"model: n":                                   "line 4: model is set twice",
		"api_key: sk-secret":                         `line 4: unknown key "api_key"; keep the key out`,
		"api_key_env: sk-secret":                     "line 4: api_key_env: want the name",
		"api_key_env: sk_secret":                     "the environment variable is not set",
		"api_key_env: POSTRIDER_TEST_UNSET":          "variable POSTRIDER_TEST_UNSET is not set",
		"api_key_env: A\napi_key_file: b":            "cannot both be set",
		"max_turns: 0":                               "line 4: max_turns",
		"timeout: 30":                                "line 4: timeout",
		"temperature: 0,5":                           "line 4: temperature",
		"temperature: NaN":                           "line 4: temperature",
		"options: {stream: true}":                    "line 4: options: stream cannot",
		"tools: *":                                   "in quotes",
		"tools: pay, files.[":                        "line 4: tools: malformed pattern",
		"tools:\n- pay\n- pya":                       "line 6: tools: pya matches no tool of this node, which has files.*, pay, unlisted",
		"tools: other.read":                          "other.read matches no tool",
		"tools:\n- name: pay\n  schema: {}":          `line 6: unknown key "schema"; the keys are description, expires_in, name`,
		"tools:\n- {name: p*, description: x}":       "line 5: tools: a description or parameters need the exact name",
		"tools:\n- {name: pay, parameters: &a [*a]}": "line 5: parameters: want a mapping",
		"tools:\n- {name: pay, parameters: {amount: {type: number}}}":              "put the arguments under properties",
		"tools:\n- {name: pay, parameters: {properties: {amount: {type: float}}}}": `line 5: parameters: the schema cannot be used: the type "float"`,
		"publish: #":                   `line 4: publish: # starts a comment`,
		"publish: #\nmax_turns: 3":     `line 4: publish: # starts a comment`,
		"publish: a/b, #":              `line 4: publish: # starts a comment`,
		"publish:\n- a\n- #":           `line 4: publish: # starts a comment`,
		"publish: [a, #]":              `# starts a comment`,
		"tools: #pay":                  `line 4: tools: # starts a comment`,
		"publish: a/*":                 "MQTT uses + for one level and #",
		"publish: *":                   "MQTT uses + for one level and #",
		"description: Pay: an invoice": `put a value that contains ": " in quotes`,
		"tools:\n- name: pay\n  description: Pay: an invoice":                    `put a value that contains ": " in quotes`,
		"tools:\n- {name: pay, parameters: {properties: {a: {required: true}}}}": "required must be a list of names",
		"tools:\n- {name: pay, parameters: {required: [a, {b: c}]}}":             "required must be a list of names",
		"tools:\n- {name: pay, parameters: {properties: {a: {minimum: low}}}}":   "minimum cannot be a string",
		"tools:\n- {name: pay, expires_in: 30}":                                  `line 5: expires_in: "30" is not a duration`,
		"tools:\n- {name: pay, parallel: maybe}":                                 `line 5: parallel: "maybe" is not true or false`,
		"publish: a/#/b":                                                         "line 4: publish",
		"publish: postrider/#":                                                   "line 4: publish",
	} {
		mistakes[minimalFile+settings+"\n---\n"] = want
	}
	for text, want := range mistakes {
		f, err := parseFile("f", []byte(text))
		if err == nil {
			_, err = New("a", f, Options{Tools: testTools()})
		}
		if got := fmt.Sprint(err); !strings.Contains(got, want) || strings.Contains(got, "secret") {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func FuzzFile(f *testing.F) {
	f.Add([]byte(fullFile))
	f.Add([]byte(minimalFile + verdict + "---"))
	f.Add([]byte(minimalFile + "output: {title: &enum x-a, *enum : 1, enum: [1], <<: {items: {}}}\n---"))
	f.Add([]byte(minimalFile + "options: &a {b: *a, <<: {c: .inf}}\n---"))
	f.Fuzz(func(t *testing.T, text []byte) {
		if file, err := parseFile("f", text); err == nil {
			request{}.body(file, 0) // must not panic
		}
	})
}
