package tool

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"postrider/internal/host/subprocess"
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
		expect(t, fmt.Sprint(err), want)
		noSecret(t, outcome(nil, err))
	}
	if _, err := Load(Options{Specs: []string{"pay=exec:./missing"}}); !errors.Is(err, subprocess.ErrNoProgram) {
		t.Errorf("a missing program: %v", err)
	}
}

func TestOutputBecomesAResult(t *testing.T) {
	for output, want := range map[string]string{
		"\ufeff {\"n\":  12345678901234567890}\r\n": `ok: {"n":  12345678901234567890}`,
		" \n":                              "ok: null",
		"  a <b>\nc\r\n":                   `ok: "  a <b>\nc"`,
		"{}\n{}\n":                         `ok: "{}\n{}"`,
		"\"caf\xe9\"":                      "uncertain: ~not valid UTF-8~",
		"123456789012345678901234567890\n": "ok: 123456789012345678901234567890",
		"1234567890123456789012345678901":  "uncertain: the tool ran, but its result exceeds the limit~",
		"\x01\x01\x01\x01\x01":             "uncertain: the tool ran, but its result exceeds the limit~", // only when escaped
	} {
		expect(t, outcome(textResult([]byte(output), 30)), want)
	}
}

// The shell would report such a script as "not found", and the agent would receive that as the result of its call.
func TestScriptWithoutItsInterpreterIsRefused(t *testing.T) {
	for text, want := range map[string]string{
		"#!/bin/sh\r\necho 1\r\n":       "~has Windows line endings~",
		"#! /usr/bin/env sh\r\n":        "~has Windows line endings~",
		"#!/no/such/python -u\n":        "~starts with #!/no/such/python, but its interpreter cannot be found",
		"#!/bin/sh\necho 1\r\n":         "",
		"#!/bin/sh -e\r\n":              "", // some interpreters accept this
		"#!/usr/bin/env -S sh -e\r\n":   "",
		"#!/usr/bin/env sh":             "",
		"echo 1\r\n":                    "",
		"#!\n":                          "",
		"#!" + strings.Repeat("/", 300): "",
	} {
		script := writeFile(t, filepath.Join(t.TempDir(), "pay"), text)
		if err := os.Chmod(script, 0o700); err != nil {
			t.Fatal(err)
		}
		_, execErr := Load(Options{Specs: []string{"pay=exec:" + script + " --now"}})
		_, mcpErr := serverConfig{command: script}.program(nil)
		for _, err := range []error{execErr, mcpErr} {
			switch {
			case want == "" && err != nil, want != "" && !errors.Is(err, subprocess.ErrNoInterpreter):
				t.Errorf("%q: got %v, want %q", text, err, want)
			case want != "":
				expect(t, err.Error(), want)
			}
		}
	}
}
