package httpapi

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"postrider/internal/test/testkit"
)

const (
	aliceSecret, bobSecret = "alice-secret-0123456789abcdef", "bob-secret-0123456789abcdef"
	aliceLine, bobLine     = "full alice " + aliceSecret + "\n", "read-only bob " + bobSecret + "\n"
)

func TestFileOfOneWordIsATokenWithFullAccess(t *testing.T) {
	t.Parallel()
	for _, word := range []string{
		adminSecret, "#0123456789abcdef", "alice:0123456789abcdef", "read-only:bob:0123456789", "bob,0123456789,read-only",
		"name=0123456789abcdef", `"0123456789abcdef"`, `{"bob":"0123456789abcdef"}`, strings.Repeat("x", maxToken),
	} {
		utf16 := "\xff\xfe" + strings.Join(strings.Split(word+"\r\n", ""), "\x00") + "\x00"
		for _, text := range []string{
			word, word + "\n", word + "\r\n", word + "\r", "\ufeff" + word, "\n \n\t" + word + " \n\n", "\u00a0" + word + "\f\u0085", utf16,
		} {
			if !token(t, text).matches(word) {
				t.Errorf("%.40q is not an input token", text)
			}
			if a, _ := adminTokens(t, text).lookUp(word); a == nil || a.Holder != (Holder{}) {
				t.Errorf("%.40q: got %+v", text, a)
			}
		}
	}
}

func TestAdminTokenLines(t *testing.T) {
	t.Parallel()
	alice := tokenEntry{Holder{Name: "alice"}, hashToken(aliceSecret)}
	bob := tokenEntry{Holder{Name: "bob", ReadOnly: true}, hashToken(bobSecret)}
	longestName := strings.Repeat("ë", maxHolderName-1) + "@"
	for _, c := range []struct {
		text string
		want []tokenEntry
		err  string
	}{
		{aliceLine + bobLine, []tokenEntry{alice, bob}, ""},
		{"# the team\r\n\r\n  Full\talice\u00a0" + aliceSecret + " # on call\rREAD-ONLY bob " + bobSecret, []tokenEntry{alice, bob}, ""},
		{"\n" + adminSecret + "\n" + bobLine, []tokenEntry{{token: hashToken(adminSecret)}, bob}, ""},
		{"full zoë.müller@a-rather-long-name.example " + aliceSecret,
			[]tokenEntry{{Holder{Name: "zoë.müller@a-rather-long-name.example"}, alice.token}}, ""},
		{"#" + aliceLine + bobLine, []tokenEntry{bob}, ""},
		{"#" + aliceLine, nil, ""},

		{" \n", nil, "token must be 16 to"},
		{"\n\nreadonly bob " + bobSecret + "\n" + aliceLine, []tokenEntry{alice}, "line 3: the first word must be full or read-only"},
		{"bob " + bobSecret + " read-only", nil, "line 1: the first word"},
		{"bob " + bobSecret, nil, "line 1: must have three words"},
		{"full bob " + bobSecret + " read-only", nil, "line 1: must have three words"},
		{"full read-only " + bobSecret, nil, "line 1: the second word"},
		{"read-only bob\n" + bobSecret, nil, "line 1: must have three words"},
		{"# read-only\n" + bobSecret, nil, "line 2: must have three words"},
		{bobSecret + " # read-only", nil, "line 1: must have three words"},
		{"full bob #token-follows-tomorrow", nil, "line 1: must have three words"},
		{"####################\n" + aliceLine, []tokenEntry{alice}, "line 1: put a space after #"},
		{"full " + bobSecret + " bob.smith@example.com", nil, "line 1: the token must follow the name"},
		{"full b\x1bob " + bobSecret, nil, "line 1: the name must"},
		{"full " + longestName + " " + aliceSecret, []tokenEntry{{Holder{Name: longestName}, alice.token}}, ""},
		{"full " + longestName + "x " + aliceSecret, nil, "line 1: the name must"},
		{"full bob short", nil, "line 1: token must be 16 to"},
		{aliceLine + "full bob " + inputSecret, []tokenEntry{alice}, "line 2: " + ErrSameToken.Error()},
		{bobLine + aliceLine + "full Bob " + adminSecret, []tokenEntry{alice}, "line 3: has the same name as line 1"},
		{bobLine + aliceLine + "full carol " + bobSecret, []tokenEntry{alice}, "line 3: has the same token as line 1"},
		{bobSecret + "\n" + bobLine, nil, "line 2: has the same token as line 1"},
	} {
		got, err := parseAdminTokens(c.text, token(t, inputSecret))
		if !slices.Equal(got, c.want) || (err == nil) != (c.err == "") {
			t.Errorf("%q: got %v, %v", c.text, got, err)
		}
		if err != nil && (!strings.HasPrefix(err.Error(), c.err) || strings.Contains(err.Error(), "0123456789")) {
			t.Errorf("%q: got the error %q, want %q", c.text, err, c.err)
		}
	}

	if _, err := parseAdminTokens(inputSecret, token(t, inputSecret)); !errors.Is(err, ErrSameToken) {
		t.Errorf("the input token alone: %v", err)
	}
}

func TestTruncatedFileGrantsNothingMore(t *testing.T) {
	t.Parallel()
	const text = "read-only robert.smith@example.com " + bobSecret + "\n"
	for n := range len(text) {
		entries, _ := parseAdminTokens(text[:n], nil)
		if len(entries) > 0 && entries[0].Holder != (Holder{"robert.smith@example.com", true}) {
			t.Errorf("%q grants %+v", text[:n], entries)
		}
	}
}

func TestCommentedOutTokenIsReported(t *testing.T) {
	t.Parallel()
	var log testkit.Log
	if _, err := ReadAdminTokens(tokenFile(t, "#"+adminSecret, 0o600), nil, log.Logger()); err != nil {
		t.Fatal(err)
	}
	if log.Count("not a comment") != 1 || strings.Contains(log.String(), adminSecret) {
		t.Errorf("logged %s", log.String())
	}
}
