package ingress

import (
	"encoding/base64"
	"errors"
	"fmt"
	"mime"
	"slices"
	"strings"
	"unicode/utf8"

	"postrider/internal/errcode"
	"postrider/internal/rawjson"
	"postrider/internal/record"
)

// inputData returns the event's data as JSON.
func (e *externalEvent) inputData() ([]byte, error) {
	if !e.has(record.AttrDataBase64) {
		if e.data == nil {
			return []byte("null"), nil
		}
		return e.data, nil
	}

	encoded, contentType := string(e.text[record.AttrDataBase64]), string(e.text[record.AttrDatacontenttype])
	content, err := base64.StdEncoding.Strict().DecodeString(encoded)
	if err != nil {
		return nil, fmt.Errorf("data_base64: %w", err)
	}

	data, err := jsonContent(contentType, content)
	if err != nil {
		return nil, fmt.Errorf("data_base64 is not valid JSON, although datacontenttype declares JSON: %w", err)
	}
	if data == nil {
		return WrapBase64(contentType, encoded), nil
	}

	return data, nil
}

// bodyData converts the body of an event in binary mode to the data that the event has in structured mode. It returns
// nil for an empty body.
func bodyData(contentType string, body []byte) ([]byte, error) {
	if len(body) == 0 {
		return nil, nil
	}

	data, err := jsonContent(contentType, body)
	switch {
	case err != nil:
		return nil, fmt.Errorf("the body is not valid JSON, although Content-Type declares JSON: %w; "+
			"for other data, set the event's datacontenttype", err)
	case data != nil:
		return data, nil
	case IsTextType(contentType) && utf8.Valid(body):
		if data, fits := AppendString(nil, body); fits {
			return data, nil
		}
		return nil, fmt.Errorf("the data must be at most %d bytes as JSON %s", MaxInput, errcode.Fixed.Advice())
	}

	return WrapBase64(contentType, base64.StdEncoding.EncodeToString(body)), nil
}

// jsonContent returns the JSON value in content, or nil if content is something else. The latter is an error if the
// content type declares JSON.
func jsonContent(contentType string, content []byte) ([]byte, error) {
	declared := IsJSONType(contentType)
	if !declared && contentType != "" {
		return nil, nil
	}

	unpadded := TrimPadding(content)
	value := rawjson.TrimSpace(unpadded)
	end, err := rawjson.SkipValue(value, 0)
	if err == nil && (end != len(value) || !utf8.Valid(value)) {
		err = errors.New("not a single JSON value in UTF-8")
	}

	switch {
	case err != nil && declared:
		return nil, err
	case err != nil:
		return nil, nil
	case !declared && len(unpadded) < len(content) && value[0] != '{' && value[0] != '[':
		return nil, nil // a digit followed by NULs is more likely a binary number
	}

	return value, nil
}

// AppendString appends text as a JSON string. Escapes can make it six times as long, so it gives up beyond MaxInput.
func AppendString(dst, text []byte) (_ []byte, fits bool) {
	if len(text) > MaxInput {
		return nil, false
	}

	dst = append(slices.Grow(dst, len(text)+len(`""`)), '"')
	for len(text) > 0 {
		n := min(len(text), 64<<10)
		for n < len(text) && !utf8.RuneStart(text[n]) {
			n++
		}
		if dst, text = rawjson.AppendText(dst, string(text[:n])), text[n:]; len(dst) > MaxInput {
			return nil, false
		}
	}
	return append(dst, '"'), true
}

// WrapBase64 returns the data of an input whose content is neither JSON nor text. contentType may be empty.
func WrapBase64(contentType, encoded string) []byte {
	out := []byte{'{'}
	if contentType != "" {
		out = append(rawjson.AppendField(out, `"datacontenttype":`, contentType), ',')
	}
	return append(rawjson.AppendField(out, `"base64":`, encoded), '}')
}

// IsJSONType reports whether a content type declares JSON.
func IsJSONType(contentType string) bool {
	media, _, _ := strings.Cut(contentType, ";")
	media = strings.ToLower(strings.TrimSpace(media))
	return media == "application/json" || media == "text/json" || strings.HasSuffix(media, "+json")
}

// IsTextType reports whether a content type declares text or XML in UTF-8.
func IsTextType(contentType string) bool {
	media, params, _ := mime.ParseMediaType(contentType) // an invalid type gives ""
	charset := strings.ToLower(params["charset"])
	return (strings.HasPrefix(media, "text/") || media == "application/xml" || strings.HasSuffix(media, "+xml")) &&
		(charset == "" || charset == "utf-8" || charset == "us-ascii")
}
