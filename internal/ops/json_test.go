package ops

import (
	"encoding/json"
	"strings"
	"testing"
)

// encoding/json does not escape DEL, C1 controls or bidirectional controls. The CLI escapes them in the values that it encodes
// itself, and leaves raw JSON unchanged.
func TestControlCharactersAreEscapedInJSON(t *testing.T) {
	text := "a\x7f\u0080\u009b31m\u009f\u061c\u200f\u202e\u2069\u00a0é\x1b<&>\xff\U0001f600"
	want := `"a\u007f\u0080\u009b31m\u009f\u061c\u200f\u202e\u2069` + "\u00a0é" + `\u001b<&>` + "\ufffd\U0001f600" + `"`
	if got := string(AppendJSON(nil, text)); got != want {
		t.Errorf("%q, want %q", got, want)
	}
	var back string
	if err := json.Unmarshal([]byte(want), &back); err != nil || back != strings.ToValidUTF8(text, "\ufffd") {
		t.Errorf("%q, %v", back, err)
	}
	if got := string(Object("k\x7f", Raw("\"\u009b\u202e\""))); got != `{"k\u007f":"`+"\u009b\u202e"+`"}` {
		t.Errorf("%q", got)
	}
}

// JSON output contains data either byte for byte or in base64, never in an altered form.
func TestPayloadIsPrintedUnchangedOrInBase64(t *testing.T) {
	for data, want := range map[string]string{
		`{"a": 9007199254740993, "b": 0.10}`: `{"data":{"a": 9007199254740993, "b": 0.10}}`, "ON": `{"data_base64":"T04="}`, "": `{"data_base64":""}`,
		"\"\xff\"": `{"data_base64":"Iv8i"}`, `"\ud800"`: `{"data":"\ud800"}`,
	} {
		if got := string(Object(payload([]byte(data))...)); got != want {
			t.Errorf("%q: %s, want %s", data, got, want)
		}
	}
	if got := string(Array(nil)) + string(Array([][]byte{[]byte("1"), []byte("{}")})); got != "[][1,{}]" {
		t.Errorf("arrays: %s", got)
	}
}
