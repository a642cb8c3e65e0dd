package ops

import (
	"testing"

	"postrider/executor/query"
)

func TestStatusChangesArePrinted(t *testing.T) {
	rest := func(status, lastError string, wake, claim int64) string {
		return statusKey(&query.Tailed{Status: status, LastError: lastError, WakeUS: wake, Claim: claim})
	}
	for _, status := range []string{"idle", "ready", "running"} {
		if got := rest(status, "", 0, 1); got != "" {
			t.Errorf("status %s has key %q, want none so that it is not printed", status, got)
		}
	}
	if rest("waiting", "", 5, 1) != rest("waiting", "", 5, 2) {
		t.Error("an unchanged timer would be printed again after each step")
	}
	for name, pair := range map[string][2]string{
		"another timer":    {rest("waiting", "", 5, 1), rest("waiting", "", 6, 1)},
		"an error":         {rest("waiting", "", 5, 1), rest("waiting", "x", 5, 1)},
		"a second pause":   {rest("paused", "x", 0, 1), rest("paused", "x", 0, 3)},
		"another reason":   {rest("paused", "x", 0, 1), rest("paused", "y", 0, 1)},
		"done, not failed": {rest("done", "", 0, 1), rest("failed", "", 0, 1)},
	} {
		if pair[0] == pair[1] || pair[0] == "" || pair[1] == "" {
			t.Errorf("%s: keys are %q, want two different non-empty keys", name, pair)
		}
	}
}
