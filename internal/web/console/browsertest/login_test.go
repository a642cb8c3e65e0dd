//go:build browser

package browsertest

import (
	"testing"

	"github.com/chromedp/cdproto/network"
)

func TestLoginLeadsToTheDeepLink(t *testing.T) {
	t.Parallel()
	n := startNode(t, withLogin(t, ""))
	n.send("order-7", "placed", "{}")
	const deepLink = "/runs?q=order"
	b := newTab(t, n.origin)
	cookies := func() []*network.Cookie { return command(b, network.GetCookies, network.GetCookiesParams{}).Cookies }

	b.open(deepLink)
	b.fill("Admin token", "not-the-token")
	b.follow("Log in")
	b.see(alerts, "This is not the admin token.")
	b.seeNo(wholePage, "line-1")
	equal(t, "the number of cookies after a wrong token", len(cookies()), 0)

	b.fill("Admin token", adminToken)
	b.follow("Log in")
	b.see(wholePage, "order-7")
	equal(t, "the location", b.location(), deepLink)
	if c := cookies(); len(c) != 1 || !c[0].HTTPOnly || c[0].SameSite != "Lax" || c[0].Value == adminToken {
		t.Errorf("want one HttpOnly, SameSite cookie that is not the token, got %d cookies: %+v", len(c), c)
	}
	equal(t, "document.cookie", eval[string](b, "document.cookie"), "")

	b.follow("Log out")
	equal(t, "the number of cookies after logging out", len(cookies()), 0)
	b.open(deepLink)
	b.see(wholePage, "Admin token")
	b.seeNo(wholePage, "order-7")
}

func TestOpenPageNoticesThatItsSessionEnded(t *testing.T) {
	t.Parallel()
	n := startNode(t, withLogin(t, ""))
	n.send("order-7", "fail", `"no paper"`)
	const path = "/runs/default/order-7"
	b := newTab(t, n.origin)
	b.logIn(path)

	other := b.sibling()
	other.open("/audit")
	other.follow("Log out")
	b.see(alerts, "Your session has ended.")
	b.click("Resume")
	b.see(alerts, "nothing was changed")
	equal(t, "the number of operator actions", len(n.audit()), 0)

	b.follow("Log in again")
	b.fill("Admin token", adminToken)
	b.follow("Log in")
	equal(t, "the location", b.location(), path)
	b.seeNoAlert()
}

func TestDisabledConsoleSaysHowToEnableIt(t *testing.T) {
	t.Parallel()
	b := newTab(t, startNode(t, withoutConsole).origin)
	b.open("/")
	b.see(wholePage, "The console is off", "/dev/urandom", "--admin-token-file admin-token")
	b.seeNo(wholePage, "line-1")
}
