package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"postrider/internal/test/mqtttest"
)

// In these command lines, LOCAL and LINKED stand for valid settings without and with a broker. A word that starts with
// POSTRIDER_ or NOTIFY_ sets a variable.
var refusedSettings = []string{
	"--no-relay --node=n1",
	"--no-relay --agent=a=go:counter",
	"--broker=CLOSED --node=n1 --pure=a",
	"LOCAL --node=a/b",
	"LOCAL --db=n2.db",
	"LOCAL --db=n2.db --node= --route=b=n2",
	"LOCAL --db=n2.fold.db",
	"LOCAL --app=./missing",
	"LOCAL --agent=a=go:counter",
	"LOCAL --agent=b=llm:missing.md",
	"LOCAL --agent-header=a=X:y",
	"LOCAL --agent-procs=-1",
	"LOCAL --schedule=@often=a/r",
	"LOCAL --schedule=@daily=b/r",
	"LOCAL --schedule=@daily=a/r --schedule=@daily=a/r",
	"LOCAL --step-timeout=0",
	"LOCAL --pure=b",
	"LOCAL --unattended=b",
	"LOCAL --share-results=a/b",
	"LOCAL --workers=0",
	"LOCAL --max-attempts=0",
	"LOCAL --on-exhausted=panic",
	"LOCAL --max-continue=0",

	"LOCAL --tool=t=exec:./missing",
	"LOCAL --tool-header=t=X:y",
	"LOCAL --mcp-config=missing",
	"LOCAL --approve=",
	"LOCAL --idempotent=,",
	"LOCAL --tool-timeout=0",
	"LOCAL --tool-max-result=0",
	"LOCAL --tool-max-result=5MiB",
	"LOCAL --tool-concurrency=0",
	"LOCAL --stop-timeout=0",

	"LINKED --no-relay",
	"LOCAL --device-broker=CLOSED",
	"LOCAL --on-poison=dead-letter",
	"LOCAL --receipt-timeout=1h",
	"LOCAL --batch=1m",
	"LOCAL --public=a",
	"LOCAL --subscribe=s=a",
	"LOCAL --ignore=s",
	"LOCAL --retained=s",
	"LINKED --batch=2h",
	"LINKED --topic-root=#",
	"LINKED --legacy-topics=perhaps",
	"LINKED --legacy-topics",
	"LINKED --device-broker-user=u",
	"LINKED --device-broker=CLOSED --broker-client-id=c --device-broker-client-id=c",

	"LINKED --route=b=n1",
	"LINKED --public=b",
	"LINKED --public=a --public=a",
	"LINKED --subscribe=s=b",
	"LINKED --subscribe=postrider/#=a",
	"LINKED --ignore=#/s",
	"LINKED --retained=#/s",
	"LINKED --retained=s=no",
	"LINKED --retained=s --retained=s=false",
	"LOCAL --device-status=s",
	"LINKED --device-status=s/#",
	"LINKED --device-status=postrider/s",
	"LINKED --max-age=s=0s",
	"LINKED --latest=#/s",

	"LOCAL --listen=8420",
	"LOCAL --listen=0.0.0.0:0",
	"LOCAL --listen=TAKEN",
	"LOCAL --token-file=short",
	"LOCAL --admin-token-file=missing",
	"LOCAL --token-file=token --admin-token-file=token",
	"LOCAL --public-url=edge-1",
	"LOCAL --tls-cert=token",
	"LOCAL --tls-cert=token --tls-key=token",

	"LOCAL --dedup-window=0",
	"LOCAL --keep-idle=1d --keep-shipped=0",
	"LOCAL --keep-steps=-1",
	"LOCAL --keep-for=1s",
	"LOCAL --keep-finished=1s",
	"LOCAL --keep-idle=1s",
	"LOCAL --max-disk=80",
	"LOCAL --max-record=0",
	"LOCAL --min-free-disk=-1",
	"LOCAL --max-wal=1MiB",
	"LOCAL --max-backlog=10,000",

	"LOCAL POSTRIDER_WORKERS=few",
	"LOCAL POSTRIDER_KEEP_FOR=1s",
	"LOCAL POSTRIDER_LISTEN=0.0.0.0:0",
	"LOCAL POSTRIDER_ADMIN_TOKEN_FILE=short",
	"LINKED POSTRIDER_NO_RELAY=true",
	"LOCAL POSTRIDER_APROVE=t",
	"LOCAL NOTIFY_SOCKET=missing POSTRIDER_IDEMPOTNT=t",
}

// refusedBrokerSettings follow --broker and --device-broker.
var refusedBrokerSettings = []string{
	"=ftp://CLOSED", "-user=\x01", "-password-file=token", "-ca=missing", "-cert=token", "-key=token", "-client-id=\x01",
	"-alpn=mqtt", "-timeout=-1s", "-keepalive=0", "-max-inflight=-1", "-max-inflight-bytes=-1", "-max-rate=-1",
	"-in-user=\x01", "-in-password-file=token", "-in-cert=token", "-in-key=token",
}

var acceptedSettings = []string{
	"LOCAL --batch=0 --broker= --keep-shipped=0 --max-wal=0 --min-free-disk=0 --pure=a --tool=t=exec:cat --latest=s",
	"LOCAL --listen=127.0.0.1:0 --token-file=token --public-url=https://edge-1.example POSTRIDER_IDEMPOTNT=t",
	"LINKED --route=b=n3 --public=b --subscribe=s=b --schedule=@daily=a/r --batch=1m --device-broker=CLOSED",
}

func TestDoctorAgreesWithServe(t *testing.T) {
	words := prepareSettings(t)
	refused := slices.Clone(refusedSettings)
	for _, rest := range refusedBrokerSettings {
		refused = append(refused, "LINKED --broker"+rest, "LINKED --device-broker=CLOSED --device-broker"+rest)
	}

	serve, _, _ := Commands().Find([]string{"serve"})
	serve.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if !slices.ContainsFunc(refused, func(line string) bool {
			return strings.HasPrefix(line[strings.LastIndex(line, " "):]+"=", " --"+f.Name+"=")
		}) {
			t.Errorf("no line of refusedSettings ends with --%s", f.Name)
		}
	})

	for _, line := range slices.Concat(refused, acceptedSettings) {
		t.Run(line, func(t *testing.T) {
			before := fileContents(t)
			state, cause := doctorVerdict(t, words.Replace(line))
			if after := fileContents(t); !maps.Equal(before, after) {
				t.Errorf("doctor has changed the files, which are now %q", slices.Sorted(maps.Keys(after)))
			}

			_, err := runUntilStarted(t, "serve "+words.Replace(line))
			switch {
			case (err != nil) != slices.Contains(refused, line):
				t.Errorf("serve returned %v", err)
			case err == nil && state != "ok", err != nil && (state != "fail" || cause != err.Error()):
				t.Errorf("serve returned %v, but doctor reports %q: %s", err, state, cause)
			}
		})
	}
}

// A shell's <(COMMAND) can be read only once.
func TestSettingsMayComeFromPipes(t *testing.T) {
	t.Chdir(t.TempDir())
	pipe := func(text string) string {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { r.Close() })
		w.WriteString(text)
		w.Close()
		return fmt.Sprint("/dev/fd/", r.Fd())
	}

	for _, command := range []string{"doctor", "serve"} {
		out, err := runUntilStarted(t, command+" --no-relay --node=n1 --agent=a=go:counter --listen=off"+
			" --token-file="+pipe("0123456789abcdefghij")+" --mcp-config="+pipe(`{"mcpServers": {}}`))
		if err != nil {
			t.Errorf("%s: %v\n%s", command, err, out)
		}
	}
}

// prepareSettings creates the files and the listener that the command lines name, and returns their placeholders.
func prepareSettings(t *testing.T) *strings.Replacer {
	t.Chdir(t.TempDir())
	t.Setenv("POSTRIDER_LISTEN", "off")
	for name, text := range map[string]string{"token": "0123456789abcdefghij", "short": "x"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := runUntilStarted(t, "dev --mqtt=127.0.0.1:0 --node=n2 --db=n2.db"); err != nil {
		t.Fatal(err)
	}

	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { taken.Close() })

	const node = "--node=n1 --agent=a=go:counter "
	closed := mqtttest.Port(t)
	return strings.NewReplacer("LOCAL", node+"--no-relay", "LINKED", node+"--broker="+closed,
		"CLOSED", closed, "TAKEN", taken.Addr().String())
}

// doctorVerdict returns what doctor says about the settings, in an error or in a finding.
func doctorVerdict(t *testing.T, line string) (state, cause string) {
	out, err := runUntilStarted(t, "doctor -o=json "+line)
	var findings []struct{ Check, State, What string }
	if json.Unmarshal(out, &findings) != nil {
		return "fail", err.Error()
	}

	for _, f := range findings {
		if (f.Check == "settings" || f.Check == "app") && (f.State != "fail" || err != nil) {
			return f.State, f.What
		}
	}
	return "", ""
}

// runUntilStarted runs a command line, and stops a node as soon as it runs.
func runUntilStarted(t *testing.T, line string) (stdout []byte, err error) {
	var args []string
	for word := range strings.FieldsSeq(line) {
		if name, value, _ := strings.Cut(word, "="); strings.HasPrefix(name, "POSTRIDER_") || name == "NOTIFY_SOCKET" {
			t.Setenv(name, value)
		} else {
			args = append(args, word)
		}
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var out bytes.Buffer
	a := &app{Stdout: &out, Stderr: stopAtStart(cancel)}
	root := a.rootCommand()
	root.SetArgs(args)
	err = a.execute(ctx, root)
	return out.Bytes(), err
}

type stopAtStart func()

func (stop stopAtStart) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("node runs")) {
		stop()
	}
	return len(line), nil
}

// fileContents reads the current directory, without the index and the empty WAL that SQLite creates for any reader.
func fileContents(t *testing.T) map[string]string {
	files := map[string]string{}
	err := filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		content, _ := os.ReadFile(path) // empty for a directory
		if !strings.HasSuffix(path, "-shm") && (!strings.HasSuffix(path, "-wal") || len(content) > 0) {
			files[path] = string(content)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}
