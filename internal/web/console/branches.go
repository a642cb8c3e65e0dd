package console

import (
	"fmt"
	"slices"
	"strconv"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/executor/query"
	"postrider/internal/ops"
)

// Geometry of the branch tree, in the units of its view box.
const (
	drawnBranches = 12
	treeWidth     = 320
	treeMargin    = 26
	treeRow       = 46
	treeBend      = 14 // width of the curve from a fork to its branch
)

// branchTree draws a run's newest branches, one per row, and highlights the lineage of the selected one. The horizontal axis has
// only the steps at which a branch starts or ends, evenly spaced, so that a short rewind in a long run stays visible.
func branchTree(d *query.RunDetail, selected string) g.Node {
	branches := d.Branches[max(len(d.Branches)-drawnBranches, 0):]
	var stops []int64
	rows := map[string]int{}
	for i, b := range branches {
		stops, rows[b.Branch] = append(stops, b.ForkStep, b.Step), treeMargin+i*treeRow
	}
	slices.Sort(stops)
	stops = slices.Compact(stops)
	x := func(step int64) int {
		i, _ := slices.BinarySearch(stops, step)
		return treeMargin + i*(treeWidth-2*treeMargin-treeBend)/max(len(stops)-1, 1)
	}

	highlighted := map[string]int64{}  // the last step of each branch that is in the selected lineage
	l, _ := ops.LineageOf(d, selected) // the caller has checked the branch
	for i, b := range l {
		if highlighted[b.Branch] = b.Step; i > 0 {
			highlighted[b.Branch] = min(highlighted[l[i-1].Branch], l[i-1].ForkStep)
		}
	}

	var lines, active, dots, links g.Group
	labeled := map[[2]int]bool{}
	dot := func(x, y int, step int64, on bool) {
		if !labeled[[2]int{x, y}] {
			labeled[[2]int{x, y}] = true
			dots = append(dots, g.El("circle", h.Class(when(on, "on")), number("cx", x), number("cy", y), number("r", 5)),
				g.El("text", number("x", x), number("y", y-11), g.Text(decimal(step))))
		}
	}

	for _, b := range branches {
		y, from := rows[b.Branch], x(b.ForkStep)
		last, inLineage := highlighted[b.Branch]
		start := fmt.Sprintf("M%d %d", from, y)
		if parentY, ok := rows[b.Parent]; ok {
			parentLast, parentInLineage := highlighted[b.Parent]
			dot(from, parentY, b.ForkStep, parentInLineage && b.ForkStep <= parentLast)
			start = fmt.Sprintf("M%d %dV%dq0 %d %[4]d %[4]d", from, parentY, y-treeBend, treeBend)
			from += treeBend
		} else {
			dot(from, y, b.ForkStep, inLineage)
		}

		line := func(step int64) g.Node { return g.Attr("d", fmt.Sprintf("%sH%d", start, max(x(step), from))) }
		lines = append(lines, g.El("path", line(b.Step)))
		if inLineage {
			active = append(active, g.El("path", h.Class("on"), line(last)))
		}
		dot(max(x(b.Step), from), y, b.Step, inLineage && last == b.Step)
		links = append(links, branchLink(d, &b, selected))
	}

	height := treeMargin + (len(branches)-1)*treeRow + 12
	return g.Group{
		h.SVG(h.Class("tree"), g.Attr("viewBox", fmt.Sprintf("0 0 %d %d", treeWidth, height)), h.Role("img"),
			h.Aria("label", "The branches as a tree, with step numbers. The following list describes them."), lines, active, dots),
		h.Ul(h.Class("lines plain"), links),
		g.If(len(branches) < len(d.Branches), h.P(h.Class("muted small"), g.Textf("The newest %d of %d branches.", len(branches), len(d.Branches)))),
		g.If(len(branches) == 1, h.P(h.Class("muted small"), g.Text("A rewind opens a new branch."))),
	}
}

func branchLink(d *query.RunDetail, b *query.BranchInfo, selected string) g.Node {
	span := fmt.Sprintf("steps %d to %d", b.ForkStep+1, b.Step)
	switch b.Step - b.ForkStep {
	case 0:
		span = "no steps yet"
	case 1:
		span = fmt.Sprintf("step %d", b.Step)
	}
	return h.Li(h.A(h.Href(withQuery(runURL(d.Tenant, d.Run), "branch", when(!b.Live, b.Branch))), h.Title(b.Branch),
		g.If(b.Branch == selected, h.Aria("current", "true")), g.Textf("Branch %d", b.Gen)), muted(g.Text(span)), g.If(b.Live, badge("live")))
}

func number(attribute string, n int) g.Node { return g.Attr(attribute, strconv.Itoa(n)) }
