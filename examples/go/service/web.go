package main

import (
	"context"
	"database/sql"
	"encoding/json/v2"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"postrider/node"
)

const (
	maxBody         = 4096 // bytes
	requestTimeout  = 30 * time.Second
	shutdownTimeout = 4 * time.Second // the node waits five seconds for serve
)

func routes(n *node.Node) http.Handler {
	mux := http.NewServeMux()

	mux.HandleFunc("PUT /orders/{id}", func(w http.ResponseWriter, r *http.Request) {
		var o Order
		if err := json.UnmarshalRead(http.MaxBytesReader(w, r.Body, maxBody), &o); err != nil {
			answer(w, r, fmt.Errorf("%w: %w", errBadOrder, err))
			return
		}
		o.ID = r.PathValue("id")
		answer(w, r, place(r.Context(), n, o))
	})

	mux.HandleFunc("PUT /orders/{id}/paid", func(w http.ResponseWriter, r *http.Request) {
		answer(w, r, pay(r.Context(), n, r.PathValue("id")))
	})

	mux.HandleFunc("GET /stock/{item}", func(w http.ResponseWriter, r *http.Request) {
		var count int
		row := n.DB().QueryRowContext(r.Context(), "SELECT count FROM stock WHERE item = ?", r.PathValue("item"))
		if err := row.Scan(&count); err != nil {
			answer(w, r, err)
			return
		}
		fmt.Fprintln(w, count)
	})

	return http.TimeoutHandler(mux, requestTimeout, "try again later\n")
}

// answer writes the status for err. Only the log gets the error's own text, which may describe the database.
func answer(w http.ResponseWriter, r *http.Request, err error) {
	switch {
	case err == nil:
		w.WriteHeader(http.StatusNoContent)
	case errors.Is(err, errBadOrder):
		http.Error(w, errBadOrder.Error(), http.StatusBadRequest)
	case errors.Is(err, node.ErrInvalid):
		http.Error(w, "the order ID is invalid", http.StatusBadRequest)
	case errors.Is(err, sql.ErrNoRows):
		http.Error(w, "no such item or order", http.StatusNotFound)
	case errors.Is(err, errUsedID), errors.Is(err, node.ErrConflict):
		http.Error(w, errUsedID.Error(), http.StatusConflict)
	case errors.Is(err, errClosed):
		http.Error(w, errClosed.Error(), http.StatusConflict)
	case errors.Is(err, node.ErrRefused), errors.Is(err, node.ErrTooSlow), errors.Is(err, node.ErrRolledBack),
		errors.Is(err, node.ErrStopped), r.Context().Err() != nil:
		http.Error(w, "try again later", http.StatusServiceUnavailable)
	default:
		slog.Error("request failed", "route", r.Pattern, "err", err)
		http.Error(w, "internal error", http.StatusInternalServerError)
	}
}

// serve answers requests until ctx ends, and then finishes those in flight.
func serve(ctx context.Context, addr string, handler http.Handler) error {
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	if err != nil {
		return fmt.Errorf("--web: %w", err)
	}
	slog.Info("shop is listening", "url", "http://"+listener.Addr().String())

	server := &http.Server{Handler: handler, ReadTimeout: requestTimeout}
	defer server.Close()
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(listener) }()

	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	if err := server.Shutdown(ctx); err != nil {
		slog.Warn("requests were cut off", "err", err)
	}
	return <-ended
}
