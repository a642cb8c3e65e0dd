package llm

import "postrider/agent"

// cancelCalls starts to end the run. The results of the calls are still awaited, because some may have started.
func (s *step) cancelCalls() {
	s.Cancelling = true
	for _, c := range s.openCalls() {
		if c.Awaits != "" {
			s.effects.CancelCalls = append(s.effects.CancelCalls, c.ID)
		}
	}
}

// windDown takes the place of the model's turns after a cancellation. It ends each unanswered input with an error, and
// fails the run once no call is left. The conversation stays valid, so the run can be reopened.
func (s *step) windDown() {
	if s.awaitsResults() {
		return
	}

	const reason = "an operator cancelled the run"
	if s.Current != nil {
		s.fail(reason, nil)
	}
	for _, in := range s.Queued[:min(len(s.Queued), maxQueued/4)] { // a step can have only so many events and commands
		s.emitError(in.start(), reason)
		s.Queued = s.Queued[1:]
	}

	s.effects.Next = agent.Continue
	if len(s.Queued) == 0 {
		s.Cancelling, s.effects.Next = false, agent.Fail
	}
}
