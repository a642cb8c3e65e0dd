package ingress

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"postrider/internal/rawjson"
	"postrider/internal/record"
)

// Limits of the subject, time and extensions of one input.
const (
	MaxAttributes = 64 << 10 // bytes of their names and values as JSON
	// CloudEvents allows no nesting at all, and many JSON parsers fail long before rawjson.MaxDepth.
	maxExtensionDepth = 32
)

// MaxTypes is the limit of a command's types in bytes. They fit into a request beside the largest state and data.
const MaxTypes = 4 << 20

// omittedExtension is the extension that tells an agent how many attributes were left out because they exceed the
// limits.
const omittedExtension = "omittedattributes"

// Attributes are the optional properties of an input: those of a CloudEvent besides the type and the source, or those of
// a run's command. They are stored and handed over as the text of a JSON object with these fields, which is empty if the
// input has none. Every node passes that text on unchanged, including the fields that it does not know.
type Attributes struct {
	Subject string `json:"subject"`
	Time    string `json:"time"` // as the sender wrote it
	// Extensions is a JSON object with the sender's values, byte for byte; nil if there are none.
	Extensions json.RawMessage `json:"extensions"`

	Form bool `json:"form,omitempty"` // the data is the object of an HTTP form's fields

	From    *Sender `json:"from,omitempty"`
	ReplyTo string  `json:"reply_to,omitempty"`
	// Types counts toward MaxAttributes only between nodes.
	Types json.RawMessage `json:"types,omitempty"`

	// RestoreMark is not for the agent. It marks the command of a step that a restored node may have taken before.
	RestoreMark int64 `json:"replay_us,omitempty"`
	// Unattended is not for the agent either. It marks a question that no operator will requeue.
	Unattended bool `json:"unattended,omitempty"`
}

// Sender identifies a command and the run that sent it. It converts to agent.Sender.
type Sender struct {
	Node  string `json:"node"`
	Agent string `json:"agent"`
	Run   string `json:"run"`
	ID    string `json:"id"`
}

// CommandAttributes returns the stored form of the Attributes of a run's command. It leaves out restoreMark unless that is
// positive.
func CommandAttributes(from Sender, replyTo string, restoreMark int64) string {
	b := rawjson.AppendField(make([]byte, 0, 192), `{"from":{"node":`, from.Node)
	b = rawjson.AppendField(b, `,"agent":`, from.Agent)
	b = rawjson.AppendField(b, `,"run":`, from.Run)
	b = append(rawjson.AppendField(b, `,"id":`, from.ID), '}')

	b = rawjson.AppendOptional(b, `,"reply_to":`, replyTo)
	if restoreMark > 0 {
		b = rawjson.AppendNumber(b, `,"replay_us":`, restoreMark)
	}
	return string(append(b, '}'))
}

// MarkAttributes returns the stored form of Attributes that have only a restore mark.
func MarkAttributes(restoreMark int64) string {
	return string(rawjson.AppendNumber(nil, `{"replay_us":`, restoreMark)) + "}"
}

// WithUnattended sets Attributes.Unattended in a result of CommandAttributes.
func WithUnattended(attributes string) string {
	return attributes[:len(attributes)-1] + `,"unattended":true}`
}

const typesMember = `,"types":`

// WithTypes sets Attributes.Types, which must be valid JSON, in a result of CommandAttributes. It replaces the characters
// that no attribute of a CloudEvent may contain.
func WithTypes(attributes string, types []byte) string {
	b := append([]byte(attributes[:len(attributes)-1]), typesMember...)
	for _, c := range string(rawjson.TrimSpace(types)) {
		switch {
		case c < ' ': // white space between tokens
		case record.IsControl(c), record.IsNonCharacter(c):
			for _, unit := range utf16.AppendRune(nil, c) {
				b = fmt.Appendf(b, `\u%04x`, unit)
			}
		default:
			b = utf8.AppendRune(b, c)
		}
	}
	return string(append(b, '}'))
}

// FitTypes returns the attributes for another node. It leaves out Attributes.Types if they add more than room bytes to the
// message, or if an older node would reject them as too large.
func FitTypes(attributes string, room int) string {
	if !strings.Contains(attributes, typesMember) {
		return attributes
	}

	a, _ := ParseAttributes(attributes)
	member := typesMember + string(a.Types)
	if a.Types == nil || len(attributes) <= MaxAttributes && len(rawjson.AppendText(nil, member)) <= room {
		return attributes
	}
	return strings.Replace(attributes, member, "", 1)
}

// ParseAttributes parses and validates the stored form of Attributes. The error text is meant to follow a noun.
func ParseAttributes(s string) (a Attributes, err error) {
	const framing = 128 // bytes for the enclosing objects and omittedExtension
	switch {
	case s == "":
		return a, nil
	case !utf8.ValidString(s):
		return a, errors.New("are not UTF-8")
	}

	switch err := json.Unmarshal([]byte(s), &a); {
	case len(s)-min(len(a.Types), MaxTypes) > MaxAttributes+framing:
		return Attributes{}, fmt.Errorf("have %d bytes; at most %d are allowed", len(s), MaxAttributes)
	case err != nil:
		return Attributes{}, fmt.Errorf("are malformed: %w", err)
	case a.Extensions != nil && a.Extensions[0] != '{':
		return Attributes{}, errors.New("are malformed: extensions is not an object")
	case a.Types != nil && a.Types[0] != '{':
		return Attributes{}, errors.New("are malformed: types is not an object")
	}
	return a, nil
}

// attributeWriter builds the stored form of Attributes. It leaves out and counts each attribute that exceeds the
// limits, so that the rest of the event can still be delivered.
type attributeWriter struct {
	fields, extensions []byte // object members, each preceded by a comma
	omitted            int
}

// addText adds the subject or the time. A value that is not a valid string, such as a Unix time, is kept as its JSON
// text.
func (w *attributeWriter) addText(name string, value []byte) {
	text, _, err := rawjson.StringAt(value, 0)
	if err != nil {
		text = value
	}
	if len(text) == 0 {
		return
	}

	if member := rawjson.AppendField(nil, `,"`+name+`":`, string(text)); w.admit(len(member)) {
		w.fields = append(w.fields, member...)
	}
}

// addExtension adds an extension. Both arguments are JSON.
func (w *attributeWriter) addExtension(name, value []byte) {
	if nested := value[0] == '{' || value[0] == '['; nested && len(value) <= MaxAttributes &&
		rawjson.Depth(value) > maxExtensionDepth {
		w.omitted++
	} else if w.admit(len(name) + len(value) + len(",:")) {
		w.extensions = append(append(append(append(w.extensions, ','), name...), ':'), value...)
	}
}

// admit reports whether a member of the given size fits, and counts it as omitted otherwise.
func (w *attributeWriter) admit(size int) bool {
	fits := len(w.fields)+len(w.extensions)+size <= MaxAttributes
	if !fits {
		w.omitted++
	}
	return fits
}

func (w *attributeWriter) String() string {
	members, extensions := string(w.fields), string(w.extensions)
	if w.omitted > 0 {
		extensions += fmt.Sprintf(`,%q:%d`, omittedExtension, w.omitted)
	}
	if extensions != "" {
		members += `,"extensions":{` + extensions[1:] + "}"
	}

	if members == "" {
		return ""
	}
	return "{" + members[1:] + "}"
}
