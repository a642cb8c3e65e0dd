package llm

import "encoding/json"

// Usage is what a run's lineage has consumed. Tokens are estimated for replies that report none.
type Usage struct {
	Turns        int64 `json:"turns"`
	InputTokens  int64 `json:"input_tokens"`
	OutputTokens int64 `json:"output_tokens"`
}

// UsageOf returns the usage recorded in a run's state. It returns false if the state is not that of an LLM agent.
func UsageOf(state []byte) (Usage, bool) {
	var s struct {
		Version int    `json:"llm"`
		Usage   *Usage `json:"usage"`
	}
	if json.Unmarshal(state, &s) != nil || s.Version < 1 || s.Usage == nil {
		return Usage{}, false
	}
	return *s.Usage, true
}
