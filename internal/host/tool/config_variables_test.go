package tool

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"postrider/internal/test/testkit"
)

func entry(settings string) string { return `{"mcpServers": {"a": {` + settings + `}}}` }

func TestVariablesOfOtherClientsAreExpanded(t *testing.T) {
	const file = "/srv/shop/.vscode/mcp.json"
	for settings, want := range map[string]string{
		`"url": "http://a", "headers": {"A": "Bearer $KEY"}`:      `http://a map[A:[Bearer hunter2]]`,
		`"url": "http://a", "headers": {"A": "Bearer ${QUOTED}"}`: `http://a map[A:[Bearer hunter2]]`,
		`"url": "http://a/%AB%CD/?k=$KEY&b"`:                      `http://a/%AB%CD/?k=hunter2&b map[]`,
		`"command": "x", "env": {"A": "$KEY", "B": "%KEY%"}`:      `x [] ["A=hunter2" "B=hunter2"] `,
		`"command": "x", "env": {"A": "${EMPTY-a}${UNSET-b}"}`:    `x [] ["A=b"] `,
		`"command": "~/bin/x", "cwd": "~"`:                        `/home/pi/bin/x [] [] /home/pi`,
		`"command": "x", "args": ["--root=~/a", "a~/b", "~pi"]`:   `x ["--root=/home/pi/a" "a~/b" "~pi"] [] `,
		`"command": "x", "args": ["$HOME/a", "${userHome}${/}b"]`: `x ["/home/pi/a" "/home/pi/b"] [] `,

		`"command": "${workspaceFolder}/x", "args": ["${workspaceFolderBasename}"]`: `/srv/shop/x ["shop"] [] `,

		`"url": "http://a", "headers": {"A": "~/a", "B": "~"}`:   `http://a map[A:[~/a] B:[~]]`,
		`"command": "x", "args": ["-c", "~/a", "-c", "$HOME/b"]`: `x ["-c" "/home/pi/a" "-c" "/home/pi/b"] [] `,

		// The shell and the server expand these.
		`"args": ["robot", "~/x", "$HOME/a", "${KEY}"], "command": "/bin/ssh"`: `/bin/ssh ["robot" "~/x" "$HOME/a" "hunter2"] [] `,
		`"command": "docker", "args": ["exec", "c", "bash", "-lc", "~/x"]`:     `docker ["exec" "c" "bash" "-lc" "~/x"] [] `,
		`"command": "su", "args": ["-c", "~/x $HOME"]`:                         `su ["-c" "~/x $HOME"] [] `,
		`"command": "sh", "args": ["-c", "exec x $KEY $UNSET", "$KEY"]`:        `sh ["-c" "exec x $KEY $UNSET" "hunter2"] [] `,
		`"command": "x", "args": ["A:${OWN}", "$OWN"], "env": {"OWN": "b"}`:    `x ["A:${OWN}" "$OWN"] ["OWN=b"] `,
	} {
		if got, want := parsedAs(file, entry(settings)), file+":1 a "+want; got != want {
			t.Errorf("%s:\ngot  %s\nwant %s", settings, got, want)
		}
	}
}

func TestTextThatMayBeLiteralIsKeptWithAWarning(t *testing.T) {
	for text, want := range map[string]string{
		"pa$hunter2":    "text of the form $NAME is kept~",
		"$hunter2":      "text of the form $NAME is kept~",
		"pa$KEY":        "$KEY is kept as text~write ${KEY}",
		"$KEY!hunter2":  "$KEY is kept as text~",
		"Bearer $UNSET": "text of the form $NAME is kept~",
	} {
		warning, server, _ := strings.Cut(parsed(entry(`"command": "x", "env": {"A": "`+text+`"}`)), "\n")
		expect(t, warning, `warning f:1: server a: "A": `+want)
		expect(t, server, `f:1 a x [] ["A=`+text+`"] `)
		noSecret(t, warning)
	}

	expect(t, parsed(entry(`"command": "x", "env": {"A": "${QUOTED}"}`)),
		"warning ~QUOTED keeps its quotes~\n"+`f:1 a x [] ["A=\"hunter2\""] `)
}

func TestWorkspaceIsTheProjectOfTheFile(t *testing.T) {
	working, err := os.Getwd()
	testkit.Must(t, err)

	for file, want := range map[string]string{
		"/srv/shop/.cursor/mcp.json": "/srv/shop",
		"/srv/shop/.mcp.json":        "/srv/shop",
		"mcp.json":                   working,
		"/home/pi/.cursor/mcp.json":  working,
	} {
		expect(t, parsedAs(file, entry(`"command": "${workspaceFolder}"`)), file+":1 a "+want+" ~")
	}
}

func TestValuesFromFiles(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "mcp.json")
	testkit.Must(t, os.Chmod(writeFile(t, filepath.Join(dir, "token"), bom+"hunter2\r\n"), 0o600))
	writeFile(t, filepath.Join(dir, ".env"),
		bom+"# comment\r\nA=1 # one\r\n\r\nexport B = \"x # \\\"y\\\"\"\r\nC='$d'\rD=\nE=\"open hunter2\nF=a#b")

	expect(t, parsedAs(file, entry(`"url": "http://a", "headers": {"A": "Bearer ${file:token}"}`)), "~map[A:[Bearer hunter2]]")
	expect(t, parsedAs(file, entry(`"command": "x", "args": ["${file:missing}"]`)), "error ~missing: no such file~")
	expect(t, parsedAs(file, entry(`"command": "x", "envFile": "missing"`)), "warning ~no such file~\n~ a x [] [] ")

	got := parsedAs(file, entry(`"command": "x", "env": {"A": "2"}, "envFile": "${workspaceFolder}/.env"`))
	expect(t, got, "warning ~line 7 of ~.env is ignored~\n~"+`["A=1" "B=x # \"y\"" "C=$d" "D=" "F=a#b" "A=2"] `)
	noSecret(t, got)
}
