package durable

import (
	"encoding/json"
	"slices"
	"time"

	"postrider/agent"
	"postrider/durable/internal/value"
	"postrider/internal/device"
	"postrider/internal/record/journal"
)

// This file has the waits for a workflow's own holds. A wait asks the device's run, but changes nothing there. So its
// question is never withdrawn, and an answer that nothing waits for is no fault.

// holdsPerStep exceeds the number of commands that a step can send.
const holdsPerStep = 1 << 16

// heldDevice is what the workflow has last requested of a device.
type heldDevice struct {
	hold     int64 // see device.Question
	released bool
}

// heldDevices is keyed by the device's run.
type heldDevices map[string]heldDevice

func (x *execution) noteHeld(run string) {
	x.setHeld(run, heldDevice{hold: max(x.held[run].hold+1, x.entry.Step*holdsPerStep)})
}

func (x *execution) noteReleased(run string) {
	x.setHeld(run, heldDevice{hold: x.held[run].hold, released: true})
}

func (x *execution) setHeld(run string, h heldDevice) {
	if x.held == nil {
		x.held = heldDevices{}
	}
	x.held[run] = h
}

// awaitHold waits for the answer to a question of a device's run. The waits for the same hold share one question.
func (x *execution) awaitHold(question agent.Command, event string, timeout time.Duration) (reason string, err error) {
	held := x.held[question.Run]
	op := &operation{Kind: journal.OpDevice, Name: question.Run + " to " + event + " the hold", hold: held.hold}
	isAsked := x.find(func(other *operation) bool { return other.follows(op.Name) && other.hold == op.hold }) != nil

	if x.open(op, timed(timeout)) {
		if !isAsked {
			question.ID = askPrefix + op.ID
			question.Data = value.MustEncode(device.Question{Wait: op.Name, Hold: held.hold, Released: held.released})
			x.command(question)
		}
		x.setTimer(op, timeout, "")
	}

	if err := x.wait(op); err != nil {
		return "", err
	}
	_ = json.Unmarshal(op.entry.Data, &reason) // readHoldAnswer has written it
	return reason, nil
}

func (op *operation) follows(name string) bool { return op.Kind == journal.OpDevice && op.Name == name }

// readHoldAnswer returns the entry for the newest wait that an answer ends, or nil.
func (x *execution) readHoldAnswer(in *agent.Input) *entry {
	var a device.Answer
	_ = json.Unmarshal(in.Data, &a) // a malformed answer names no wait

	for _, op := range slices.Backward(x.ops) {
		if !op.follows(a.Wait) || op.hold > a.Hold {
			continue
		}

		reason := value.MustEncode(a.Reason)
		if a.Error != "" {
			e := &entry{Kind: kindResult, Op: op.ID, Status: string(agent.CallError), Error: a.Error}
			e.Failure.Code = reason
			return e
		}
		return &entry{Kind: kindResult, Op: op.ID, Status: journal.OK, Data: reason}
	}
	return nil
}

// deliverHoldAnswer ends the wait that an entry names, and the older ones of its name.
func (x *execution) deliverHoldAnswer(newest *operation, e *entry) {
	for _, op := range slices.Clone(x.ops[:slices.Index(x.ops, newest)+1]) {
		switch {
		case !op.follows(newest.Name):
		case e.Status == journal.OK:
			x.deliverResult(op, e)
		default:
			x.deliverError(op, e)
		}
	}
}
