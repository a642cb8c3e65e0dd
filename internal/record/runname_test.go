package record

import (
	"fmt"
	"strings"
	"testing"
)

// These names are in users' databases. A change would split a device's history in two.
func TestRunNamesAreStable(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"lamp-1":                "lamp-1",
		"-x":                    "-x",
		"Living Room":           "Living-Room-4sr4rahpoq",
		"Küche":                 "Kuche-vhwioltgde",
		"Ku\u0308che":           "Kuche-vbkqgedstq",
		"switch:0":              "switch-0-k2apnhbxwp",
		"lamp.1":                "lamp-1-rpbtitblfd",
		"AA:BB:CC:DD:EE:FF":     "AA-BB-CC-DD-EE-FF-eymqb6yrco",
		"floor 1/lamp (left)":   "floor-1-lamp-left-szt34tycgp",
		"Straße Øst":            "Strasse-Ost-zqpyediljf",
		"Щиток, спальня":        "Shchitok-spalnya-rit4mxo4xs",
		"Σαλόνι":                "Saloni-oydtpcduaj",
		"客厅":                    "run-yfi432tzqq",
		"":                      "run-4oymiquy7q",
		"~node":                 "node-dpf4u7f43v",
		strings.Repeat("x", 65): strings.Repeat("x", 53) + "-su34l7preb",
	} {
		if got := RunName(text); got != want {
			t.Errorf("RunName(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestSimilarTextsGetDifferentRuns(t *testing.T) {
	t.Parallel()
	texts := []string{"lamp.1", "lamp:1", "lamp 1", "lamp/1", "lamp-1", "lamp_1", "Lamp 1", "lamp  1", " lamp 1", "Küche", "Ku\u0308che", "Kuche", "\xff", "\xfe", ""}
	for i := range 20_000 {
		texts = append(texts, string(rune(0x4e00+i)), fmt.Sprint(strings.Repeat("x", 64), i))
	}
	owner := map[string]string{}
	for _, text := range texts {
		name := RunName(text)
		if other, taken := owner[name]; taken {
			t.Fatalf("%q and %q both get the run %s", other, text, name)
		}
		owner[name] = text
	}
}

func TestResolveRunLeavesImpossibleNamesInvalid(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"", NodeRun, "a\n", "\xff", strings.Repeat("x", maxTopic+1)} {
		if got := ResolveRun(name); got != name {
			t.Errorf("ResolveRun(%.20q) = %q, want it unchanged", name, got)
		}
	}
}

func FuzzRunName(f *testing.F) {
	for _, seed := range []string{"", "-", "- x", "Щука", "İ", "a\xff", strings.Repeat("щ", 20), strings.Repeat("x", 52) + " y"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		name := RunName(text)
		if err := CheckName(name); err != nil {
			t.Fatal(err)
		}
		if (name == text) != (CheckName(text) == nil) || name != text && name[0] == '-' {
			t.Errorf("RunName(%q) = %q", text, name)
		}
	})
}
