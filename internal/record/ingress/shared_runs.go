package ingress

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"postrider/internal/record"
)

// RunSource is a rule or a schedule, both of which choose the runs of their inputs.
type RunSource struct {
	// For a schedule, Rule has no Filter, and its Run is not a template.
	Rule
	Schedule string // the schedule's times
	Node     string // the node to which the agent's inputs are routed; "": none
}

// String returns the source as the value of its flag.
func (s RunSource) String() string { return s.Filter + s.Schedule + "=" + s.Agent + "/" + s.Run }

// SharedRun is a pair of sources that give the same run to different agents. A run belongs to the agent that gets an
// input for it first, and the other agent's inputs become dead letters.
type SharedRun struct{ First, Second RunSource }

// Remedy says how to separate the runs.
func (s SharedRun) Remedy() string {
	renamed := s.Second
	renamed.Run = renamed.Agent + "-" + renamed.Run
	return fmt.Sprintf("give each agent its own run names, as in '%s'", renamed)
}

// SharedRuns returns the pairs of valid sources that certainly or very likely share a run.
func SharedRuns(sources []RunSource) (shared []SharedRun) {
	// An app has sources with a fixed run for each device. Two of those need a comparison only if the name is the same.
	var all, templates []int
	byRun := map[string][]int{}
	for i, s := range sources {
		all = append(all, i)
		if s.hasTemplate() {
			templates = append(templates, i)
		} else {
			run := record.RunName(s.Run)
			byRun[run] = append(byRun[run], i)
		}
	}

	for i, a := range sources {
		candidates := all
		if !a.hasTemplate() {
			candidates = slices.Concat(templates, byRun[record.RunName(a.Run)])
			slices.Sort(candidates)
		}

		for _, j := range candidates {
			b := sources[j]
			if j > i && a.Agent != b.Agent && a.Node == b.Node && a.Run != "" && b.Run != "" && shareRun(a, b) {
				shared = append(shared, SharedRun{a, b})
			}
		}
	}
	return shared
}

func (s RunSource) hasTemplate() bool { return s.Filter != "" && strings.Contains(s.Run, "{") }

// shareRun compares the runs for sample topics, in which a placeholder stands for each unknown level. Sources that share
// a run only by coincidence do not count, such as a run named nightly and a run for each sensor.
func shareRun(a, b RunSource) bool {
	if a.Filter != "" && b.Filter != "" && record.FiltersOverlap(a.Filter, b.Filter) {
		topic := sampleTopic(a.Filter, b.Filter)
		if a.runFor(topic) == b.runFor(topic) {
			return true
		}
	}

	x, y := a.runFor(sampleTopic(a.Filter)), b.runFor(sampleTopic(b.Filter))
	switch fixedX, fixedY := !placeholder.MatchString(x), !placeholder.MatchString(y); {
	case fixedX && fixedY:
		return record.RunName(x) == record.RunName(y)
	case fixedX:
		return fitsPattern(x, y)
	case fixedY:
		return fitsPattern(y, x)
	}
	return slices.Equal(placeholder.Split(x, -1), placeholder.Split(y, -1)) && levelsCorrespond(a.Filter, b.Filter, x, y)
}

// placeholder matches the stand-in for an unknown level, which holds the level's number. No filter or run contains a NUL.
var placeholder = regexp.MustCompile("\x00([0-9]+)\x00")

// sampleTopic returns the levels of the most general topic that the overlapping filters match. A # gets one level, if
// that is possible.
func sampleTopic(filters ...string) []string {
	var topic []string
	allOpen := true
	for _, filter := range filters {
		levels, open := filterLevels(filter)
		allOpen = allOpen && open
		for i, level := range levels {
			if i == len(topic) {
				topic = append(topic, level)
			} else if level != "+" {
				topic[i] = level
			}
		}
	}
	if allOpen {
		topic = append(topic, "+")
	}

	for i, level := range topic {
		if level == "+" {
			topic[i] = "\x00" + strconv.Itoa(i) + "\x00"
		}
	}
	return topic
}

func (s RunSource) runFor(topic []string) string {
	if s.Filter == "" {
		return s.Run
	}

	run, _ := expandTemplate(s.Run, topic, true) // the rule is valid, and its filter matches the topic
	return run
}

// fitsPattern reports whether a fixed run looks like an instance of a pattern, as room-kitchen does for room-{1}. A
// pattern without a word of its own fits almost any run, so it does not count.
func fitsPattern(run, pattern string) bool {
	literals := placeholder.Split(pattern, -1)
	if strings.Trim(strings.Join(literals, ""), "-_./: ") == "" {
		return false
	}

	for i, literal := range literals {
		literals[i] = regexp.QuoteMeta(literal)
	}
	return regexp.MustCompile("^" + strings.Join(literals, ".+") + "$").MatchString(run)
}

// levelsCorrespond reports whether the placeholders of two runs of the same form may stand for the same things, as in
// temperature/+ and home/humidity/+. Different levels of one hierarchy do not, such as a site and its devices.
func levelsCorrespond(filterX, filterY, x, y string) bool {
	inY := placeholder.FindAllStringSubmatch(y, -1)
	for n, inX := range placeholder.FindAllStringSubmatch(x, -1) {
		i, _ := strconv.Atoi(inX[1])
		j, _ := strconv.Atoi(inY[n][1])
		if depth := min(i, j) + 1; i != j && record.FiltersOverlap(firstLevels(filterX, depth), firstLevels(filterY, depth)) {
			return false
		}
	}
	return true
}

func firstLevels(filter string, n int) string {
	levels := strings.Split(filter, "/")
	return strings.Join(levels[:min(n, len(levels))], "/")
}
