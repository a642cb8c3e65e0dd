package tool

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestEnvFileIsReadLikeDotenv(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, c := range []struct{ text, want, warning string }{
		// python-dotenv 1.2 and npm's dotenv 18 agree on these.
		{"X= # none", `"X="`, ""},
		{"X=\t#none\nY=\nZ = a b  # c # d", `"X=" "Y=" "Z=a b"`, ""},
		{`X="" # "none"`, `"X="`, ""},
		{`X='a # b'#c`, `"X=a # b"`, ""},
		{`X="a\nb"`, `"X=a\nb"`, ""},
		{`X='a\nb'`, `"X=a\\nb"`, ""},
		{`X=it's\n`, `"X=it's\\n"`, ""},
		{"X=\"a\r\nY=b\r\n# c\"\r\nZ=1", `"X=a\nY=b\n# c" "Z=1"`, ""},
		{"a.b-c=d=e", `"a.b-c=d=e"`, ""},

		// They differ on these.
		{"X=# none\nY=#fff\nZ=a#b", `"X=" "Y=#fff" "Z=a#b"`, ""},
		{`X="a\\n\"b"`, `"X=a\\\\n\"b"`, ""},
		{"X='${A}'", `"X=${A}"`, ""},
		{"X=${A}", `"X=${A}"`, "line 1 of ~ is taken literally"},
		{"X=`a`", "\"X=`a`\"", "line 1 of ~ is taken literally"},
		{"X=\"open\nY=\"b\"", `"Y=b"`, "line 1 of ~ is ignored"},
		{"X='a\nb'\nY: 1", `"X=a\nb"`, "line 3 of ~ is ignored"},
	} {
		writeFile(t, filepath.Join(dir, ".env"), c.text)
		got := parsedAs(filepath.Join(dir, "mcp.json"), entry(`"command": "x", "envFile": ".env"`))
		expect(t, got, "~"+c.warning+"~["+c.want+"] ")
		if c.warning == "" && strings.HasPrefix(got, "warning") {
			t.Errorf("%q: %s", c.text, got)
		}
	}
}
