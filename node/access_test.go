package node

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

const adminSecret, inputSecret = "admin-0123456789abcdef", "input-0123456789abcdef"

// secretFile returns the path of a new token file, or "" for an empty secret.
func secretFile(t *testing.T, secret string) string {
	if secret == "" {
		return ""
	}
	path := filepath.Join(t.TempDir(), "token")
	must(t, os.WriteFile(path, []byte(secret+"\n"), 0o600))
	return path
}

func TestAdminAccessOfANode(t *testing.T) {
	t.Parallel()
	const isOpen, needsToken, disabled = "open", "token", "disabled"
	for name, c := range map[string]struct {
		dev                      bool
		host, input, admin, want string
	}{
		"dev":                        {true, "127.0.0.1", "", "", isOpen},
		"dev, input token":           {true, "127.0.0.1", inputSecret, "", disabled},
		"dev, admin token":           {true, "127.0.0.1", "", adminSecret, needsToken},
		"dev, public, input token":   {true, "0.0.0.0", inputSecret, "", disabled},
		"dev, public, both tokens":   {true, "0.0.0.0", inputSecret, adminSecret, needsToken},
		"serve":                      {false, "127.0.0.1", "", "", disabled},
		"serve, admin token":         {false, "127.0.0.1", "", adminSecret, needsToken},
		"serve, both tokens":         {false, "127.0.0.1", inputSecret, adminSecret, needsToken},
		"serve, public, input token": {false, "0.0.0.0", inputSecret, "", disabled},
		"serve, public, both tokens": {false, "0.0.0.0", inputSecret, adminSecret, needsToken},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var log testkit.Log
			o := echoOptions(t)
			o.Listen, o.TokenFile, o.AdminTokenFile, o.Logger = c.host+":0", secretFile(t, c.input), secretFile(t, c.admin), log.Logger()
			if c.dev {
				o.Dev = &Dev{}
			}
			n := open(t, newPath(t), o)
			start(t, n.Run)
			_, port, _ := net.SplitHostPort(n.HTTPAddr())
			url := "http://127.0.0.1:" + port + "/"
			for _, secret := range []string{"", inputSecret, adminSecret} {
				code, body, err := testkit.Fetch(t.Context(), url+"v1/tenants/default/agents/a/inputs?wait=1ms", "1", "Authorization: Bearer "+secret)
				must(t, err)
				allowed := c.want == isOpen || c.want == needsToken && secret == adminSecret
				if (code/100 == 2) != allowed || strings.Contains(string(body), "admin access is disabled") != (c.want == disabled) {
					t.Errorf("token %q: %d %s", secret, code, body)
				}
			}
			if c.want == disabled {
				url = ""
			}
			if logged := loggedConsoleURL(&log); n.ConsoleURL() != url || logged != url {
				t.Errorf("ConsoleURL is %q and the log has %q, want %q", n.ConsoleURL(), logged, url)
			}
			if warned := log.Count("unencrypted") == 1; warned != (c.host == "0.0.0.0" && c.admin != "") {
				t.Errorf("logged %s", log.String())
			}
		})
	}
}

func TestTokenOrPublicURLClosesEveryRoute(t *testing.T) {
	t.Parallel()
	const url, readOnly = "https://gw.example", "support-0123456789"
	for name, c := range map[string]struct {
		dev                          bool
		input, admin, public, remedy string
	}{
		"admin token and URL": {false, "", adminSecret, url, "--token-file"},
		"admin token":         {false, "", adminSecret, "", "--token-file"},
		"read-only token":     {false, "", "read-only support " + readOnly, "", "--token-file"},
		"input token":         {false, inputSecret, "", "", "Authorization: Bearer"},
		"URL":                 {false, "", "", url, "--token-file"},
		"dev, admin token":    {true, "", adminSecret, "", "--token-file"},
		"dev, input token":    {true, inputSecret, "", "", "Authorization: Bearer"},
		"dev, URL":            {true, "", "", url, "--token-file"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := echoOptions(t)
			o.Listen, o.PublicURL, o.ShareResults = "127.0.0.1:0", c.public, []string{"a"}
			o.TokenFile, o.AdminTokenFile = secretFile(t, c.input), secretFile(t, c.admin)
			if c.dev {
				o.Dev = &Dev{}
			}
			n := open(t, newPath(t), o)
			start(t, n.Run)

			expect := func(want int, text, path string, bodyAndHeaders ...string) {
				t.Helper()
				code, body, err := testkit.Fetch(t.Context(), "http://"+n.HTTPAddr()+path, bodyAndHeaders...)
				must(t, err)
				if code != want || !strings.Contains(string(body), text) {
					t.Errorf("%s %q: %d %s; want %d with %q", path, bodyAndHeaders, code, body, want, text)
				}
			}
			const run = "/v1/tenants/default/agents/a/runs/r"
			expect(401, c.remedy, run+"/inputs", "1")
			expect(401, c.remedy, run+"/inputs", "1", "Authorization: Bearer wrong")
			expect(401, c.remedy, run+"/inputs/id")
			expect(401, c.remedy, run+"/result")
			expect(401, "admin", run+"/inputs?wait=1ms", "1")
			expect(401, "admin", "/v1/status")
			expect(401, "admin", "/v1/runs/resume", "{}")
			expect(401, "--admin-token-file", "/runs")
			expect(200, "ok", "/livez")

			switch {
			case c.admin == adminSecret:
				expect(202, "", run+"/inputs", "1", "Authorization: Bearer "+adminSecret)
			case c.admin != "":
				expect(403, "read-only", run+"/inputs", "1", "Authorization: Bearer "+readOnly)
			case c.input != "":
				expect(202, "", run+"/inputs?token="+inputSecret, "1")
			}
		})
	}
}

func loggedConsoleURL(log *testkit.Log) string {
	if m := regexp.MustCompile(`msg="serving the console" url=(\S+)`).FindStringSubmatch(log.String()); m != nil {
		return m[1]
	}
	return ""
}

func TestAdminAccessOfAFold(t *testing.T) {
	t.Parallel()
	for _, host := range []string{"127.0.0.1", "0.0.0.0"} {
		for _, secret := range []string{"", adminSecret} {
			var log testkit.Log
			path := newPath(t)
			o := FoldOptions{Broker: startBroker(t), Listen: host + ":0", AdminTokenFile: secretFile(t, secret), Logger: log.Logger()}
			stop := start(t, func(ctx context.Context) error { return RunFold(ctx, path, o) })
			testkit.Eventually(t, "the fold runs", func() bool { return log.Count("fold runs") == 1 })
			url := "http://127.0.0.1:" + regexp.MustCompile(`fold runs.* http=\S+:(\d+)`).FindStringSubmatch(log.String())[1] + "/"
			_, body, err := testkit.Fetch(t.Context(), url)
			must(t, err)
			stop()
			if enabled := secret != ""; strings.Contains(string(body), "To enable the console") == enabled || (loggedConsoleURL(&log) == url) != enabled {
				t.Errorf("%s with token %q: %s\n%s", host, secret, body, log.String())
			}
		}
	}
}

func TestInvalidAdminOptions(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ listen, input, admin, option string }{
		{"127.0.0.1:0", adminSecret, " " + adminSecret, "AdminTokenFile"},
		{"127.0.0.1:0", "", "short", "AdminTokenFile"},
		{"0.0.0.0:0", "", adminSecret, "Listen"},
	} {
		o := echoOptions(t)
		o.Listen, o.TokenFile, o.AdminTokenFile = c.listen, secretFile(t, c.input), secretFile(t, c.admin)
		n, err := Open(t.Context(), newPath(t), o)
		if err == nil {
			must(t, n.Close())
		}
		if bad, ok := errors.AsType[*OptionError](err); !ok || bad.Option != c.option || strings.Contains(err.Error(), adminSecret) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestConsoleURLFollowsTheListener(t *testing.T) {
	t.Parallel()
	o := echoOptions(t)
	o.AdminTokenFile = secretFile(t, adminSecret)
	if url := open(t, newPath(t), o).ConsoleURL(); url != "" {
		t.Errorf("without a listener: %s", url)
	}
	o.Listen = "127.0.0.1:0"
	o.TLS.CertFile, o.TLS.KeyFile = mqtttest.NewCA(t).Issue("127.0.0.1", time.Now(), time.Now().Add(time.Hour))
	if n := open(t, newPath(t), o); n.ConsoleURL() != "https://"+n.HTTPAddr()+"/" {
		t.Errorf("with TLS: %s", n.ConsoleURL())
	}
}
