package errcode

import "testing"

func TestPinnedWords(t *testing.T) {
	for words, err := range map[string]error{
		"the tool ran, but":            ErrToolRan,
		"invalid effects":              ErrInvalidEffects,
		"invalid reply":                ErrInvalidReply,
		"has not completed a step yet": ErrNoStep,
	} {
		if err.Error() != words {
			t.Errorf("released SDKs need the words %q, not %q", words, err)
		}
	}
}

func TestOnlyTheNodeRefusesAReply(t *testing.T) {
	for text, want := range map[string]string{
		"agent a, step 2 of default/r: invalid effects: events[0]: too large":             RefusedReply,
		"agent a, step default/r/B/2/7: invalid effects: unknown field":                   RefusedReply,
		"agent a, step default/r/B/2/7: POST to [::1]:80: invalid reply: no body":         RefusedReply,
		"agent a, step default/r/B/2/7: the process exited: OSError: invalid reply: 0x83": OtherFailure,
		"agent says retryable: invalid reply: the meter sent 0x83":                        OtherFailure,
	} {
		if got := OfAttempt(text); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
