//go:build faults

package agenthost

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
)

func TestFrameSizeLimit(t *testing.T) {
	t.Parallel()
	h := newHost(t, program("echo"), ExecOptions{})
	s := step("x")
	s.State = nil
	s.State = json.RawMessage(`"` + strings.Repeat("s", maxFrame-len(appendFrame(nil, s, false))+1+len("null")-2) + `"`)
	if n := len(appendFrame(nil, s, false)); n != maxFrame+1 {
		t.Fatalf("the frame has %d bytes", n)
	}
	eff, err := h.Step(t.Context(), s)
	if err != nil || !bytes.Equal(eff.State, s.State) {
		t.Fatalf("got %d bytes of state and error %v, want the state unchanged", len(eff.State), err)
	}
	s.State = append(s.State[:len(s.State)-1], `s"`...)
	_, err = h.Step(t.Context(), s)
	checkError(t, err, "agent a, step t/r/b/1/x: request has 33554433 bytes; at most 33554432 are allowed")
}
