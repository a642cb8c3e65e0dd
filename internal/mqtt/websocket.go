package mqtt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/gorilla/websocket"
)

func openWebsocket(ctx context.Context, u *url.URL, o Options) (*transport, error) {
	var tcp *stallConn
	stopWatching := func() bool { return true }
	d := websocket.Dialer{
		TLSClientConfig: o.tls, Proxy: http.ProxyFromEnvironment, Subprotocols: []string{"mqtt"},
		ReadBufferSize: readBuffer, WriteBufferSize: writeChunk + 64,
		NetDialContext: func(ctx context.Context, _, addr string) (_ net.Conn, err error) {
			if tcp, err = dialTCP(ctx, addr, o); err != nil {
				return nil, err
			}
			opened := tcp // the handshake honors the context's deadline but not its cancellation
			stopWatching = context.AfterFunc(ctx, func() { opened.Close() })
			return tcp, nil
		},
	}

	ws, response, err := d.DialContext(ctx, u.String(), nil)
	if alive := stopWatching(); err == nil && !alive {
		err = context.Cause(ctx)
	}
	if err != nil {
		if errors.Is(err, websocket.ErrBadHandshake) && response != nil {
			err = fmt.Errorf("%w: HTTP status %d", err, response.StatusCode)
		} else if u.Scheme == "wss" && tcp != nil {
			err = handshakeError(err)
		}
		return nil, err
	}

	return &transport{Conn: &wsConn{Conn: ws}, tcp: tcp, closeWrite: func() {
		closeFrame := websocket.FormatCloseMessage(websocket.CloseNormalClosure, "")
		_ = ws.WriteControl(websocket.CloseMessage, closeFrame, time.Now().Add(o.WriteTimeout))
	}}, nil
}

// wsConn presents a websocket's binary messages as a byte stream.
type wsConn struct {
	*websocket.Conn
	mu sync.Mutex // a websocket allows only one writer at a time
	r  io.Reader
}

func (c *wsConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.WriteMessage(websocket.BinaryMessage, p); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (c *wsConn) Read(p []byte) (int, error) {
	for {
		if c.r == nil {
			kind, r, err := c.NextReader()
			if err != nil {
				return 0, err
			}
			if kind != websocket.BinaryMessage {
				return 0, fmt.Errorf("%w: unexpected text frame on the websocket", ErrProtocol)
			}
			c.r = r
		}
		n, err := c.r.Read(p)
		if err == io.EOF {
			c.r, err = nil, nil
		}
		if n > 0 || err != nil {
			return n, err
		}
	}
}

func (c *wsConn) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }
