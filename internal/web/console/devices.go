package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	rules "postrider/internal/device"
	"postrider/internal/record"
)

const holdsPerRow = 3 // the page of a device's run shows all

var deviceColumns = columns{"Device", "Status", "Wanted", "Reported", "Holds", "Actions"}

func (c *Console) devicesPage(ctx context.Context, r *http.Request) (view, error) {
	skip, err := parseNumber("skip", field(r, "skip"))
	if err != nil {
		return view{}, err
	}
	list, err := c.declaredDevices(ctx)
	if err != nil {
		return view{}, err
	}
	if len(list) == 0 {
		return view{}, errNoPage
	}

	problems, err := c.deviceProblems(ctx, list)
	if err != nil {
		return view{}, err
	}
	here, search := currentURL(r), field(r, "q")
	selected := selectDevices(list, problems, search)
	start := min(skip, int64(len(selected)))
	end := min(start+pageRows, int64(len(selected)))

	var rows g.Group
	for _, declared := range selected[start:end] {
		d, err := c.readDevice(ctx, declared)
		if err != nil {
			return view{}, err
		}
		last, err := c.readLastReport(ctx, d)
		if err != nil {
			return view{}, err
		}
		rows = append(rows, deviceRow(d, last, here))
	}
	content := deviceColumns.table(rows)
	if len(rows) == 0 {
		content = emptyState("No device matches", g.Text("Try a shorter part of the name."), linkButton("/devices", "Show all devices"))
	}

	return view{title: "Devices", section: "/devices", body: g.Group{
		pageHeader(g.Text("Devices"), g.Text("Devices with a problem come first.")),
		countUnreachable(list).notice(),
		g.If(len(problems) > 0, h.P(h.ID("device-problems"), h.Class("notice warn"),
			g.Textf("There is a problem with %s of %s.", quantity(int64(len(problems))), plural(int64(len(list)), "device")))),
		filterForm("/devices", search != "", textInput("Name contains", "q", search)),
		h.Div(h.ID("devices"), h.Class("card"), content),
		pager(when(start > 0, withQuery(here, "skip", "")), "First page",
			when(end < int64(len(selected)), withQuery(here, "skip", decimal(end))), "Next page"),
	}}, nil
}

// selectDevices returns the devices whose name contains a text, first those with a problem, and then the unreachable ones.
func selectDevices(list []device, problems map[string]bool, search string) []device {
	var first, second, others []device
	for _, d := range list {
		switch {
		case !strings.Contains(strings.ToLower(d.name), strings.ToLower(search)):
		case problems[d.runName]:
			first = append(first, d)
		case d.outage != nil:
			second = append(second, d)
		default:
			others = append(others, d)
		}
	}
	return slices.Concat(first, second, others)
}

// problemCache shares the search for problems among all open pages, because it reads the state of every device. It only
// orders and counts the devices. The rows of a page are always read anew.
type problemCache struct {
	mu    sync.Mutex // held during a reading, which has a deadline
	runs  map[string]bool
	until time.Time
}

// deviceProblems returns the runs of the devices that have a problem. The caller must not change them.
func (c *Console) deviceProblems(ctx context.Context, list []device) (map[string]bool, error) {
	cache := &c.problems
	cache.mu.Lock()
	defer cache.mu.Unlock()

	start := time.Now()
	if len(list) > pageRows && start.Before(cache.until) {
		return cache.runs, nil
	}

	runs := map[string]bool{}
	for _, declared := range list {
		d, err := c.readDevice(ctx, declared)
		if err != nil {
			return nil, err
		}
		if d.hasProblem() {
			runs[d.runName] = true
		}
	}
	cache.runs, cache.until = runs, time.Now().Add(min(countReuseFactor*time.Since(start), maxCountReuse))
	return runs, nil
}

func deviceRow(d *device, last lastReport, back string) g.Node {
	name := text(d.name)
	if d.run.Run != "" {
		name = link(d.url(), d.name)
	}
	return deviceColumns.row("device:"+d.runName, h.Strong(name), deviceStatus(d),
		deviceValue(d.state.Wanted), reported(d, last), holdList(d, holdsPerRow, back), actions(deviceForms(d, back)))
}

// deviceCard shows a device on the page of its run.
func (c *Console) deviceCard(ctx context.Context, d *device, back string) (g.Node, error) {
	last, err := c.readLastReport(ctx, d)
	return card("device", "Device", padded(
		facts(fact(true, "Status", deviceStatus(d)), fact(true, "Wanted", deviceValue(d.state.Wanted)),
			fact(true, "Reported", reported(d, last))),
		facts(fact(true, "Holds", h.Div(h.Class("scroll"), h.TabIndex("0"), h.Role("group"), h.Aria("label", "Holds"),
			holdList(d, len(d.state.Holds), back)))))), err
}

func deviceStatus(d *device) g.Node {
	status := func(tone, label, detail string) g.Node {
		return h.Div(tonedBadge(tone, label), secondLine(detail != "", text(detail)))
	}
	unwatched, state := d.unwatched(), d.state
	isBusy := state.Awaiting || d.run.Cancelling

	var down g.Node
	if d.outage != nil {
		down = status("bad", "unreachable", capitalize(d.outage.cause)+".")
	}

	return g.Group{
		down,
		g.If(unwatched != "", status("bad", "not watched", "Nothing watches this device: "+unwatched+".")),
		g.If(state.Unconfirmed, status("bad", "unconfirmed", "It has not confirmed the wanted value.")),
		g.If(state.CutOff, status("warn", "cut off", "It has returned to rest by itself, and stays there until its holds end.")),
		g.If(state.Awaiting && !state.Unconfirmed && unwatched == "", status("busy", "no answer yet", "")),
		g.If(d.run.Cancelling, status("busy", "action pending", "An operator's action takes effect in the next step of its run.")),
		g.If(!isBusy && !d.hasProblem() && d.outage == nil, status("good", "ok", "")),
	}
}

// deviceValue shows text without its quotes, and a number or a boolean as it is stored.
func deviceValue(value rules.Value) g.Node {
	var shown string
	if value != nil {
		shown = fmt.Sprint(value)
	}
	return orNone(record.Shorten(shown, inlineBytes), code)
}

// holdList shows a change by hand and up to limit holds. It starts with those that outrank the others: operators' locks,
// other locks, and then the newest hold.
func holdList(d *device, limit int, back string) g.Node {
	holds := d.state.Ranked()
	slices.Reverse(holds)

	item := func(hold *rules.Hold, verb string, holder g.Node) g.Node {
		return h.Li(deviceValue(hold.Value), g.Text(" "+verb+" "), holder, secondLine(true, deadlineOf(hold)), unlockForm(d, hold, back))
	}
	var items g.Group
	if d.state.ByHand != nil {
		items = append(items, item(d.state.ByHand, "set", g.Text("by hand")))
	}
	for _, hold := range holds[:min(len(holds), limit)] {
		verb := cmp.Or(when(hold.Lock, "locked by"), "held by")
		items = append(items, item(hold, verb, runLink(record.DefaultTenant, hold.Holder)))
	}
	if len(holds) > limit {
		items = append(items, h.Li(link(d.url(), quantity(int64(len(holds)-limit))+" more")))
	}

	if len(items) == 0 {
		return muted(g.Text("none"))
	}
	return h.Ul(h.Class("holds"), items)
}

func deadlineOf(hold *rules.Hold) g.Node {
	if hold.IsPause() {
		return g.Text("until it is resumed")
	}
	return g.Group{g.Text("until "), timestamp(hold.Until.UnixMicro())}
}
