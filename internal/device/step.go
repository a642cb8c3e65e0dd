package device

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"postrider/agent"
)

const forever = time.Duration(math.MaxInt64)

// The node puts unconfirmed and some reasons of holdMissed into its health.
const (
	unconfirmed = "device.unconfirmed"
	confirmed   = "device.confirmed"
	cutOff      = "device.cut_off"
	byHand      = "device.by_hand"
	holdMissed  = "device.hold_missed"
)

// Notices has the types of the notices.
var Notices = []string{unconfirmed, confirmed, cutOff, byHand, holdMissed}

var verbs = map[string]string{
	unconfirmed: "has not confirmed",
	confirmed:   "has now confirmed",
	cutOff:      "has returned by itself to",
	byHand:      "was set by hand to",
	holdMissed:  "was not held at",
}

// step is one step of a device's run.
type step struct {
	*State
	ctx     context.Context // for the app's functions
	group   *Group
	request agent.Step
	out     agent.Effects

	now      time.Time
	device   string
	declared bool // false if an edit has removed the device
	due      bool // the step ends with a command
}

func newStep(ctx context.Context, g *Group, state *State, request agent.Step) *step {
	s := &step{State: state, ctx: ctx, group: g, request: request, now: request.Now.Truncate(time.Microsecond)}
	s.device, s.declared = strings.CutPrefix(cmp.Or(request.OriginalName, request.Run), g.RunOf(""))
	s.declared = s.declared && g.has(s.device)

	// The stored form has no null for a list.
	s.Holds = append([]*Hold{}, s.Holds...)
	s.InFlight = append([]Value{}, s.InFlight...)
	return s
}

func (s *step) rest() Value {
	if s.group.Rest == nil {
		return s.Previous
	}
	return s.group.Rest
}

func (s *step) underway() bool { return s.Travel != nil && s.Travel.Underway }

// knowsHistory reports whether the last report is from this branch. Otherwise a command of a lost history may explain a change.
func (s *step) knowsHistory() bool { return s.ReportedOn != nil && *s.ReportedOn == s.request.Branch }

// agrees reports whether a report stands for a value. No tolerance applies at rest, or a valve could stay ajar.
func (s *step) agrees(reported, value Value) bool {
	if same(reported, value) {
		return true
	}
	if s.group.Tolerance == 0 {
		return false
	}

	atRest := same(value, s.rest()) || same(reported, s.group.Rest)
	return !atRest && distance(reported, value) <= s.group.Tolerance
}

// since returns the time since a moment. If the clock has been set back, that counts as long ago.
func (s *step) since(m moment) time.Duration {
	if m.IsZero() || m.After(s.now) {
		return forever
	}
	return s.now.Sub(m.Time)
}

// tell emits a notice, and sends it to the agent of Notify unless it is a reminder.
func (s *step) tell(typ string, value Value, reason, detail string) {
	g, verb := s.group, verbs[typ]
	if typ == confirmed && s.Presumed {
		verb = "is presumed to be"
	}
	text := g.Name + " " + s.device + " " + verb + " " + wordOf(value)
	if reason != "" {
		text += " (" + reason + ")"
	}

	notice := jsonOf(map[string]any{
		"devices": g.Name, "device": s.device, "value": value, "text": text + detail, "reason": reason,
	})
	s.out.Events = append(s.out.Events, agent.Event{Type: typ, Data: notice})

	isReminder := typ == unconfirmed && s.Unconfirmed
	if !isReminder && slices.Contains(g.Notified, typ) {
		s.out.Commands = append(s.out.Commands, agent.Command{Agent: g.Notify, Run: g.Notify, Type: typ, Data: notice})
	}
}

// ReportsRestore reports whether a command of a device's run is the notice of a hold that a restore has ended or dropped.
func ReportsRestore(typ string, data []byte) bool {
	var notice struct{ Reason string }
	return typ == holdMissed && decodeJSON(data, &notice) == nil && notice.Reason == reasonRestored
}

// timer replaces the timer of that name.
func (s *step) timer(name string, d time.Duration, data any) {
	s.setTimer(agent.Command{Type: name, ID: name, In: milliseconds(d), Data: jsonOf(data)})
}

func (s *step) setTimer(c agent.Command) {
	s.cancelTimer(c.ID)
	s.out.Commands = append(s.out.Commands, c)
}

// cancelTimer also covers a timer of this step, because the node applies cancellations before commands.
func (s *step) cancelTimer(id string) {
	s.out.Commands = slices.DeleteFunc(s.out.Commands, func(c agent.Command) bool { return c.ID == id })
	if !slices.Contains(s.out.Cancel, id) {
		s.out.Cancel = append(s.out.Cancel, id)
	}
}

// milliseconds rounds a delay or an expiry. Zero would mean no timer, or no expiry.
func milliseconds(d time.Duration) time.Duration {
	return max(d.Round(time.Millisecond), time.Millisecond)
}

// refusal makes the input a dead letter. Only the message is published.
func refusal(message, detail string) error {
	return &agent.Error{Code: agent.Terminal, Message: message, Detail: detail}
}
