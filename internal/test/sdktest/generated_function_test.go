//go:build sdk

package sdktest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// Each attempt of a function has its own result: "result:STATEMENT:PID:RANDOM". It logs "request" and "return" with
// that result as the key. The result is recorded if the node sends it to a later step, or a Go workflow has seen it.
var functionResult = regexp.MustCompile(`result:[\w-]+:\d+:[\w-]+"`)

// functions returns a function, alone or with a timeout, or several in a gather or a race.
func (g *generator) functions() *statement {
	switch kind := g.oneOf("run", "timeout", "gather", "all", "race"); kind {
	case "run":
		return g.function(false)
	case "timeout":
		s := g.function(g.oneIn(2))
		s.Time = g.duration(min(2*s.Takes, 300))
		return s
	case "race":
		return g.add(kind, g.function(false), g.function(g.oneIn(2)), g.timer("sleep"))
	default:
		return g.add(kind, g.function(false), g.add("sequence", g.function(false), g.function(false)))
	}
}

// function returns one that is as likely as not to end near the 5 ms for which the node waits for a revision.
func (g *generator) function(endless bool) *statement {
	s := g.add("run")
	switch {
	case endless:
		s.Takes = 3_600_000
	case g.oneIn(2):
		s.Takes = 1 + g.IntN(8)
	default:
		s.Takes = 1 + g.IntN(300)
	}
	return s
}

// killResidentTwice kills the process in which the functions run, as often as killTwice does the node.
func (tr *trial) killResidentTwice() {
	for i := range 2 {
		g := newGenerator(tr.random, fmt.Sprint(tr.name, "witness", i))
		g.Body = []*statement{g.function(false)}
		tr.proceed()
		tr.begin(&g.program)

		witness := tr.execution(g.ID)
		if tr.operateUntil(func() bool { return witness.history().has("request") }); !witness.history().has("request") {
			return // the judge reports the run
		}

		if tr.isGo() { // whose functions run in the node
			tr.kill()
			tr.start()
			continue
		}

		var pid int
		_, err := fmt.Sscan(strings.Split(witness.history().with("request")[0].key, ":")[2], &pid)
		must(tr.t, err)
		must(tr.t, syscall.Kill(pid, syscall.SIGKILL))
		tr.noteInAll("crash")
	}
}

// recordedResults returns the results that the node has committed so far, including those that a restore has lost.
func (tr *trial) recordedResults() map[string]bool {
	results := map[string]bool{}
	for request := range strings.Lines(tr.read("requests-1") + tr.read("requests-2") + tr.read("seen")) {
		if strings.Contains(request, residentMember) || tr.isGo() {
			for _, result := range functionResult.FindAllString(request, -1) {
				results[strings.TrimSuffix(result, `"`)] = true
			}
		}
	}
	return results
}

// checkFunction checks that a function does not start after an attempt whose result is recorded.
func (v *verdict) checkFunction(s *statement) {
	lines, restore := v.log.of(s.ID), v.log.with("restore")
	if len(lines.with("request")) > 1 {
		v.counts["functions repeated"]++
	}

	for _, l := range lines.with("return").where(func(l logLine) bool { return v.recorded[l.key] }) {
		v.counts["functions recorded"]++
		later := lines.with("request").after(history{l})
		if slices.Contains(lines.before(restore), l) && !v.backedUp[l.key] {
			later = later.before(restore)
		}
		if len(later) > 0 {
			v.errorf("%s has started again after its recorded %s", s.ID, l.key)
		}
	}
}
