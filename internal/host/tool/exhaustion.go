package tool

import (
	"bytes"
	"encoding/json"

	"postrider/internal/retry"
)

// noteFailure tells the supervisor of a stdio server that a call has failed with this result.
func (c *session) noteFailure(result json.RawMessage) {
	if c.child == nil {
		return
	}

	var r struct {
		Meta map[string]any `json:"_meta"`
	}
	hasField := bytes.Contains(result, []byte("exhausted")) && json.Unmarshal(result, &r) == nil
	c.child.NoteFailure(hasField && r.Meta[metaExhausted] == true)
}

// retireIfExhausted ends the session of a process that has run out of descriptors or memory, and reports whether the
// session has ended for that reason. The calls in flight may finish.
func (c *session) retireIfExhausted() bool {
	if c.child == nil || retry.Closed(c.ended) {
		return c.exhausted.Load()
	}

	s := c.server
	reason := c.child.NeedsReplacing(s.throttle, s.title())
	if reason != "" {
		s.log.Warn("replacing a tool process", "pid", c.child.PID, "reason", reason)
		c.exhausted.Store(true)
		s.end(c, errRetired)
	}
	return reason != ""
}
