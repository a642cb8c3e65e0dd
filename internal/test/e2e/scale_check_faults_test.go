//go:build faults

package e2e

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/testkit"
)

// watchFold samples the fold's health and its stored alarms every second.
func (f *scaleFleet) watchFold(ctx context.Context, db *sql.DB) {
	for retry.Sleep(ctx, time.Second) {
		if err := checkHealth(ctx, f.foldHTTP); err != nil && ctx.Err() == nil {
			f.addProblem("the fold", err)
		}

		var alarms int
		err := db.QueryRowContext(ctx, "SELECT count(*) FROM alarm").Scan(&alarms)
		if err == nil && alarms > 0 {
			err = fmt.Errorf("%d alarms", alarms)
		}
		if err != nil && ctx.Err() == nil {
			f.addProblem("the fold", err)
		}
	}
}

func (f *scaleFleet) addProblem(of string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	for line := range strings.SplitSeq(err.Error(), "\n") {
		f.problems = append(f.problems, of+": "+line)
	}
}

// takeProblems returns the warnings and errors in all logs, and the samples of bad health, since the last call.
func (f *scaleFleet) takeProblems() (problems []string) {
	f.mu.Lock()
	defer f.mu.Unlock()

	logs := []*testkit.Log{&f.foldLog}
	for _, h := range f.processes {
		logs = append(logs, &h.log)
	}
	for _, log := range logs {
		text := log.String()
		text = text[:strings.LastIndexByte(text, '\n')+1]
		for line := range strings.Lines(text[f.logsRead[log]:]) {
			if !strings.Contains(line, "level=INFO") && !f.reportsKill(line) {
				problems = append(problems, strings.TrimSpace(line))
			}
		}
		f.logsRead[log] = len(text)
	}

	problems, f.problems = append(problems, f.problems...), nil
	all := len(problems)
	problems = slices.DeleteFunc(problems, func(p string) bool { return f.busyMachine && localTimeout.MatchString(p) })
	f.timeouts += all - len(problems)
	return problems
}

// reportsKill reports whether line is the one warning that a killed node owes if a step was in flight.
func (f *scaleFleet) reportsKill(line string) bool {
	i := slices.IndexFunc(f.killed, func(name string) bool { return strings.Contains(line, " node="+name+" ") })
	if i < 0 || !strings.Contains(line, `attempt=1 err="the node crashed or was killed`) {
		return false
	}

	f.killed = slices.Delete(f.killed, i, i+1)
	return true
}

var (
	localTimeout = regexp.MustCompile(`check timed out|context deadline exceeded`)
	digits       = regexp.MustCompile(`[0-9.]+[mµ]?`)
)

// summarize returns the first of the lines that differ only in their numbers, with their count.
func summarize(lines []string) string {
	var firsts []string
	counts := map[string]int{}
	for _, line := range lines {
		kind := digits.ReplaceAllString(line, "")
		if counts[kind]++; counts[kind] == 1 {
			firsts = append(firsts, line)
		}
	}

	for i, line := range firsts {
		firsts[i] = fmt.Sprintf("%d × %s", counts[digits.ReplaceAllString(line, "")], line)
	}
	return strings.Join(firsts, "\n")
}

// expectedEvent is a row of postrider.events, without the values that a node chooses.
type expectedEvent struct {
	name, content string
	input         scaleInput
}

// expectedEvents returns the events that the inputs imply. No round may be in progress.
func (f *scaleFleet) expectedEvents() (events []expectedEvent) {
	for _, n := range f.nodes {
		lsns := map[string]int{}
		add := func(in scaleInput, typ, data string) {
			step := lsns[in.run]
			lsns[in.run]++
			content := fmt.Sprintf("%d|%s|%s|%s", step, typ, in.id, data)
			events = append(events, expectedEvent{eventName(n.name, in.run, step+1), content, in})
		}

		for _, in := range n.inputs {
			if lsns[in.run] == 0 {
				add(in, record.TypeRunStarted, runStartedData)
			}
			add(in, scaleEventType, in.data)
		}
	}
	return events
}

// awaitEvents waits until PostgreSQL has that many events of the inputs up to a round. Only a standstill times out.
func (f *scaleFleet) awaitEvents(want, round int) {
	f.t.Helper()
	query := fmt.Sprint("SELECT count(*) FROM postrider.events WHERE split_part(correlation, '-', 2)::int <= ", round)
	for got, before := 0, 0; got < want; before = got {
		awaitSlowly(f.t, fmt.Sprintf("PostgreSQL has more of the %d events up to round %d", want, round), func() error {
			rows, err := f.sink.TryRows(query)
			if err != nil {
				return err
			}
			if got, _ = strconv.Atoi(rows[0]); got <= before {
				return fmt.Errorf("it has %d", got)
			}
			return nil
		})
		if got < want {
			retry.Sleep(f.t.Context(), time.Second) // the query reads the whole table
		}
	}
}

func (f *scaleFleet) awaitAllEvents() {
	f.t.Helper()
	f.awaitEvents(len(f.expectedEvents()), f.rounds)
}

// awaitHealth waits until the fold and all real nodes are healthy.
func (f *scaleFleet) awaitHealth() {
	f.t.Helper()
	var waiting []string
	for _, n := range f.nodes {
		if n.real != nil {
			waiting = append(waiting, n.real.http)
		}
	}
	waiting = append(waiting, f.foldHTTP)

	awaitSlowly(f.t, "the real nodes and the fold are healthy", func() error {
		for ; len(waiting) > 0; waiting = waiting[1:] {
			if err := checkHealth(f.t.Context(), waiting[0]); err != nil {
				return fmt.Errorf("%d are left; the next has %w", len(waiting), err)
			}
		}
		return nil
	})
}

// checkEvents fails the test unless PostgreSQL has exactly the expected events.
func (f *scaleFleet) checkEvents() {
	f.t.Helper()
	surplus := map[string]int{}
	for _, row := range f.sink.Rows(f.t, "SELECT tenant, node, run, lsn, step, type, correlation, data FROM postrider.events") {
		surplus[row]++
	}
	for _, e := range f.expectedEvents() {
		surplus[record.DefaultTenant+"|"+e.name+"|"+e.content]--
	}

	var differences []string
	for row, n := range surplus {
		if n != 0 {
			differences = append(differences, fmt.Sprintf("%s: %+d", row, n))
		}
	}
	if slices.Sort(differences); len(differences) > 0 {
		f.t.Errorf("PostgreSQL has more or fewer of these rows than expected:\n%s", summarize(differences))
	}
}

// checkLosses returns the number of events that were to be lost, and fails the test unless each was resent. Those from
// a given round on must also have been dropped by the link. The broker's restart may have lost earlier ones first.
func (f *scaleFleet) checkLosses(fromRound int) (lost int) {
	f.t.Helper()
	f.link.mu.Lock()
	defer f.link.mu.Unlock()

	var faults []string
	for _, e := range f.expectedEvents() {
		if !strings.HasPrefix(e.input.id, lostPrefix) {
			continue
		}

		lost++
		dropped, resent := f.link.dropped[e.name], f.link.resent[e.name]
		if !resent || !dropped && e.input.round >= fromRound {
			faults = append(faults, fmt.Sprintf("%s: dropped %t, resent %t", e.name, dropped, resent))
		}
	}

	if len(faults) > 0 || len(f.link.dropped) == 0 {
		f.t.Errorf("%d events were dropped; these were not both dropped and resent:\n%s", len(f.link.dropped), summarize(faults))
	}
	return lost
}

// usage is what a fleet has used since its start, or per minute between two moments.
type usage struct {
	at               time.Time
	minutes          float64
	foldCPU          float64 // seconds
	toFold, fromFold float64 // messages, per node
	received, sent   float64 // kB, the mean of the metered nodes
}

func (f *scaleFleet) usage() usage {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", f.fold.Process.Pid))
	benchtest.Must(f.t, err)
	var user, system float64 // in hundredths of a second
	_, fields, _ := strings.Cut(string(stat), ") ")
	_, err = fmt.Sscan(strings.Join(strings.Fields(fields)[11:13], " "), &user, &system)
	benchtest.Must(f.t, err)

	u := usage{at: time.Now(), foldCPU: (user + system) / 100}
	u.toFold = float64(f.link.delivered.Load()) / float64(len(f.nodes))
	u.fromFold = float64(f.link.Counts().Publishes) / float64(len(f.nodes))
	for _, m := range f.meters {
		u.received += float64(m.received.Load()) / 1e3 / float64(len(f.meters))
		u.sent += float64(m.sent.Load()) / 1e3 / float64(len(f.meters))
	}
	return u
}

// perMinuteSince returns the usage per minute since an earlier moment.
func (u usage) perMinuteSince(start usage) usage {
	minutes := u.at.Sub(start.at).Minutes()
	return usage{
		minutes:  minutes,
		foldCPU:  (u.foldCPU - start.foldCPU) / minutes,
		toFold:   (u.toFold - start.toFold) / minutes,
		fromFold: (u.fromFold - start.fromFold) / minutes,
		received: (u.received - start.received) / minutes,
		sent:     (u.sent - start.sent) / minutes,
	}
}
