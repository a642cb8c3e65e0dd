package device

import (
	"fmt"
	"slices"

	"postrider/agent"
	"postrider/internal/record/ingress"
)

// The types of the questions with which a workflow follows its own hold.
const (
	// TypeConfirmed is answered once the device has the hold's value. If the hold ends first, the answer is a failure whose
	// code is the reason.
	TypeConfirmed = "confirmed"
	// TypeEnded is answered with the reason for which the hold has ended.
	TypeEnded = "ended"
)

const (
	maxFollowers = 16 // of one hold
	maxEndings   = 32
)

// follower is a question that waits for its answer.
type follower struct {
	Type  string `json:"type"`
	Node  string `json:"node"`
	Agent string `json:"agent"`
	ID    string `json:"id"`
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
		s.answer(in.From.Run, f, ingress.TypeAnswer, nil)
	}
}

func (s *step) follow(in *agent.Input) error {
	f, isQuestion := followerOf(in)
	if !isQuestion {
		return refusal("only a workflow can wait for its hold", "")
	}
	s.expire(s.now)

	holder := in.From.Run
	h := s.findHold(holder)
	if i := s.findEnding(holder); i >= 0 {
		s.answerEnd(holder, f, s.Endings[i].Reason)
		return nil
	}
	if h == nil {
		s.answerEnd(holder, f, reasonExpired)
		return nil
	}

	// A wait that has timed out or lost a race does not say so, and the oldest is the most likely to be one.
	h.Followers = append(h.Followers[max(0, len(h.Followers)+1-maxFollowers):], f)
	return nil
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
		if len(h.Followers) == 0 || !same(h.Value, current) {
			continue
		}
		for _, f := range h.Followers {
			if f.Type == TypeConfirmed {
				s.answer(h.Holder, f, ingress.TypeAnswer, nil)
			}
		}
		h.Followers = slices.DeleteFunc(h.Followers, func(f follower) bool { return f.Type == TypeConfirmed })
	}
}

// announceEnd answers a hold's followers, and keeps an unusual reason for those who ask later. The first reason stands.
func (s *step) announceEnd(h *Hold, reason string) {
	for _, f := range h.Followers {
		s.answerEnd(h.Holder, f, reason)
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

func (s *step) answerEnd(run string, f follower, reason string) {
	if f.Type == TypeEnded {
		s.answer(run, f, ingress.TypeAnswer, reason)
		return
	}

	s.answer(run, f, ingress.TypeFailedAnswer, map[string]any{
		"error":   fmt.Sprintf("the hold on %s %s has ended (%s)", s.group.Name, s.device, reason),
		"failure": map[string]string{"code": reason},
	})
}

func (s *step) answer(run string, f follower, typ string, data any) {
	answer := agent.Command{Agent: f.Agent + "@" + f.Node, Run: run, ReplyTo: f.ID, Type: typ, Data: jsonOf(data)}
	s.out.Commands = append(s.out.Commands, answer)
}
