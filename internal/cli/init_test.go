package cli

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"postrider/internal/record"
)

func TestAgentIsNamedAfterItsDirectory(t *testing.T) {
	for base, want := range map[string]string{
		"counter": "counter", "pump_2-b": "pump_2-b", "My Agent (v1.2)": "My-Agent-v1-2", "-x": "x", "日本": "agent", "/": "agent",
		strings.Repeat("a", 100): strings.Repeat("a", 64),
	} {
		if got := agentNameFrom(base); got != want || record.CheckName(got) != nil {
			t.Errorf("directory %q gives the name %q, want %q", base, got, want)
		}
	}
}

// The user's shell removes one layer of quotes, and the shell that starts the agent removes the other.
func TestCommandSurvivesTwoShells(t *testing.T) {
	words := []string{"plain", "a b", "it's", `"quoted"`, "$HOME", "`id`", `back\slash`, "*", "~", "a;b&c", "#", "größer!", `'"$'`}
	line := "sh -c " + shellQuote(shellCommand(append([]string{"printf", `%s\n`}, words...)))
	out, err := exec.Command("sh", "-c", line).Output()
	if want := strings.Join(words, "\n") + "\n"; string(out) != want || err != nil {
		t.Errorf("%s printed %q, %v, want %q", line, out, err, want)
	}
}

func TestSuggestedCommandsNameTheProgramAsItWasRun(t *testing.T) {
	t.Setenv("PATH", "/usr/bin:/opt/bin")
	self := os.Args[0]
	t.Cleanup(func() { os.Args[0] = self })
	for given, want := range map[string]string{
		"postrider": "postrider", "./postrider": "./postrider", "/opt/bin/postrider": "postrider", "/my tools/pr": "'/my tools/pr'",
		"/tmp/go-build1/b001/exe/postrider": "go run .",
	} {
		if os.Args[0] = given; programName() != want {
			t.Errorf("run as %s, the program is named %s, want %s", given, programName(), want)
		}
	}
}
