package replay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"postrider/internal/record"
	"postrider/internal/retry"
)

const (
	// MaxNamed is the number of runs in a refusal or in the readiness check.
	MaxNamed = 5

	maxLogged       = 20 // runs after each change of the code
	maxSurveyFaults = 3  // crashes and timeouts after which an agent's other runs are not sent to it

	recheckInterval = time.Second
)

// StrandedRun is an unfinished run that some code cannot continue.
type StrandedRun struct {
	name, message, revision string
	subjects                []string // the subjects of the run's problems
}

// NewStrandedRun describes a run by the first of its problems.
func NewStrandedRun(u *Unfinished, problems []Problem) StrandedRun {
	message := strings.TrimSuffix(problems[0].Message, ", then resume the run") // it has not paused yet
	if problems[0].Fault {
		message, _, _ = strings.Cut(message, ";") // health checks must not show the program's output
	}
	return StrandedRun{u.String(), record.Shorten(message, 500), u.Revision, Subjects(problems)}
}

// Subjects returns the subject of each problem.
func Subjects(problems []Problem) (list []string) {
	for _, p := range problems {
		list = append(list, p.Subject)
	}
	return list
}

// Describe names runs with their problems. Neighbors with the same problem share its text.
func Describe(runs []StrandedRun) (text string) {
	for i, r := range runs {
		if text += "run " + r.name; i+1 < len(runs) && runs[i+1].message == r.message {
			text += ", "
		} else {
			text += ": " + r.message + "; "
		}
	}
	return strings.TrimSuffix(text, "; ")
}

// Watcher keeps track of the runs that the running code cannot continue.
type Watcher struct {
	target  func(*Unfinished) Target
	prepare func(context.Context)
	log     *slog.Logger
	runs    atomic.Pointer[Runs]

	requested       chan struct{}
	wanted, covered atomic.Int64 // the requests so far, and those that a finished survey has covered

	mu   sync.Mutex
	byID map[int64]StrandedRun
}

// NewWatcher returns a watcher for the code that target returns. prepare, unless it is nil, is called before each check
// of all runs.
func NewWatcher(target func(*Unfinished) Target, prepare func(context.Context), log *slog.Logger) *Watcher {
	return &Watcher{
		target: target, prepare: prepare, log: log,
		requested: make(chan struct{}, 1), byID: map[int64]StrandedRun{},
	}
}

// Request has all runs checked again.
func (w *Watcher) Request() {
	w.wanted.Add(1)
	select {
	case w.requested <- struct{}{}:
	default:
	}
}

// Current reports whether all runs were checked since the last request.
func (w *Watcher) Current() bool { return w.covered.Load() == w.wanted.Load() }

// Await waits for the requested survey, but no longer than limit.
func (w *Watcher) Await(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for !w.Current() && retry.Sleep(ctx, 10*time.Millisecond) {
	}
}

func (w *Watcher) all() map[int64]StrandedRun {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.byID)
}

// Subjects returns the subjects of the problems that a run is known to have.
func (w *Watcher) Subjects(id int64) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.byID[id].subjects
}

// add reports whether the run or its message is new.
func (w *Watcher) add(id int64, run StrandedRun) bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	before := w.byID[id]
	w.byID[id] = run
	return before.message != run.message
}

func (w *Watcher) remove(id int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.byID, id)
}

// Stranded counts and describes the unfinished runs that the running code cannot continue.
func (w *Watcher) Stranded() (runs int, description string) {
	all := w.all()
	if len(all) == 0 {
		return 0, ""
	}

	var named []StrandedRun
	for _, id := range slices.Sorted(maps.Keys(all))[:min(len(all), MaxNamed)] {
		named = append(named, all[id])
	}
	description = "the code cannot continue " + Describe(named)
	if more := len(all) - len(named); more > 0 {
		description += fmt.Sprintf("; and %d more", more)
	}
	return len(all), description
}

// Attach sets the runs to check.
func (w *Watcher) Attach(_ context.Context, runs *Runs) { w.runs.Store(runs) }

// WatchRuns keeps the result of Stranded current until ctx ends. It checks all runs at first and after each change of
// the code, and in between only the stranded runs that have changed. Attach must have been called.
func (w *Watcher) WatchRuns(ctx context.Context) error {
	var throttle retry.Throttle
	for w.Request(); ; {
		begin, before := time.Now(), len(w.all())
		err := w.Survey(ctx)
		if ctx.Err() != nil {
			return nil
		}

		after := len(w.all())
		switch {
		case err != nil && throttle.Allow("survey"):
			w.log.Warn("cannot check all unfinished runs; will retry", "err", err)
		case after > before+maxLogged:
			w.log.Error("the code cannot continue many runs", "runs", after, "hint", "postrider replay --all lists them")
		case after == 0 && before > 0:
			w.log.Info("no run is stranded any more")
		}

		var again <-chan time.Time
		if err != nil || after > 0 {
			again = time.After(min(max(recheckInterval, 20*time.Since(begin)), 15*recheckInterval))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-w.requested:
		case <-again:
		}
	}
}

// Survey is one pass of WatchRuns.
func (w *Watcher) Survey(ctx context.Context) error {
	return (&survey{watcher: w, runs: w.runs.Load(), faults: map[string]int{}}).run(ctx)
}

var errOutdated = errors.New("the code has changed during the survey")

// survey is the state of one pass.
type survey struct {
	watcher *Watcher
	runs    *Runs
	faults  map[string]int // keyed by agent
	logged  int
	err     error // why the code of an agent could not be asked
}

func (v *survey) run(ctx context.Context) error {
	w := v.watcher
	if err := v.recheck(ctx); err != nil {
		return err
	}

	wanted := w.wanted.Load()
	if wanted == w.covered.Load() {
		return v.err
	}
	if w.prepare != nil {
		w.prepare(ctx)
	}

	err := v.runs.Each(ctx, func(u *Unfinished) error {
		if w.wanted.Load() != wanted {
			return errOutdated
		}
		v.check(ctx, u)
		return nil
	})
	if errors.Is(err, errOutdated) { // the next survey starts at once
		return nil
	}
	if err = cmp.Or(err, v.err); err == nil {
		w.covered.Store(wanted)
	}
	return err
}

// recheck drops the stranded runs that have ended, and checks those that have changed.
func (v *survey) recheck(ctx context.Context) error {
	for id, known := range v.watcher.all() {
		revision, err := v.runs.Revision(ctx, id)
		var u *Unfinished
		if revision != "" && revision != known.revision {
			u, err = v.runs.Read(ctx, id)
		}

		switch {
		case err != nil:
			return err
		case revision == "":
			v.watcher.remove(id)
		case u != nil:
			v.check(ctx, u)
		}
	}
	return nil
}

func (v *survey) check(ctx context.Context, u *Unfinished) {
	w, name := v.watcher, u.Step.Agent
	if v.faults[name] >= maxSurveyFaults {
		return
	}

	u.OmitArrivals()
	problems, err := u.Check(ctx, w.target(u))
	switch {
	case err != nil:
		v.err, v.faults[name] = err, maxSurveyFaults
		return
	case len(problems) == 0:
		w.remove(u.ID)
		return
	case problems[0].Fault:
		v.faults[name]++
	}

	if run := NewStrandedRun(u, problems); w.add(u.ID, run) && v.logged < maxLogged {
		v.logged++
		w.log.Error("the code cannot continue a run", "tenant", u.Step.Tenant, "run", u.Step.Run, "agent", name,
			"err", run.message)
	}
}
