package tool

import (
	"context"
	"errors"
	"strings"
	"testing"

	"postrider/agent"
	"postrider/internal/test/testkit"
)

// startShellApp starts an app that answers every call with the same result.
func startShellApp(t *testing.T, result string) *AppProcess {
	t.Helper()
	const script = `while read -r line; do
		id=${line#*'"id":'}; reply='{"jsonrpc":"2.0","id":'${id%%,*}',"result":'
		case $line in
		*'"initialize"'*) echo "$reply"'{"protocolVersion":"2025-11-25","capabilities":{"tools":{}},"_meta":{"postrider/app":{}}}}' ;;
		*tools/list*) echo "$reply"'{"tools":[]}}' ;;
		*tools/call*) echo "$reply$result}" ;;
		esac
	done`
	p, err := StartApp(bounded(t), "app", "result='"+result+"'; "+script, Options{Dir: t.TempDir()}.Share(), func(int) {})
	testkit.Must(t, err)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
		defer cancel()
		p.Close(ctx)
	})
	return p
}

func TestUnreadableReplyEndsItsFunction(t *testing.T) {
	t.Parallel()
	p := startShellApp(t, `{"structuredContent":`+strings.Repeat("[", 1500)+strings.Repeat("]", 1500)+"}")

	_, err := loadNow(p.CallDeferred(bounded(t), agent.ToolRequest{Tool: "f", Key: "k"}))
	if _, uncertain := errors.AsType[*agent.UncertainError](err); !uncertain || !strings.Contains(err.Error(), "nested") {
		t.Errorf("the call has ended with %v", err)
	}
	if p.Functions() != 0 || !p.Usable() {
		t.Errorf("%d functions are running; usable: %v", p.Functions(), p.Usable())
	}
}

// A call acquires its process before its start is committed, so the previous call may end in between.
func TestAcquiredProcessGetsNoCallOnceItIsExhausted(t *testing.T) {
	t.Parallel()
	p := startShellApp(t, `{"isError":true,"content":[{"type":"text","text":"no memory"}],"_meta":{"postrider/exhausted":true}}`)
	for range 3 {
		if !p.Acquire() {
			t.Fatal("the new process is not usable")
		}
		defer p.Release()
	}

	_, err := loadNow(p.CallDeferred(bounded(t), agent.ToolRequest{Tool: "f", Key: "first"}))
	if err == nil || !strings.Contains(err.Error(), "no memory") {
		t.Fatalf("the first call has ended with %v", err)
	}

	for _, key := range []string{"second", "third"} {
		_, err := loadNow(p.CallDeferred(bounded(t), agent.ToolRequest{Tool: "f", Key: key}))
		if _, isOutage := errors.AsType[*agent.OutageError](err); !isOutage {
			t.Errorf("the %s call has ended with %v, want an outage", key, err)
		}
	}
	if p.Functions() != 0 || p.Usable() {
		t.Errorf("%d functions are running; usable: %v", p.Functions(), p.Usable())
	}
}

func TestStartErrorNamesFileAndLine(t *testing.T) {
	for want, output := range map[string]string{
		"SyntaxError: expected ':' (at a.py:30)": `  File "/my app/a.py", line 30
    if x
        ^
SyntaxError: expected ':'`,

		"TypeError: not a class (at app.py:7)": `Traceback (most recent call last):
  File "/srv/postrider/app.py", line 7, in <module>
  File "/srv/postrider/postrider/_host/app.py", line 60, in agent
TypeError: not a class`,

		"JSONDecodeError: Expecting value (at b.py:2)": `Traceback (most recent call last):
  File "/app/a.py", line 1, in <module>
  File "/app/b.py", line 2, in <module>
  File "/usr/lib/python3.11/json/decoder.py", line 355, in raw_decode
JSONDecodeError: Expecting value`,

		"SyntaxError: Unexpected identifier 'x' (at b.cjs:3)": `/app/b.cjs:3
if x
   ^
SyntaxError: Unexpected identifier 'x'
    at wrapSafe (node:internal/modules/cjs/loader:1464:18)
    at Object.<anonymous> (/app/a.cjs:1:1)
Node.js v20.20.2`,

		"Error: ENOENT (at a.mjs:4)": `node:fs:573
  return binding.open(
                 ^
Error: ENOENT
    at Object.openSync (node:fs:573:18)
    at read (/app/node_modules/conf/index.js:9:1)
    at file:///app/a.mjs:4:25`,

		"TypeError: not a function (at setup.js:5)": `file:///srv/postrider/postrider/lib/host/app.js:90
TypeError: not a function
    at App.tool (file:///srv/postrider/postrider/lib/host/app.js:90:13)
    at file:///srv/postrider/lib/setup.js:5:5`,

		"no settings": `  File "/app/a.py", line 1, in <module>
KeyError: 'logged earlier'
no settings`,
	} {
		err := &StartError{Err: errors.New("failed"), Output: strings.Split(output, "\n")}
		if got := err.Error(); got != "failed: "+want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
