package query

import (
	"fmt"
	"regexp"
	"strconv"

	"postrider/executor/internal/validate"
)

// TailCursor is the position in a run's history from which Tail continues. The zero value is the start.
//
// A run's branches become live in order of generation, and an abandoned branch gets no more steps. So (gen, step) orders a
// run's whole history, even across rewinds. A branch starts at its fork step.
type TailCursor struct {
	gen, step    int64
	deadUS, dead int64 // end time and row of the last dead letter returned
	// branch was live when the cursor was made. It tells the run from a later one of the same name; "": unknown.
	branch string
}

// String returns the cursor as opaque text for ParseTailCursor. The text has only letters, digits and hyphens.
func (c TailCursor) String() string {
	return fmt.Sprintf("%s-%x-%x-%x-%x", c.branch, c.gen, c.step, c.deadUS, c.dead)
}

var tailCursorForm = regexp.MustCompile(`^((?:[0-9A-Z]{26})?)-(\w+)-(\w+)-(\w+)-(\w+)$`)

// ParseTailCursor is the inverse of TailCursor.String. It returns ErrInvalid for any other text.
func ParseTailCursor(text string) (TailCursor, error) {
	var c TailCursor
	if m := tailCursorForm.FindStringSubmatch(text); m != nil {
		c.branch = m[1]
		for i, n := range []*int64{&c.gen, &c.step, &c.deadUS, &c.dead} {
			*n, _ = strconv.ParseInt(m[i+2], 16, 64) // an invalid number fails the comparison below
		}
	}
	if c.String() != text {
		return TailCursor{}, fmt.Errorf("%w cursor: %.100q is not a position in a run's history", validate.ErrInvalid, text)
	}
	return c, nil
}

// setCursors gives each event the cursor that follows it. from is the cursor before the first event. Steps and dead letters
// advance separate parts of a cursor, so it does not matter how a later call interleaves them.
func setCursors(events []Event, from TailCursor) {
	for i := range events {
		if e := &events[i]; e.Kind == "dead" {
			from.deadUS, from.dead = e.AtUS, e.Cursor.dead
		} else {
			from.gen, from.step = e.Gen, e.Step
		}
		events[i].Cursor = from
	}
}
