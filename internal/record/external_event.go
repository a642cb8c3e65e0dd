package record

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// externalEvent is the top level of a JSON object from any publisher. Attributes that inputs do not use may have any
// value.
type externalEvent struct {
	present uint32        // bit set of the attributes that appear and are not null
	seen    uint32        // bit set of the attributes that appear, including null ones
	text    [aData][]byte // values of the attributes that must be strings
	data    []byte
	err     error // the first violation of the CloudEvents format
}

func (e *externalEvent) has(a attr) bool { return e.present&(1<<a) != 0 }

func (e *externalEvent) fail(format string, args ...any) {
	if e.err == nil {
		e.err = fmt.Errorf(format, args...)
	}
}

// scan reads the attributes of the JSON object in b. It returns an error only if b is not a JSON object, or if a value
// nests deeper than maxDepth. Other problems are recorded in e.err.
func (e *externalEvent) scan(b []byte) error {
	i := skipSpace(b, 0)
	if i >= len(b) || b[i] != '{' {
		return errors.New("not a JSON object")
	}
	i = skipSpace(b, i+1)
	for first := true; !first || i >= len(b) || b[i] != '}'; first = false {
		end, escaped, err := skipString(b, i)
		if err != nil {
			return err
		}
		name := b[i+1 : end-1]
		if escaped {
			if name, err = unescape(name); err != nil {
				e.fail("attribute name: %w", err)
			}
		}
		if i, err = skipColon(b, end); err != nil {
			return err
		}
		i = skipSpace(b, i)
		if end, err = skipValue(b, i); err != nil {
			return err
		}
		if a, known := attrOf(name); known {
			e.setAttribute(a, b[i:end:end])
		}
		i = skipSpace(b, end)
		if i >= len(b) {
			return errTruncated
		}
		if b[i] == '}' {
			break
		}
		if b[i] != ',' {
			return unexpected(b, i)
		}
		i = skipSpace(b, i+1)
	}
	if i = skipSpace(b, i+1); i < len(b) {
		return fmt.Errorf("trailing data after the JSON object: %w", unexpected(b, i))
	}
	return nil
}

func (e *externalEvent) setAttribute(a attr, value []byte) {
	if e.seen&(1<<a) != 0 {
		e.fail("attribute %s appears twice", attrNames[a])
		return
	}
	e.seen |= 1 << a
	if a == aData {
		e.data = value
	}
	if string(value) == "null" {
		return
	}
	e.present |= 1 << a
	switch a {
	case aSpecversion, aID, aSource, aType, aDatacontenttype, aCorrelationid, aCausationid, aTraceparent, aToagent, aTorun, aInputid,
		aExpirytime, aDataBase64:
		text, _, err := stringAt(value, 0)
		if err != nil {
			e.fail("%s: %w", attrNames[a], err)
		}
		e.text[a] = text
	}
}

// check validates the encoding and attribute values of a scanned CloudEvent, and records the first problem in e.err.
func (e *externalEvent) check(b []byte) {
	if !utf8.Valid(b) {
		e.err = errors.New("not UTF-8") // replaces any earlier error, whose text might quote the invalid bytes
		return
	}
	if v := e.text[aSpecversion]; string(v) != "1.0" {
		e.fail("specversion %.40q is not 1.0", v)
	}
	for a, v := range e.text {
		if e.has(attr(a)) && v != nil && len(v) == 0 && attr(a) != aDataBase64 {
			e.fail("%s is empty", attrNames[a])
		}
	}
	if e.has(aDataBase64) && e.data != nil {
		e.fail("data and data_base64 are mutually exclusive")
	}
}

// isFromNode reports whether the source has the form reserved for nodes, /<node>/<tenant>/<run>/<branch>.
func (e *externalEvent) isFromNode() bool {
	_, key, ok := splitSource(string(e.text[aSource]))
	return ok && CheckBranch(key.Branch) == nil
}

// name returns the validated value of an attribute that names an agent or a run, or "" if the attribute is absent.
func (e *externalEvent) name(a attr) (string, error) {
	if e.err != nil || !e.has(a) {
		return "", e.err
	}
	s := string(e.text[a])
	if a == aTorun {
		s = ResolveRun(s)
	}
	if err := CheckName(s); err != nil {
		return "", fmt.Errorf("%s %w", attrNames[a], err)
	}
	return s, nil
}

// inputData returns the event's data as JSON.
func (e *externalEvent) inputData() ([]byte, error) {
	if !e.has(aDataBase64) {
		if e.data == nil {
			return []byte("null"), nil
		}
		return e.data, nil
	}
	data, err := base64.StdEncoding.Strict().DecodeString(string(e.text[aDataBase64]))
	if err != nil {
		return nil, fmt.Errorf("data_base64: %w", err)
	}
	typ := string(e.text[aDatacontenttype])
	media, _, _ := strings.Cut(typ, ";")
	media = strings.ToLower(strings.TrimSpace(media))
	declared := media == "application/json" || media == "text/json" || strings.HasSuffix(media, "+json")
	if declared || typ == "" {
		end, err := skipValue(data, 0)
		if err == nil && (skipSpace(data, end) != len(data) || !utf8.Valid(data)) {
			err = errors.New("not a single JSON value in UTF-8")
		}
		if err == nil {
			return trimSpace(data), nil
		}
		if declared {
			return nil, fmt.Errorf("data_base64 is not valid JSON, although datacontenttype declares JSON: %w", err)
		}
	}
	out := []byte{'{'}
	if typ != "" {
		out = append(appendField(out, `"datacontenttype":`, typ), ',')
	}
	return append(appendField(out, `"base64":`, string(e.text[aDataBase64])), '}'), nil
}
