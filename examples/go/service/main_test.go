package main

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"postrider/durable"
	"postrider/durable/durabletest"
	"postrider/node"
)

const threeLamps = `{"item": "lamp", "count": 3}`

func request(n *node.Node, method, path, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	routes(n).ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(body)))
	return w
}

func put(t *testing.T, n *durabletest.Node, path, body string, want int) {
	t.Helper()
	if w := request(n.Embedded(), "PUT", path, body); w.Code != want {
		t.Errorf("PUT %.40s: got %d %s, want %d", path, w.Code, w.Body, want)
	}
}

// expect checks the stock of lamps, the number of paid orders, and that no input is left for an operator.
func expect(t *testing.T, n *durabletest.Node, stock string, paid int) {
	t.Helper()
	if got := request(n.Embedded(), "GET", "/stock/lamp", "").Body.String(); got != stock+"\n" {
		t.Errorf("the stock is %s, want %s", got, stock)
	}

	var got int
	if err := n.Embedded().DB().QueryRow("SELECT count(*) FROM orders WHERE paid").Scan(&got); err != nil {
		t.Fatal(err)
	}
	if got != paid {
		t.Errorf("%d orders are paid, want %d", got, paid)
	}
	if dead := n.DeadLetters(); len(dead) > 0 {
		t.Errorf("the dead letters are %v", dead)
	}
}

func TestPaidOrderKeepsItsItems(t *testing.T) {
	durabletest.Test(t, app, func(t *testing.T, n *durabletest.Node) {
		put(t, n, "/orders/a", threeLamps, http.StatusNoContent)
		expect(t, n, "999997", 0)

		n.Deploy(app) // a restart
		put(t, n, "/orders/a/paid", "", http.StatusNoContent)
		put(t, n, "/orders/a/paid", "", http.StatusNoContent)
		put(t, n, "/orders/a", threeLamps, http.StatusConflict)
		n.Advance(48 * time.Hour)
		expect(t, n, "999997", 1)

		const placed = `{"id":"a","item":"lamp","count":3}`
		if messages := n.Messages(); !slices.Equal(messages, []string{"shop/orders " + placed}) {
			t.Errorf("the messages are %v", messages)
		}
		if events := n.EventData("order.placed"); !slices.Equal(events, []string{placed}) {
			t.Errorf("the events are %v", events)
		}
		if status := n.Show("a").Status; status != "done" {
			t.Errorf("the run is %s", status)
		}
	})
}

func TestClosedOrderReturnsItsItemsAndRefusesPayment(t *testing.T) {
	for name, end := range map[string]func(*durabletest.Node){
		"expired":   func(n *durabletest.Node) { n.Advance(24 * time.Hour) },
		"cancelled": func(n *durabletest.Node) { n.Cancel("a") },
	} {
		t.Run(name, func(t *testing.T) {
			durabletest.Test(t, app, func(t *testing.T, n *durabletest.Node) {
				put(t, n, "/orders/a", threeLamps, http.StatusNoContent)
				end(n)
				put(t, n, "/orders/a/paid", "", http.StatusConflict)
				expect(t, n, "1000000", 0)
			})
		})
	}
}

func TestOrderBeyondTheStockCannotBePaid(t *testing.T) {
	durabletest.Test(t, app, func(t *testing.T, n *durabletest.Node) {
		live := n.Embedded() // one node for both requests, so that the payment does not wait for the workflow
		request(live, "PUT", "/orders/a", `{"item": "lamp", "count": 1000001}`)
		if code := request(live, "PUT", "/orders/a/paid", "").Code; code != http.StatusConflict {
			t.Errorf("the payment got %d", code)
		}
		expect(t, n, "1000000", 0)
	})
}

// Either outcome is right, if the answers, the row and the stock agree.
func TestPaymentsAtTheMomentOfTheTimeout(t *testing.T) {
	durabletest.Test(t, app, func(t *testing.T, n *durabletest.Node) {
		put(t, n, "/orders/a", threeLamps, http.StatusNoContent)

		live := n.Embedded()
		var codes [2]int
		var payments sync.WaitGroup
		for i := range codes {
			payments.Go(func() {
				<-time.After(24 * time.Hour)
				codes[i] = request(live, "PUT", "/orders/a/paid", "").Code
			})
		}
		n.Advance(24 * time.Hour)
		payments.Wait()

		switch codes {
		case [2]int{http.StatusNoContent, http.StatusNoContent}:
			expect(t, n, "999997", 1)
		case [2]int{http.StatusConflict, http.StatusConflict}:
			expect(t, n, "1000000", 0)
		default:
			t.Errorf("the payments got %v", codes)
		}
	})
}

func TestCancellationAtTheMomentOfThePaymentIsTooLate(t *testing.T) {
	payAndCancel := durable.NewTxTool("mark_paid", func(ctx context.Context, tx *durable.Tx, o Order) (struct{}, error) {
		_, err := tx.ExecContext(ctx, "UPDATE orders SET paid = 1 WHERE id = ?", o.ID)
		return struct{}{}, errors.Join(err, order.Cancel(ctx, tx, o.ID, "changed my mind"))
	})

	racing := durable.App{durable.Migrations(migrations), take, putBack, payAndCancel, order}
	durabletest.Test(t, racing, func(t *testing.T, n *durabletest.Node) {
		put(t, n, "/orders/a", threeLamps, http.StatusNoContent)
		put(t, n, "/orders/a/paid", "", http.StatusNoContent)
		expect(t, n, "999997", 1)
	})
}

func TestRefusedRequestLeavesNothing(t *testing.T) {
	durabletest.Test(t, app, func(t *testing.T, n *durabletest.Node) {
		put(t, n, "/orders/a", `{"item": "sofa", "count": 1}`, http.StatusNotFound)
		put(t, n, "/orders/a", `{"item": "lamp", "count": -1}`, http.StatusBadRequest)
		put(t, n, "/orders/a", threeLamps+"}", http.StatusBadRequest)
		put(t, n, "/orders/a", strings.Repeat(" ", maxBody)+threeLamps, http.StatusBadRequest)
		put(t, n, "/orders/"+strings.Repeat("a", maxID+1), threeLamps, http.StatusBadRequest)
		put(t, n, "/orders/%FF", threeLamps, http.StatusBadRequest)
		put(t, n, "/orders/a/paid", "", http.StatusNotFound)

		if left := slices.Concat(n.Messages(), n.Events(), n.Calls()); len(left) > 0 {
			t.Errorf("the requests have left %v", left)
		}
	})
}

func TestStoppedNodeAsksForARetry(t *testing.T) {
	durabletest.Test(t, app, func(t *testing.T, n *durabletest.Node) {
		stopped := n.Embedded()
		n.Deploy(app)
		if w := request(stopped, "PUT", "/orders/a", threeLamps); w.Code != http.StatusServiceUnavailable {
			t.Errorf("got %d %s", w.Code, w.Body)
		}
	})
}
