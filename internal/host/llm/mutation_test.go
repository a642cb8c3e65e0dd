package llm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"postrider/internal/test/llmtest"
	"postrider/internal/test/testsize"
)

// mutant is a valid stream that mutations damage.
type mutant struct {
	*rand.Rand
	calls []part // whole, as the model has made them
	parts []part
}

func newMutant(seed uint64) *mutant {
	m := &mutant{Rand: rand.New(rand.NewPCG(seed, 0))}
	choices := []part{{name: "pay", args: pay1}, {name: "pay", args: pay12}, {name: "pay", args: pay5},
		{name: read, args: readA}, {name: read, args: `{"path":"}{","at":{"line":[1,1]}}`}}

	for i, choice := range m.Perm(len(choices))[:1+m.IntN(3)] {
		c := choices[choice]
		c.index, c.id = i, fmt.Sprint("id", i)
		m.calls, m.parts = append(m.calls, c), append(m.parts, part{i, c.id, c.name, ""})
		for piece := range slices.Chunk([]byte(c.args), 1+m.IntN(20)) {
			m.parts = append(m.parts, part{index: i, args: string(piece)})
		}
	}
	return m
}

// span returns the range of a call's parts.
func (m *mutant) span(c part) (from, to int) {
	from = slices.IndexFunc(m.parts, func(p part) bool { return p.index == c.index })
	for to = from; to < len(m.parts) && m.parts[to].index == c.index; {
		to++
	}
	return from, to
}

// damage changes the parts of one call. It does not drop or repeat a piece within a value, which no client can detect.
func (m *mutant) damage() {
	c := m.calls[m.IntN(len(m.calls))]
	from, to := m.span(c)
	again := part{len(m.calls), c.id, c.name, c.args}

	switch m.IntN(12) {
	case 0: // the call again, under a new index
		m.parts = append(m.parts, again)
	case 1: // only its start
		again.args = []string{"", "{}", c.args[:m.IntN(len(c.args))]}[m.IntN(3)]
		m.parts = append(m.parts, again)
	case 2: // under its own index
		m.parts = append(m.parts, c)
	case 3: // the whole arguments again
		m.parts = slices.Insert(m.parts, to, part{index: c.index, args: c.args})
	case 4: // cumulative arguments
		for i := from + 1; i < to; i++ {
			m.parts[i].args = m.parts[i-1].args + m.parts[i].args
		}
	case 5: // the end is lost
		m.parts = slices.Delete(m.parts, from+1+m.IntN(to-from-1), to)
	case 6: // the start is lost
		m.parts = slices.Delete(m.parts, from, from+1+m.IntN(to-from-1))
	case 7: // a placeholder
		m.parts[from].args = "{}"
	case 8: // the stream starts again
		m.parts = slices.Concat(m.parts[:1+m.IntN(len(m.parts))], m.parts)
	case 9: // the name arrives last
		m.parts[from].name, m.parts[to-1].name = "", c.name
	case 10: // an empty call
		m.parts = append(m.parts, part{index: again.index})
	}
}

// relabel changes how all parts identify their calls.
func (m *mutant) relabel() {
	kind := m.IntN(9)
	var start part
	for i := range m.parts {
		p := &m.parts[i]
		if p.name != "" {
			start = *p
		}

		switch {
		case kind == 0:
			p.index = 0
		case kind == 1:
			p.index = -1
		case kind == 2:
			p.index++
		case kind == 3:
			p.index = i
		case kind == 4:
			p.id = ""
		case kind == 5 && p.id != "":
			p.id = "shared"
		case kind == 6 && p.index == start.index:
			p.id = start.id
		case kind == 7 && p.index == start.index:
			p.name = start.name
		}
	}
}

func TestMutatedStreamPerformsExactlyTheModelsCalls(t *testing.T) {
	t.Parallel()
	var model atomic.Value
	c := newChat(t, payTool, func(r llmtest.Request) llmtest.Reply { return model.Load().(llmtest.Model)(r) })

	seeds := testsize.Full(300, 3000)
	for seed := range seeds {
		m := newMutant(uint64(seed))
		m.damage()
		for range m.IntN(4) {
			m.relabel()
		}

		var want []string
		for _, call := range m.calls {
			want = append(want, call.name, call.args)
		}
		model.Store(twoWays(chunksOf(m.parts...), llmtest.Calls(want...)))

		c.state, c.calls = nil, nil
		if c.say("go"); c.performed() != strings.Join(want, " ") {
			t.Fatalf("seed %d: performed %q, want %q, of\n%s", seed, c.performed(), want, strings.Join(chunksOf(m.parts...), "\n"))
		}
	}

	if n := len(c.server.Requests()); n <= seeds || n >= 2*seeds {
		t.Errorf("%d requests for %d streams; want some of them to be used, and the others requested once more", n, seeds)
	}
}
