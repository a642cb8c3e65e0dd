package outbox

import (
	"cmp"
	"hash/maphash"
	"slices"
)

// maxSeries bounds the memory of a topicIndex, at about 100 bytes for a series and 70 for a topic.
const maxSeries = 1 << 16

// series is a sequence of pending messages of one branch on one topic, with no message of another branch between them.
type series struct {
	// topic is a hash of the topic's name. A collision only orders two topics as one.
	topic             uint64
	queue             *queue
	branch            int64
	firstLSN, lastLSN int64
	links             [2]struct{ prev, next *series } // by seriesList.link
}

// seriesList is a linked list in commit order.
type seriesList struct {
	link       int // 0 for the list of all series, 1 for that of a topic
	head, tail *series
	// Drain has returned all series before unread. If it is nil, Drain has returned all of them.
	unread  *series
	returns int // the value of topicIndex.returns for which unread is valid
}

func (l *seriesList) push(s *series) {
	if l.tail == nil {
		l.head = s
	} else {
		l.tail.links[l.link].next = s
	}
	s.links[l.link].prev = l.tail
	l.tail = s
	l.unread = cmp.Or(l.unread, s)
}

func (l *seriesList) remove(s *series) {
	prev, next := s.links[l.link].prev, s.links[l.link].next
	if prev == nil {
		l.head = next
	} else {
		prev.links[l.link].next = next
	}
	if next == nil {
		l.tail = prev
	} else {
		next.links[l.link].prev = prev
	}

	if l.unread == s {
		l.unread = next
	}
}

// topicIndex lists the pending messages by topic and by branch. It may still list some that are no longer pending.
type topicIndex struct {
	all      seriesList
	topics   map[uint64]*seriesList
	branches map[int64][]*series // by firstLSN
	count    int
	returns  int // how often the cursor has moved back
	seed     maphash.Seed
}

func (x *topicIndex) full() bool { return x.count >= maxSeries }

// add appends a message, which must be the last in commit order. read has the positions of the cursor.
func (x *topicIndex) add(m *scannedMessage, read map[int64]position) {
	if x.topics == nil {
		x.topics = map[uint64]*seriesList{}
		x.branches = map[int64][]*series{}
		x.seed = maphash.MakeSeed()
	}

	topic := maphash.String(x.seed, m.topic)
	list := x.topics[topic]
	if list == nil {
		list = &seriesList{link: 1}
		x.topics[topic] = list
	}

	// A series that was read stays closed, because the lists may have passed it.
	last := list.tail
	sameBacklog := last != nil && last.branch == m.branch && last.queue == m.queue
	if sameBacklog && read[last.branch].lsn < last.lastLSN && last.lastLSN < m.lsn {
		last.lastLSN = m.lsn
		return
	}

	s := &series{topic: topic, queue: m.queue, branch: m.branch, firstLSN: m.lsn, lastLSN: m.lsn}
	list.push(s)
	x.all.push(s)
	x.branches[s.branch] = slices.Insert(x.branches[s.branch], x.startedBy(s.branch, m.lsn), s)
	x.count++
}

// startedBy returns how many of a branch's series start at or before lsn.
func (x *topicIndex) startedBy(branch, lsn int64) int {
	n, _ := slices.BinarySearchFunc(x.branches[branch], lsn+1,
		func(s *series, lsn int64) int { return cmp.Compare(s.firstLSN, lsn) })
	return n
}

// firstUnread returns the first series of a list with a message that Drain has not returned, or nil.
func (x *topicIndex) firstUnread(l *seriesList, read map[int64]position) *series {
	if l == nil {
		return nil
	}
	if l.returns != x.returns {
		l.unread = l.head
		l.returns = x.returns
	}

	for l.unread != nil && l.unread.lastLSN <= read[l.unread.branch].lsn {
		l.unread = l.unread.links[l.link].next
	}
	return l.unread
}

// settle removes the series of a branch that end at or before lsn.
func (x *topicIndex) settle(branch, lsn int64) {
	x.removeFunc(branch, lsn, func(s *series) bool { return s.lastLSN <= lsn })
}

func (x *topicIndex) remove(s *series) {
	x.removeFunc(s.branch, s.firstLSN, func(other *series) bool { return other == s })
}

// removeFunc removes the matching ones among the series of a branch that start at or before lsn. Its cost does not
// depend on the number of later series.
func (x *topicIndex) removeFunc(branch, lsn int64, matches func(*series) bool) {
	own := x.branches[branch]
	kept := x.startedBy(branch, lsn)
	for _, s := range slices.Backward(own[:kept]) {
		if !matches(s) {
			kept--
			own[kept] = s
			continue
		}

		x.count--
		x.all.remove(s)
		x.topics[s.topic].remove(s)
		if x.topics[s.topic].head == nil {
			delete(x.topics, s.topic)
		}
	}

	clear(own[:kept])
	if kept == len(own) {
		delete(x.branches, branch)
	} else {
		x.branches[branch] = own[kept:]
	}
}
