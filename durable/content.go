package durable

import (
	"encoding/json"
	"errors"
	"reflect"
	"slices"

	"postrider/agent"
	"postrider/durable/internal/value"
	"postrider/internal/rawjson"
	"postrider/internal/record/ingress"
)

// content is the data of an input, with what is needed to read it.
type content struct {
	Data json.RawMessage `json:"data,omitempty"`
	Form bool            `json:"form,omitempty"`

	// These are set if the data is the payload of a plain MQTT message. Encoding is json, text or base64. Text is a JSON
	// payload with the bytes around it, if there are any.
	Topic    string `json:"topic,omitempty"`
	Encoding string `json:"encoding,omitempty"`
	Text     string `json:"text,omitempty"`

	// ExactNames marks an entry whose data has names that differ only in case. In an entry without it, the last of them counts.
	ExactNames bool `json:"exact_names,omitempty"`

	// waived has the rules that do not apply to the data.
	waived value.Rules

	// wereIgnored is for value.Rules.DecodeIgnoring. It is nil unless a journal has the data.
	wereIgnored func(digest uint32) bool

	// decoded is where replays share the value of a result, as a *T, if no code can change that. It is nil for other data.
	decoded *any
}

// prepare makes the reading of an entry's data follow the record. Unless isChecked is set, the data may be from a release that
// has accepted a padded array or a rounded number.
func (c *replayCursor) prepare(e *entry, isChecked bool) {
	e.waived = 0
	if !e.ExactNames {
		e.waived |= value.ExactNames
	}
	if !isChecked {
		e.waived |= value.Whole
	}

	isReplayedResult := !isChecked && e.Kind == kindResult
	if isReplayedResult && e.decoded == nil {
		e.decoded = new(any)
	}

	e.wereIgnored = func(digest uint32) bool {
		isKnown := slices.Contains(c.entry.Ignored, digest)
		if c.live && !isKnown {
			c.entry.Ignored = append(c.entry.Ignored, digest)
		}
		return isKnown
	}
}

// message is the data of an input that has a plain MQTT message.
type message struct {
	Topic              string
	JSON, Text, Base64 json.RawMessage
	Retained           bool

	// Filters lists the topic filters for which a retained message is meant. nil means all.
	Filters []string

	// Waits has the IDs of the operations that wait for the message.
	Waits []string
}

// messageOf returns nil unless the input has a plain message.
func messageOf(in *agent.Input) *message {
	if !ingress.IsPlain(in.Type, in.Source) {
		return nil
	}

	var m message
	if err := json.Unmarshal(in.Data, &m); err != nil {
		return nil
	}
	if m.Topic == "" {
		return nil
	}
	return &m
}

// contentOf returns the content of an input. m is the result of messageOf.
func contentOf(in *agent.Input, m *message) content {
	switch {
	case m == nil:
	case m.JSON != nil:
		text := string(ingress.JSONPayload(in.Data))
		_ = json.Unmarshal(m.Text, &text) // it exists only for padded JSON
		if text == string(m.JSON) {
			text = ""
		}
		return content{Data: m.JSON, Topic: m.Topic, Encoding: "json", Text: text}
	case m.Text != nil:
		return content{Data: m.Text, Topic: m.Topic, Encoding: "text"}
	case m.Base64 != nil:
		return content{Data: m.Base64, Topic: m.Topic, Encoding: "base64"}
	}
	return content{Data: rawjson.TrimSpace(in.Data), Form: in.Form}
}

// payload returns the bytes of a message.
func (c content) payload() (payload []byte) {
	switch {
	case c.Encoding == "base64":
		_ = json.Unmarshal(c.Data, &payload) // the node has encoded it
		return payload
	case c.Encoding == "text":
		_ = json.Unmarshal(c.Data, &c.Text) // the node has encoded it
	case c.Text == "":
		return c.Data
	}
	return []byte(c.Text)
}

// decode converts the content. isNew is false for a value that the app has already accepted or has built itself, because
// its type may have gained a field since.
func decode[T any](c content, isNew bool) (v T, err error) {
	if _, ignored := any(v).(struct{}); ignored {
		return v, nil
	}
	if c.Encoding != "" && value.SetPayload(c.payload(), &v) {
		return v, nil
	}

	data := c.Data
	switch {
	case c.Encoding == "base64":
		return v, errors.New("the payload is binary")
	case c.Encoding != "":
		if converted := value.FromText(string(c.payload()), reflect.TypeFor[T]()); converted != nil {
			data = converted
		}
	case len(data) == 0:
		data = []byte("null")
	case c.Form:
		data = value.FromForm(data, reflect.TypeFor[T]())
	}

	rules := value.Whole | value.ExactNames
	if isNew {
		rules |= value.Required
	}
	err = (rules &^ c.waived).DecodeIgnoring(data, &v, c.wereIgnored)
	return v, err
}

// decodeOnce is decode for data that an earlier replay may have decoded.
func decodeOnce[T any](c content, isNew bool) (T, error) {
	if c.decoded == nil {
		return decode[T](c, isNew)
	}
	if known, ok := (*c.decoded).(*T); ok {
		return *known, nil
	}

	v, err := decode[T](c, isNew)
	if err == nil && value.IsImmutable(reflect.TypeFor[T]()) {
		*c.decoded = &v
	}
	return v, err
}

// acceptor decodes the content that may end an operation. It stores the value if that is valid and matches.
type acceptor func(c content, isNew bool) (taken bool, err error)

// into returns an acceptor that stores the value in to. match may be nil.
func into[T any](to *T, match func(T) bool) acceptor {
	return func(c content, isNew bool) (bool, error) {
		v, err := decodeOnce[T](c, isNew)
		if err != nil {
			return false, err
		}
		if match != nil && !match(v) {
			return false, nil
		}

		*to = v
		return true, nil
	}
}
