package replay

import (
	"bytes"
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"postrider/internal/rawjson"
	"postrider/internal/record"
)

// The limits that bound the size of a Report.
const (
	maxPlaces        = 5
	maxDifferingRuns = 10_000
	maxValue         = 4096 // bytes
	maxDetail        = 16 << 10
)

// Report is the result of Run, and the output of `replay -o json`.
type Report struct {
	Runs      int64 `json:"runs"`      // all runs that were selected
	Checked   int64 `json:"checked"`   // runs for which the new code got at least one request
	Differing int64 `json:"differing"` // runs with a difference
	Unstarted int64 `json:"unstarted"` // runs that have no step yet
	Steps     int64 `json:"steps"`     // steps that were replayed
	Journals  int64 `json:"journals"`  // workflow journals that were checked
	Complete  bool  `json:"complete"`  // Gaps is empty, and the replay was not cut short

	Differences   []*Difference    `json:"differences"`
	Omitted       map[string]int64 `json:"omitted"` // by field, the changes that are in no Difference because of the limit
	DifferingRuns []Place          `json:"differing_runs"`
	Gaps          []*Gap           `json:"not_compared"`
	Warnings      []*Warning       `json:"warnings"`

	limit     int
	groups    map[groupKey]*Difference
	perField  map[groupKey]int
	gaps      map[groupKey]*Gap
	warnings  map[groupKey]*Warning
	differing Place // the last run that was counted
}

type groupKey struct{ agent, field, what string }

// Place is a step of a run. Step is 0 for the run as a whole.
type Place struct {
	Tenant string `json:"tenant"`
	Run    string `json:"run"`
	Step   int64  `json:"step,omitempty"`
}

func (p Place) run() Place { return Place{Tenant: p.Tenant, Run: p.Run} }

// Occurrences counts the runs and steps that have something in common.
type Occurrences struct {
	Runs   int64   `json:"runs"`
	Steps  int64   `json:"steps"`
	Places []Place `json:"places"` // the first places; if there are several runs, one for each

	last Place
}

// add counts a number of steps, from p on. Places must be added in order. It ignores a repeat of the last one.
func (o *Occurrences) add(p Place, steps int64) {
	if p == o.last {
		return
	}

	newRun := p.run() != o.last.run()
	if newRun {
		o.Runs++
	}
	if newRun && o.Runs == 2 {
		o.Places = o.Places[:1]
	}
	if (newRun || o.Runs == 1) && len(o.Places) < maxPlaces {
		o.Places = append(o.Places, p)
	}
	o.Steps += steps
	o.last = p
}

// Values of Difference.Kind.
const (
	Missing  = "missing"  // the new code no longer has the run's agent
	Journal  = "journal"  // the new code rejects a workflow's journal
	Stranded = "stranded" // the new code cannot continue from the run's state, inputs, calls or undo list
	Failed   = "error"    // the new code failed, or its reply is invalid
	Added    = "added"
	Removed  = "removed"
	Changed  = "changed"
)

// Difference is a group of equal changes in the runs of one agent. Its details are those of the first place.
type Difference struct {
	Kind  string `json:"kind"`
	Agent string `json:"agent"`
	Occurrences

	Input     string          `json:"input_type,omitempty"`
	Path      string          `json:"path,omitempty"`
	Pattern   string          `json:"pattern,omitempty"` // Path with [*] for each index; the same for the whole group
	Recorded  json.RawMessage `json:"recorded,omitempty"`
	Replayed  json.RawMessage `json:"replayed,omitempty"`
	Truncated bool            `json:"truncated,omitempty"` // a value is too large, and is a string with its start instead
	Error     string          `json:"error,omitempty"`
	Detail    string          `json:"detail,omitempty"` // a traceback

	field string
}

// fieldOrder lists the fields by how much a difference in them matters.
var fieldOrder = []string{
	Missing, Journal, Stranded, Failed,
	"calls", "commands", "messages", "cancel_calls", "cancel", "next", "pause", "cancellable", "events", "state",
}

// Warning is what the new code has said about runs of one agent that it can continue for now. It is no difference.
type Warning struct {
	Agent string `json:"agent"`
	Text  string `json:"text"`
	Occurrences
}

// Gap is something that was not compared in the runs of one agent.
type Gap struct {
	Reason Reason `json:"reason"`
	Agent  string `json:"agent"`
	Text   string `json:"text"`
	Occurrences
}

// Reason is the cause of a Gap.
type Reason string

// Values of Reason.
const (
	NoAgent       Reason = "no_agent"
	Model         Reason = "llm"
	GaveUp        Reason = "gave_up"
	Pruned        Reason = "pruned"
	Damaged       Reason = "damaged"
	Rewound       Reason = "rewound"
	FormerJournal Reason = "former_journal"
	NoTime        Reason = "no_now"
	NoRecords     Reason = "records"
	NoCommand     Reason = "commands"
	DeletedInputs Reason = "deleted_inputs"
	NoCancel      Reason = "cancellations"
	NoExpiry      Reason = "expires_in"
)

var gapTexts = map[Reason]string{
	NoAgent:       "whole runs: no code was given for their agent",
	Model:         "whole runs: an llm agent would send billed requests, and a model's answers vary",
	GaveUp:        "the remaining steps: the agent has crashed or timed out too many times in a row",
	Pruned:        "the first steps: --max-disk, --keep-steps or --keep-for has pruned them",
	Damaged:       "steps whose state or input is damaged or missing; run postrider doctor",
	Rewound:       "the remaining steps: the run was rewound or removed during the replay",
	FormerJournal: "earlier steps of a workflow: repeating them would execute ctx.run",
	NoTime:        "values that depend on now: the steps are from before the node stored it",
	NoRecords:     "events, messages, commands for other nodes and pause: --keep-shipped or damage has removed them",
	NoCommand:     "commands that were dropped as duplicates, or whose stored input is deleted or incomplete",
	DeletedInputs: "whether a command without an id is still sent, if pruning or removal has deleted its input",
	NoCancel:      "cancellations for which the node has not stored whether they took effect",
	NoExpiry:      "the length of expires_in, which the node does not store",
}

func newReport(limit int) *Report {
	return &Report{
		Differences:   []*Difference{},
		Omitted:       map[string]int64{},
		DifferingRuns: []Place{},
		Gaps:          []*Gap{},
		Warnings:      []*Warning{},
		limit:         limit,
		groups:        map[groupKey]*Difference{},
		perField:      map[groupKey]int{},
		gaps:          map[groupKey]*Gap{},
		warnings:      map[groupKey]*Warning{},
	}
}

// addChange adds a value that differs in a step with the given type of input.
func (r *Report) addChange(agent string, p Place, input string, c change) {
	d := Difference{Kind: Changed, Agent: agent, Input: input, field: c.at.field()}
	switch {
	case c.recorded == nil:
		d.Kind = Added
	case c.replayed == nil:
		d.Kind = Removed
	}

	d.Path, d.Pattern = record.Shorten(c.at.text, maxValue), record.Shorten(c.at.pattern, maxValue)
	if first := r.add(d, d.Kind+d.Pattern, p); first != nil {
		first.Recorded, first.Replayed = excerpt(c.recorded), excerpt(c.replayed)
		first.Truncated = max(len(c.recorded), len(c.replayed)) > maxValue
	}
}

// excerpt copies a JSON value, so that the report does not retain the state around it.
func excerpt(value []byte) []byte {
	if len(value) > maxValue {
		return rawjson.AppendString(nil, record.Shorten(string(value[:maxValue+1]), maxValue))
	}
	return bytes.Clone(value)
}

// incidental matches the checksums and step numbers in a message, which differ between runs that fail for the same reason.
var incidental = regexp.MustCompile(`\b[0-9a-f]{8,}\b|\bstep \d+`)

// addError adds a difference of the kind Missing, Journal, Stranded or Failed.
func (r *Report) addError(kind, agent string, p Place, input, message, detail string) {
	message = record.Shorten(message, maxValue)
	if len(detail) > maxDetail { // most languages name the error at the end
		detail = "…" + strings.ToValidUTF8(detail[len(detail)-maxDetail:], "")
	}

	d := Difference{Kind: kind, Agent: agent, Input: input, Error: message, Detail: detail, field: kind}
	r.add(d, "error "+incidental.ReplaceAllString(message, ""), p)
}

// add counts d in the group that what identifies, and returns the group if it is new. Each field has its own limit, so
// that many differences in the state cannot hide one in a call.
func (r *Report) add(d Difference, what string, p Place) (first *Difference) {
	if p.run() != r.differing {
		r.differing = p.run()
		r.Differing++
		if len(r.DifferingRuns) < maxDifferingRuns {
			r.DifferingRuns = append(r.DifferingRuns, p)
		}
	}

	key, field := groupKey{d.Agent, d.field, what}, groupKey{d.Agent, d.field, ""}
	if r.groups[key] == nil {
		if r.perField[field] >= r.limit {
			r.Omitted[d.field]++
			return nil
		}
		first = &d
		r.perField[field]++
		r.groups[key] = first
		r.Differences = append(r.Differences, first)
	}

	r.groups[key].add(p, min(p.Step, 1)) // a run as a whole counts as no step
	return first
}

// addGap notes that something was not compared in a number of steps, from p on.
func (r *Report) addGap(reason Reason, agent string, p Place, steps int64) {
	key := groupKey{agent: agent, what: string(reason)}
	if r.gaps[key] == nil {
		r.gaps[key] = &Gap{Reason: reason, Agent: agent, Text: gapTexts[reason]}
		r.Gaps = append(r.Gaps, r.gaps[key])
	}
	r.gaps[key].add(p, steps)
}

// addWarning counts a run in the group of a text. The limit of the differences bounds the groups of each agent.
func (r *Report) addWarning(agent string, p Place, text string) {
	const field = "warnings"
	text = record.Shorten(text, maxValue)
	key, all := groupKey{agent, field, text}, groupKey{agent, field, ""}
	if r.warnings[key] == nil {
		if r.perField[all] >= r.limit {
			r.Omitted[field]++
			return
		}
		r.perField[all]++
		r.warnings[key] = &Warning{Agent: agent, Text: text}
		r.Warnings = append(r.Warnings, r.warnings[key])
	}
	r.warnings[key].add(p, 0)
}

// finish sorts the report. whole is false if the replay was cut short.
func (r *Report) finish(whole bool) {
	r.Complete = whole && len(r.Gaps) == 0
	slices.SortStableFunc(r.Differences, func(a, b *Difference) int {
		return cmp.Or(cmp.Compare(a.Agent, b.Agent), slices.Index(fieldOrder, a.field)-slices.Index(fieldOrder, b.field))
	})
	slices.SortStableFunc(r.Gaps, func(a, b *Gap) int { return cmp.Compare(a.Agent, b.Agent) })
	slices.SortStableFunc(r.Warnings, func(a, b *Warning) int { return cmp.Compare(a.Agent, b.Agent) })
}
