package durabletest

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"postrider/durable"
	"postrider/executor/query"
	"postrider/node"
)

var order = durable.NewWorkflow("order", func(w *flow, kind string) (string, error) {
	_, _ = price.Call(w, kind)
	w.Publish(durable.Message{Topic: "orders", Payload: kind})
	w.Emit("placed", kind)

	switch kind {
	case "buggy":
		panic("bug")
	case "unpaid":
		return durable.Receive[string](w, "paid", durable.Forever)
	}
	return "shipped", w.Sleep(time.Hour)
})

var shop = durable.App{price, order}

// routes starts the run r with PUT /KIND, and waits for its result with GET /.
func routes(n *node.Node) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var result string
		var err error
		if r.Method == http.MethodPut {
			err = order.Start(r.Context(), n, "r", r.URL.Path[1:])
		} else {
			result, err = order.Result(r.Context(), n, "r")
		}

		if err != nil {
			result = err.Error()
		}
		fmt.Fprint(w, result)
	})
}

func serve(h http.Handler, method, path string) string {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(method, path, nil))
	return w.Body.String()
}

func TestMethodsSeeTheWorkOfAHandler(t *testing.T) {
	for want, read := range map[string]func(*Node) any{
		"[price]":         func(n *Node) any { return n.Calls() },
		"[orders unpaid]": func(n *Node) any { return n.Messages() },
		"[placed]":        func(n *Node) any { return n.Events() },
		"2":               func(n *Node) any { return n.Show("r").Step },
		"idle": func(n *Node) any {
			r, _ := query.Show(context.Background(), n.Embedded().Store(), "default", "r")
			return r.Status
		},
		"1": func(n *Node) any { n.Cancel("r"); return len(n.Calls()) },
	} {
		Test(t, shop, func(t *testing.T, n *Node) {
			serve(routes(n.Embedded()), "PUT", "/unpaid")
			mustEqual(t, []string{fmt.Sprint(read(n))}, want)
		})
	}
}

func TestShowExpectsThePauseThatAHandlerHasCaused(t *testing.T) {
	Test(t, shop, func(t *testing.T, n *Node) {
		serve(routes(n.Embedded()), "PUT", "/buggy")
		mustEqual(t, []string{n.Show("r").Status}, "paused")
	})
}

func TestHandlerWaitsInVirtualTime(t *testing.T) {
	Test(t, shop, func(t *testing.T, n *Node) {
		h := routes(n.Embedded())
		n.Advance(2 * maxWait) // is no wait of the program

		begin := time.Now()
		serve(h, "PUT", "/lamp")
		mustEqual(t, []string{serve(h, "GET", "/"), time.Since(begin).String()}, "shipped", "1h0m0s")
	})
}

func TestHandlerStreamsInVirtualTime(t *testing.T) {
	wash := durable.NewWorkflow("wash", func(w *flow, _ none) (none, error) {
		for _, phase := range []string{"soak", "rinse"} {
			w.Status(phase)
			_ = w.Sleep(24 * time.Hour)
		}
		return none{}, nil
	})

	Test(t, durable.App{wash}, func(t *testing.T, n *Node) {
		n.Send("wash", "r", "start", none{})
		begin := time.Now()
		stream := serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			for s, err := range wash.Watch[string](r.Context(), n.Embedded(), "r") {
				fmt.Fprintln(w, time.Since(begin).Round(time.Minute), s.State, s.Progress, err)
			}
		}), "GET", "/")
		mustMatch(t, stream, `^0s running soak <nil>\n24h0m0s running rinse <nil>\n48h0m0s done \w* <nil>\n$`)
	})
}

func TestHandlerBehindAServerInMemoryFollowsDeploy(t *testing.T) {
	Test(t, shop, func(t *testing.T, n *Node) {
		client := httptest.NewTestServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			routes(n.Embedded()).ServeHTTP(w, r)
		})).Client()
		old := routes(n.Embedded())
		serve(old, "PUT", "/unpaid")
		n.Deploy(shop)
		mustMatch(t, serve(old, "GET", "/"), "the node has stopped")

		var got string
		var request sync.WaitGroup
		request.Go(func() { got, _ = get(t.Context(), client, "http://shop.test/") })
		n.Send("order", "r", "paid", "in cash")
		request.Wait()
		mustEqual(t, []string{got}, "in cash")
	})
}

func get(ctx context.Context, client *http.Client, url string) (string, error) {
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	return string(body), err
}
