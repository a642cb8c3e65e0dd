//go:build browser

package browsertest

import (
	"net/url"
	"strings"
	"testing"
)

// wantOnlyText waits until the page shows the markup of the fields, and checks that no markup has become part of the page.
func (b *tab) wantOnlyText(fields ...string) {
	b.t.Helper()
	for _, field := range append(fields, "") {
		b.await("the markup of "+field+" on "+b.location(), func() bool {
			if injected := eval[string](b, `document.querySelector("[injected]")?.outerHTML ?? ""`); injected != "" {
				b.t.Fatalf("markup became an element or an attribute: %.300s", injected)
			}
			b.expand()
			return field == "" || strings.Contains(b.text(wholePage), tag(field))
		})
	}
}

func TestMarkupStaysText(t *testing.T) {
	t.Parallel()
	n, pages := startSample(t)
	b := newTab(t, n.origin)
	for _, page := range pages {
		b.open(page.path)
		b.wantOnlyText(page.fields...)
		b.refresh()
		b.wantOnlyText(page.fields...)
	}
}

func TestMarkupThatARefreshAddsStaysText(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.send("report", "noted", `{}`)
	b := newTab(t, n.origin)
	b.open("/runs/default/report")
	n.send("report", markup("type"), "{"+quoted("key")+":"+quoted("value")+"}")
	n.send("report", "fail", quoted("error"))
	b.wantOnlyText("type", "key", "value", "error")
}

func TestMarkupInFormsAndTheirErrorsStaysText(t *testing.T) {
	t.Parallel()
	n := startNode(t, withLogin(t, ""))
	b := newTab(t, n.origin)
	b.open("/login?next=" + url.QueryEscape("/send?unused="+markup("next")))
	b.wantOnlyText()
	b.logIn("/send?tenant=" + url.QueryEscape(markup("tenant")))
	equal(t, "the tenant", b.value("Tenant"), markup("tenant"))

	b.fill("Tenant", tag("typed"))
	b.click("Send")
	b.wantOnlyText("typed")
	b.see(alerts, tag("typed"))
}

func TestLargeIntegersKeepTheirDigits(t *testing.T) {
	t.Parallel()
	// The keys tell the places apart: the input and the event have "serial", and only the state has "last".
	const data = `{"serial":` + bigNumber + `}`
	n := startNode(t)
	n.send("meter", "read", `{"serial":1}`)
	input := n.send("meter", "read", data)
	n.send("invoice", "pay", data)
	b := newTab(t, n.origin)
	check := func(path, region string, texts ...string) {
		t.Helper()
		b.open(path)
		b.see(region, texts...)
		b.refresh()
		b.see(region, texts...)
		if rounded := "9007199254740992"; strings.Contains(eval[string](b, "document.body.textContent"), rounded) {
			t.Errorf("%s shows %s", path, rounded)
		}
	}
	inputDiffAndEffect := []string{"from go " + data, "last.serial 1 → " + bigNumber, "shipped " + data}
	check("/runs/default/meter", "Timeline", inputDiffAndEffect...)
	b.see("Current state", `{"last":`+data+`}`)
	check("/runs/default/meter/steps/"+input.Branch+"/2", wholePage, append(inputDiffAndEffect, `{"last":`+data+`}`)...)
	b.follow(input.ID)
	b.see("Data", data)
	check("/approvals", "pay", data)
	check("/", "Needs attention", data)
	check("/events", wholePage, data)
}
