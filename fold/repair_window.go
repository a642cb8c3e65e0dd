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
	number  int64 // counts the node's requests
	sentAt  int   // tick
	traffic int64 // observations.traffic when it was sent
}

// cost is the largest number of messages that the reply has, unless it includes a hole.
func (q *request) cost() int { return int(q.To-q.From) + 2 }

// nodeQueue holds the runs and requests of one node name. Each node has its own, so that a slow node does not delay
// others.
type nodeQueue struct {
	ready    []*openRun    // due for a check, which waits until the window has room so that its result is fresh
	wanted   []wantedRange // checked, but not yet requested
	inFlight []request     // oldest first
	connects int           // presence.connects when the node's runs were last woken

	load          int     // total cost of inFlight
	window        float64 // limit for load
	threshold     float64 // above this, the window grows slowly
	requests      int64   // number of the last request
	answered      int64   // highest number of an answered request
	heardAt       int     // tick of the last reply message, or of the request that ended an idle period
	timeoutFactor int     // multiplies the timeout; doubles while the node stays silent
}

func newNodeQueue(connects int) *nodeQueue {
	return &nodeQueue{connects: connects, window: initialWindow, threshold: maxWindow, timeoutFactor: 1}
}

func (n *nodeQueue) heard(tick int) { n.heardAt, n.timeoutFactor = tick, 1 }

// take moves the next piece of the first wanted range to inFlight, if room and the window allow. The rest of the range
// goes to the back, so that a long range does not delay short ones.
func (n *nodeQueue) take(room, tick int, traffic int64) (q request, ok bool) {
	w := n.wanted[0]
	q = request{wantedRange: w, number: n.requests + 1, sentAt: tick, traffic: traffic}
	if size := int64(min(maxPieceLSNs, min(room, int(n.window)-n.load)-1)); w.To-w.From >= size {
		if size < int64(n.window)/minWindow { // not worth a request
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
	n.requests = q.number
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
		if w := &n.wanted[i]; w.Branch == h.Branch && w.From >= h.From && w.From <= h.To {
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
