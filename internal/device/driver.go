package device

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"postrider/agent"
	"postrider/internal/record"
)

const (
	maxValue = 1024 // characters
	padding  = " \t\r\n\x00\ufeff"
)

var literal = regexp.MustCompile(`^(true|false|-?(0|[1-9][0-9]{0,14})(\.[0-9]+)?)$`)

// Value is a string, a json.Number or a bool. nil stands for no value. A number keeps its spelling, because a device may
// accept 22.0 but not 22.
type Value = any

// ValueOf returns the value that v has as JSON. what names it in an error.
func ValueOf(what string, v any) (Value, error) {
	var value Value
	encoded, err := json.Marshal(v)
	if err == nil && decodeJSON(encoded, &value) == nil {
		switch value := value.(type) {
		case bool:
			return value, nil
		case json.Number:
			if number, err := value.Float64(); err == nil && math.Abs(number) < 1<<53 {
				return value, nil
			}
		case string:
			if value != "" && utf8.RuneCountInString(value) <= maxValue {
				return value, nil
			}
		}
	}
	return nil, fmt.Errorf("%s must be a number below 2^53, a boolean or 1 to %d characters, not %.80s",
		what, maxValue, cmp.Or(string(encoded), fmt.Sprint(v)))
}

// As converts a value to the type that an app has declared. A payload does not tell the number 1 from the text 1.
func As[V any](value Value) (typed V, err error) {
	for _, form := range []any{parse(value), wordOf(value)} {
		if json.Unmarshal(jsonOf(form), &typed) == nil {
			return typed, nil
		}
	}
	return typed, fmt.Errorf("%.80s is not a value of the type %T", wordOf(value), typed)
}

// same compares values as payloads.
func same(a, b Value) bool { return a == b || parse(a) == parse(b) }

// distance returns how far two numbers are apart, without the error of binary fractions. For other values, it is infinite.
func distance(a, b Value) float64 {
	x, isNumber := parse(a).(float64)
	y, isOtherNumber := parse(b).(float64)
	if !isNumber || !isOtherNumber {
		return math.Inf(1)
	}
	return math.Round(math.Abs(x-y)*1e9) / 1e9
}

// parse returns a float64 for each spelling of a number.
func parse(value Value) any {
	if number, isNumber := value.(json.Number); isNumber {
		parsed, _ := number.Float64() // ValueOf has checked its range
		return parsed
	}

	text, isText := value.(string)
	if !isText || !literal.MatchString(text) {
		return value
	}
	if number, err := strconv.ParseFloat(text, 64); err == nil {
		return number
	}
	return text == "true"
}

func wordOf(value Value) string {
	if text, isText := value.(string); isText {
		return text
	}
	return string(jsonOf(value))
}

// TopicOf returns a device's topic.
func TopicOf(template, device string) string { return strings.ReplaceAll(template, "{}", device) }

// Driver says how devices are commanded, and how their reports are read.
type Driver struct {
	Command, Tool string // a topic or a tool
	Report, Field string
	AutoOff       bool // a command carries the seconds that are left

	// Words translates reported values, unless there is Reads.
	Words []Word

	// Accepts checks the value of a hold. It is optional.
	Accepts func(Value) error

	// Reads and Payload run the app's code, and must return when their context ends, or when that code has run for
	// FunctionTimeout. Both are optional on a topic. Reads returns nil to ignore the report. With a tool, Payload returns its
	// argument.
	Reads   func(ctx context.Context, device string, report json.RawMessage) (any, error)
	Payload func(ctx context.Context, device string, v Value, seconds int) ([]byte, error)
}

// Word is a reported value and its meaning, which is nil if the report is ignored.
type Word struct{ Reported, Meaning Value }

func (d *Driver) check(names []string) error {
	switch {
	case (d.Command == "") == (d.Tool == ""):
		return errors.New("set either Command, which is a topic such as valves/{}/set, or Tool")
	case d.Command != "" && d.Report == "":
		return errors.New("a command on a topic needs Report, the topic on which the device confirms it")
	}

	reports := map[string]bool{}
	for _, name := range names {
		reports[TopicOf(d.Report, name)] = true
	}
	for _, name := range names {
		if err := cmp.Or(checkTopic("Report", d.Report, name, names), checkTopic("Command", d.Command, name, names)); err != nil {
			return err
		}
		if topic := TopicOf(d.Command, name); topic != "" && reports[topic] {
			return fmt.Errorf("both Command and Report are %s, so a command would confirm itself", topic)
		}
	}
	return nil
}

func checkTopic(option, template, name string, names []string) error {
	isFixed := template != "" && !strings.Contains(template, "{}")
	if isFixed && len(names) > 1 {
		return fmt.Errorf("the option %s needs {} in place of the device's name, as in valves/{}/state", option)
	}

	topic := TopicOf(template, name)
	hasReservedCharacter := strings.HasPrefix(topic, "$") || strings.ContainsAny(topic, "+#{}")
	if hasReservedCharacter || record.CheckText(topic) != nil {
		return fmt.Errorf("the option %s gives the invalid topic %q; write {} for the device's name", option, topic)
	}
	return nil
}

// encode returns the payload of a command, or the argument of the tool.
func (d *Driver) encode(ctx context.Context, device string, value Value, seconds int) ([]byte, error) {
	switch {
	case d.Payload != nil:
		return d.Payload(ctx, device, value, seconds)
	case d.Field != "":
		return jsonOf(map[string]Value{d.Field: value}), nil
	}
	return []byte(wordOf(value)), nil
}

// decode returns the value that a plain MQTT message reports, if it has one. reads calls d.Reads.
func (d *Driver) decode(m message, reads func(report []byte) (any, error)) (Value, error) {
	if m.Base64 != nil {
		return nil, refusal("the report is binary", "")
	}
	report := m.JSON
	if report == nil {
		report = jsonOf(strings.Trim(m.Text, padding))
	}

	if d.Field != "" && string(report) != `""` {
		var members map[string]json.RawMessage
		if json.Unmarshal(report, &members) != nil || members == nil {
			return nil, refusal("the report is not a JSON object, so it has no field "+d.Field, "")
		}
		report = members[d.Field]
	}
	if report == nil || string(report) == "null" || string(report) == `""` {
		return nil, nil
	}

	var meaning any = report
	if d.Reads != nil {
		var err error
		if meaning, err = reads(report); err != nil {
			return nil, refusal("the function that reads reports has failed", explainFailure(err))
		}
		if meaning == nil {
			return nil, nil
		}
	}

	value, err := ValueOf("a reported value", meaning)
	if err != nil {
		return nil, refusal("the report has no usable value", err.Error()+"; set field or reads")
	}
	if i := slices.IndexFunc(d.Words, func(w Word) bool { return same(w.Reported, value) }); i >= 0 {
		return d.Words[i].Meaning, nil
	}
	return value, nil
}

// explainFailure returns the text and the traceback of a function's error, which must not be published.
func explainFailure(err error) string {
	if reported, ok := errors.AsType[*agent.Error](err); ok {
		return strings.TrimSpace(reported.Message + "\n" + reported.Detail)
	}
	return err.Error()
}

// message is the data of a plain MQTT message.
type message struct {
	JSON, Base64 json.RawMessage
	Text         string
	Retained     bool
}
