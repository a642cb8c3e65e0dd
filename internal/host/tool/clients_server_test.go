//go:build clients

package tool

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/net/http2"

	"postrider/internal/freeport"
	"postrider/internal/test/testkit"
)

// A fault is a way to answer a request. Words in its name select the protocol and the client's settings.
type fault struct {
	name, reply string
	end         func(*net.TCPConn) // runs before the connection is closed, which sends no TLS close_notify
}

func faults(refusing string) []fault {
	const (
		head    = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n"
		start   = `{"paid": true, "receipt": "r-`
		sized   = head + "Content-Length: 100\r\n\r\n" + start
		chunked = head + "Transfer-Encoding: chunked\r\n\r\n5\r\n{\"a\":\r\n"
		unsized = head + "Connection: close\r\n\r\n"
	)
	reset := func(c *net.TCPConn) { c.SetLinger(0) }
	stall := func(c *net.TCPConn) { io.Copy(io.Discard, c) }
	corrupt := func(c *net.TCPConn) { io.WriteString(c, "\x17\x03\x03\x00\x20"+strings.Repeat("x", 32)) }
	status := func(line string) string {
		return "HTTP/1.1 " + line + "\r\nConnection: close\r\nContent-Length: 2\r\n\r\nno"
	}

	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	io.WriteString(w, start)
	w.Flush()

	return []fault{
		{"close", "", nil},
		{"reset", "", reset},
		{"close-in-status", "HTTP/1.1 2", nil},
		{"close-in-headers", head + "Content-Le", nil},
		{"reset-in-headers", head + "Content-Le", reset},
		{"close-in-body", sized, nil},
		{"reset-in-body", sized, reset},
		{"close-in-chunk", chunked + "40\r\n" + start, nil},
		{"close-between-chunks", chunked, nil},
		{"close-in-gzip", head + "Content-Encoding: gzip\r\nContent-Length: 100\r\n\r\n" + zipped.String(), nil},
		{"close-in-unsized-gzip", head + "Content-Encoding: gzip\r\n\r\n" + zipped.String(), nil},
		{"close-in-unsized-string", unsized + start, nil},
		{"close-in-unsized-object", unsized + `{"paid": true`, nil},
		{"timeout", "", stall},
		{"timeout-in-body", sized, stall},
		{"abort", "", stall},
		{"abort-in-body", sized, stall},
		{"garbage", "garbage\r\n\r\n", nil},
		{"garbage-chunk", chunked + "garbage\r\n", nil},
		{"garbage-gzip", head + "Content-Encoding: gzip\r\nContent-Length: 14\r\n\r\ngarbagegarbage", nil},
		{"tls-close", "", nil},
		{"tls-close-in-body", sized, nil},
		{"tls-garbage", "", corrupt},
		{"h2-close", "", nil},
		{"h2-reset", h2Reset, stall},
		{"h2-reset-in-body", h2Start + h2Reset, stall},
		{"h2-goaway", h2GoAway, nil},
		{"502", status("502 Proxy Error"), nil},
		{"504", status("504 Gateway Timeout"), nil},
		{"524", status("524 "), nil},
		{"redirect-refused", status("303 See Other\r\nLocation: http://" + refusing + "/receipt"), nil},
		{"retry-refused", "", nil},

		{"control-refused", "", nil},
		{"control-tls-untrusted", "", nil},
		{"control-400", status("400 Bad Request"), nil},
		{"control-404", status("404 Not Found"), nil},
		{"control-500", status("500 Internal Server Error"), nil},
	}
}

// HTTP/2 frames for stream 1. The error code is INTERNAL_ERROR.
const (
	h2Start  = "\x00\x00\x01\x01\x04\x00\x00\x00\x01\x88" + "\x00\x00\x01\x00\x00\x00\x00\x00\x01{" // status 200, and data
	h2Reset  = "\x00\x00\x04\x03\x00\x00\x00\x00\x01\x00\x00\x00\x02"
	h2GoAway = "\x00\x00\x08\x07\x00\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x02"
)

func (f fault) has(word string) bool { return strings.Contains(f.name, word) }

// reserveAddress returns an address that refuses connections unless the test listens on it.
func reserveAddress(t *testing.T) string {
	address, release, err := freeport.Reserve()
	testkit.Must(t, err)
	t.Cleanup(release)
	return address
}

// serve returns the URL of a server with the fault. The test fails if the request does not arrive as the fault intends.
func (f fault) serve(t *testing.T, certificates []tls.Certificate) string {
	address, scheme := reserveAddress(t), "http"
	if f.name == "control-refused" {
		return "http://" + address
	}
	listener, err := net.Listen("tcp", address)
	testkit.Must(t, err)

	var config *tls.Config
	if f.has("tls") || f.has("h2") {
		scheme, config = "https", &tls.Config{Certificates: certificates}
	}
	if f.has("h2") {
		config.NextProtos = []string{"h2"}
	}

	var running sync.WaitGroup
	var received atomic.Bool
	running.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			if f.has("retry") {
				listener.Close()
			}
			context.AfterFunc(t.Context(), func() { conn.Close() })
			running.Go(func() { received.CompareAndSwap(false, f.answer(conn.(*net.TCPConn), config)) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		if running.Wait(); received.Load() == f.has("untrusted") {
			t.Errorf("the request has arrived: %t", received.Load())
		}
	})
	return fmt.Sprintf("%s://%s/%s", scheme, address, f.name)
}

func (f fault) answer(tcp *net.TCPConn, config *tls.Config) (received bool) {
	defer tcp.Close()
	conn, read := net.Conn(tcp), readHTTP1
	if config != nil {
		conn = tls.Server(tcp, config)
	}
	if f.has("h2") {
		read = readHTTP2
	}
	if read(conn) != nil {
		return false
	}

	io.WriteString(conn, f.reply)
	if f.end != nil {
		f.end(tcp)
	}
	return true
}

func readHTTP1(conn net.Conn) error {
	r, err := http.ReadRequest(bufio.NewReader(conn))
	if err == nil {
		_, err = io.Copy(io.Discard, r.Body)
	}
	return err
}

// readHTTP2 also reads the acknowledgement of its settings, because unread data would turn a close into a reset.
func readHTTP2(conn net.Conn) error {
	if _, err := io.CopyN(io.Discard, conn, int64(len(http2.ClientPreface))); err != nil {
		return err
	}

	framer := http2.NewFramer(conn, conn)
	framer.WriteSettings()
	framer.WriteSettingsAck()
	for ended, acknowledged := false, false; !ended || !acknowledged; {
		frame, err := framer.ReadFrame()
		if err != nil {
			return err
		}

		switch frame := frame.(type) {
		case *http2.DataFrame:
			ended = frame.StreamEnded()
		case *http2.SettingsFrame:
			acknowledged = acknowledged || frame.IsAck()
		}
	}
	return nil
}
