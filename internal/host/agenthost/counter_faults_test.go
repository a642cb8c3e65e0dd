//go:build faults

package agenthost

import "testing"

func TestPythonCounterCounts(t *testing.T) {
	t.Parallel()
	testCounter(t, newHost(t, "exec python3 ../../../testdata/agents/counter.py", ExecOptions{}))
	testCounter(t, newHost(t, "../../../testdata/agents/counter.py", ExecOptions{}))
}
