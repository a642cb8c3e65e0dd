package ingress

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"unicode/utf8"

	"postrider/internal/rawjson"
	"postrider/internal/record"
)

// Posted converts the CloudEvents of an HTTP request to inputs, exactly as Ingress converts those of MQTT messages. An
// invalid event is an error instead of a dead letter, because the sender can be told. The inputs have no tenant.
type Posted struct {
	Agent         string // without @NODE
	Run, ID, Type string // optional; they replace the event's torun, inputid and type
}

// Structured converts an event in the JSON format. The input's Data may be a subslice of b.
func (p Posted) Structured(b []byte) (Inbound, error) {
	if b = TrimPadding(b); bytes.HasPrefix(rawjson.TrimSpace(b), []byte("[")) {
		return Inbound{}, errors.New("not a CloudEvent: not a JSON object; " +
			"a batch is one array, sent as application/cloudevents-batch+json")
	}

	e, err := parseExternalEvent(b)
	if err != nil {
		return Inbound{}, fmt.Errorf("not a CloudEvent: %w", err)
	}
	return p.input(e)
}

// Binary converts an event whose attributes, including datacontenttype, arrived separately from its data.
func (p Posted) Binary(attributes map[string]string, body []byte) (Inbound, error) {
	object := []byte{'{'}
	for i, name := range slices.Sorted(maps.Keys(attributes)) {
		switch {
		case name == "data" || name == "data_base64":
			return Inbound{}, fmt.Errorf("%s is not an attribute; the body is the data", name)
		case !utf8.ValidString(attributes[name]):
			return Inbound{}, fmt.Errorf("attribute %.40q is not UTF-8", name)
		case i > 0:
			object = append(object, ',')
		}
		object = rawjson.AppendField(rawjson.AppendString(object, name), ":", attributes[name])
	}

	e, err := parseExternalEvent(append(object, '}'))
	if err == nil {
		e.data, err = bodyData(attributes["datacontenttype"], body)
	}
	if err != nil {
		return Inbound{}, err
	}
	return p.input(e)
}

func (p Posted) input(e *externalEvent) (_ Inbound, err error) {
	agent, err := e.name(record.AttrToagent)
	switch {
	case err != nil:
		return Inbound{}, err
	case agent != "" && agent != p.Agent:
		return Inbound{}, fmt.Errorf("toagent %q does not match the path's agent %.64q", agent, p.Agent)
	case e.attributes.omitted > 0:
		return Inbound{}, fmt.Errorf(
			"subject, time and extensions must have at most %d bytes together, and nest at most %d levels deep",
			MaxAttributes, maxExtensionDepth)
	}

	to := Inbound{Agent: p.Agent, Run: p.Run}
	if to.Run == "" {
		run, err := e.name(record.AttrTorun)
		if err != nil {
			return Inbound{}, err
		}
		if run != "" {
			to.nameRun(run)
		}
	}

	e.override(record.AttrInputid, p.ID)
	e.override(record.AttrType, p.Type)
	return e.input(to)
}

// override replaces the value of an attribute, unless value is empty.
func (e *externalEvent) override(a record.Attr, value string) {
	if value != "" {
		e.present |= 1 << a
		e.text[a] = []byte(value)
	}
}

// ErrBatchTooLong means that a batch has more events than allowed.
var ErrBatchTooLong = errors.New("the batch has too many events")

// SplitBatch returns the elements of a JSON array as subslices of b, or ErrBatchTooLong if there are more than limit.
func SplitBatch(b []byte, limit int) (events [][]byte, err error) {
	b = TrimPadding(b)
	i := rawjson.SkipSpace(b, 0)
	if i >= len(b) || b[i] != '[' {
		return nil, errors.New("a batch must be a JSON array")
	}

	for i = rawjson.SkipSpace(b, i+1); i >= len(b) || b[i] != ']'; {
		if len(events) > 0 {
			if i >= len(b) || b[i] != ',' {
				return nil, fmt.Errorf("after index %d: %w", len(events)-1, rawjson.Unexpected(b, i))
			}
			i++
		}

		end, err := rawjson.SkipValue(b, i)
		if err != nil {
			return nil, fmt.Errorf("at index %d: %w", len(events), err)
		}
		if len(events) == limit {
			return nil, ErrBatchTooLong
		}
		events, i = append(events, b[i:end:end]), rawjson.SkipSpace(b, end)
	}

	if i = rawjson.SkipSpace(b, i+1); i < len(b) {
		return nil, fmt.Errorf("trailing data after the JSON array: %w", rawjson.Unexpected(b, i))
	}

	return events, nil
}
