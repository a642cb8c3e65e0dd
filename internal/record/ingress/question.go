package ingress

import (
	"encoding/json"
	"strings"
)

// QuestionPrefix starts the ID of a question, which is a command whose sender waits for an answer.
const QuestionPrefix = "ask:"

// The types of a receiver's answers to a question.
const (
	TypeAnswer       = "reply"
	TypeFailedAnswer = "reply.failure"

	// TypeHoldAnswer tells a workflow of its hold on a device. The question has changed nothing, so it may go unread.
	TypeHoldAnswer = "reply.hold"
)

// IsQuestion reports whether the ID that an agent has given to a command makes it a question.
func IsQuestion(commandID string) bool { return strings.HasPrefix(commandID, QuestionPrefix) }

// ConversationAskers returns the senders of the questions that an LLM agent has taken into its state and not yet answered.
// It returns nil for any other state.
func ConversationAskers(state []byte) (askers []Sender) {
	var s struct {
		LLM     int
		Current struct{ Asker *Sender }
		Held    []struct{ Asker *Sender }
	}
	if json.Unmarshal(state, &s) != nil || s.LLM == 0 {
		return nil
	}

	for _, input := range append(s.Held, s.Current) {
		if input.Asker != nil {
			askers = append(askers, *input.Asker)
		}
	}
	return askers
}
