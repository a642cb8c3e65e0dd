package executor

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"postrider/executor/internal/inbox"
	"postrider/internal/record/journal"
	"postrider/internal/sqlite"
)

// From inbox.DiskLow on, the remaining space is for finishing what the node has started. Outside inputs wait, unless they
// are queued ahead of an input from the node itself. A run that steps without a rest waits once it has used its share, until
// one of its timers or its cancellation is due. A waiting run stays ready in the database, and the scheduler passes over it.
//
// Where retention deletes consumed inputs, working off a queue may be the only way to free space. Outside inputs then
// continue for as long as the database has grown by less than a share.

const (
	// reserveShare is the fraction of the remaining room that one run may use between two rests.
	reserveShare = 0.25
	// minShareSteps is the number of steps that fit into a share whatever their size.
	minShareSteps = 4
	// restTime is how long a run must take no step to get a new share. It is also the shortest delay that counts as a
	// timer, and how often a waiting run is examined.
	restTime = time.Second
	// stepsPerTimer is the number of steps that a timer allows beyond the share, for the calls that it causes.
	stepsPerTimer = 16

	stepOverhead = 512      // estimated bytes of a step without its data
	measureBytes = 64 << 10 // steps store at most about this much between two measurements of the disk
)

// diskReserve tracks how runs use a low disk. The zero value is ready, and it is safe for concurrent use.
type diskReserve struct {
	disk       atomic.Pointer[inbox.Disk] // nil: not measured yet
	unmeasured atomic.Int64               // bytes that steps have stored since the last measurement

	mu   sync.Mutex
	uses map[account]*reserveUse
	// leastUsed is the smallest size of the data since the disk became low. It is 0 unless the disk is low and
	// retention can free space.
	leastUsed int64
	// drains means that outside inputs continue, because consuming them may free space.
	drains bool
}

// account is a run, or an agent for the first steps of all its runs. Otherwise a loop could escape by starting runs.
type account struct {
	run   int64
	agent string
}

// reserveUse describes the steps of an account since its last rest.
type reserveUse struct {
	steps, bytes int64
	// drained means that the steps began with an outside input, which is no sign of a loop.
	drained    bool
	extraSteps int // what is left of stepsPerTimer
	// ownDueUS is the due time of the input that the run was admitted for. The inputs ahead of it are not charged.
	ownDueUS   int64
	waitsUntil time.Time // the run is not examined before this time
	expires    time.Time // when the account counts as rested
}

func (r *diskReserve) level() inbox.DiskLevel {
	if d := r.disk.Load(); d != nil {
		return d.Level
	}
	return inbox.DiskOK
}

func (r *diskReserve) low() bool { return r.level() >= inbox.DiskLow }

// use returns the entry of an account. The caller holds r.mu.
func (r *diskReserve) use(a account) *reserveUse {
	if r.uses == nil {
		r.uses = map[account]*reserveUse{}
	}
	if r.uses[a] == nil {
		r.uses[a] = &reserveUse{}
	}
	return r.uses[a]
}

func (u *reserveUse) isAhead(c *claim) bool { return c.input != nil && c.input.dueUS < u.ownDueUS }

// endsTurn reports whether the scheduler has to admit the step after c.
func (r *diskReserve) endsTurn(c *claim) bool {
	if !r.low() {
		return false
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.use(account{run: c.run}).isAhead(c)
}

// checkDisk measures the disk and forgets the runs that have rested. A disk that cannot be measured stops no step.
func (e *Executor) checkDisk(ctx context.Context) inbox.DiskLevel {
	r := &e.reserve
	r.unmeasured.Store(0)
	disk, _ := e.o.Limits.MeasureDisk(ctx, e.store) // the health check of the inputs reports the error
	r.disk.Store(&disk)

	var used int64
	p := e.retentionPolicy()
	deletesHistory := p.LimitsSize() || p.KeepSteps > 0 || p.KeepFor > 0
	if r.low() && deletesHistory {
		_ = e.store.Get(ctx, "SELECT "+sqlite.UsedBytesSQL, nil, &used) // outside inputs wait if this fails
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.leastUsed = min(used, cmp.Or(r.leastUsed, used))
	r.drains = used > 0 && disk.Level == inbox.DiskLow && float64(used-r.leastUsed) < reserveShare*disk.Room

	now := time.Now()
	maps.DeleteFunc(r.uses, func(_ account, u *reserveUse) bool { return now.After(u.expires) })
	return disk.Level
}

// chargeDisk counts the space of a committed step. It measures the disk too, because a run can fill much of it between two
// scans of the scheduler.
func (e *Executor) chargeDisk(ctx context.Context, c *claim, plan *stepPlan) {
	r := &e.reserve
	bytes := int64(stepOverhead + len(plan.encoded.Bytes) + plan.dataSize())
	if c.input != nil && c.input.Source == inbox.SourceCall {
		bytes += int64(len(c.input.Data))
	}
	if r.unmeasured.Add(bytes) >= measureBytes {
		e.checkDisk(context.WithoutCancel(ctx))
	}
	if !r.low() {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	u := r.use(account{run: c.run})
	u.expires = time.Now().Add(restTime)
	if u.isAhead(c) {
		return
	}

	u.extraSteps = max(0, u.extraSteps-1)
	if c.step == 1 && !u.drained {
		u = r.use(account{agent: c.agent})
		u.expires = time.Now().Add(restTime)
	}
	u.steps++
	u.bytes += bytes
}

// dueWork describes the steps that a run could take.
type dueWork struct {
	first, cancels, continues, retries, hasInput bool

	// ownDueUS is the due time of the run's first due input from the node itself, and timerDueUS that of its first due
	// timer. Each is 0 if there is none.
	ownDueUS, timerDueUS int64
}

const (
	dueInputSQL = "SELECT i.due_us FROM inbox i WHERE i.run = r.id AND i.due_us <= ?2 AND " + inbox.PendingSQL

	// timerSQL includes the outside inputs that were sent with a delay.
	timerSQL = "(i.source IN ('schedule', 'connect') OR i.due_us - i.received_us >= ?3)"

	dueWorkQuery = `SELECT
			b.head_step = 0,
			r.cancel_input IS NOT NULL,
			c.next = 'continue',
			r.attempts > 0,
			EXISTS (` + dueInputSQL + `),
			COALESCE((` + dueInputSQL + ` AND (` + timerSQL + `
				OR i.created_branch IS NOT NULL
				OR i.source IN ('timer', 'call')
				OR i.type = '` + journal.TypeMessage + `'
				OR instr(i.source, ?4) = 1
				OR i.attributes ->> 'reply_to' IS NOT NULL
			) ORDER BY i.due_us LIMIT 1), 0),
			COALESCE((` + dueInputSQL + ` AND ` + timerSQL + ` ORDER BY i.due_us LIMIT 1), 0)
		FROM run r
		JOIN branch b ON b.id = r.live
		JOIN checkpoint c ON c.id = b.head_id
		WHERE r.id = ?1`
)

func (e *Executor) readDueWork(ctx context.Context, run int64) (w dueWork, err error) {
	err = e.store.Get(ctx, dueWorkQuery, []any{run, e.store.SteadyUS(), restTime.Microseconds(), "/" + e.node + "/"},
		&w.first, &w.cancels, &w.continues, &w.retries, &w.hasInput, &w.ownDueUS, &w.timerDueUS)
	return w, err
}

// mayUseReserve reports whether a ready run of an agent may take a step on a low disk.
func (e *Executor) mayUseReserve(ctx context.Context, run int64, agent string) bool {
	if e.isActive(run) || e.reserve.waits(run) {
		return false
	}

	w, err := e.readDueWork(ctx, run)
	return err != nil || e.reserve.admit(run, agent, w) // the claim reads the same rows, and handles the error
}

func (r *diskReserve) waits(run int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Now().Before(r.use(account{run: run}).waitsUntil)
}

func (r *diskReserve) admit(run int64, agent string, w dueWork) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	u := r.use(account{run: run})
	charged := u
	if w.first {
		charged = r.use(account{agent: agent})
	}
	hasShare := u.extraSteps > 0 || charged.steps < minShareSteps || float64(charged.bytes) <= reserveShare*r.disk.Load().Room
	hasOwnWork := w.continues || w.retries || w.ownDueUS != 0

	now := time.Now()
	switch {
	case w.cancels:
		*u = reserveUse{extraSteps: stepsPerTimer}
	case w.timerDueUS != 0 && !w.continues:
		u.ownDueUS = w.timerDueUS
		u.extraSteps = stepsPerTimer
	case hasOwnWork && hasShare:
		u.ownDueUS = w.ownDueUS
	case !hasOwnWork && r.drains:
		*u = reserveUse{drained: true}
	case w.continues || w.hasInput: // otherwise the claim only marks the run as idle or waiting
		u.waitsUntil = now.Add(restTime)
		u.expires = u.waitsUntil
		if hasOwnWork { // waiting for a share is no rest
			u.expires = now.Add(time.Minute)
			charged.expires = now.Add(time.Minute)
		}
		return false
	}

	u.expires = now.Add(restTime)
	return true
}
