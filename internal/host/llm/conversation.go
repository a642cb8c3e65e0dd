package llm

// Values of Message.Role.
const (
	RoleUser      = "user"
	RoleAssistant = "assistant"
	RoleTool      = "tool"
)

// Message is one entry of a conversation, for display. A tool message is a call together with its result.
type Message struct {
	Role       string
	Text       string // the result, in a tool message
	Tool, Args string
	Failed     bool // the call has failed
	Pending    bool // a user message that the model has not seen yet, or a call without a result
}

// Conversation returns the messages that a run's state holds, oldest first. It returns false if the state is not that of an LLM
// agent.
func Conversation(state []byte) (messages []Message, ok bool) {
	if _, ok := UsageOf(state); !ok {
		return nil, false
	}
	s, err := parseState(state)
	if err != nil {
		return nil, false
	}
	for _, e := range s.History {
		messages = append(messages, Message{Role: RoleUser, Text: e.User})
		for _, t := range e.Turns {
			if t.Text != "" {
				messages = append(messages, Message{Role: RoleAssistant, Text: t.Text})
			}
			for _, c := range t.Calls {
				messages = append(messages, Message{Role: RoleTool, Text: c.Result, Tool: c.Name, Args: c.Args, Failed: c.Failed, Pending: c.Awaits != ""})
			}
		}
	}
	for _, queued := range s.Queued {
		messages = append(messages, Message{Role: RoleUser, Text: queued.Text, Pending: true})
	}
	return messages, true
}

// PendingMessage returns the message for the data of an input that no step has consumed yet.
func PendingMessage(data []byte) Message {
	return Message{Role: RoleUser, Text: userText(data), Pending: true}
}
