package subprocess

import (
	"testing"
)

func TestIsSimpleCommand(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]bool{
		"python3 agent.py":              true,
		"/usr/bin/env python3 -u a.py":  true,
		"./agent --model=m a=b":         true,
		"A=1 python3 agent.py":          false,
		"python3 agent.py; true":        false,
		"while read l; do echo x; done": false,
		"cd agents":                     false,
		"exec python3 agent.py":         false,
		"python3 'my agent.py'":         false,
		"python3 $HOME/agent.py":        false,
		"python3 agent.py | tee log":    false,
		"":                              false,
	} {
		if got := isSimpleCommand(command); got != want {
			t.Errorf("isSimpleCommand(%q) is %v", command, got)
		}
	}
}
