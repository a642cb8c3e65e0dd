package device

import (
	"cmp"
	"encoding/json"
	"fmt"
	"time"

	"postrider/agent"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/units"
)

// Types has the types of a device's inputs, other than its reports and connects.
var Types = []string{"hold", "release", "end", "repeat", "overdue", "arrive", agent.TypeCancel, agent.TypeCallResult}

// Take takes one input of a device's run. It changes the state, and adds the effects to out. An error is an [agent.Error]
// that refuses the input.
func (g *Group) Take(state *State, request agent.Step, out *agent.Effects) error {
	s := newStep(g, state, request, out)
	isKnown := s.declared || !s.SentAt.IsZero() || len(s.allHolds()) > 0
	if request.Tenant != record.DefaultTenant || !isKnown {
		return refusal("no such device", fmt.Sprintf("%s is not a declared device; the runs are %s in the tenant default",
			cmp.Or(request.OriginalName, request.Run), g.RunOf("NAME")))
	}

	s.CutOff = s.CutOff && g.CutOff // an edit may have changed the option
	s.settle()
	if err := s.dispatch(request.Input); err != nil {
		return err
	}
	s.expire(s.now)
	s.update(s.decide())

	if s.ByHand != nil {
		s.tookEffect(s.ByHand.Value)
	} else if !s.ConfirmedAt.IsZero() {
		s.tookEffect(s.Wanted)
	}
	return nil
}

func (s *step) dispatch(in *agent.Input) error {
	sender := operator
	if in.From != nil {
		sender = in.From.Run
	}
	isSet := string(in.Data) == "true" // the flag of a timer

	switch in.Type {
	case "hold":
		h, err := s.readHold(in.Data, sender)
		if err != nil {
			return err
		}
		s.expire(s.now)
		s.addHold(h)
	case "release":
		s.endHold(sender, "released")
	case agent.TypeCancel:
		s.releaseAll()
		if read[struct{ Stop string }](in).Stop != "" { // the run may take no further step
			s.restart()
		}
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
	case ingress.TypeRaw:
		return s.takeMessage(read[message](in))
	case agent.TypeCallResult:
		result := read[struct{ ID, Status string }](in)
		s.finishCall(result.ID, result.Status == string(agent.CallOK))
	default: // a connect
		s.restart()
		if s.Unconfirmed { // a node that restarts forgets its failures
			s.overdue(false)
		}
	}
	return nil
}

// read returns the data of an input that the node or the run itself has made. A wrong imitation gives the zero value.
func read[T any](in *agent.Input) (data T) {
	_ = json.Unmarshal(in.Data, &data)
	return data
}

func (s *step) takeMessage(m message) error {
	value, err := s.group.decode(m)
	switch {
	case value == nil:
	case m.Retained:
		s.takeRetained(value)
	default:
		s.takeReport(value)
	}
	return err
}

func (s *step) readHold(data json.RawMessage, sender string) (*hold, error) {
	var in struct {
		Value, Duration any
		Until           time.Time
		Lock            bool
	}
	err := json.Unmarshal(data, &in)
	if seconds, isNumber := in.Duration.(float64); isNumber {
		in.Duration = fmt.Sprintf("%fs", seconds)
	}

	d, durationErr := units.ParseDuration(wordOf(in.Duration))
	value, valueErr := ValueOf("the value", in.Value)
	isMalformed := cmp.Or(err, durationErr, valueErr) != nil
	isOutOfRange := d < 0 || d > longestHold
	if isMalformed || isOutOfRange {
		return nil, refusal("invalid hold", `a hold needs data such as {"value": "ON", "duration": "1h", "lock": false}`)
	}
	if err := s.group.Accepts(value); err != nil {
		return nil, refusal("invalid hold", err.Error())
	}
	if err := s.group.checkLock(value, in.Lock); err != nil {
		return nil, refusal("invalid lock", err.Error())
	}

	if in.Until.IsZero() {
		in.Until = s.now.Add(d - s.request.Late)
	}
	until := moment{in.Until.UTC().Truncate(time.Microsecond)}
	return &hold{Holder: sender, Value: value, Until: until, Seconds: d.Seconds(), Lock: in.Lock}, nil
}
