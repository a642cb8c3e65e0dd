package agenthost

import (
	"strings"
	"testing"

	"postrider/internal/test/testkit"
)

// Whether a new process prints before or after its first step is sent depends on timing. The step's error must not.
func TestErrorQuotesTextFromBeforeTheFirstStep(t *testing.T) {
	t.Parallel()
	p, err := NewExec("a", "echo hello", ExecOptions{}).startProcess()
	testkit.Must(t, err)
	testkit.Receive(t, "the process has exited", p.child.Done)
	got := p.invoke(t.Context(), new(step("1")), []byte("{}\n"), testkit.Timeout)
	if got.fault == nil || !strings.Contains(got.fault.Error(), `plain text "hello"`) {
		t.Errorf("got %v", got.fault)
	}
}
