package fold

import (
	"sync"
	"sync/atomic"

	"postrider/internal/record/control"
)

// presenceTable holds the latest birth message or will of each node.
type presenceTable struct {
	mu       sync.Mutex
	nodes    map[string]presence
	connects atomic.Int64 // how often any node has come online
}

func (p *presenceTable) update(b *control.Birth) {
	p.mu.Lock()
	defer p.mu.Unlock()

	old := p.nodes[b.Node]
	now := presence{*b, old.connects}
	if b.Online && (!old.Online || old.Epoch != b.Epoch || old.Instance != b.Instance || old.DB != b.DB) {
		now.connects++
		p.connects.Add(1)
	}

	if p.nodes == nil {
		p.nodes = map[string]presence{}
	}
	p.nodes[b.Node] = now
}

func (p *presenceTable) get(node string) (at presence, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	at, known = p.nodes[node]
	return at, known
}

type presence struct {
	control.Birth
	connects int // how often the node has come online
}

// canResend reports whether the database that has the range is online. If another database with the node's name has no
// database ID, it would reply that the events are gone.
func (p *presence) canResend(m missingRange) bool {
	if p.DB == "" {
		return p.Online && p.Epoch == m.latest
	}
	return p.Online && p.DB == m.DB
}
