package executor

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"postrider/executor/internal/inbox"
)

func dogTimer(inputType, delay string) string {
	return fmt.Sprintf(`{"type": %q, "id": "dog", "in": %q, "data": {}}`, inputType, delay)
}

// rearm takes a step that cancels the timer "dog" and sends commands.
func (n *node) rearm(commands string) {
	n.Send("a", "r", "", `{"cancel": ["dog"], "commands": [`+commands+`]}`)
	n.settle()
}

func TestRearmingLeavesTheIndexByAgeAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, singleAgent(scripted), noBackoff)
		ages := map[string]bool{}
		for range 100 {
			n.rearm(dogTimer("t", "1h"))
			ages[n.Value("SELECT at_us FROM seen")] = true
			advance(time.Minute)
		}

		if len(ages) != 3 {
			t.Errorf("the ID had %d ages in 100 minutes, want the first timer's and one per hour", len(ages))
		}
	})
}

func TestRearmedTimerKeepsItsIDForTheWindow(t *testing.T) {
	t.Parallel()
	for _, earlier := range []string{"2h", "1000h"} {
		runInBubble(t, earlier, func(t *testing.T) {
			const window = 24 * time.Hour
			n := newNode(t, singleAgent(scripted), noBackoff)
			for range 4 {
				n.rearm(dogTimer("old", earlier))
				advance(time.Hour)
			}
			n.rearm(dogTimer("new", "1m"))

			repeatAfter := func(d time.Duration, wantStored int) {
				advance(d)
				n.settle()
				n.Must(inbox.ExpireIDs(t.Context(), n.store, window))
				n.Send("a", "r", "", `{"commands": [`+dogTimer("new", "1m")+`]}`)
				n.settle()
				n.wantCount(wantStored, "inbox WHERE type = 'new'")
			}
			repeatAfter(window-time.Second, 1)
			repeatAfter(2*time.Minute, 2)
		})
	}
}

func TestOnlyOneCommandTakesOverATimersID(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ commands, want string }{
		"duplicate":   {dogTimer("x", "1h") + "," + dogTimer("x", "1h"), "x"},
		"conflict":    {dogTimer("x", "1h") + "," + dogTimer("y", "1h"), "x,y dead"},
		"plain first": {`{"type": "x", "id": "dog", "data": {}},` + dogTimer("y", "1h"), "x,y dead"},
	} {
		runInBubble(t, name, func(t *testing.T) {
			n := newNode(t, singleAgent(scripted), noBackoff)
			n.rearm(dogTimer("old", "1h"))
			n.rearm(c.commands)

			got := n.Value(`SELECT group_concat(concat_ws(' ', type, outcome) ORDER BY id)
				FROM inbox WHERE command_id = 'dog' AND cancelled_branch IS NULL`)
			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}

			n.Rewind("r", 1)
			n.wantCount(1, "seen s JOIN inbox i ON i.id = s.input WHERE type = 'old' AND cancelled_branch IS NULL")
		})
	}
}
