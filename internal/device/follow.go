package device

import (
	"fmt"
	"slices"

	"postrider/agent"
	"postrider/internal/record/ingress"
)

// The types of the questions with which a workflow follows its own hold. Their data is a Question, and that of their
// answer is an Answer.
const (
	// TypeConfirmed is answered once the device has the hold's value, or with an error if the hold ends first.
	TypeConfirmed = "confirmed"
	// TypeEnded is answered with the reason for which the hold has ended.
	TypeEnded = "ended"
)

const maxEndings = 32

// Question is the data of the questions confirmed and ended.
type Question struct {
	Wait string `json:"wait"` // the name of the workflow's operation

	// Hold grows with each hold that the workflow requests, also across its restarts.
	Hold int64 `json:"hold"`

	// Released says that the workflow has released that hold. The state keeps nothing of a hold that has ended as usual.
	Released bool `json:"released,omitzero"`
}

// Answer ends all of a workflow's waits that have its Wait, and whose Hold is not greater. So one follower serves any
// number of waits, and the end of a hold is never taken for that of a later one.
type Answer struct {
	Wait   string `json:"wait"`
	Hold   int64  `json:"hold"`
	Reason string `json:"reason,omitempty"` // why the hold has ended
	Error  string `json:"error,omitempty"`  // set if the waits fail
}

// follower stands for the questions of one type that wait for their answer.
type follower struct {
	Question        // the latest
	Type     string `json:"type"`
	Node     string `json:"node"`
	Agent    string `json:"agent"`

	// ID is that of the first question. A rewind of the workflow delivers an answer again only if it keeps the question.
	ID string `json:"id"`
}

// ending says why a run's last hold has ended.
type ending struct {
	Holder string `json:"holder"`
	Reason string `json:"reason"`
}

// followerOf reports whether the input is a question.
func followerOf(in *agent.Input) (follower, bool) {
	if in.From == nil || !ingress.IsQuestion(in.From.ID) {
		return follower{}, false
	}
	return follower{Type: in.Type, Node: in.From.Node, Agent: in.From.Agent, ID: in.From.ID}, true
}

// acknowledge answers a hold or a release that is a question, as those of a workflow's cleanup are.
func (s *step) acknowledge(in *agent.Input) {
	if f, isQuestion := followerOf(in); isQuestion {
		s.reply(in.From.Run, f, ingress.TypeAnswer, nil)
	}
}

func (s *step) follow(in *agent.Input) error {
	f, isQuestion := followerOf(in)
	f.Question = read[Question](in)
	if !isQuestion || f.Wait == "" {
		return refusal("only a workflow can wait for its hold", "use the methods confirmed and ended of the devices")
	}
	s.expire(s.now)

	holder := in.From.Run
	if reason := s.reasonOfEnd(holder, f.Released); reason != "" {
		s.answer(holder, f, reason)
		return nil
	}

	h := s.findHold(holder)
	if i := slices.IndexFunc(h.Followers, func(other follower) bool { return other.Type == f.Type }); i >= 0 {
		f.ID = h.Followers[i].ID
		h.Followers[i] = f
	} else {
		h.Followers = append(h.Followers, f)
	}
	return nil
}

// reasonOfEnd says why a run's last hold has ended, or returns "" if it lasts.
func (s *step) reasonOfEnd(holder string, released bool) string {
	if i := s.findEnding(holder); i >= 0 {
		return s.Endings[i].Reason
	}

	switch h := s.findHold(holder); {
	case h == nil && released:
		return reasonReleased
	case h == nil:
		return reasonExpired
	case s.CutOff && !same(h.Value, s.rest()):
		return reasonCutOff
	}
	return ""
}

// announceConfirmations answers those who wait for the value that the device now has.
func (s *step) announceConfirmations() {
	var current Value
	switch {
	case s.ByHand != nil:
		current = s.ByHand.Value
	case !s.Awaiting && !s.ConfirmedAt.IsZero():
		current = s.Wanted
	}

	for _, h := range s.Holds {
		i := slices.IndexFunc(h.Followers, func(f follower) bool { return f.Type == TypeConfirmed })
		if i >= 0 && same(h.Value, current) {
			s.answer(h.Holder, h.Followers[i], "")
			h.Followers = slices.Delete(h.Followers, i, i+1)
		}
	}
}

// announceEnd answers a hold's followers, and keeps an unusual reason for those who ask later. The first reason stands.
func (s *step) announceEnd(h *Hold, reason string) {
	for _, f := range h.Followers {
		s.answer(h.Holder, f, reason)
	}
	h.Followers = nil

	isUsual := reason == reasonExpired || reason == reasonReleased
	if isUsual || !isRun(h.Holder) || s.findEnding(h.Holder) >= 0 {
		return
	}
	s.Endings = append(s.Endings[max(0, len(s.Endings)+1-maxEndings):], ending{h.Holder, reason})
}

func (s *step) findEnding(holder string) int {
	return slices.IndexFunc(s.Endings, func(e ending) bool { return e.Holder == holder })
}

func (s *step) forgetEnding(holder string) {
	s.Endings = slices.DeleteFunc(s.Endings, func(e ending) bool { return e.Holder == holder })
}

// answer reports the end of a hold. Without a reason, it reports the confirmation.
func (s *step) answer(run string, f follower, reason string) {
	a := Answer{Wait: f.Wait, Hold: f.Hold, Reason: reason}
	if f.Type == TypeConfirmed && reason != "" {
		a.Error = fmt.Sprintf("the hold on %s %s has ended (%s)", s.group.Name, s.device, reason)
	}
	s.reply(run, f, ingress.TypeHoldAnswer, a)
}

func (s *step) reply(run string, f follower, typ string, data any) {
	answer := agent.Command{Agent: f.Agent + "@" + f.Node, Run: run, ReplyTo: f.ID, Type: typ, Data: jsonOf(data)}
	s.out.Commands = append(s.out.Commands, answer)
}
