package node

import (
	"crypto/tls"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// Credentials may be wrong, missing or renewed while a node runs. The reason appears in /readyz and once a minute in the
// log, without any secret. Steps continue, and the next connection uses the updated credentials.
func TestCredentialsChangeWhileTheNodeRuns(t *testing.T) {
	t.Parallel()
	broker, ca, dir, began := mqtttest.NewFake(t), mqtttest.NewCA(t), t.TempDir(), time.Now()
	from, to := began.Add(-time.Hour), began.Add(time.Hour)
	pair, err := tls.LoadX509KeyPair(ca.Issue("127.0.0.1", from, to))
	must(t, err)
	var wanted atomic.Value // the expected name in the client's certificate
	wanted.Store("old")
	addr := mqtttest.TLS(t, &tls.Config{
		Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: ca.Pool(),
		VerifyConnection: func(s tls.ConnectionState) error {
			if s.PeerCertificates[0].Subject.CommonName != wanted.Load() {
				return errors.New("another client's certificate")
			}
			return nil
		},
	}, broker.Addr())
	password := filepath.Join(dir, "password")
	broker.OnLogin(func(user, password string) bool { return user == "line-1" && password == "s3cret 1" })
	write := func(secret string) {
		t.Helper()
		must(t, os.WriteFile(password, []byte(secret+"\n"), 0o600))
	}
	write("s3cret 0")
	reach := Broker{URL: "tls://" + addr, User: "line-1", PasswordFile: password, CAFile: ca.File}
	reach.CertFile, reach.KeyFile = ca.Issue("old", from, to)

	var log testkit.Log
	o := echoOptions(t)
	o.Broker, o.Listen, o.Logger = reach, "127.0.0.1:0", log.Logger()
	n := open(t, newPath(t), o)
	stop, url := start(t, n.Run), "http://"+n.HTTPAddr()
	defer func() {
		if t.Failed() {
			t.Log(log.String())
		}
	}()
	awaitReason := func(why string) {
		t.Helper()
		testkit.Eventually(t, "/readyz reports "+why+" for both connections", func() bool {
			code, body, err := testkit.Fetch(t.Context(), url+"/readyz")
			return err == nil && code == http.StatusOK && strings.Count(string(body), why) == 2 // relay and inbound
		})
	}
	step := func(id string) {
		t.Helper()
		testkit.Eventually(t, "an input is accepted", func() bool {
			code, _, err := testkit.Fetch(t.Context(), url+"/v1/tenants/default/agents/a/runs/r/inputs", `{"n":`+id+`}`, "Idempotency-Key: "+id)
			return err == nil && code == http.StatusAccepted
		})
	}
	arrives := func(data string) {
		t.Helper()
		broker.Await(data+" is published", func(all []mqtttest.FakePublish) bool {
			return slices.ContainsFunc(all, func(p mqtttest.FakePublish) bool { return strings.Contains(p.Payload, data) })
		})
	}

	awaitReason("bad user name or password")
	step("1")
	write("s3cret 1")
	arrives(`{"n":1}`)
	testkit.Eventually(t, "the inbound connection is up too", func() bool { return strings.Contains(log.String(), "subscribed to inputs") })

	must(t, os.Remove(password))
	broker.Cut()
	awaitReason("password: no such file")
	step("2")
	broker.OnLogin(func(_, password string) bool { return password == "s3cret 2" })
	wanted.Store("new")
	cert, key := ca.Issue("new", from, to)
	must(t, errors.Join(os.Rename(cert, reach.CertFile), os.Rename(key, reach.KeyFile)))
	write("s3cret 2")
	arrives(`{"n":2}`)

	stop()
	text := log.String()
	if strings.Contains(text, "s3cret") {
		t.Errorf("the log has a password:\n%s", text)
	}
	for _, reason := range []string{"refused", "credentials"} {
		lines := regexp.MustCompile(`component=relay.* reason=`+reason).FindAllString(text, -1)
		if most := 1 + int(time.Since(began)/time.Minute); len(lines) == 0 || len(lines) > most {
			t.Errorf("%d log lines have reason %s, want 1 to %d:\n%s", len(lines), reason, most, text)
		}
	}
}
