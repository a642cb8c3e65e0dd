package endpoint

import "testing"

func TestTokenInAPathIsHidden(t *testing.T) {
	u, err := Parse("https://h/services/bot12345:AAE-x%2By/sendMessage")
	if err != nil {
		t.Fatal(err)
	}

	got := SecretHider(u).Replace("Cannot POST " + u.Path + " or " + u.EscapedPath())
	if want := "Cannot POST /services/xxxxx/sendMessage or /services/xxxxx/sendMessage"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
