package tool

import (
	"errors"
	"testing"

	"postrider/internal/kind"
)

func TestBadSpecsAreRefused(t *testing.T) {
	for spec, want := range map[string]string{
		"pay":                            "tool: the name is missing; want NAME=~",
		"http://me:hunter2@h/?a=hunter3": "tool: the name is missing~",
		"exec:pay --key=hunter2":         "tool: the name is missing~",
		"=exec:true":                     `tool: name "" must be~`,
		"a.b=exec:true":                  `tool: name "a.b" must be~`,
		"pay=./pay.sh hunter2":           "tool pay: want NAME=~",
		"pay=exec: ":                     "tool pay: want NAME=~",
		"pay=mcp:x":                      `tool pay: unknown kind "mcp"~--mcp-config`,
		"pay=http:localhost/hunter2":     "tool pay: the URL must start with~",
		"pay=http://me:hunter2@h:x/":     "tool pay: the URL is invalid~",
		"first=exec:true":                "tool first: the name is used twice",
	} {
		_, err := Load(Options{Specs: []string{"first=HTTPS://localhost", spec}})
		expect(t, outcome(nil, err), "error: "+want)
		noSecret(t, outcome(nil, err))
	}
	if _, err := Load(Options{Specs: []string{"pay=exec:./missing"}}); !errors.Is(err, kind.ErrNoProgram) {
		t.Errorf("a missing program: %v", err)
	}
}

func TestOutputBecomesAResult(t *testing.T) {
	for output, want := range map[string]string{
		"\ufeff {\"n\":  12345678901234567890}\r\n": `ok: {"n":  12345678901234567890}`,
		" \n":                              "ok: null",
		"  a <b>\nc\r\n":                   `ok: "  a <b>\nc"`,
		"{}\n{}\n":                         `ok: "{}\n{}"`,
		"\"caf\xe9\"":                      "error: ~not valid UTF-8~",
		"123456789012345678901234567890\n": "ok: 123456789012345678901234567890",
		"1234567890123456789012345678901":  "error: the tool ran, but its result exceeds the limit~",
		"\x01\x01\x01\x01\x01":             "error: the tool ran, but its result exceeds the limit~", // only when escaped
	} {
		expect(t, outcome(textResult([]byte(output), 30)), want)
	}
}
