package node

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"testing"
	"time"

	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

func TestEveryListenerServesTLS(t *testing.T) {
	t.Parallel()
	ca, broker := mqtttest.NewCA(t), startBroker(t)
	var files TLS
	files.CertFile, files.KeyFile = ca.Issue("127.0.0.1", time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
	o := echoOptions(t)
	o.Listen, o.TLS = mqtttest.Port(t), files
	relay := RelayOptions{Broker: broker, Listen: mqtttest.Port(t), TLS: files, Logger: o.Logger}
	fold := FoldOptions{Broker: broker, Listen: mqtttest.Port(t), TLS: files, Logger: o.Logger}
	relayPath, foldPath := testkit.NewStore(t, sqlite.Options{}).Path(), newPath(t)
	start(t, open(t, newPath(t), o).Run)
	start(t, func(ctx context.Context) error { return RunRelay(ctx, relayPath, relay) })
	start(t, func(ctx context.Context) error { return RunFold(ctx, foldPath, fold) })

	client := http.Client{Timeout: testkit.Timeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: ca.Pool()}, DisableKeepAlives: true}}
	for _, addr := range []string{o.Listen, relay.Listen, fold.Listen} {
		testkit.Eventually(t, addr+" serves HTTPS", func() bool {
			resp, err := client.Get("https://" + addr + "/livez")
			return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
		})
	}

	o.TLS.KeyFile = ""
	_, err := Open(t.Context(), newPath(t), o)
	if bad, ok := errors.AsType[*OptionError](err); !ok || bad.Option != "TLS" {
		t.Errorf("without a key: %v", err)
	}
}
