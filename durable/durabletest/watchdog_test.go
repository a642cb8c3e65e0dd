package durabletest

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"testing"
	"time"

	"postrider/durable"
)

func inRun(f func(context.Context) (string, error)) durable.App {
	return appOf(func(w *flow) (any, error) {
		return durable.Run(w, "f", 0, func(ctx context.Context, _ int) (string, error) { return f(ctx) })
	})
}

func inTool(f func(context.Context) (string, error)) durable.App {
	tool := durable.NewTool("f", func(ctx context.Context, _ int) (string, error) { return f(ctx) })
	return appOf(func(w *flow) (any, error) { return tool.Call(w, 0) }, tool)
}

func greet(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "hello") }

func startOnly(_ *testing.T, n *Node) { start(n) }

func awaitUnpaid(_ *testing.T, n *Node) {
	serve(routes(n.Embedded()), "PUT", "/unpaid")
	serve(routes(n.Embedded()), "GET", "/")
}

var failingTests = map[string]struct {
	test func(*testing.T)
	want string
}{
	"server in the bubble": {func(t *testing.T) {
		Test(t, inRun(func(ctx context.Context) (string, error) {
			server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { pass(time.Second) }))
			return get(ctx, server.Client(), server.URL)
		}), startOnly)
	}, `goroutine of net/http/httptest.* waits for a socket.*embedded_test.go:\d+ has not returned.*NewTestServer`},

	"idle connection": {func(t *testing.T) {
		server := httptest.NewServer(http.HandlerFunc(greet))
		Test(t, inTool(func(ctx context.Context) (string, error) { return get(ctx, server.Client(), server.URL) }), startOnly)
	}, `test at node_test.go:\d+:.*goroutine of net/http.\(\*Transport\).dialConn waits for a socket.*NewTestServer`},

	"no answer": {func(t *testing.T) {
		listener, _ := net.Listen("tcp", "127.0.0.1:0")
		defer listener.Close()
		Test(t, inTool(func(context.Context) (string, error) {
			conn, _ := net.Dial("tcp", listener.Addr().String())
			_, err := conn.Read(make([]byte, 1))
			return "", err
		}), startOnly)
	}, `watchdog_test.go:\d+ waits for a socket`},

	"input that never comes": {func(t *testing.T) { Test(t, shop, awaitUnpaid) },
		`still waits at embedded_test.go:\d+ after .*run r waits for input paid`},

	"endless wait beside a schedule": {func(t *testing.T) {
		tick := durable.NewAgent("tick", durable.OnSchedule("@every 1m", "", func(*none, *durable.Step, any) error { return nil }))
		Test(t, append(durable.App{tick}, shop...), awaitUnpaid)
	}, `still waits .*run r waits for input paid`},

	"node from before Deploy": {func(t *testing.T) {
		Test(t, shop, func(t *testing.T, n *Node) {
			h := routes(n.Embedded())
			n.Deploy(shop)
			t.Fatal(serve(h, "PUT", "/lamp"))
		})
		t.Error("the test has continued after Fatal")
	}, `the node has stopped\n[^\n]*again with Embedded after each Deploy.\nFAIL`},
}

// Each case runs in its own process, because it fails and may leave goroutines behind.
func TestStuckTestFailsWithItsCause(t *testing.T) {
	if name := os.Getenv("DURABLETEST_CASE"); name != "" {
		checkInterval = 20 * time.Millisecond
		failingTests[name].test(t)
		return
	}

	for name, c := range failingTests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestStuckTestFailsWithItsCause$", "-test.timeout=1m")
			child.Env = append(os.Environ(), "DURABLETEST_CASE="+name)
			out, _ := child.CombinedOutput()
			mustMatch(t, string(out), "^--- FAIL.*"+c.want)
		})
	}
}

func TestSlowAnswerGetsTheLongerLimit(t *testing.T) {
	// The server answers once the caller is blocked, with the limit that the watchdog would apply.
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller := goroutine{bubble: r.URL.Path[1:]}
		var wait socketWait
		for deadline := time.Now().Add(time.Minute); wait.limit == 0 && time.Now().Before(deadline); time.Sleep(time.Millisecond) {
			wait = findSocketWait(caller.neighbors())
		}
		fmt.Fprint(w, wait.limit)
	}))
	defer server.Close()

	for _, app := range []func(func(context.Context) (string, error)) durable.App{inRun, inTool} {
		Test(t, app(func(ctx context.Context) (string, error) {
			// Without a Client, only the frame of the tool or of Run shows that an answer is awaited.
			request, _ := http.NewRequestWithContext(ctx, http.MethodGet, server.URL+"/"+currentGoroutine().bubble, nil)
			response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
			if err != nil {
				return "", err
			}
			defer response.Body.Close()

			var limit string
			_, err = fmt.Fscan(response.Body, &limit)
			return limit, err
		}), func(t *testing.T, n *Node) {
			start(n)
			mustEqual(t, []string{n.Show("r").Result}, fmt.Sprintf(`"%d"`, answerChecks))
		})
	}
}

func TestWorkBesideASocketIsNoWait(t *testing.T) {
	socket := goroutine{state: "IO wait", stack: "net.(*conn).Read()"}
	for state, isWait := range map[string]bool{
		"running": false, "runnable": false, "syscall": false, "GC assist wait": false, "IO wait": false, // for a pipe
		"select (durable)": true, "sync.Mutex.Lock": true,
	} {
		if got := findSocketWait([]goroutine{socket, {state: state}}); isWait != (got.limit > 0) {
			t.Errorf("beside a goroutine in the state %q, the limit is %d", state, got.limit)
		}
	}
}

func TestServerInMemoryAnswersInVirtualTime(t *testing.T) {
	var client *http.Client
	app := inRun(func(ctx context.Context) (string, error) { return get(ctx, client, "https://rates.test/") })
	Test(t, app, func(t *testing.T, n *Node) {
		client = httptest.NewTestServer(t, http.HandlerFunc(greet)).Client()
		start(n)
		mustEqual(t, []string{n.Show("r").Result}, `"hello"`)
	})
}
