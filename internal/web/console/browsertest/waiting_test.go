//go:build browser

package browsertest

import (
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"github.com/chromedp/cdproto/network"

	"postrider/internal/test/mqtttest"
	"postrider/node"
)

// TestFoldLinksToANodeUnderASubPath puts a fold and a node behind one reverse proxy, so that the tab has one origin.
func TestFoldLinksToANodeUnderASubPath(t *testing.T) {
	t.Parallel()
	const base = "/sites/K%C3%B6ln"
	broker, routes := mqtttest.StartBroker(t), http.NewServeMux()
	proxy := httptest.NewServer(routes)
	t.Cleanup(proxy.Close)
	forward := func(origin string) http.Handler {
		to, err := url.Parse(origin)
		must(t, err)
		return httputil.NewSingleHostReverseProxy(to)
	}

	routes.Handle("/", forward(startFold(t, broker.URL())))
	n := startNode(t, withLogin(t, broker.URL()), func(o *node.Options) { o.PublicURL = proxy.URL + "/sites/Köln/" })
	routes.Handle(base+"/", http.StripPrefix("/sites/Köln", forward(n.origin)))
	unlinked := startNode(t, withLogin(t, broker.URL()), func(o *node.Options) { o.Name = "line-2" })
	n.send("order-1", "fail", quoted("reason"))
	n.send("invoice-1", "pay", "{}")
	unlinked.send("transfer-1", "wire", "{}")

	b := newTab(t, proxy.URL)
	b.logIn("/waiting")
	b.see(wholePage, "Waiting 3", "Open the run", "Open the call", proxy.Listener.Addr().(*net.TCPAddr).String(),
		"postrider calls show ")
	b.wantOnlyText("reason")
	b.wantAccessible("waiting")

	b.follow("Open the call")
	b.fill("Admin token", adminToken)
	b.follow("Log in")
	b.click("Approve…")
	b.follow("Approve")
	b.wantConfirmation("The call was approved.")
	paths := map[string]bool{}
	for _, c := range command(b, network.GetCookies, network.GetCookiesParams{}).Cookies {
		paths[c.Path] = true
	}
	if !paths["/"] || !paths[base] {
		t.Errorf("the sessions of the fold and the node have the paths %v", paths)
	}

	b.open("/waiting")
	b.see(wholePage, "Waiting 2")
	b.follow("Open the run")
	equal(t, "the location", b.location(), base+"/runs/default/order-1")

	other := b.sibling()
	other.open(base + "/audit")
	other.follow("Log out")
	b.see(alerts, "Your session has ended.")
	b.follow("Log in again")
	b.fill("Admin token", adminToken)
	b.follow("Log in")
	n.repaired.Store(true)
	b.follow("Resume")
	b.wantConfirmation("The run was resumed.")

	b.open("/waiting")
	b.see(wholePage, "Waiting 1", "transfer-1")
	b.seeNo(wholePage, "order-1")
}
