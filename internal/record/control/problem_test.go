package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode"

	"postrider/internal/record"
)

func TestInvalidProblemsLeaveTheStateValid(t *testing.T) {
	for list, want := range map[string][]Problem{
		`"full"`:                                    nil,
		`[7,{"check":"a b"},{"check":"new"}]`:       {{"new", Degraded, ""}},
		`[{"check":"a","reason":"\u001bx\ntrace"}]`: {{"a", Degraded, " x"}},
		`[{"check":"a"},{"check":"b"},{"check":"b","status":"failing"}]`: {{"b", Failing, ""}, {"a", Degraded, ""}},
	} {
		m, err := ParseBirth([]byte(`{"node":"n","instance":"i","problems":` + list + `}`))
		if err != nil || !slices.Equal(m.Problems, want) {
			t.Errorf("%s: got %q, %v; want %q", list, m.Problems, err, want)
		}
	}
}

func TestLargestProblemsFitIntoAState(t *testing.T) {
	var problems []Problem
	for i := range 100 {
		problems = append(problems, Problem{fmt.Sprintf("c%023d", i), Degraded, strings.Repeat("é", 1000)})
	}
	problems[99].Status = Refusing

	m := Birth{Node: strings.Repeat("n", 64), URL: strings.Repeat("&", maxURLBytes), Problems: NormalizeProblems(problems)}
	if size := len(m.Append(nil)); size > record.MaxControlBytes-512 {
		t.Errorf("the state has %d bytes", size)
	}
	if first := m.Problems[0]; first.Status != Refusing || first.Reason == "" {
		t.Errorf("the first problem is %q", first)
	}
}

func FuzzParseProblems(f *testing.F) {
	f.Add([]byte(`[{"check":"store","status":"refusing","reason":"a\u202e\"<b>\n"},{"check":"lag"},1]`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		m := Birth{Node: "n", Instance: "i", Problems: parseProblems(raw)}
		if again, err := ParseBirth(m.Append(nil)); err != nil || !slices.Equal(again.Problems, m.Problems) {
			t.Fatalf("%q became %q: %v", m.Problems, again.Problems, err)
		}
		for _, p := range m.Problems {
			if strings.ContainsFunc(p.Reason, func(c rune) bool { return !unicode.IsPrint(c) }) {
				t.Fatalf("%q is not printable", p.Reason)
			}
		}
	})
}
