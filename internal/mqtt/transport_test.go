package mqtt_test

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/gorilla/websocket"

	"postrider/internal/mqtt"
	"postrider/internal/test/mqtttest"
)

var discardLog = log.New(io.Discard, "", 0)

// stream is the server's side of an MQTT websocket.
type stream struct {
	*websocket.Conn
	rest []byte
}

func (s *stream) Read(p []byte) (n int, err error) {
	for len(s.rest) == 0 {
		if _, s.rest, err = s.ReadMessage(); err != nil {
			return 0, io.EOF
		}
	}
	n = copy(p, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}

func (s *stream) Write(p []byte) (int, error) {
	// Split the data over two messages, because MQTT packets need not align with websocket messages.
	if err := s.WriteMessage(websocket.BinaryMessage, p[:len(p)/2]); err != nil {
		return 0, err
	}
	return len(p), s.WriteMessage(websocket.BinaryMessage, p[len(p)/2:])
}

func TestEveryTransportCarriesBothDirections(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	p := mqtttest.NewProxy(t, b.Addr())
	isWebsocket := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/mqtt" {
			http.NotFound(w, r)
			return
		}
		ws, err := (&websocket.Upgrader{Subprotocols: []string{"mqtt"}}).Upgrade(w, r, nil)
		if err == nil && ws.Subprotocol() == "mqtt" {
			mqtttest.Bridge(&stream{Conn: ws}, p.Addr())
		}
	})
	ca := mqtttest.NewCA(t)
	plain, secure := httptest.NewServer(isWebsocket), httptest.NewUnstartedServer(isWebsocket)
	secure.Config.ErrorLog = discardLog
	secure.TLS = serverTLS(t, ca, "127.0.0.1")
	secure.StartTLS()
	t.Cleanup(plain.Close)
	t.Cleanup(secure.Close)

	for scheme, url := range map[string]string{
		"tcp": p.URL(),
		"tls": "tls://" + mqtttest.TLS(t, secure.TLS, p.Addr()),
		"ws":  strings.Replace(plain.URL, "http", "ws", 1) + "/mqtt",
		"wss": strings.Replace(secure.URL, "https", "wss", 1) + "/mqtt",
	} {
		t.Run(scheme, func(t *testing.T) {
			trust := ""
			if scheme == "tls" || scheme == "wss" {
				trust = ca.File
			}
			o := mqtt.Options{Broker: url, CAFile: trust, ClientID: scheme + "-c", Will: &mqtt.Will{Topic: "t/will", Payload: []byte("gone")}}
			s := subscribe(t, mqtt.Options{Broker: url, CAFile: trust, ClientID: scheme + "-s"}, mqtt.Subscription{})
			c := dial(t, o)
			publishAll(t, c, "t/1", 0, 2000)
			for n := range 2000 {
				m := receive(t, s)
				if string(m.Payload) != fmt.Sprint(n) {
					t.Fatalf("got %q, want %d", m.Payload, n)
				}
				m.Ack()
			}
			if err := outcome(t, c.Publish("u/large", false, make([]byte, 1<<20))); err != nil {
				t.Fatal(err)
			}
			before := p.Counts()
			mustReturn(t, "Close, without needing its timeout", func() { c.Close(); s.Close() })
			p.Await("both DISCONNECTs and all PUBACKs", func(n mqtttest.Counts) bool {
				return n.Disconnects == before.Disconnects+2 && n.ClientPubacks%2000 == 0
			})

			o.Broker = strings.Replace(url, "/mqtt", "/nothing", 1)
			if o.Broker != url {
				_, err := tryDial(t, o)
				wantErr(t, err, mqtt.ErrUnreachable)
			}
		})
	}
}
