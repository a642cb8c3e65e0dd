package console

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"

	"postrider/internal/record"

	g "maragu.dev/gomponents"

	h "maragu.dev/gomponents/html"
)

const (
	maxChanges   = 20
	maxDiffDepth = 8 // deeper values are compared as a whole, because each level parses its content again
)

// change is a value that differs between two states. A nil side is absent. Values keep their original bytes.
type change struct {
	path          string
	before, after json.RawMessage
}

// diff appends the changes between two JSON values. It stops when the list has more than maxChanges.
func diff(list []change, path string, before, after json.RawMessage, depth int) []change {
	if bytes.Equal(before, after) || len(list) > maxChanges {
		return list
	}
	if depth < maxDiffDepth {
		if a, b, ok := decodeBoth[map[string]json.RawMessage]('{', before, after); ok {
			keys := maps.Clone(a)
			maps.Copy(keys, b)
			for _, key := range slices.Sorted(maps.Keys(keys)) {
				list = diff(list, memberPath(path, key), a[key], b[key], depth+1)
			}
			return list
		}
		if a, b, ok := decodeBoth[[]json.RawMessage]('[', before, after); ok {
			n := max(len(a), len(b))
			a, b = append(a, make([]json.RawMessage, n-len(a))...), append(b, make([]json.RawMessage, n-len(b))...)
			for i := 0; i < n && len(list) <= maxChanges; i++ {
				list = diff(list, fmt.Sprintf("%s[%d]", path, i), a[i], b[i], depth+1)
			}
			return list
		}
	}
	return append(list, change{path, before, after})
}

// decodeBoth decodes one level of two values, if both start with the given bracket.
func decodeBoth[T any](bracket byte, before, after []byte) (a, b T, ok bool) {
	ok = len(before) > 0 && len(after) > 0 && before[0] == bracket && after[0] == bracket &&
		json.Unmarshal(before, &a) == nil && json.Unmarshal(after, &b) == nil
	return a, b, ok
}

var plainKey = regexp.MustCompile(`^[\pL_][\pL\pN_-]*$`)

func memberPath(path, key string) string {
	if !plainKey.MatchString(key) {
		return path + "[" + strconv.Quote(key) + "]"
	}
	return path + when(path != "", ".") + key
}

// stateDiff shows how a step changed the state, with up to maxBytes of each value.
func stateDiff(before, after []byte, maxBytes int) g.Node {
	switch {
	case before == nil:
		return h.P(muted(g.Text("Retention has deleted the previous state.")))
	case bytes.Equal(before, after):
		return h.P(muted(g.Text("Unchanged.")))
	}

	before, after = bytes.TrimSpace(before), bytes.TrimSpace(after)
	base := before
	if string(before) == "null" && bytes.HasPrefix(after, []byte("{")) { // list the members of a run's first state
		base = []byte("{}")
	}
	changes := diff(nil, "", base, after, 0)
	if len(changes) == 0 { // the order of the members, their spacing, or a duplicate key
		changes = []change{{"", before, after}}
	}

	return h.Ul(h.Class("diff"), g.Map(changes[:min(len(changes), maxChanges)], func(c change) g.Node {
		from, to := inlineJSON(c.before, maxBytes), inlineJSON(c.after, maxBytes)
		if from == to { // perhaps only an escape has changed
			from, to = shortened(c.before, maxBytes), shortened(c.after, maxBytes)
		}
		return h.Li(g.If(c.path != "", code(record.Shorten(c.path, 200))), h.Div(g.If(c.before != nil, h.Del(text(from))),
			g.If(c.before != nil && c.after != nil, muted(g.Text("→"))), g.If(c.after != nil, h.Ins(text(to)))))
	}), g.If(len(changes) > maxChanges, h.Li(muted(g.Textf("Only the first %d changes are shown.", maxChanges)))))
}
