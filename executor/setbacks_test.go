package executor

import (
	"fmt"
	"strings"
	"testing"
)

func TestHealthNamesADeviceUntilItConfirms(t *testing.T) {
	t.Parallel()
	n := newNode(t, singleAgent(scripted), unattendedOptions())
	notice := func(run, kind, data string) string {
		n.Send("a", run, "", fmt.Sprintf(`{"events": [{"type": "device.%s", "data": %s}]}`, kind, data))
		n.settle()
		return strings.Join(n.Failures(), "; ")
	}

	for _, c := range []struct{ kind, data, health string }{
		{"unconfirmed", `{"device": "2"}`, ""}, // an app's own event
		{"hold_missed", `{"devices": "a", "reason": "by_hand"}`, ""},
		{"unconfirmed", `{"devices": "a"}`, "device a-2: no confirmation"},
		{"confirmed", `{"devices": "a"}`, ""},
		{"unconfirmed", `{"devices": "a"}`, "device a-2: no confirmation"},
		{"confirmed", `{"devices": "a"}`, ""},
		{"hold_missed", `{"devices": "a", "reason": "late"}`, "device a-2: a hold did not take effect: late"},
	} {
		if got, _, _ := strings.Cut(notice("a-2", c.kind, c.data), " ("); got != c.health {
			t.Fatalf("after %s %s, the health is %q, want %q", c.kind, c.data, got, c.health)
		}
	}

	got := notice("a-3", "hold_missed", `{"devices": "a", "reason": "restored"}`)
	if !strings.Contains(got, "device a-3: a hold did not take effect: restored") {
		t.Fatalf("after a restored hold, the health is %q", got)
	}

	for i := range 20 { // more than the causes of one agent
		run := fmt.Sprint("a-bed", i)
		if got := notice(run, "unconfirmed", `{"devices": "a"}`); !strings.Contains(got, run+":") {
			t.Fatalf("the health does not name %s: %s", run, got)
		}
	}
}
