package llm

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
)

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

func (u *Usage) add(other Usage) {
	u.Turns += other.Turns
	u.InputTokens += other.InputTokens
	u.OutputTokens += other.OutputTokens
}

func (u Usage) tokens() int64 { return u.InputTokens + u.OutputTokens }

// bytesPerToken is the usual ratio for English text and JSON.
const bytesPerToken = 4

func estimateTokens(bytes int) int64 { return int64(bytes/bytesPerToken + 1) }

// parseUsage reads the usage member of a reply. A count that is missing or implausible is 0.
func parseUsage(o object) Usage {
	u := Usage{
		InputTokens:  cmp.Or(positiveInt(o["prompt_tokens"]), positiveInt(o["input_tokens"])),
		OutputTokens: cmp.Or(positiveInt(o["completion_tokens"]), positiveInt(o["output_tokens"])),
	}
	if u.InputTokens > 0 { // some servers count reasoning only in the total
		u.OutputTokens = max(u.OutputTokens, positiveInt(o["total_tokens"])-u.InputTokens)
	}
	return u
}

// positiveInt reads a number or a numeric string, or returns 0. The upper limit keeps a run's sums from overflowing.
func positiveInt(v any) int64 {
	if n, err := strconv.ParseFloat(fmt.Sprint(v), 64); err == nil && n > 0 && n <= 1e9 {
		return int64(math.Ceil(n))
	}
	return 0
}
