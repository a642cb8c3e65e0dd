package ops

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"postrider/executor/query"
	"postrider/outbox"
)

// RecordKinds lists the kinds of records.
var RecordKinds = []string{"event", "command", "message"}

// ErrNeedsRun means that consumed inputs were selected without a run.
var ErrNeedsRun = errors.New("consumed inputs can be listed only for one run")

// InputStates returns the input states that an operator has selected. The default is the states of unfinished inputs. "all"
// includes consumed inputs only if a run is given.
func InputStates(given []string, run string) ([]string, error) {
	states, err := selectStates(given, query.InputStates, query.InputStates[:query.LiveStates])
	switch {
	case err != nil || run != "":
		return states, err
	case slices.Contains(given, "all"):
		return without(states, query.InputConsumed), nil
	case slices.Contains(states, query.InputConsumed):
		return nil, ErrNeedsRun
	}
	return states, nil
}

// RecordStates returns the record states that an operator has selected. The default is every state except shipped.
func RecordStates(given []string) ([]string, error) {
	return selectStates(given, outbox.States, without(outbox.States, "shipped"))
}

// CallStatuses returns the call statuses that an operator has selected. Each value may be a list with commas. The default is
// nil, which selects all.
func CallStatuses(given []string) ([]string, error) {
	return selectStates(SplitLists(given...), query.CallStatuses, nil)
}

// SplitLists splits each value at its commas, and trims the spaces around the parts.
func SplitLists(values ...string) (parts []string) {
	for _, value := range values {
		for part := range strings.SplitSeq(value, ",") {
			parts = append(parts, strings.TrimSpace(part))
		}
	}
	return parts
}

func selectStates(given, all, byDefault []string) ([]string, error) {
	for _, s := range given {
		if s != "all" && !slices.Contains(all, s) {
			return nil, fmt.Errorf("%q is not %s or all", s, strings.Join(all, ", "))
		}
	}
	switch {
	case len(given) == 0:
		return byDefault, nil
	case slices.Contains(given, "all"):
		return all, nil
	}
	return given, nil
}

func without(states []string, state string) []string {
	return slices.DeleteFunc(slices.Clone(states), func(s string) bool { return s == state })
}
