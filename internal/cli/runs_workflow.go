package cli

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"postrider/internal/record"
)

// workflowFields returns what a workflow waits for, its unread inputs and its outcome, as pairs for runs show. It returns
// nothing if the state is not a journal.
func workflowFields(state []byte, ended bool) (pairs []string) {
	var journal struct {
		Version int `json:"postrider_journal"`
		Waiting []string
		Unread  map[string]int64
		Outcome struct {
			Result json.RawMessage
			Error  string
		}
	}
	if json.Unmarshal(state, &journal) != nil || journal.Version == 0 {
		return nil
	}
	if ended { // runs cancel --force leaves the journal as it was
		journal.Waiting = nil
	}

	var unread []string
	for _, name := range slices.Sorted(maps.Keys(journal.Unread)) {
		unread = append(unread, fmt.Sprintf("%s (%d)", name, journal.Unread[name]))
	}

	add := func(name, value string) {
		if value != "" {
			pairs = append(pairs, name, record.Shorten(value, 1000))
		}
	}
	add("waiting", strings.Join(journal.Waiting, ", "))
	add("unread", strings.Join(unread, ", "))
	add("result", string(journal.Outcome.Result))
	add("failure", journal.Outcome.Error)
	return pairs
}
