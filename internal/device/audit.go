package device

import (
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"strings"
	"time"

	"postrider/agent"
	"postrider/internal/record"
)

// Audit returns the audit log's entry for an operator's input that begins or ends a lock. For any other input, the action
// is "". The entry describes a request, which the device's step may still refuse.
func Audit(in *agent.Input) (action, detail string) {
	if !in.Origin.Admin {
		return "", ""
	}

	switch in.Type {
	case TypeHold:
		var h struct {
			Duration json.RawMessage `json:"duration"`
			Until    time.Time       `json:"until"`
			Lock     bool            `json:"lock"`
		}
		_ = jsonv2.Unmarshal(in.Data, &h) // the step reports a mistake
		if !h.Lock {
			return "", ""
		}
		if !h.Until.IsZero() {
			return "lock", "until " + h.Until.UTC().Format(time.RFC3339)
		}
		return "lock", "for " + describeDuration(h.Duration)
	case TypeRelease:
		return "release", "ends the hold or lock of " + holderOf(in)
	case TypeUnlock:
		named := read[Unlock](in)
		if named.Until.IsZero() { // the end of a pause has the entry resume, and the step refuses anything else
			return "", ""
		}
		return "unlock", fmt.Sprintf("ends the lock of %s, which lasts until %s",
			record.Shorten(named.Holder, 200), named.Until.UTC().Format(time.RFC3339))
	}
	return "", ""
}

// describeDuration returns the duration of a hold, which is a text or a number of seconds.
func describeDuration(duration json.RawMessage) string {
	text := record.Shorten(string(duration), 80)
	if text == "" {
		return "no duration"
	}
	if duration.Kind() == '0' {
		return text + "s"
	}
	return strings.Trim(text, `"`)
}
