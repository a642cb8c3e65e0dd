package mqtt_test

import (
	"crypto/tls"
	"net"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/mqtttest"
)

func TestLongRoundTripWorksWithDefaultOptions(t *testing.T) {
	t.Parallel()
	for _, roundTrip := range []time.Duration{1100 * time.Millisecond, 3 * time.Second, 6 * time.Second} {
		inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
			ca := mqtttest.NewCA(t)
			cert, err := tls.LoadX509KeyPair(ca.Issue("127.0.0.1", time.Now().Add(-time.Hour), time.Now().Add(time.Hour)))
			if err != nil {
				t.Fatal(err)
			}
			network.Latency = roundTrip / 2
			network.Wrap = func(c net.Conn) net.Conn { // TLS 1.2 takes two round trips
				return tls.Server(c, &tls.Config{Certificates: []tls.Certificate{cert}, MaxVersion: tls.VersionTLS12, NextProtos: []string{"x-mqtt"},
					VerifyConnection: func(s tls.ConnectionState) error {
						if s.NegotiatedProtocol != "x-mqtt" {
							t.Errorf("ALPN %q", s.NegotiatedProtocol)
						}
						return nil
					}})
			}
			o := network.Options(mqtt.Options{Broker: "tls://127.0.0.1", ClientID: "c", CAFile: ca.File, ALPN: "x-mqtt"})
			c, s := dial(t, o), subscribe(t, o, mqtt.Subscription{Filters: []string{"t"}})
			<-time.After(30 * time.Second)
			publishAll(t, c, "t", 0, 10)
			if err := s.PublishQoS0("t", nil); err != nil {
				t.Fatal(err)
			}
			receive(t, s)

			network.Stalled.Store(true)
			start := time.Now()
			c.Publish("t", false, nil)
			awaitLost(t, c.Lost())
			wantErr(t, c.Err(), mqtt.ErrTimeout)
			wantElapsed(t, start, 0, 7*time.Second+5*roundTrip)
		})
	}
}

// trickleConnack makes the broker answer with a CONNACK so long that it takes seconds on a slow network.
func trickleConnack(network *mqtt.FakeNetwork) {
	network.Broker.OnConnect(func(conn int) int {
		network.Broker.Send(conn, append([]byte{mqtttest.Connack << 4, 0x80, 0x08}, make([]byte, 1024)...)...)
		return mqtttest.NoConnack
	})
}

func TestHandshakeThatTricklesTimesOut(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
		network.Rate = 200
		trickleConnack(network)
		start := time.Now()
		_, err := tryDial(t, network.Options(mqtt.Options{ClientID: "c", ConnectTimeout: time.Second}))
		wantErr(t, err, mqtt.ErrTimeout)
		wantElapsed(t, start, 3*time.Second, 3*time.Second)
	})
}
