//go:build browser

package browsertest

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/chromedp/cdproto/emulation"
)

func TestEscapesAreShownAsCharacters(t *testing.T) {
	t.Parallel()
	const exact = `{"room":"K\u00fcche\u202e","note":"\u003cb injected\u003enote\u003c/b\u003e"}`
	readable := `{"room":"Küche\u202e","note":"` + tag("note") + `"}`
	n := startNode(t)
	n.send("valve", "read", exact)
	n.send("invoice", "pay", exact)
	b := newTab(t, n.origin)

	for _, path := range []string{"/", "/events?type=read", "/runs/default/valve", "/approvals"} {
		b.open(path)
		b.see(wholePage, readable)
		b.seeNo(wholePage, `u00fc`)
	}

	b.click("Exact bytes")
	b.see("pay", readable, exact)
	b.refresh()
	b.see("pay", exact)
	b.wantOnlyText("note")
	b.wantAccessible("arguments with their exact bytes")
}

func TestTimesAreInTheZoneOfTheBrowser(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"Pacific/Marquesas", "Australia/Darwin"} { // -09:30 and +09:30, all year
		zone, err := time.LoadLocation(name)
		must(t, err)
		n := startNode(t)
		b := newTab(t, n.origin)
		command(b, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: name})

		input := n.send("valve", "read", "21")
		arrived := time.UnixMicro(input.ArrivedUS).In(zone)
		b.open("/runs/default/valve")
		b.follow(input.ID)
		b.see(wholePage, "Arrived "+arrived.Format(time.DateTime), "Time zone: "+name)
		b.refresh()
		b.see(wholePage, "Arrived "+arrived.Format(time.DateTime))
		title := eval[string](b, `document.querySelector("#facts time").title`)
		equal(t, "the tooltip", title, arrived.Format("2006-01-02 15:04:05 -07:00\n")+arrived.UTC().Format(time.RFC3339Nano))

		// If either time were taken as UTC, the period would miss the event.
		const typed = "2006-01-02 15:04"
		b.open("/events?type=read")
		b.see(wholePage, "valve")
		b.fill("Since", arrived.Add(-time.Hour).Format(typed))
		b.fill("Until", strings.Replace(arrived.Add(time.Hour).Format(typed), " ", "T", 1))
		b.follow("Apply")
		equal(t, "Since", b.value("Since"), arrived.Add(-time.Hour).Format(typed+" -07:00"))
		b.see(wholePage, "valve")
	}
}

func TestTypedTimeGetsTheOffsetOfItsDate(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.send("valve", "read", "21")
	b := newTab(t, n.origin)
	command(b, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Europe/Berlin"})

	b.open("/events")
	b.fill("Since", "2020-03-29")
	b.fill("Until", "2020-03-29 03:00:00.5")
	b.follow("Apply")
	equal(t, "Since", b.value("Since"), "2020-03-29 00:00 +01:00")
	equal(t, "Until", b.value("Until"), "2020-03-29 03:00:00.5 +02:00")
	b.see(wholePage, "No event matches")
}
