package cli

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"postrider/executor/query"
	"postrider/internal/cli/cmdkit"
)

func TestInvalidTraceparentIsIgnored(t *testing.T) {
	const good = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	for given, want := range map[string]string{
		good: good, "": "", good + "-x": "", "00-0AF7651916CD43DD8448EB211C80319C-b7ad6b7169203331-01": "", good[:54]: "", "x" + good: "", good + "\n": "",
		"00-00000000000000000000000000000000-b7ad6b7169203331-01": "", "00-0af7651916cd43dd8448eb211c80319c-0000000000000000-01": "",
		"ff-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01": "",
	} {
		if got := traceparent(given); got != want {
			t.Errorf("%q: %q, want %q", given, got, want)
		}
	}
}

func TestWaitTimeoutReportsStateAndReason(t *testing.T) {
	for want, in := range map[string]query.InputInfo{
		"x was not consumed within 1s: pending":                                                                                {State: query.InputPending},
		"x was not consumed within 1s: pending, its run is paused at input 3":                                                  {State: query.InputPending, Reason: "its run is paused at input 3"},
		"x was not consumed within 1s: waiting until 1970-01-01T00:00:01.000000Z":                                              {State: query.InputWaiting, DueUS: 1e6},
		"x was not consumed within 1s: unhosted, agent a is not hosted here":                                                   {State: query.InputUnhosted, Reason: "agent a is not hosted here"},
		"x was not consumed within 1s: pending, failed 2 times, next retry at 1970-01-01T00:00:01.000000Z: boom":               {State: query.InputPending, Attempts: 2, NextUS: 1e6, LastError: "boom"},
		"x was not consumed within 1s: pending, failed 2 times, next retry at 1970-01-01T00:00:02.000000Z: no such file or so": {State: query.InputPending, Attempts: 2, NextUS: 2e6, LastError: "agent a, step 1 of d/r: no such file or so"},
		"x was not consumed within 1s: running":                                                                                {State: query.InputRunning},
	} {
		err := waitTimeoutError("x", &in, time.Second)
		if err.Error() != want || !errors.Is(err, context.DeadlineExceeded) || cmdkit.HintOf(err) == "" || strings.Contains(err.Error(), "deadline") {
			t.Errorf("%v (hint %q), want %s", err, cmdkit.HintOf(err), want)
		}
	}
}
