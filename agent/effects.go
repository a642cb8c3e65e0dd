package agent

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"time"

	"postrider/internal/units"
)

// DecodeEffects parses the JSON object that an agent returns for a step.
//
// Parsing is strict, because ignoring a misspelled field would silently lose an effect. Unknown fields, duplicate fields
// and wrong types are errors that name the field's path. Trailing data is an error too. A field that is null counts as
// absent, except for state and data, where null is a value.
//
// The State and Data fields keep the sender's bytes and share memory with b. The executor, not DecodeEffects, validates
// names, sizes and counts.
func DecodeEffects(b []byte) (Effects, error) {
	var e Effects
	if _, err := document(b, e.fields()); err != nil {
		return Effects{}, fmt.Errorf("effects: %w", err)
	}
	return e, nil
}

func (e *Effects) fields() fields {
	return fields{
		"state":        rawJSON(&e.State),
		"events":       list(&e.Events, decodeEvent),
		"commands":     list(&e.Commands, decodeCommand),
		"messages":     list(&e.Messages, decodeMessage),
		"calls":        list(&e.Calls, decodeCall),
		"pause":        text(&e.Pause),
		"cancel":       list(&e.Cancel, decodeString),
		"cancel_calls": list(&e.CancelCalls, decodeString),
		"cancellable":  boolean(&e.Cancellable),
		"usage":        e.Usage.decode,

		"cancel_unapproved": list(&e.CancelUnapproved, decodeString),
		"cancel_unstarted":  list(&e.CancelUnstarted, decodeString),
		"withdraw": func(path string, raw json.RawMessage) error {
			s, err := decodeString(path, raw)
			if err != nil {
				return err
			}
			switch e.Withdraw = Withdraw(s); e.Withdraw {
			case "", WithdrawUnstarted, WithdrawUnapproved:
				return nil
			}
			return fmt.Errorf("%s: want unstarted or unapproved, not %s", path, quote(s))
		},
		"next": func(path string, raw json.RawMessage) error {
			s, err := decodeString(path, raw)
			if err != nil {
				return err
			}
			switch e.Next = Next(s); e.Next {
			case Wait, Continue, Done, Fail:
				return nil
			}
			return fmt.Errorf("%s: want wait, continue, done or fail, not %s", path, quote(s))
		},
	}
}

func (u *Usage) decode(path string, raw json.RawMessage) error {
	_, err := object(path, raw, fields{
		"turns":         count(&u.Turns),
		"input_tokens":  count(&u.InputTokens),
		"output_tokens": count(&u.OutputTokens),
	})
	return err
}

func decodeEvent(path string, raw json.RawMessage) (e Event, err error) {
	_, err = object(path, raw, fields{
		"type":    text(&e.Type),
		"data":    rawJSON(&e.Data),
		"subject": text(&e.Subject),
	})
	return e, err
}

func decodeCommand(path string, raw json.RawMessage) (c Command, err error) {
	seen, err := object(path, raw, fields{
		"agent":      text(&c.Agent),
		"run":        text(&c.Run),
		"type":       text(&c.Type),
		"id":         text(&c.ID),
		"data":       rawJSON(&c.Data),
		"in":         duration(&c.In, 0),
		"at":         timestamp(&c.At),
		"expires_in": duration(&c.ExpiresIn, 1),
		"reply_to":   text(&c.ReplyTo),
		"types":      rawObject(&c.Types),
		"topic":      text(&c.Topic),
	})
	if err == nil && seen["in"] && seen["at"] {
		err = fmt.Errorf("%s: in and at are mutually exclusive", path)
	}

	switch { // a command with a topic is always a timer
	case c.Topic == "" || seen["at"]:
	case seen["in"]:
		c.In = max(c.In, time.Microsecond)
	default:
		c.At = units.Never()
	}
	return c, err
}

func decodeMessage(path string, raw json.RawMessage) (m Message, err error) {
	var data json.RawMessage
	var plain, encoded string
	seen, err := object(path, raw, fields{
		"topic":      text(&m.Topic),
		"data":       rawJSON(&data),
		"text":       text(&plain),
		"base64":     text(&encoded),
		"retain":     boolean(&m.Retain),
		"uplink":     boolean(&m.Uplink),
		"expires_in": duration(&m.ExpiresIn, 1),
	})
	if err != nil {
		return m, err
	}

	if isNull(data) && (seen["text"] || seen["base64"]) {
		delete(seen, "data") // null is the payload only if there is no other
	}

	switch [3]bool{seen["data"], seen["text"], seen["base64"]} {
	case [3]bool{true, false, false}:
		m.Payload = data
	case [3]bool{false, true, false}:
		m.Payload = []byte(plain)
	case [3]bool{false, false, true}:
		if m.Payload, err = base64.StdEncoding.Strict().DecodeString(encoded); err != nil {
			err = fmt.Errorf("%s.base64: %w", path, err)
		}
	default:
		err = fmt.Errorf("%s: needs exactly one of data, text, base64", path)
	}
	return m, err
}
