//go:build browser

package browsertest

import (
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// wantLegend waits until the chart's legend has a label with a value.
func (b *tab) wantLegend(label, value string) {
	b.t.Helper()
	b.await("the legend to show "+value+" for "+label, func() bool {
		const inLegend = `(want) => [...document.querySelectorAll("#chart .u-series")].some((s) => s.textContent === want)`
		return eval[bool](b, inLegend, label+value)
	})
}

func TestChartOfAField(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.send("kitchen", "read", `{"t":20}`)
	n.send("kitchen", "read", `{"t":20.50}`)
	b := newTab(t, n.origin)
	command(b, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Kolkata"})
	b.open("/runs/default/kitchen")

	eval[chromedp.Void](b, `void (document.querySelector("select[name=field]").value = "input:t")`)
	b.refresh()
	b.follow("Draw")
	equal(t, "the URL", b.location(), "/runs/default/kitchen?field=input%3At&period=")
	b.wantLegend("read", "20.50")
	equal(t, "the legend has the browser's time", true, eval[bool](b, `document.querySelector("#chart .u-value").textContent
		.endsWith(new Date(document.querySelector("#chart td time").dateTime).toTimeString().slice(0, 8))`))

	// A refresh adds values and lines. Values at the limits of a float must not stall the drawing.
	for _, value := range []string{bigNumber, "1e-320", "-1.7e308", "1.7e308"} {
		n.send("kitchen", "set", `{"t":`+value+`}`)
		b.wantLegend("set", value)
	}

	n.send("meter", "read", `{"t":`+bigNumber+`}`)
	b.open("/events?field=event:t")
	b.wantLegend("kitchen", "1.7e308")
	b.fill("Run", "meter")
	b.follow("Apply")
	b.wantLegend("meter", bigNumber)
	b.seeNo("Chart", "kitchen")
}
