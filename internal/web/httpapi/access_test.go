package httpapi

import (
	"encoding/base64"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/test/testkit"
)

func TestAdminCredentials(t *testing.T) {
	t.Parallel()
	basic := func(password string) http.Header {
		return headers("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte("any:"+password)))
	}
	for _, c := range []struct {
		header http.Header
		want   int
	}{
		{bearer(adminSecret), 200}, {basic(adminSecret), 200}, {bearer(adminSecret, "Host", "node.example"), 200},
		{nil, 401}, {bearer(""), 401}, {bearer(adminSecret + "0"), 401}, {basic("wrong"), 401},
		{headers("Cookie", "postrider_session_8420="+adminSecret), 401},
		{bearer(inputSecret), 403}, {basic(inputSecret), 403},
	} {
		w := authorized(NewAccess(bothTokens(t)), adminRequest("GET", c.header))
		challenges := w.Header().Values("WWW-Authenticate")
		if w.Code != c.want || slices.Equal(challenges, []string{`Bearer realm="postrider admin"`}) != (c.want == 401) {
			t.Errorf("%v: %d %q %s", c.header, w.Code, challenges, w.Body)
		}
	}
}

func TestDisabledAccessExplainsHowToEnableIt(t *testing.T) {
	t.Parallel()
	for _, o := range []AccessOptions{{}, {InputToken: token(t, inputSecret), Open: true}} {
		a := NewAccess(o)
		w := authorized(a, adminRequest("GET", bearer(inputSecret)))
		// The command must survive JSON encoding, so that it can be copied from the response.
		if a.Enabled() || w.Code != 403 || !strings.Contains(w.Body.String(), "base64 | tee admin-token) and restart with --admin-token-file admin-token") {
			t.Errorf("%d %s", w.Code, w.Body)
		}
		if p := a.Login(httptest.NewRecorder(), adminRequest("POST", nil), inputSecret); statusOf(p) != 403 {
			t.Errorf("login: %+v", p)
		}
	}
}

func TestAdminTokenOverridesOpen(t *testing.T) {
	t.Parallel()
	if w := authorized(NewAccess(AccessOptions{AdminTokens: adminTokens(t, adminSecret), Open: true}), adminRequest("GET", nil)); w.Code != 401 {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

func TestAdminCrossSiteChecks(t *testing.T) {
	t.Parallel()
	navigate := func(dest string, more ...string) []string {
		return append(more, "Sec-Fetch-Site", "cross-site", "Sec-Fetch-Mode", "navigate", "Sec-Fetch-Dest", dest)
	}
	for _, c := range []struct {
		method          string
		header          []string
		open, withToken int
	}{
		{"GET", nil, 200, 200},
		{"POST", []string{"Origin", "http://localhost:8420", "Sec-Fetch-Site", "same-origin"}, 200, 200},
		{"POST", []string{"Origin", "https://localhost:8420"}, 403, 200}, // behind a proxy that ends TLS
		{"POST", []string{"Origin", "null"}, 403, 403},
		{"POST", []string{"Origin", "http://localhost:3000"}, 403, 403},
		{"POST", []string{"Sec-Fetch-Site", "same-site"}, 403, 403},
		{"GET", []string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Mode", "no-cors", "Sec-Fetch-Dest", "document"}, 403, 403},
		{"GET", navigate("document"), 200, 200},
		{"GET", navigate("iframe"), 403, 403},
		{"POST", navigate("document"), 403, 403},
		{"GET", []string{"Host", "own.example:8420"}, 200, 200},
		{"GET", []string{"Host", "rebound.example:8420"}, 403, 200},
		{"GET", navigate("document", "Host", "rebound.example:8420"), 403, 200},
	} {
		r := adminRequest(c.method, bearer(adminSecret, c.header...))
		for a, want := range map[*Access]int{NewAccess(AccessOptions{Open: true, ListenHost: "own.example"}): c.open, NewAccess(bothTokens(t)): c.withToken} {
			got := []int{authorized(a, r).Code, statusOf(a.CheckOrigin(r)), statusOf(a.Login(httptest.NewRecorder(), r, adminSecret))}
			if !slices.Equal(got, []int{want, want, want}) {
				t.Errorf("%s %q, token %t: Authorize, CheckOrigin and Login gave %v, want %d", c.method, c.header, a.RequiresLogin(), got, want)
			}
		}
	}
}

func TestInputRoutesAcceptTheAdminToken(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a := NewAccess(bothTokens(t))
		s := serveAdmin(t, Admin{Access: a}, acceptAll)
		s.expect(202, request{body: "1", header: bearer(adminSecret)})
		s.expect(202, request{body: "1", header: bearer(inputSecret)})
		s.expect(401, request{body: "1", header: login(t, a)})

		// Without an input token, only the admin token is accepted.
		s = serveAdmin(t, Admin{Access: NewAccess(AccessOptions{AdminTokens: adminTokens(t, adminSecret)})}, acceptAll)
		s.expect(401, request{body: "1"})
		s.expect(202, request{body: "1", header: bearer(adminSecret, "Host", "proxy.example")})
		s.expect(401, request{body: "1", header: bearer("wrong", "Host", "proxy.example")})
		s.expect(401, request{body: "1", header: headers("Host", "proxy.example")})
		s.expect(403, request{body: "1", header: bearer(adminSecret, "Sec-Fetch-Site", "cross-site")})
	})
}

func TestAdminAccessOnANonLoopbackAddress(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		addr     string
		tls      bool
		warnings int
	}{{"0.0.0.0:0", false, 1}, {"0.0.0.0:0", true, 0}, {"127.0.0.1:0", false, 0}} {
		var log testkit.Log
		s, err := Listen(c.addr, log.Logger())
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		if c.tls {
			s.UseTLS(&Certificate{})
		}
		s.UseAdmin(Admin{Access: NewAccess(bothTokens(t))})
		if log.Count("unencrypted") != c.warnings {
			t.Errorf("%+v: logged %s", c, log.String())
		}
		s.UseAdmin(Admin{Access: NewAccess(AccessOptions{Open: true})})
		if err := s.Run(cancelledContext(t), prometheus.NewRegistry(), nil); (err == nil) != s.Loopback() {
			t.Errorf("%+v: Run with open access: %v", c, err)
		}
	}
}
