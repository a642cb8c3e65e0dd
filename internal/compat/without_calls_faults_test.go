//go:build faults

package compat

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"postrider/internal/benchtest"
)

// beforeCalls is the last commit without tool calls.
const beforeCalls = "1ad17fd8f2988e4be6aa107c80a19d6ea037ca0a"

// BenchmarkBarWithoutCalls measures what calls cost an agent that makes none. The target is a few percent, which is less than the
// variation between rounds, so it takes the median of many short rounds.
func BenchmarkBarWithoutCalls(b *testing.B) {
	now, before := buildStepRate(b, sourceDir(b)), buildStepRate(b, extract(b, beforeCalls))
	for _, c := range []struct {
		name        string
		runs, steps int
	}{{"alone", 1, 256}, {"together", 64, 1024}, {"ending", 1024, 1024}} {
		b.Run(c.name, func(b *testing.B) {
			benchtest.Compare(b, 201, "steps/s", startStepRate(b, now, c.runs, c.steps), startStepRate(b, before, c.runs, c.steps))
		})
	}
}

// buildStepRate compiles the program in ./steprate against the module in source, in place of that module's main.go.
func buildStepRate(b *testing.B, source string) (program string) {
	b.Helper()
	source, err := filepath.Abs(source)
	must(b, err)
	replacement, err := filepath.Abs("steprate/main.go")
	must(b, err)
	overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{filepath.Join(source, "main.go"): replacement}})
	must(b, err)
	dir := b.TempDir()
	overlayFile, program := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "steprate")
	must(b, os.WriteFile(overlayFile, overlay, 0o600))
	must(b, runTool(source, "go", "build", "-buildvcs=false", "-overlay", overlayFile, "-o", program, "."))
	return program
}

// startStepRate starts the program on a new database, and returns a function that measures one round.
func startStepRate(b *testing.B, program string, runs, steps int) func() float64 {
	b.Helper()
	cmd := exec.CommandContext(b.Context(), program, filepath.Join(b.TempDir(), "node.db"))
	cmd.Stderr = os.Stderr
	requests, err := cmd.StdinPipe()
	must(b, err)
	rates, err := cmd.StdoutPipe()
	must(b, err)
	must(b, cmd.Start())
	b.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
	return func() (rate float64) {
		_, err := fmt.Fprintln(requests, runs, steps)
		must(b, err)
		_, err = fmt.Fscanln(rates, &rate)
		must(b, err)
		return rate
	}
}
