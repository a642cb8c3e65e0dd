package agenthost

import (
	"cmp"
	"encoding/json"
	"strings"
	"time"

	"postrider/agent"
	"postrider/internal/errcode"
	"postrider/internal/rawjson"
	"postrider/internal/record/ingress"
)

// features lists the additions to the reply that this node accepts. An older node rejects them as unknown, so an agent
// that must work on both needs the list.
const features = `["batches","cancel_calls","cancel_unapproved","cancel_unstarted","cancellable","check_warning","confirmed",` +
	`"detail","exhausted","mismatch","parallel","pause","reply_to","revisions","topics","types","unattended",` +
	`"usage","withdraw"]`

// appendFrame appends the request for one step as a single line. It builds the JSON by hand around the state and the
// data, because json.Marshal would change their bytes: it rewrites escapes, and would rewrite numbers if they were ever
// decoded. With payloads, a plain MQTT message that is JSON also has its exact text.
func appendFrame(b []byte, s agent.Step, payloads bool) []byte {
	b = appendString(append(b, `{"id":`...), s.ID())
	b = appendString(append(b, `,"tenant":`...), s.Tenant)
	b = appendString(append(b, `,"run":`...), s.Run)
	b = appendString(append(b, `,"branch":`...), s.Branch)
	b = appendString(append(b, `,"agent":`...), s.Agent)
	b = rawjson.AppendNumber(b, `,"step":`, s.Number)
	b = rawjson.AppendNumber(b, `,"attempt":`, s.Attempt)
	b = appendTime(append(b, `,"now":`...), s.Now)
	b = appendTime(append(b, `,"deadline":`...), s.Deadline)
	b = rawjson.AppendNonzero(b, `,"late_ms":`, max(s.Late.Milliseconds(), 0))
	b = append(b, `,"features":`+features...) // not last, because shell agents match the end of the line
	if s.OriginalName != "" {
		b = appendString(append(b, `,"original_name":`...), s.OriginalName)
	}
	if s.Unattended {
		b = append(b, `,"unattended":true`...)
	}
	if s.LastError != "" {
		b = appendString(append(b, `,"last_error_code":`...), cmp.Or(s.LastErrorCode, errcode.OtherFailure))
	}
	b = appendRaw(append(b, `,"state":`...), s.State)
	b = appendInput(append(b, `,"input":`...), s.Input, payloads)

	if s.Cancelled {
		b = append(b, `,"cancelled":true`...)
	}
	if s.LastError != "" {
		b = appendString(append(b, `,"last_error":`...), s.LastError)
	}
	if s.Replay != "" {
		b = appendString(append(b, `,"replay":`...), string(s.Replay))
	}
	if len(s.Pending) > 0 {
		b = append(b, `,"pending":[`...)
		for i := range s.Pending {
			b = append(appendInput(b, &s.Pending[i], payloads), ',')
		}
		b[len(b)-1] = ']'
	}
	return append(b, '}', '\n')
}

func appendInput(b []byte, in *agent.Input, payloads bool) []byte {
	if in == nil {
		return append(b, "null"...)
	}

	b = appendString(append(b, `{"id":`...), in.ID)
	b = appendString(append(b, `,"type":`...), in.Type)
	b = appendRaw(append(b, `,"data":`...), in.Data)
	b = appendTime(append(b, `,"at":`...), in.At)
	b = appendString(append(b, `,"source":`...), in.Source)

	if payloads && ingress.IsPlain(in.Type, in.Source) {
		b = rawjson.AppendOptional(b, `,"payload":`, string(ingress.JSONPayload(in.Data)))
	}
	if in.Form {
		b = append(b, `,"form":true`...)
	}
	if len(in.Types) > 0 {
		b = appendRaw(append(b, `,"types":`...), in.Types)
	}

	if in.Subject != "" {
		b = appendString(append(b, `,"subject":`...), in.Subject)
	}
	if in.Time != "" {
		b = appendString(append(b, `,"time":`...), in.Time)
	}
	if len(in.Extensions) > 0 {
		b = appendRaw(append(b, `,"extensions":`...), in.Extensions)
	}

	if from := in.From; from != nil {
		b = appendString(append(b, `,"from":{"node":`...), from.Node)
		b = appendString(append(b, `,"agent":`...), from.Agent)
		b = appendString(append(b, `,"run":`...), from.Run)
		b = append(appendString(append(b, `,"id":`...), from.ID), '}')
	}
	if in.ReplyTo != "" {
		b = appendString(append(b, `,"reply_to":`...), in.ReplyTo)
	}
	return append(b, '}')
}

// appendString also escapes <, >, &, U+2028 and U+2029, unlike rawjson.AppendString. Some line readers split at the
// last two.
func appendString(b []byte, s string) []byte {
	if !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' || r == '<' || r == '>' || r == '&' }) {
		return rawjson.AppendString(b, s) // the same result, without reflection
	}

	q, _ := json.Marshal(s) // a string always marshals; invalid UTF-8 was rejected when the input was accepted
	return append(b, q...)
}

func appendTime(b []byte, t time.Time) []byte {
	return t.UTC().AppendFormat(b, `"2006-01-02T15:04:05.000000Z"`)
}

// appendRaw appends raw unchanged, except for line breaks, which would end the frame.
func appendRaw(b []byte, raw json.RawMessage) []byte {
	if len(raw) == 0 {
		return append(b, "null"...)
	}

	b = append(b, raw...)
	rawjson.JoinLines(b[len(b)-len(raw):])
	return b
}
