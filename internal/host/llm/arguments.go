package llm

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

// argumentText returns a call's arguments as text. It accepts an object, JSON in a string, JSON that was encoded twice, and
// nothing.
func argumentText(v any) string {
	text, isString := v.(string)
	if !isString {
		text = string(encode(v))
	}
	var inner string
	if json.Unmarshal([]byte(text), &inner) == nil { // true for null as well
		text = inner
	}
	return cmp.Or(strings.TrimSpace(text), "{}")
}

// parseArguments returns a call's arguments as the text of a JSON object. It refuses what a tool and a person who approves the
// call could read differently.
func parseArguments(v any, limit int) (string, error) {
	text := argumentText(v)
	switch {
	case len(text) > limit:
		return "", fmt.Errorf("the arguments have %d bytes; at most %d are allowed", len(text), limit)
	case !json.Valid([]byte(text)):
		return "", fmt.Errorf("the arguments are not valid JSON: %w", json.Unmarshal([]byte(text), new(json.RawMessage)))
	case text[0] != '{':
		return "", errors.New("the arguments must be a JSON object")
	}
	d := json.NewDecoder(strings.NewReader(text))
	if err := checkValue(d, 0); err != nil {
		return "", fmt.Errorf("the arguments are unusable: %w", err)
	}
	return text, nil
}

// checkValue reads one value. The decoder reports numbers that are out of range.
func checkValue(d *json.Decoder, depth int) error {
	if depth > maxDepth {
		return errors.New("the JSON is nested too deeply")
	}

	token, err := nextToken(d)
	if _, opens := token.(json.Delim); err != nil || !opens {
		return err
	}

	keys := map[json.Token]bool{}
	for d.More() {
		if token == json.Delim('{') {
			key, err := nextToken(d)
			if err != nil {
				return err
			}
			if keys[key] {
				return fmt.Errorf("the key %.40q occurs twice", key)
			}
			keys[key] = true
		}
		if err := checkValue(d, depth+1); err != nil {
			return err
		}
	}

	_, err = d.Token()
	return err
}

// nextToken refuses damaged strings. Decoding has already turned invalid UTF-8 and lone surrogates into U+FFFD.
func nextToken(d *json.Decoder) (json.Token, error) {
	token, err := d.Token()
	if s, ok := token.(string); ok && strings.ContainsAny(s, "\x00\uFFFD") {
		return nil, errors.New("a string has NUL or invalid Unicode")
	}
	return token, err
}
