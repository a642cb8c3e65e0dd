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

func TestRuleNamesTheRunAfterTheTopic(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ rule, topic, device string }{
		{"zigbee2mqtt/+=e/{1}", "zigbee2mqtt/Living Room", "Living Room"},
		{"zigbee2mqtt/+=e/{1}", "zigbee2mqtt/0x00158d0001a2b3c4", "0x00158d0001a2b3c4"},
		{"zigbee2mqtt/+=e/{1}", "zigbee2mqtt/", ""},
		{"zigbee2mqtt/+=e/{1}", "zigbee2mqtt/~node", "~node"},
		{"zigbee2mqtt/+=e/{1}", "zigbee2mqtt/{0}", "{0}"},
		{"zigbee2mqtt/+=e/room-{1}", "zigbee2mqtt/Küche", "room-Küche"},
		{"zigbee2mqtt/#=e/{1...}", "zigbee2mqtt/floor 1/lamp", "floor 1/lamp"},
		{"zigbee2mqtt/#=e/{1...}", "zigbee2mqtt/lamp", "lamp"},
		{"zigbee2mqtt/#=e/{1...}", "zigbee2mqtt", ""},
		{"owntracks/+/+=e/{0...}", "owntracks/ann/phone", "owntracks/ann/phone"},
		{"+/status/+=e/{0}/{2}", "shellyplus1-a8/status/switch:0", "shellyplus1-a8/switch:0"},
		{"tele/+/SENSOR=e/Living Room", "tele/tasmota_5C/SENSOR", "Living Room"},
	} {
		got := decodeOne(t, newIngress(t, c.rule), c.topic, "1")
		if want := RunName(c.device); got.Run != want || got.Fault != "" {
			t.Errorf("%s on %s: run %q, fault %q; want run %s", c.rule, c.topic, got.Run, got.Fault, want)
		}
	}
}
