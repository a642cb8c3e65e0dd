package device

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"math"
	"slices"
	"strings"
	"time"
)

// No run has the name of these holders, because they contain a space.
const (
	operator      = "an operator" // all operators without a name
	namedOperator = "operator "   // followed by the name
	pause         = "a pause"
	outsider      = "a sender" // all senders without admin access
	person        = "by hand"
)

func isRun(holder string) bool { return !strings.Contains(holder, " ") }

// IsOperator reports whether the holder of a hold or a lock is an operator, or an operator's pause.
func IsOperator(holder string) bool {
	return holder == operator || holder == pause || strings.HasPrefix(holder, namedOperator)
}

// State is the stored state of a device's run. The fields of later versions are omitted while they are unset, so that a
// device which needs none of them has the state of version 1.
type State struct {
	// What the device should do
	Wanted   Value   `json:"wanted"` // nil while the device gets no commands
	Holds    []*Hold `json:"holds"`  // the newest is last
	ByHand   *Hold   `json:"by_hand"`
	CutOff   bool    `json:"cut_off"`  // stays set until all holds have ended
	Previous Value   `json:"previous"` // takes the place of rest, from the first hold until the return is confirmed

	// Endings has the latest holds that have not simply expired or been released, for a workflow that asks afterwards.
	Endings []ending `json:"endings,omitempty"`

	// What it has reported
	Reported    Value   `json:"reported"`
	ReportedOn  *string `json:"reported_on"`        // the branch of the report; a restore changes the branch
	Retained    bool    `json:"retained,omitempty"` // Reported is not from a live message of the branch ReportedOn
	ConfirmedAt moment  `json:"confirmed_at"`       // when the wanted value was confirmed
	Presumed    bool    `json:"presumed,omitempty"` // only silence has confirmed the last command, so that is still repeated
	Unconfirmed bool    `json:"unconfirmed"`        // the app has been told

	// What it has been sent
	Awaiting    bool    `json:"awaiting"`
	SentAt      moment  `json:"sent_at"`
	SentUntil   moment  `json:"sent_until"`  // the deadline in the last command
	ReplacedAt  moment  `json:"replaced_at"` // when the previous value was last sent, if it had no confirmation
	InFlight    []Value `json:"in_flight"`   // the commanded changes that the device may yet report, in order
	Repeats     int     `json:"repeats"`
	Corrections int     `json:"corrections"` // the repeats that contradicting reports have caused
	Call        *string `json:"call"`
	Travel      *travel `json:"travel,omitempty"`
}

// ParseState reads a stored state, which is null or empty before the first step.
func ParseState(stored []byte) (*State, error) {
	var s State
	if len(stored) == 0 {
		return &s, nil
	}
	return &s, decodeJSON(stored, &s)
}

// Locks returns the holds that are locks. It is never nil.
func (s *State) Locks() []*Hold {
	return slices.DeleteFunc(append([]*Hold{}, s.Holds...), func(h *Hold) bool { return !h.Lock })
}

// IsPaused reports whether the device has the lock of an operator's pause.
func (s *State) IsPaused() bool { return slices.ContainsFunc(s.Holds, (*Hold).IsPause) }

// Hold is a hold, a lock or a change by hand. A holder has at most one.
type Hold struct {
	Holder    string  `json:"holder"`
	Value     Value   `json:"value"`
	Until     moment  `json:"until"`
	Seconds   float64 `json:"seconds"`
	Accounted bool    `json:"accounted"` // the hold has taken effect, or has been reported as missed
	Lock      bool    `json:"lock,omitempty"`

	Missed    bool       `json:"missed,omitempty"` // it has been reported as missed, and may yet take effect
	Followers []follower `json:"followers,omitempty"`
}

// IsPause reports whether the hold is the lock of an operator's pause, whose deadline means nothing.
func (h *Hold) IsPause() bool { return h.Holder == pause }

func (h *Hold) duration() time.Duration { return time.Duration(math.Round(h.Seconds * 1e9)) }

func (h *Hold) isOperatorLock() bool { return h.Lock && IsOperator(h.Holder) }

func (h *Hold) rank() int {
	switch {
	case h.isOperatorLock():
		return 2
	case h.Lock:
		return 1
	}
	return 0
}

// travel is the time after a command in which other values than the wanted one are not judged yet.
type travel struct {
	Underway    bool `json:"underway"`    // the last report during the travel has had another value
	Uncommanded bool `json:"uncommanded"` // the last report was an uncommanded change
}

// moment is a time in the form that the SDKs store, because replay compares states. The zero value is null.
type moment struct{ time.Time }

func (m moment) MarshalJSON() ([]byte, error) {
	layout := `"2006-01-02T15:04:05.000000+00:00"`
	switch {
	case m.IsZero():
		return []byte("null"), nil
	case m.Nanosecond() < 1000:
		layout = `"2006-01-02T15:04:05+00:00"`
	}
	return m.UTC().AppendFormat(nil, layout), nil
}

// jsonOf encodes data that consists of values, which cannot fail.
func jsonOf(data any) json.RawMessage {
	encoded, err := jsonv2.Marshal(data, encoding)
	if err != nil {
		panic(err)
	}
	return encoded
}

var encoding = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsontext.EscapeForHTML(false))

// decodeJSON keeps the spelling of the numbers that are values.
func decodeJSON(encoded []byte, to any) error {
	decoder := json.NewDecoder(bytes.NewReader(encoded))
	decoder.UseNumber()
	return decoder.Decode(to)
}
