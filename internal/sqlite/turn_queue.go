package sqlite

import "time"

// Turns wait in a queue of their own, and join a group one at a time. So slow or stuck ones delay the node's own work by
// about one TurnLimit, however many of them wait.

const (
	// turnWindow is the age up to which a group admits another turn, unless a commit usually takes longer.
	turnWindow = 10 * time.Millisecond

	// After a turn that has taken slowTurn, the node has the connection to itself for a share of that time. A timer needs
	// several commits to close a valve, and each would otherwise wait for another slow turn.
	slowTurn  = 100 * time.Millisecond
	restShare = 4
)

// turnQueue holds the turns that wait for the connection. Only the writer's goroutine calls its methods.
type turnQueue struct {
	requests chan *request

	disk      *diskSample      // nil until the first turn of the current group
	slowSince time.Time        // the start of a slow turn of the current group, if it has one
	rest      <-chan time.Time // not nil while turns must wait
}

// ready returns the channel of the turns that may start now, or nil.
func (q *turnQueue) ready() <-chan *request {
	if q.rest != nil {
		return nil
	}
	return q.requests
}

// endGroup begins the rest after a slow turn. That turn's time includes the commit, which may have had much to write.
func (q *turnQueue) endGroup() {
	q.disk = nil
	if !q.slowSince.IsZero() {
		q.rest = time.After(time.Since(q.slowSince) / restShare)
		q.slowSince = time.Time{}
	}
}

// noteTurn follows a turn that has had the connection since a time.
func (w *writer) noteTurn(begun time.Time) {
	took := time.Since(begun)
	w.gathering.waited += took
	if took >= slowTurn {
		w.turns.slowSince = begun
	}

	// A large transaction must not keep its space in the WAL until another commit, which may wait for that space.
	diskIsLow := w.walTarget < w.walLimit.Load()
	if (w.outgrewWAL() || diskIsLow) && w.truncateFailures == 0 {
		w.nextWALCheck = time.Time{}
	}
}

// joinableTurns returns the channel of the turns that may join a group which has begun at a time, or nil.
func (w *writer) joinableTurns(begun time.Time) <-chan *request {
	isOld := time.Since(begun) >= max(turnWindow, w.gathering.usualCommit)
	if isOld || !w.turns.slowSince.IsZero() {
		return nil
	}
	return w.turns.ready()
}

// extendGroup adds requests to a group whose units have all run: the node's, or else one turn.
func (w *writer) extendGroup(group []*request, begun time.Time) []*request {
	size, turns := len(group), w.joinableTurns(begun)

	group = w.fillGroup(w.gather(group, turns))
	for len(group) == size && w.capacity > 0 && len(turns) > 0 {
		group = w.addToGroup(group, <-turns)
	}
	return group
}
