package llm

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"postrider/agent"
	"postrider/internal/glob"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
)

// publishTool is the name of the built-in tool, which exists if the file lists topics.
const publishTool = "publish"

var onlyPublish = []string{publishTool} // shared, because Traits must not allocate

func publishInfo(topics []string) agent.ToolInfo {
	return agent.ToolInfo{
		Name:        publishTool,
		Description: "Publish an MQTT message. Allowed topics, where + stands for one level and # for any levels: " + strings.Join(topics, ", "),
		Schema: json.RawMessage(`{"type":"object","required":["topic","payload"],"additionalProperties":false,"properties":{
			"topic":{"type":"string"},"payload":{"description":"A string is sent as it is, any other value as JSON."}}}`),
	}
}

// BuiltinTools returns the names of the tools that the agent performs by itself.
func (f *File) BuiltinTools() []string {
	if len(f.topics) == 0 {
		return nil
	}
	return onlyPublish
}

// mayPublish reports whether to offer the built-in tool. A message cannot wait for approval, so the tool is withheld
// whenever a call of it would wait: if a pattern applies to it, or applies to no tool and is not for a server.
func (c *catalog) mayPublish() bool {
	keys := glob.Keys(c.tools)
	return len(c.file.topics) > 0 && !slices.ContainsFunc(c.approve, func(pattern string) bool {
		unmatched := !glob.Applies(pattern, keys...) && glob.ServerOf(pattern, keys) == ""
		return unmatched || glob.Applies(pattern, publishTool)
	})
}

// isPublish reports whether tool, which may be nil, is the built-in tool.
func (a *Agent) isPublish(tool *offer) bool {
	return tool != nil && tool.name == publishTool && len(a.file.topics) > 0
}

// checkTopicFilter checks an entry of the file's publish list.
func checkTopicFilter(filter string, topics record.Topics) error {
	if strings.Contains(filter, "*") {
		return fmt.Errorf("%.80q: %s", filter, wildcardHint)
	}
	levels := strings.Split(filter, "/")
	for i, level := range levels {
		if level == "+" || level == "#" && i == len(levels)-1 {
			levels[i] = "x"
		}
	}
	if topics.CheckTopic(strings.Join(levels, "/")) == nil {
		return nil
	}
	return fmt.Errorf("%.80q is not a valid topic or filter, or is under the node's own topic root", filter)
}

// message converts the validated arguments of the built-in tool.
func (a *Agent) message(args string) (agent.Message, error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal([]byte(args), &fields); err != nil {
		return agent.Message{}, err
	}
	m := agent.Message{Payload: fields["payload"]}
	if err := json.Unmarshal(fields["topic"], &m.Topic); err != nil {
		return m, fmt.Errorf("topic: %w", err)
	}
	if v, _ := decode(m.Payload); v != nil {
		if text, ok := v.(string); ok {
			m.Payload = []byte(text)
		}
	}
	if err := a.topics.CheckTopic(m.Topic); err != nil {
		return m, fmt.Errorf("the topic %w", err)
	}
	if !ingress.Covers(a.file.topics, m.Topic) {
		return m, fmt.Errorf("the topic is not allowed; use %s", strings.Join(a.file.topics, ", "))
	}
	return m, nil
}
