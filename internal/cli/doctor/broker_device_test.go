package doctor

import (
	"crypto/tls"
	"strings"
	"testing"
	"time"

	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/node"
)

func TestDeviceBrokerNeedsItsOwnCACertificate(t *testing.T) {
	t.Parallel()
	ca := mqtttest.NewCA(t)
	cert, err := tls.LoadX509KeyPair(ca.Issue("127.0.0.1", time.Now().Add(-time.Hour), time.Now().Add(time.Hour)))
	if err != nil {
		t.Fatal(err)
	}
	addr := mqtttest.TLS(t, &tls.Config{Certificates: []tls.Certificate{cert}}, mqtttest.StartBroker(t).Addr())

	for file, want := range map[string]Finding{"": {State: StateFail, Hint: "--device-broker-ca"}, ca.File: {State: StateOK}} {
		b := node.Broker{URL: "tls://" + addr, CAFile: file, Timeout: testkit.Timeout}
		got := new(checker).checkDeviceBroker(t.Context(), b, sqlite.Node{})
		if len(got) != 1 || got[0].State != want.State || !strings.Contains(got[0].Hint, want.Hint) {
			t.Errorf("with the CA file %q: got %+v, want %+v", file, got, want)
		}
	}
}
