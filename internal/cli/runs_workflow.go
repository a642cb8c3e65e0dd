package cli

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"postrider/internal/record"
	"postrider/internal/record/journal"
)

// workflowFields returns a workflow's progress, waits, unread inputs and outcome, as pairs for runs show. It returns
// nothing if the state is not a journal of a known version.
func workflowFields(state []byte, ended bool) (pairs []string) {
	j, ok := journal.Summarize(state)
	if !ok {
		return nil
	}
	if ended { // runs cancel --force leaves the journal as it was
		j.Waiting = nil
	}

	var unread []string
	for _, name := range slices.Sorted(maps.Keys(j.Unread)) {
		unread = append(unread, fmt.Sprintf("%s (%d)", name, j.Unread[name]))
	}

	add := func(name, value string) {
		if value != "" {
			pairs = append(pairs, name, record.Shorten(value, 1000))
		}
	}
	add("progress", string(j.Progress))
	add("waiting", strings.Join(j.Waiting, ", "))
	add("unread", strings.Join(unread, ", "))
	add("result", string(j.Outcome.Result))
	add("failure", j.Outcome.Error)
	return pairs
}
