package app

import (
	"fmt"
	"strings"
	"testing"
)

func declareDevices(t *testing.T, from, to int) Layout {
	t.Helper()
	var subscriptions []string
	for i := from; i < to; i++ {
		subscriptions = append(subscriptions, fmt.Sprintf(`{"filter":"lamps/%d","agent":"lamp"}`, i))
	}

	meta := `{"version":1,"agents":[{"name":"lamp"}],"subscriptions":[` + strings.Join(subscriptions, ",") + `]}`
	d, err := parseDeclaration([]byte(meta), nil)
	if err != nil {
		t.Fatal(err)
	}
	return d.Layout
}

// An idle node looks for changes every two seconds, and dev also does so for every step.
func TestUnchangedLayoutIsNotCompared(t *testing.T) {
	hosted, reloaded := declareDevices(t, 0, 1000), declareDevices(t, 0, 1000)

	allocations := testing.AllocsPerRun(10, func() {
		if changes := hosted.Changes(reloaded); changes != "" {
			t.Errorf("got the changes %s", changes)
		}
	})
	if allocations >= 100 {
		t.Errorf("%v allocations, so the subscriptions were listed", allocations)
	}

	const want = "added subscription lamps/1000=lamp, removed subscription lamps/0=lamp"
	if got := hosted.Changes(declareDevices(t, 1, 1001)); got != want {
		t.Errorf("got the changes %q, want %q", got, want)
	}
}
