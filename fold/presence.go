package fold

import (
	"sync"

	"postrider/internal/record"
)

// present is what the nodes' births say.
type present struct {
	mu    sync.Mutex
	nodes map[string]presence
}

func (p *present) hear(b *record.Birth) {
	p.mu.Lock()
	defer p.mu.Unlock()
	old := p.nodes[b.Node]
	now := presence{*b, old.times}
	if b.Online && (!old.Online || old.Epoch != b.Epoch || old.Instance != b.Instance) {
		now.times++
	}
	if p.nodes == nil {
		p.nodes = map[string]presence{}
	}
	p.nodes[b.Node] = now
}

func (p *present) of(node string) (at presence, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	at, known = p.nodes[node]
	return at, known
}

func (p *present) tenants() (list []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.nodes {
		list = append(list, n.Tenants...)
	}
	return list
}

type presence struct {
	record.Birth
	times int // that it came
}
