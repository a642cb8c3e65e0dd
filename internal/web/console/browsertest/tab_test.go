//go:build browser

package browsertest

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/css"
	"github.com/chromedp/cdproto/dom"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"postrider/internal/test/testkit"
)

//go:embed testdata/page.js
var pageScript string

// Regions of a page, for the methods that read text. Any other region is the start of a section's heading.
const (
	wholePage = ""
	alerts    = "role=alert"
	statuses  = "role=status"
)

const desktopWidth, phoneWidth, windowHeight = 1280, 375, 667

// tab is a browser window that shows one console. Its methods wait until a control is there, and then act exactly once.
type tab struct {
	t   *testing.T
	ctx context.Context
	watcher
}

// newTab opens a window without any cookies.
func newTab(t *testing.T, origin string) *tab {
	t.Helper()
	return openTab(chromium, t, origin, chromedp.WithNewBrowserContext())
}

// sibling opens a window that shares the cookies of b.
func (b *tab) sibling() *tab {
	b.t.Helper()
	return openTab(b.ctx, b.t, b.origin)
}

func openTab(parent context.Context, t *testing.T, origin string, options ...chromedp.ContextOption) *tab {
	t.Helper()
	b := &tab{t: t, origin: origin}
	ctx, closeTab := chromedp.NewContext(parent, append(options, chromedp.WithListener(b.observe))...)
	b.ctx = ctx
	t.Cleanup(closeTab)
	if err := chromedp.Do(ctx); err != nil { // without a deadline, which would also close the tab
		t.Fatal(err)
	}
	t.Cleanup(b.finish)
	command(b, css.Disable, cdp.Empty{}) // chromedp would keep a copy of every page, which these tests do not use
	command(b, dom.Disable, cdp.Empty{})
	command(b, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: pageScript})
	command(b, emulation.SetFocusEmulationEnabled, emulation.SetFocusEmulationEnabledParams{Enabled: true})
	run(b, chromedp.EmulateViewport(desktopWidth, windowHeight))
	return b
}

func (b *tab) finish() {
	ctx, cancel := context.WithTimeout(b.ctx, testkit.Timeout)
	defer cancel()
	// The reply arrives after all earlier events.
	text, err := chromedp.Run(ctx, chromedp.Evaluate[string](`location.href + "\n" + document.body.innerText.slice(0, 3000)`))
	for _, problem := range b.reported() {
		b.t.Error(problem)
	}
	if b.t.Failed() && err == nil {
		b.t.Logf("the last page was %s", text)
	}
}

func run[T any](b *tab, action chromedp.Action[T]) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, testkit.Timeout)
	defer cancel()
	result, err := chromedp.Run(ctx, action)
	if err != nil {
		b.t.Fatal(err)
	}
	return result
}

// command sends a command of the DevTools protocol.
func command[P, R any](b *tab, c cdp.Command[P, R], params P) R {
	b.t.Helper()
	return run(b, func(ctx context.Context, target *chromedp.Target) (R, error) { return cdp.Call(ctx, target, c, params) })
}

// eval returns the value of a JavaScript expression. If there are arguments, the expression is a function that takes them.
func eval[T any](b *tab, expression string, args ...any) T {
	b.t.Helper()
	if len(args) > 0 {
		list, _ := json.Marshal(args)
		expression = fmt.Sprintf("(%s)(...%s)", expression, list)
	}
	return run(b, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
}

// await waits for a condition, but gives up as soon as the page has misbehaved.
func (b *tab) await(what string, ok func() bool) {
	b.t.Helper()
	testkit.EventuallyEvery(b.t, 50*time.Millisecond, what, func() bool { return len(b.reported()) > 0 || ok() })
	if len(b.reported()) > 0 {
		b.t.Fatalf("the page misbehaved while waiting for %s", what)
	}
}

// navigate calls act, which must cause a page to load, and waits for that page.
func (b *tab) navigate(what string, act func()) {
	b.t.Helper()
	before := b.loads.Load()
	act()
	b.await("a page to load after "+what, func() bool { return b.loads.Load() > before })
}

func (b *tab) open(path string) {
	b.t.Helper()
	b.navigate("opening "+path, func() { run(b, chromedp.Navigate(b.origin+path)) })
}

// click clicks the link, button or field with this text or label. Among several, it takes the one closest to the text near.
func (b *tab) click(name string, near ...string) {
	b.t.Helper()
	type point struct {
		X       float64 `json:"x"`
		Y       float64 `json:"y"`
		Problem string  `json:"problem"`
	}
	var p point
	defer func() {
		if p.Problem != "" {
			b.t.Log(p.Problem)
		}
	}()
	b.await(fmt.Sprintf("the control %q near %q", name, near), func() bool {
		p = eval[point](b, "probe.aim", name, strings.Join(near, ""))
		return p.Problem == ""
	})
	run(b, chromedp.MouseClickXY(p.X, p.Y))
}

// follow is click for a control that loads a page.
func (b *tab) follow(name string, near ...string) {
	b.t.Helper()
	b.navigate("a click on "+name, func() { b.t.Helper(); b.click(name, near...) })
}

// fill replaces the content of the field with this label.
func (b *tab) fill(label, text string) {
	b.t.Helper()
	b.click(label)
	run(b, chromedp.KeyEvent("a", chromedp.KeyModifiers(kb.ModifierCtrl)))
	command(b, input.InsertText, input.InsertTextParams{Text: text})
}

func (b *tab) press(keys string) {
	b.t.Helper()
	run(b, chromedp.KeyEvent(keys))
}

// tabTo presses Tab until the control with this text or label has the focus.
func (b *tab) tabTo(name string) {
	b.t.Helper()
	for range 60 {
		if b.press(kb.Tab); b.focused() == name {
			return
		}
	}
	b.t.Fatalf("the Tab key does not reach %q", name)
}

func (b *tab) focused() string { return eval[string](b, "probe.focused()") }

func (b *tab) value(label string) string { return eval[string](b, "probe.value", label) }

func (b *tab) location() string { return eval[string](b, "location.pathname + location.search") }

// text returns the visible text of a region, with single spaces between words.
func (b *tab) text(region string) string { return eval[string](b, "probe.text", region) }

// see waits until a region shows each of the texts.
func (b *tab) see(region string, texts ...string) {
	b.t.Helper()
	for _, text := range texts {
		b.await(fmt.Sprintf("%q in the region %q", text, region), func() bool { return strings.Contains(b.text(region), text) })
	}
}

// seeNo waits until a region does not show the text.
func (b *tab) seeNo(region, text string) {
	b.t.Helper()
	b.await(fmt.Sprintf("%q to leave the region %q", text, region), func() bool { return !strings.Contains(b.text(region), text) })
}

// wantConfirmation checks the status message with which the page has loaded.
func (b *tab) wantConfirmation(text string) {
	b.t.Helper()
	if got := eval[string](b, "probe.firstStatus()"); !strings.Contains(got, text) {
		b.t.Errorf("the page loaded with the status %q, want %q", got, text)
	}
}

func (b *tab) seeNoAlert() {
	b.t.Helper()
	b.await("the alerts to clear", func() bool { return b.text(alerts) == "" })
}

// refresh makes the page refresh now, as it does when the user returns to it, and waits until the response has been handled.
func (b *tab) refresh() {
	b.t.Helper()
	before := eval[int](b, `document.dispatchEvent(new Event("visibilitychange")), probe.refreshes()`)
	b.await("a refresh", func() bool { return eval[int](b, "probe.refreshes()") > before })
}

// expand opens all steps, events and lists that are collapsed.
func (b *tab) expand() { eval[chromedp.Void](b, "probe.expand()") }

// logIn opens a page of a console that needs the admin token.
func (b *tab) logIn(path string) {
	b.t.Helper()
	b.open(path)
	b.fill("Admin token", adminToken)
	b.follow("Log in")
}
