//go:build faults

package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// A filling is a run of the app's workflow. The pond's reports start short ones, which the faults hit at any point. Long
// ones wait with the sluice open from before the faults, so that a cancellation and an edit always have a target.
const (
	longFillingCount = 3         // one to cancel, and two to strand
	firstLongFilling = 1_000_000 // above the number of any report
)

// sluiceOpenings are the commands that precede "open", before and after the edit.
var sluiceOpenings = []string{"wide", "narrow"}

func fillingRun(number int) string { return fmt.Sprint("fill-", number) }

func (s *scenario) writeApp(opening string) {
	source, err := os.ReadFile("../../../testdata/gateway/pumphouse.py")
	if err != nil {
		s.t.Fatal(err)
	}

	// A process of the app may start at any moment, and must not read half a file.
	edited := strings.Replace(string(source), `OPENING = "wide"`, fmt.Sprintf("OPENING = %q", opening), 1)
	if err := os.WriteFile(s.app+".new", []byte(edited), 0o600); err != nil {
		s.t.Fatal(err)
	}
	if err := os.Rename(s.app+".new", s.app); err != nil {
		s.t.Fatal(err)
	}
}

// startLongFillings replaces any that ends at once, because a stall of the machine has made its call time out.
func (s *scenario) startLongFillings() {
	started := 0
	s.await("the long fillings wait", func() error {
		long := s.log.all().where(isLongFilling)
		for ; started < longFillingCount+len(long.of("sluice", "close").distinct()); started++ {
			number := firstLongFilling + started
			s.node.run("send", "fill", fillingRun(number), "--type", "start", "--data", fmt.Sprintf(`[%d, "1d"]`, number))
		}

		s.longFillings = long.of("panel", "filling").distinct().numbers()
		return errorUnless(len(s.longFillings) == longFillingCount, "only %v wait", s.longFillings)
	})
}

func isLongFilling(o observation) bool { return o.number >= firstLongFilling }

// takeLongFilling returns a waiting run, which may close the sluice from now on.
func (s *scenario) takeLongFilling() (run string) {
	number := s.longFillings[0]
	s.longFillings = s.longFillings[1:]
	s.log.add(operatorSource, "stop", number)
	return fillingRun(number)
}

func (s *scenario) cancelLongFilling() { s.node.run("runs", "cancel", s.takeLongFilling()) }

func (s *scenario) cancelHungFilling() {
	number := s.log.all().misbehaved("sluice", hangRequest).last().number
	s.log.add(operatorSource, "stop", number)

	// Another fault may have ended the call, and so the run.
	_, err := s.node.try("runs", "cancel", fillingRun(number))
	if err != nil && !s.log.all().of("sluice", "close").has(number) {
		s.t.Fatal(err)
	}
}

// editWorkflow changes an argument that the long fillings have recorded. One is then cancelled, and one gets its input.
func (s *scenario) editWorkflow() {
	s.writeApp("narrow")
	if _, err := s.node.try("reload"); err == nil || !strings.Contains(err.Error(), fillingRun(s.longFillings[0])) {
		s.t.Fatalf("reload returned %v, want a refusal that names a stranded run", err)
	}

	s.node.run("reload", "--force")
	s.cancelLongFilling()
	s.node.run("send", "fill", s.takeLongFilling(), "--type", "full")
}

func noFillingActsLate(e *evidence) error {
	closed := map[int]bool{}
	for _, o := range e.all.from("sluice") {
		if strings.HasSuffix(o.action, "close") {
			closed[o.number] = true
		} else if closed[o.number] {
			return fmt.Errorf("%s follows its close", o.text())
		}
	}

	rinsed := e.all.of("sluice", "rinse").where(isLongFilling).numbers()
	return errorUnless(len(rinsed) == 0, "the cancelled or stranded fillings %v have continued", rinsed)
}

func longFillingsWait(e *evidence) error {
	long := e.all.where(isLongFilling)
	for _, number := range without(long.of("panel", "filling").numbers(), long.from(operatorSource).numbers()) {
		if long.of("sluice", "close", "dropped close").has(number) {
			return fmt.Errorf("filling %d has ended by itself", number)
		}
	}
	return nil
}

func sluiceIsClosed(e *evidence) error {
	open := without(e.all.from("sluice").distinct().numbers(), e.all.of("sluice", "close").numbers())
	return errorUnless(len(open) == 0, "the sluice got no close for %v", open)
}

// A filling reports its end in its last line, or in its last undo.
func fillingsEndOnce(e *evidence) error {
	for _, event := range []string{"fill.started", "fill.ended"} {
		folded := e.folded(event)
		closed := e.all.of("sluice", "close").distinct().numbers()
		if wrong := slices.Concat(without(folded, closed), without(closed, folded), repeated(folded)); len(wrong) > 0 {
			return fmt.Errorf("%s is missing, repeated or has no close for %v", event, wrong)
		}
	}
	return nil
}
