package fold

import (
	"slices"

	"postrider/internal/record/control"
)

// A broker drops messages when too many are queued for a client; Mosquitto and others allow 1,000. The fold therefore
// limits how many messages its outstanding requests can cause. The limit for one node is its window. It grows with each
// reply, and is halved when messages are lost.
const (
	// maxWindow is also the limit for all nodes together. Each range counts at least twice, so no node gets over 256
	// requests.
	maxWindow = 512

	initialWindow    = 64
	minWindow        = 8
	maxPieceLSNs     = 128 // a longer range is requested in pieces
	maxTimeoutFactor = 32  // a node's timeout doubles up to this multiple of its initial value
)

// wantedRange is the part of a missing range that has yet to be requested.
type wantedRange struct {
	missingRange
	run   *openRun
	state *rangeState
}

// request is a piece of a range that awaits its "answered" message.
type request struct {
	wantedRange
	last    bool  // the piece ends the range
	number  int64 // counts the requests to all nodes
	sentAt  int   // the tick at which it was sent
	traffic int64 // observations.traffic when it was sent
}

// cost is the largest number of messages that the reply has, unless it includes a hole.
func (q *request) cost() int { return int(q.To-q.From) + 2 }

// nodeQueue holds the runs and requests of one node name. Each node has its own, so that a slow node does not delay
// others.
type nodeQueue struct {
	runs     map[int64]*openRun
	ready    []*openRun    // due for a check, which waits until the window has room so that its result is fresh
	wanted   []wantedRange // checked, but not yet requested
	inFlight []request     // oldest first
	connects int           // presence.connects when the node's runs were last woken
	regroups int64         // Fold.regroupsOf when the node's runs were last woken
	queued   bool          // it is waiting for its turn in the shared window

	load          int     // total cost of inFlight
	window        float64 // limit for load
	threshold     float64 // the size from which the window grows slowly
	answered      int64   // highest number of an answered request
	heardAt       int     // tick of the last reply message, or of the request that ended an idle period
	timeoutFactor int     // multiplies the timeout; doubles while the node stays silent
}

func newNodeQueue() *nodeQueue {
	return &nodeQueue{runs: map[int64]*openRun{}, window: initialWindow, threshold: maxWindow, timeoutFactor: 1}
}

func (n *nodeQueue) heard(tick int) { n.heardAt, n.timeoutFactor = tick, 1 }

// take moves the next piece of the first wanted range to inFlight, if its cost fits into room. A range is not cut
// into pieces of fewer than minSize LSNs. The rest of the range goes to the back, so that a long range does not delay
// short ones.
func (n *nodeQueue) take(room, minSize int, number int64, tick int, traffic int64) (q request, ok bool) {
	w := n.wanted[0]
	q = request{wantedRange: w, number: number, sentAt: tick, traffic: traffic}
	if size := int64(min(maxPieceLSNs, room-1)); w.To-w.From >= size {
		if size < int64(minSize) {
			return request{}, false
		}
		q.To = w.From + size - 1
	}

	n.wanted = n.wanted[1:]
	q.last = q.To == w.To
	if !q.last {
		w.From = q.To + 1
		n.wanted = append(n.wanted, w)
		w.run.outstanding++
	}

	if len(n.inFlight) == 0 {
		n.heardAt = tick
	}
	n.inFlight = append(n.inFlight, q)
	n.load += q.cost()
	return q, true
}

// answer removes the request that a reply ends.
func (n *nodeQueue) answer(a *control.Answered) (q request, ok bool) {
	i := slices.IndexFunc(n.inFlight, func(q request) bool { return q.To == a.To && q.Branch == a.Branch })
	if i < 0 {
		return request{}, false
	}

	q = n.inFlight[i]
	if i == 0 {
		n.inFlight = n.inFlight[1:]
	} else {
		n.inFlight = slices.Delete(n.inFlight, i, i+1)
	}
	n.load -= q.cost()
	n.answered = max(n.answered, q.number)

	growth := float64(q.cost())
	if n.window >= n.threshold {
		growth *= 2 / n.window
	}
	n.window = min(n.window+growth, maxWindow)
	return q, true
}

// skipHole keeps a long range from being requested piece by piece where the node has deleted it.
func (n *nodeQueue) skipHole(h *control.Hole) {
	for i := range n.wanted {
		w := &n.wanted[i]
		startsInHole := h.From <= w.From && w.From <= h.To
		if w.Branch == h.Branch && startsInHole {
			w.From = min(h.To, w.To)
		}
	}
}

func (n *nodeQueue) shrink() { n.window = max(n.window/2, minWindow) }

// expire removes and returns the ranges whose replies are overdue. Nodes reply in order, so a request is lost if a
// later one was answered. Otherwise the fold waits as long as anything arrives, because the link may be slow.
func (n *nodeQueue) expire(tick, timeout int) (lost []wantedRange) {
	silent := len(n.inFlight) > 0 && tick-n.heardAt > timeout*n.timeoutFactor
	n.inFlight = slices.DeleteFunc(n.inFlight, func(q request) bool {
		overdue := silent || q.number < n.answered && tick-q.sentAt > timeout
		if overdue {
			lost = append(lost, q.wantedRange)
			n.load -= q.cost()
		}
		return overdue
	})

	if silent {
		lost = append(lost, n.wanted...)
		n.wanted = nil
		n.timeoutFactor = min(2*n.timeoutFactor, maxTimeoutFactor)
	}

	if len(lost) > 0 {
		n.shrink()
		n.threshold = max(n.window, initialWindow)
	}
	return lost
}

// sharedWindow keeps the requests to all nodes within maxWindow, and gives the nodes turns at filling it.
type sharedWindow struct {
	// The nodes that have work, in the order of their turns. Those that were silent get only what the others leave.
	responsive, silent []*nodeQueue

	charges  []charge // oldest first
	load     int      // total cost of charges
	requests int64    // number of the last request
	answered int64    // highest number of an answered request
	heardAt  int      // tick of the last reply message
}

// charge is a request whose reply may be in the broker's queue.
type charge struct {
	number       int64
	cost, sentAt int
}

// enqueue gives a node a turn, if it has work. Call it whenever the node gains work, or room in its own window.
func (w *sharedWindow) enqueue(n *nodeQueue) {
	if n.queued || len(n.ready)+len(n.wanted) == 0 {
		return
	}

	n.queued = true
	if n.timeoutFactor == 1 {
		w.responsive = append(w.responsive, n)
	} else {
		w.silent = append(w.silent, n)
	}
}

// next returns the node whose turn it is and the room that it may use, or nil if there is no node or no room.
func (w *sharedWindow) next() (n *nodeQueue, room int) {
	nodes, room := w.responsive, maxWindow-w.load
	if len(nodes) == 0 {
		nodes, room = w.silent, maxWindow/2-w.load
	}
	if len(nodes) == 0 || room <= 0 {
		return nil, 0
	}
	return nodes[0], room
}

// endTurn removes the node that next returned.
func (w *sharedWindow) endTurn(n *nodeQueue) {
	if len(w.responsive) > 0 && w.responsive[0] == n {
		w.responsive = w.responsive[1:]
	} else {
		w.silent = w.silent[1:]
	}
	n.queued = false
}

// share returns the limit for the load of one node.
func (w *sharedWindow) share() int {
	return max(maxWindow/max(len(w.responsive), 1), minWindow)
}

func (w *sharedWindow) add(q *request) {
	w.charges = append(w.charges, charge{q.number, q.cost(), q.sentAt})
	w.load += q.cost()
	w.requests = q.number
}

func (w *sharedWindow) answer(number int64, tick int) {
	w.answered = max(w.answered, number)
	w.heardAt = tick
	w.remove(func(c charge) bool { return c.number == number })
}

// release stops counting the requests whose replies are not in the broker's queue, so that slow and unresponsive nodes
// cannot block the others. Either a later request was answered, or no reply has arrived for a whole tick and the queue's
// delay. The requests stay in their node's own window.
func (w *sharedWindow) release(tick, delay int) {
	w.remove(func(c charge) bool { return c.number < w.answered || tick-max(c.sentAt, w.heardAt+1) > delay })
}

func (w *sharedWindow) remove(match func(charge) bool) {
	w.charges = slices.DeleteFunc(w.charges, func(c charge) bool {
		if !match(c) {
			return false
		}
		w.load -= c.cost
		return true
	})
}
