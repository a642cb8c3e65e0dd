package secret

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"postrider/internal/charset"
)

// The tests of packages mqtt and httpapi log in with files in every supported encoding.

func readLineOf(t *testing.T, text string) (string, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	b, err := ReadLine(path)
	return string(b), err
}

func TestBinaryPasswordIsKept(t *testing.T) {
	const password = "\xff\x00 \xfe\xff\t" + charset.BOMUTF8
	if got, err := readLineOf(t, password+"\n"); got != password || err != nil {
		t.Errorf("got %q, %v, want %q", got, err, password)
	}
}

func TestDamagedUTF16IsRefused(t *testing.T) {
	if got, err := readLineOf(t, charset.BOMUTF16LE+"s\x003\x00\n"); err == nil || !strings.Contains(err.Error(), "save it as UTF-8") {
		t.Errorf("got %q, %v, want an error about the encoding", got, err)
	}
}

func TestPEMBlocksInDifferentEncodings(t *testing.T) {
	const block = "-----BEGIN A-----\nYQ==\n-----END A-----"
	wide := charset.BOMUTF16LE + strings.Join(strings.Split(block, ""), "\x00") + "\x00"
	if got := string(normalizePEM([]byte(block + wide + charset.BOMUTF8 + block))); got != strings.Repeat(block+"\n", 3) {
		t.Errorf("got %q, want the block three times", got)
	}
}

func TestOnlyAContainersSecretMayBeWorldReadable(t *testing.T) {
	for path, want := range map[string]os.FileMode{
		"/run/secrets/token":               0o022,
		"/var/run/secrets/postrider/token": 0o022,
		"/run/secrets/../token":            0o026,
		"/run/secrets-old/token":           0o026,
		"/etc/run/secrets/token":           0o026,
	} {
		if got := forbiddenModes(path); got != want {
			t.Errorf("%s: modes %o are forbidden, want %o", path, got, want)
		}
	}
}
