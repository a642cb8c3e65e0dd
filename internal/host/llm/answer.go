package llm

import (
	"cmp"
	"encoding/json"
	"fmt"

	"postrider/agent"
	"postrider/internal/record/ingress"
)

// maxCorrections limits the further turns that the model gets for an answer that does not match output.
const maxCorrections = 2

// noAnswer stands for the model's answer in the history of an input that ended in an error.
const noAnswer = "[No answer was given.]"

// takeAnswer handles a complete reply without calls.
func (s *step) takeAnswer(r *reply) {
	var event struct {
		Text string          `json:"text"`
		Data json.RawMessage `json:"data,omitempty"`
	}
	event.Text = r.answer()
	value := encode(event.Text)

	if s.file.output != nil {
		var err error
		if value, err = s.file.output.parse(event.Text); err != nil {
			s.rejectAnswer(r, err.Error())
			return
		}
		event.Text, event.Data = string(value), value
	}

	data := encode(event)
	if len(data) > s.maxRecord {
		s.fail(fmt.Sprintf("the answer has %d bytes, but --max-record allows %d. It begins: %s", len(data), s.maxRecord,
			oneLine(event.Text, 1000)), r.extra)
		return
	}
	s.effects.Events = append(s.effects.Events, agent.Event{Type: TypeAnswer, Data: data, Subject: s.Current.Input})
	s.replyTo(s.Current.Asker, ingress.TypeAnswer, value)

	if len(encode(r.extra)) > s.file.maxHistory/4 { // long reasoning would push the conversation out of the history
		r.extra = r.extra.reasoning(s.file.maxHistory / 8)
	}
	s.finish(turn{Text: truncate(event.Text, s.file.maxHistory/2), Extra: r.extra})
}

// rejectAnswer lets the model correct an answer that does not match output, or else ends the input.
func (s *step) rejectAnswer(r *reply, reason string) {
	m := cmp.Or(s.Current.Mismatch, &mismatch{})
	m.Count, m.Reason = m.Count+1, oneLine(reason, 1000)
	m.Answer = cmp.Or(truncate(r.answer(), s.file.maxHistory/4), m.Answer)

	if s.Current.Mismatch = m; m.Count > maxCorrections || s.Current.Turns >= s.file.maxTurns {
		s.fail(fmt.Sprintf("the answer does not match the output schema: %s. It begins: %s", m.Reason,
			oneLine(m.Answer, 1000)), r.extra)
	}
}

// abandon ends an input for which no request succeeds. An input that the model has not acted on leaves no trace.
func (s *step) abandon(f *failure) {
	reason := "the model server fails on this input: " + f.withHint()
	if f.isFault() && len(s.History) > 1 {
		reason += "; if the next inputs fail too, lower max_history or rewind the run"
	}
	if len(s.History.last().Turns) == 0 {
		s.emitError(s.Current, reason)
		s.Current, s.History = nil, s.History[:len(s.History)-1]
		return
	}

	s.fail(reason, nil)
}

// fail ends the current input without an answer. Servers require an assistant message before the next user message. fields
// holds the unknown fields of the reply, if there was one.
func (s *step) fail(reason string, fields extra) {
	s.emitError(s.Current, reason)
	s.finish(turn{Text: noAnswer, Extra: fields.reasoning(minResult)})
}

func (s *step) finish(last turn) {
	s.Current, s.History.last().Turns = nil, append(s.History.last().Turns, last)
}

func (s *step) emitError(in *progress, reason string) {
	s.warn("error", "an input ended without an answer; see the run's error event", "run", s.run)
	data := encode(object{"text": truncate(reason, s.maxRecord-len(`{"text":""}`))})
	s.effects.Events = append(s.effects.Events, agent.Event{Type: TypeError, Data: data, Subject: in.Input})

	answer := object{"error": ""}
	if in.Acted { // a workflow that asks again after a Failure would have the tool act twice
		answer["failure"] = object{"class": []string{"Uncertain"}}
	}
	answer["error"] = truncate(reason, s.maxRecord-len(encode(answer)))
	s.replyTo(in.Asker, ingress.TypeFailedAnswer, encode(answer))
}

// replyTo answers a workflow's question. It does nothing if asker is nil.
func (s *step) replyTo(asker *ingress.Sender, answerType string, data []byte) {
	if asker != nil {
		s.effects.Commands = append(s.effects.Commands, agent.Command{
			Agent: asker.Agent + "@" + asker.Node, Run: asker.Run, ReplyTo: asker.ID, Type: answerType, Data: data,
		})
	}
}
