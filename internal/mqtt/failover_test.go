package mqtt_test

import (
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// cluster returns options that try the addresses in the given order.
func cluster(log *testkit.Log, addresses ...string) mqtt.Options {
	list := strings.Join(addresses, ",")
	return mqtt.Options{Broker: list, ClientID: "c", Failover: mqtt.OrderedFailover(list, log.Logger())}
}

func refusing(t *testing.T, code int) *mqtttest.Fake {
	f := mqtttest.NewFake(t)
	f.OnConnect(func(int) int { return code })
	return f
}

func TestDialSkipsFailedAddressesAndStaysWithTheNext(t *testing.T) {
	t.Parallel()
	b, log := mqtttest.StartBroker(t), &testkit.Log{}
	down, good, spare := mqtttest.NewProxy(t, b.Addr()), mqtttest.NewProxy(t, b.Addr()), mqtttest.NewProxy(t, b.Addr())
	down.Refuse(true)
	unavailable := refusing(t, 3)
	o := cluster(log, "tcp://u:secret@"+down.Addr(), unavailable.URL(), "tcp://u:secret@"+good.Addr(), spare.URL())
	dial(t, o).Close()
	down.Refuse(false)
	dial(t, o).Kill()
	subscribe(t, o, mqtt.Subscription{})
	if got := []int{down.Counts().Connects, good.Counts().Connects, spare.Counts().Connects}; !slices.Equal(got, []int{0, 3, 0}) {
		t.Errorf("connections per address: %v", got)
	}
	for text, want := range map[string]int{"address=" + down.Addr() + " ": 1, "address=" + unavailable.Addr() + " ": 1, "address=" + good.Addr() + "\n": 1, "secret": 0} {
		if got := log.Count(text); got != want {
			t.Errorf("%q is logged %d times, want %d:\n%s", text, got, want, log)
		}
	}
}

func TestHungAddressIsSkipped(t *testing.T) {
	t.Parallel()
	silent, other := mqtttest.Silent(t), mqtttest.Silent(t)
	o := cluster(&testkit.Log{}, silent, other)
	o.ConnectTimeout = 20 * time.Millisecond
	_, err := tryDial(t, o)
	wantErr(t, err, mqtt.ErrTimeout)
	for _, address := range []string{silent, other} {
		if !strings.Contains(err.Error(), "connect to "+address+": ") {
			t.Errorf("%s was not tried: %v", address, err)
		}
	}
}

func TestLostConnectionMovesOnlyFromItsOwnAddress(t *testing.T) {
	t.Parallel()
	a, b := mqtttest.NewFake(t), mqtttest.NewFake(t)
	a.OnPublish(func(mqtttest.FakePublish) mqtttest.Response { return mqtttest.Close })
	o := cluster(&testkit.Log{}, a.URL(), b.URL())
	first, second := dial(t, o), dial(t, o)
	for _, c := range []*mqtt.Client{first, second} { // the second loss must not move on from b
		err := outcome(t, c.Publish("t", false, nil))
		if wantErr(t, err, mqtt.ErrPeerClosed); !strings.Contains(err.Error(), a.Addr()) {
			t.Errorf("the error does not name %s: %v", a.Addr(), err)
		}
		publishAll(t, dial(t, o), "t", 0, 1)
	}
}

func TestClusterErrorWrapsTheMostSpecificFailure(t *testing.T) {
	t.Parallel()
	down, unavailable, forbidding := mqtttest.Port(t), refusing(t, 3).Addr(), refusing(t, 5).Addr()
	for _, order := range [][]string{{down, unavailable, forbidding}, {forbidding, unavailable, down}} {
		o := cluster(&testkit.Log{}, "tcp://u:secret@"+order[0], order[1], "tcp://u:secret@"+order[2])
		_, err := trySubscribe(t, o, mqtt.Subscription{Filters: []string{"t"}})
		if refused, ok := errors.AsType[*mqtt.RefusedError](err); !ok || refused.Code != 5 || errors.Is(err, mqtt.ErrUnreachable) {
			t.Fatalf("got %v, want only the refusal with code 5", err)
		}
		if text := err.Error(); strings.Contains(text, "secret") || slices.ContainsFunc(order, func(a string) bool { return strings.Count(text, "to "+a+":") != 1 }) {
			t.Errorf("want each address once and no password: %v", err)
		}
	}
}

// The first server creates an empty session and fails before its CONNACK. The second reports that session as present.
func TestSessionCreatedByAFailedAddressIsSubscribed(t *testing.T) {
	t.Parallel()
	b := mqtttest.StartBroker(t)
	failing := mqtttest.NewProxy(t, b.Addr())
	failing.OnPacket(func(p mqtttest.Packet, _ bool) mqtttest.Action {
		if p.Type == mqtttest.Connack {
			return mqtttest.CutBefore
		}
		return mqtttest.Pass
	})
	good := mqtttest.NewProxy(t, b.Addr())
	s := subscribe(t, cluster(&testkit.Log{}, failing.URL(), good.URL()), mqtt.Subscription{})
	if n := good.Counts().Subscribes; !s.SessionPresent() || n != 1 {
		t.Errorf("session present: %v, with %d SUBSCRIBEs; want true and 1", s.SessionPresent(), n)
	}
}

func TestEachAddressHasItsOwnHostNameAndLogin(t *testing.T) {
	t.Parallel()
	ca, f := mqtttest.NewCA(t), mqtttest.NewFake(t)
	f.OnLogin(func(user, password string) bool { return user == "b" && password == "p,w" })
	pair, err := tls.LoadX509KeyPair(ca.Issue("localhost", time.Now().Add(-time.Hour), time.Now().Add(time.Hour)))
	if err != nil {
		t.Fatal(err)
	}
	byIP := mqtttest.TLS(t, &tls.Config{Certificates: []tls.Certificate{pair}}, f.Addr())
	_, port, _ := net.SplitHostPort(byIP)
	var log testkit.Log
	o := cluster(&log, "tls://a:secret@localhost:"+port, "tls://b:p,w@"+byIP, "tls://b:p,w@localhost:"+port)
	o.CAFile = ca.File
	dial(t, o)
	if log.Count("bad user name or password") != 1 || log.Count("cannot validate certificate for 127.0.0.1") != 1 {
		t.Errorf("want one refused login and one certificate error:\n%s", &log)
	}
}

// With 3 addresses, each of the 6 orders is missing from 1,000 with a probability of 1e-79.
func TestClientsSpreadOverTheAddresses(t *testing.T) {
	t.Parallel()
	orders := map[string]bool{}
	for range 1000 {
		order := ""
		_, _ = mqtt.FirstWorking(t.Context(), mqtt.Options{Broker: "a,b,c"}, func(o mqtt.Options) (int, error) {
			order += o.Broker
			return 0, mqtt.ErrUnreachable
		})
		orders[order] = true
	}
	if len(orders) != 6 {
		t.Errorf("got the orders %v, want all 6", orders)
	}
}

// While a NATS cluster elects a leader, its servers answer pings but send no PUBACK.
func TestLeaderElectionIsNotTakenForAQuota(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, network *mqtt.FakeNetwork) {
		o := network.Options(mqtt.Options{Throttle: &mqtt.Throttle{OnLower: func(n int) { t.Errorf("lowered to %d", n) }}})
		o.Broker = "a,b"
		c := dial(t, o)
		publishAll(t, c, "t", 0, 200)
		network.Broker.OnPublish(func(mqtttest.FakePublish) mqtttest.Response { return mqtttest.Ignore })
		for range 3 {
			c.Publish("t", false, []byte("1"))
		}
		<-time.After(5 * time.Second)
		c.Kill()
	})
}
