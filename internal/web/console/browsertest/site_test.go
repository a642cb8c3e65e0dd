//go:build browser

package browsertest

import (
	"net/url"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"
)

// openSite opens a page of the manual from its file. A request for anything outside the site fails the test.
func openSite(t *testing.T, path string) *tab {
	t.Helper()
	dir, err := filepath.Abs("../../../../site")
	if err != nil {
		t.Fatal(err)
	}

	b := newTab(t, (&url.URL{Scheme: "file", Path: dir}).String())
	b.open(path)
	return b
}

func TestSiteSearchWorksOffline(t *testing.T) {
	t.Parallel()
	b := openSite(t, "/docs/reference/settings.html")

	for query, page := range map[string]string{
		"Litestream":        "operating/backup.html",
		"--tool-max-result": "reference/calls.html",
		"parcel locker":     "tutorial.html",
	} {
		eval[bool](b, `query => {
			const box = document.querySelector(".md-search__input");
			box.focus();
			box.value = query;
			return box.dispatchEvent(new KeyboardEvent("keyup"));
		}`, query)
		b.await(query+" to find "+page, func() bool {
			return eval[bool](b, `page => !!document.querySelector('.md-search-result a[href*="' + page + '"]')`, page)
		})
	}
}

func TestSiteFitsAPhone(t *testing.T) {
	t.Parallel()
	b := openSite(t, "/docs/index.html")
	run(b, chromedp.EmulateViewport(phoneWidth, windowHeight))

	for _, path := range []string{"/index.html", "/docs/reference/cli.html", "/docs/reference/metrics.html"} {
		b.open(path)
		if width := eval[int](b, "document.body.scrollWidth"); width > phoneWidth {
			t.Errorf("%s is %d px wide", path, width)
		}
	}
}
