package device

import (
	"cmp"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"time"

	"postrider/agent"
	"postrider/internal/record/ingress"
	"postrider/internal/units"
)

// The types of the inputs that others send to a device's run.
const (
	TypeHold    = "hold"
	TypeRelease = "release"
	TypeUnlock  = "unlock" // its data is an Unlock
)

const typeConnected = "mqtt.connected"

// Unlock names the lock that an operator ends. With the deadline, it cannot end a lock that has replaced the one they saw.
type Unlock struct {
	Holder string    `json:"holder"`
	Until  time.Time `json:"until"`
}

// EndOfPause is the data of the unlock that ends an operator's pause, whatever its deadline.
const EndOfPause = `{"holder":"` + pause + `"}`

func (s *step) dispatch(in *agent.Input) error {
	switch in.Type {
	case TypeHold:
		return s.takeHold(in)
	case TypeRelease:
		s.endHold(holderOf(in), reasonReleased)
		s.acknowledge(in)
	case TypeUnlock:
		return s.unlock(in)
	case TypeConfirmed, TypeEnded:
		return s.follow(in)
	case agent.TypeCancel:
		return s.takeControl(in)
	case "end", "repeat", "overdue", "arrive":
		return s.takeTimer(in)
	case ingress.TypeRaw:
		return s.takeMessage(read[message](in))
	case agent.TypeCallResult:
		result := read[struct{ ID, Status string }](in)
		s.finishCall(result.ID, result.Status == string(agent.CallOK))
	case typeConnected:
		s.restart()
		if s.Unconfirmed { // a node that restarts forgets its failures
			s.overdue(false)
		}
	default:
		return refusal(fmt.Sprintf("%s has no handler for the type %.80s", s.group.Name, in.Type), "send hold or release")
	}
	return nil
}

// holderOf never looks at the input's source, which a CloudEvent can choose. Another node's command can name any
// sender, so only the name of a run counts.
func holderOf(in *agent.Input) string {
	switch {
	case in.From != nil && isRun(in.From.Run):
		return in.From.Run
	case !in.Origin.Admin:
		return outsider
	case in.Origin.Operator != "":
		return namedOperator + in.Origin.Operator
	}
	return operator
}

// read returns the data of an input that the node or the run itself has made. A wrong imitation gives the zero value.
func read[T any](in *agent.Input) (data T) {
	_ = json.Unmarshal(in.Data, &data)
	return data
}

func (s *step) takeTimer(in *agent.Input) error {
	// A run of the same name on another node cannot choose this source, and a CloudEvent has no sending run.
	if holderOf(in) != s.request.Run || in.Source != "timer" {
		return refusal("only the device's own run can send "+in.Type, "send hold or release")
	}

	switch isSet := string(in.Data) == "true"; in.Type {
	case "end":
		s.endHold(read[string](in), "")
	case "repeat":
		if !s.underway() {
			s.repeat(isSet)
		}
	case "overdue":
		s.overdue(isSet)
	case "arrive":
		s.endTravel(isSet)
	}
	return nil
}

func (s *step) takeMessage(m message) error {
	value, err := s.group.decode(m, s.callReads)
	switch {
	case value == nil:
	case m.Retained:
		s.takeRetained(value)
	default:
		s.takeReport(value)
	}
	return err
}

func (s *step) takeHold(in *agent.Input) error {
	h, err := s.readHold(in.Data, holderOf(in))
	if err != nil {
		return err
	}
	if h.Lock && h.Holder == outsider {
		return refusal("a lock needs admin access", "use the console, postrider send, or an admin token")
	}
	s.expire(s.now)

	// Operators without a name share their lock, so one of them must not shorten that of another.
	old := s.findHold(operator)
	shortensSharedLock := h.Holder == operator && h.Lock && old != nil && old.Lock && h.Until.Before(old.Until.Time)
	if !shortensSharedLock {
		s.requestHold(h, in.Origin.Void)
	} else if !same(h.Value, old.Value) {
		return refusal("the device has a longer lock with another value; release that first", "")
	}

	s.acknowledge(in)
	return nil
}

func (s *step) readHold(data json.RawMessage, holder string) (*Hold, error) {
	const usage = `a hold needs data such as {"value": "ON", "duration": "1h", "lock": false}`
	var in struct {
		Value    json.RawMessage `json:"value"`
		Duration any             `json:"duration"`
		Until    time.Time       `json:"until"`
		Lock     bool            `json:"lock"`
	}
	err := jsonv2.Unmarshal(data, &in, jsonv2.RejectUnknownMembers(true))
	if e, ok := errors.AsType[*jsonv2.SemanticError](err); ok && errors.Is(err, jsonv2.ErrUnknownName) {
		return nil, refusal(fmt.Sprintf("invalid hold: unknown field %.40q; %s", e.JSONPointer.LastToken(), usage), "")
	}
	if seconds, isNumber := in.Duration.(float64); isNumber {
		in.Duration = fmt.Sprintf("%fs", seconds)
	}

	d, durationErr := units.ParseDuration(wordOf(in.Duration))
	value, valueErr := ValueOf("the value", in.Value)
	isMalformed := cmp.Or(err, durationErr, valueErr) != nil
	isOutOfRange := d < 0 || d > longestHold
	if isMalformed || isOutOfRange {
		return nil, refusal("invalid hold: "+usage, "")
	}
	if s.group.Accepts != nil {
		if err := s.group.Accepts(value); err != nil {
			return nil, refusal("invalid hold: its value does not have the declared type", err.Error())
		}
	}
	if err := s.group.checkLock(value, in.Lock); err != nil {
		return nil, refusal("invalid lock: its value must be the device's rest", err.Error())
	}

	if in.Until.IsZero() {
		in.Until = s.now.Add(d - s.request.Late)
	}
	until := moment{in.Until.UTC().Truncate(time.Microsecond)}
	return &Hold{Holder: holder, Value: value, Until: until, Seconds: d.Seconds(), Lock: in.Lock}, nil
}

func (s *step) unlock(in *agent.Input) error {
	if !IsOperator(holderOf(in)) {
		return refusal("unlocking needs admin access", "a holder ends its own lock with release")
	}

	var named Unlock
	if err := jsonv2.Unmarshal(in.Data, &named, jsonv2.RejectUnknownMembers(true)); err != nil {
		return refusal("invalid unlock: its data needs the holder and the until of a lock in the device's state", "")
	}

	if named == (Unlock{Holder: pause}) {
		s.setPause(false)
		return nil
	}

	h := s.findHold(named.Holder)
	if h == nil || !h.Lock || !h.Until.Equal(named.Until) {
		return refusal("no such lock: it has ended, or its holder has replaced it", "")
	}
	s.endHold(h.Holder, reasonCancelled)
	return nil
}
