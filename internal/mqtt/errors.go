package mqtt

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"

	"github.com/gorilla/websocket"
)

// Errors that end a connection or prevent it from opening. The relay depends on the difference between the first two: a
// broker that closes the connection may be rejecting a poison record, whereas a timeout alone indicates an outage.
var (
	// ErrPeerClosed means that the broker closed or reset an open connection.
	ErrPeerClosed = errors.New("broker closed the connection")
	// ErrTimeout means that the client timed out waiting for the connection, a CONNACK, a SUBACK, a ping response, or a
	// write to make progress.
	ErrTimeout = errors.New("broker timed out")
	// ErrUnreachable means that no network connection could be opened: it was refused, there is no route, the host name is
	// unknown, or the TLS or websocket handshake failed.
	ErrUnreachable = errors.New("broker unreachable")
	// ErrProtocol means that the peer sent data that is not valid MQTT.
	ErrProtocol = errors.New("MQTT protocol error")
	// ErrClosed means that Close or Kill was called.
	ErrClosed = errors.New("connection closed by the client")
	// ErrNoPacketID means that 65,535 messages are in flight, which uses every packet ID. The connection is still healthy.
	ErrNoPacketID = errors.New("no free packet ID: 65535 messages are in flight")
	// ErrInFlight is returned by Delivery.Error until the delivery is done.
	ErrInFlight = errors.New("not acknowledged yet")
)

// RefusedError means that the broker refused the connection in its CONNACK.
type RefusedError struct {
	Code byte // CONNACK return code; the standard defines 1 to 5, but some brokers send others
}

// Error describes the return code.
func (e *RefusedError) Error() string {
	reason, ok := map[byte]string{
		1: "unacceptable protocol version", 2: "client ID rejected", 3: "server unavailable",
		4: "bad user name or password", 5: "not authorized",
	}[e.Code]
	if !ok {
		reason = "unknown reason"
	}
	return fmt.Sprintf("broker refused the connection: %s (CONNACK code %d)", reason, e.Code)
}

// SubscribeError means that the broker refused a filter in its SUBACK, or did not grant the requested QoS 1.
type SubscribeError struct {
	Filter string
	Code   byte // 0x80 if refused; 0 if only QoS 0 was granted, which would lose messages silently
}

// Error names the filter and describes the return code.
func (e *SubscribeError) Error() string {
	if e.Code == 0 {
		return fmt.Sprintf("broker granted only QoS 0 for the subscription to %q", e.Filter)
	}
	hint := ""
	if strings.Contains(e.Filter, ".") {
		hint = "; some brokers, such as nats-server 2.9, do not allow a dot in a topic"
	}
	return fmt.Sprintf("broker refused the subscription to %q (SUBACK code 0x%02x)%s", e.Filter, e.Code, hint)
}

// classify maps an I/O error on an open connection to ErrPeerClosed, ErrTimeout or ErrClosed where one applies. The result
// never contains the text of net.ErrClosed, because paho ignores such errors and would not notice the lost connection.
func classify(op string, err error) error {
	var closed *websocket.CloseError
	var timeout net.Error
	var alert *net.OpError // a TLS alert; a client certificate may be rejected after the handshake
	switch {
	case errors.Is(err, ErrTimeout), errors.Is(err, ErrClosed), errors.Is(err, ErrPeerClosed), errors.Is(err, ErrProtocol):
		return err
	case errors.Is(err, net.ErrClosed):
		return ErrClosed
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return ErrPeerClosed
	case errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE), errors.As(err, &closed),
		errors.As(err, &alert) && alert.Op == "remote error":
		return fmt.Errorf("%w: %w", ErrPeerClosed, err)
	case errors.Is(err, os.ErrDeadlineExceeded), errors.As(err, &timeout) && timeout.Timeout():
		return fmt.Errorf("%w: %s: %w", ErrTimeout, op, err)
	}
	return fmt.Errorf("%s: %w", op, err)
}

// ErrNotDelivered means that the broker acknowledged a message but did not deliver it to a subscriber of its topic. Most
// brokers give no other sign that access to a topic is denied.
var ErrNotDelivered = errors.New("broker acknowledged a message but did not deliver it")
