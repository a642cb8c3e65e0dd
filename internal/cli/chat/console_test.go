package chat

import (
	"slices"
	"testing"
)

func TestWrapColumns(t *testing.T) {
	for text, want := range map[string][]string{
		"":                   {""},
		"one two three":      {"one ", "two ", "three"},
		"abcdefghijklm":      {"abcdef", "ghijkl", "m"},
		"a          Approve": {"a     ", "     ", "Approv", "e"},
		"日本語の文":              {"日本語", "の文"},
	} {
		if got := wrapColumns(text, 6); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
