package series

import (
	"cmp"
	"maps"
	"math/big"
	"slices"
)

// MaxLines is the number of lines in a chart.
const MaxLines = 6

// Collector gathers the values of one field. Without a Field, it gathers the names of all numeric fields instead.
type Collector struct {
	Field  Field
	Fields Fields

	groups map[string][]Point
}

// Point is one value of a line.
type Point struct {
	Number
	TimeUS int64

	position int64
	detail   string
}

// Line is the values of one group, or of one detail of a group, in the order of time.
type Line struct {
	Group, Detail string
	Mixed         bool // the points have several details
	Points        []Point
}

// Has reports whether a JSON document has a value for the collector.
func (c *Collector) Has(data []byte) bool {
	if c.Field == nil {
		return c.Fields.Add(data)
	}
	_, ok := c.Field.In(data)
	return ok
}

// Add keeps the value of a record, if it has one. Adding a record again changes nothing.
func (c *Collector) Add(r Record) {
	if c.Field == nil {
		c.Fields.Add(r.Data)
		return
	}
	if n, ok := c.Field.In(r.Data); ok {
		if c.groups == nil {
			c.groups = map[string][]Point{}
		}
		c.groups[r.Group] = append(c.groups[r.Group], Point{n, r.TimeUS, r.Position, r.Detail})
	}
}

// Lines returns the first MaxLines groups by name, and the number of the others. If divide is set, each detail gets
// its own line, provided that all of them fit.
func (c *Collector) Lines(divide bool) (lines []Line, omitted int) {
	var divided []Line
	for _, group := range slices.Sorted(maps.Keys(c.groups)) {
		points := c.groups[group]
		slices.SortFunc(points, func(a, b Point) int {
			return cmp.Or(cmp.Compare(a.TimeUS, b.TimeUS), cmp.Compare(a.position, b.position))
		})
		points = slices.Compact(points)
		c.groups[group] = points

		details := map[string][]Point{}
		for _, p := range points {
			details[p.detail] = append(details[p.detail], p)
		}
		lines = append(lines, Line{Group: group, Mixed: len(details) > 1, Points: points})
		for _, detail := range slices.Sorted(maps.Keys(details)) {
			divided = append(divided, Line{Group: group, Detail: detail, Points: details[detail]})
		}
	}

	if divide && len(divided) <= MaxLines {
		return divided, 0
	}
	return lines[:min(len(lines), MaxLines)], max(len(lines)-MaxLines, 0)
}

// Extremes returns the lowest and the highest point.
func (l *Line) Extremes() (lowest, highest Point) {
	return slices.MinFunc(l.Points, compareValues), slices.MaxFunc(l.Points, compareValues)
}

// compareValues also orders the integers that a float64 cannot tell apart.
func compareValues(a, b Point) int {
	if a.Value == b.Value && a.Text != b.Text {
		x, xOK := new(big.Int).SetString(a.Text, 10)
		y, yOK := new(big.Int).SetString(b.Text, 10)
		if xOK && yOK {
			return x.Cmp(y)
		}
	}
	return cmp.Compare(a.Value, b.Value)
}
