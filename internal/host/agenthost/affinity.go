package agenthost

import (
	"bytes"
	"time"

	"postrider/agent"
)

// Unless a workflow is concurrent, an SDK keeps it in memory only until its process gets a request for another run. The
// workflow's next step then replays the journal. So the choice among the idle processes matters, but only for speed: a
// step neither waits for a certain process nor starts one for this reason.
const (
	longJournal = 1 << 10         // in bytes; a shorter one is cheap to replay
	busyRun     = 2 * time.Second // a run that has taken no step for longer may wait for days
)

var journalPrefix = []byte(`{"postrider_journal":`)

type runKey struct{ tenant, name string }

// keptRun is the unfinished workflow that has taken a process's last step. The zero value means that there is none.
type keptRun struct {
	run  runKey
	long bool
	at   time.Time
}

func keptAfter(run runKey, effects agent.Effects) keptRun {
	if effects.Next == agent.Done || effects.Next == agent.Fail || !bytes.HasPrefix(effects.State, journalPrefix) {
		return keptRun{}
	}
	return keptRun{run: run, long: len(effects.State) >= longJournal, at: time.Now()}
}

// rank orders the processes for a step of run. The lowest is the best.
func (k keptRun) rank(run runKey) int {
	switch {
	case k.run == run:
		return 0
	case !k.long:
		return 1
	case time.Since(k.at) > busyRun:
		return 2
	}
	return 3
}

// takeIdle removes the best idle process for a run, and among equals the one that was used last. The caller holds e.mu.
func (e *Exec) takeIdle(run runKey) *process {
	top := len(e.idle) - 1
	best := top
	for i := top - 1; i >= 0; i-- {
		if e.idle[i].kept.rank(run) < e.idle[best].kept.rank(run) {
			best = i
		}
	}

	// The idle times stay at their places in the stack, so the pool shrinks as if each step took the top. Otherwise a
	// few runs that take turns would keep one process each. TestPoolShrinksAlthoughEachProcessKeepsARun.
	p := e.idle[best]
	for i := best; i < top; i++ {
		e.idle[i] = e.idle[i+1]
		e.idle[i].usage.since, p.usage.since = p.usage.since, e.idle[i].usage.since
	}

	e.idle, p.kept = e.idle[:top], keptRun{}
	return p
}
