package record

import (
	"bytes"
	"encoding/json"
	"strings"

	"postrider/internal/rawjson"
)

// MaxOriginalName is the size of the longest original name that is kept, in bytes. A longer one is left out and not
// truncated, because a receiver could not check a part of it.
const MaxOriginalName = 255

// originalNameKey is the member that holds an original name in the data of postrider.run.started, and in the attributes of
// a command.
const originalNameKey = `"original_name"`

// OriginalName returns text if it is the original name of run: RunName derives run from it, and it is short enough to be
// kept. Otherwise it returns "".
func OriginalName(run, text string) string {
	if text == run || len(text) > MaxOriginalName || CheckRunText(text) != nil || RunName(text) != run {
		return ""
	}
	return text
}

// LooksDerived reports whether a run's name has the form of a derived one. No other run has an original name.
func LooksDerived(run string) bool {
	hyphen := len(run) - runHashLength - 1
	return hyphen > 0 && run[hyphen] == '-' && strings.Trim(run[hyphen+1:], "abcdefghijklmnopqrstuvwxyz234567") == ""
}

// HasHashOf reports whether text contains the hash of a derived run name. The hash remains when code cuts a prefix from
// the name, or converts it to lower case.
func HasHashOf(text, run string) bool {
	return LooksDerived(run) && strings.Contains(text, run[len(run)-runHashLength:])
}

// WithOriginalName adds an original name to a JSON object. An empty text counts as an empty object. It changes nothing if
// name is empty.
func WithOriginalName(object, name string) string {
	if name == "" {
		return object
	}

	members := strings.TrimSuffix(strings.TrimSpace(object), "}")
	if strings.Contains(members, ":") {
		members += ","
	} else {
		members = "{"
	}
	return string(rawjson.AppendField([]byte(members), originalNameKey+":", name)) + "}"
}

// ReadOriginalName returns the original name that a JSON object states for run, or "" if it states none or a wrong one.
func ReadOriginalName[T string | []byte](run string, object T) string {
	if !LooksDerived(run) || !bytes.Contains([]byte(object), []byte(originalNameKey)) {
		return ""
	}

	var stated struct {
		Name string `json:"original_name"`
	}
	if json.Unmarshal([]byte(object), &stated) != nil {
		return ""
	}
	return OriginalName(run, stated.Name)
}
