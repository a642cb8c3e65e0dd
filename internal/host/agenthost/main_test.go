package agenthost

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"postrider/agent"
	"postrider/internal/test/leaktest"
	"postrider/internal/test/testkit"
)

// TestMain also runs the test binary as a helper program, for cases that sh is too slow or too limited for.
func TestMain(m *testing.M) {
	switch os.Getenv("POSTRIDER_TEST_PROGRAM") {
	case "":
		leaktest.Main(m)
	case "echo":
		echo()
	case "escape":
		escape()
	case "node":
		node()
	}
}

// program returns the command that runs this test binary as the named helper program.
func program(name string) string {
	return fmt.Sprintf("POSTRIDER_TEST_PROGRAM=%s exec '%s'", name, os.Args[0])
}

// echo is an agent that returns the state unchanged. For requests below 1 MiB it also emits the request line and the
// input's data as events.
func echo() {
	r := bufio.NewReader(os.Stdin)
	for {
		line, err := r.ReadBytes('\n')
		if err != nil {
			return
		}
		var q struct {
			ID, State json.RawMessage
			Input     *struct{ Data json.RawMessage }
		}
		if err := json.Unmarshal(line, &q); err != nil {
			fmt.Println(err)
			return
		}
		out := fmt.Appendf(nil, `{"id":%s,"state":%s,"events":[`, q.ID, q.State)
		if len(line) < 1<<20 {
			whole, _ := json.Marshal(string(line))
			out = fmt.Appendf(out, `{"type":"request","data":%s}`, whole)
			if q.Input != nil {
				out = fmt.Appendf(out, `,{"type":"data","data":%s}`, q.Input.Data)
			}
		}
		os.Stdout.Write(append(out, "]}\n"...))
	}
}

// escape leaves its process group, logs that it has done so, and keeps the pipes open.
func escape() {
	if _, err := syscall.Setsid(); err != nil {
		fmt.Println(err)
	}
	fmt.Printf(`{"log":"escaped %d"}`+"\n", os.Getpid())
	<-time.After(2 * testkit.Timeout) // the test kills it
}

// node hosts an agent and waits to be killed in the middle of a step.
func node() {
	e := NewExec("a", os.Getenv("NODE_COMMAND"), ExecOptions{})
	_, err := e.Step(context.Background(), agent.Step{})
	fmt.Println(err)
}
