package presence

import (
	"bytes"
	"context"
	"crypto/rand"
	"time"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

// A 0.1.0 node ignores probes. It does answer a fold's request for a range of an unknown branch, with a hole
// on that fold's resend topic. No consumer subscribes to the resend topics of probeFold.
const (
	probeFold   = "postrider-probe"
	probeRun    = "probe"
	probeBranch = "00000000000000000000000000"
)

// requestInterval spaces the requests of confirmLegacyNode.
const requestInterval = 500 * time.Millisecond

// confirmLegacyNode asks the 0.1.0 node whose state is s whether it is online. An ACL may reserve the topics
// for folds. If the request or a test message on the resend topic does not come back, the retained state is trusted.
func (l *lookup) confirmLegacyNode(ctx context.Context, s *State) {
	s.Live, s.Assumed = true, true

	tenant := record.DefaultTenant
	if len(s.Tenants) > 0 {
		tenant = s.Tenants[0]
	}
	sync := l.Topics.Sync(tenant, record.Partition(tenant, probeRun))
	resend := l.Topics.Resend(tenant, probeFold, s.Node, probeRun)
	if l.conn.Subscribe(ctx, sync) != nil || l.conn.Subscribe(ctx, resend) != nil {
		return
	}

	unknown := control.Range{Node: s.Node, Run: probeRun, Branch: probeBranch, From: 1, To: 1}
	request := (&control.Sync{Fold: probeFold, Ranges: []control.Range{unknown}}).Append(nil)
	test := Probe{ID: rand.Text()}.Payload()
	ask := func() {
		l.conn.Publish(resend, false, test)
		l.conn.Publish(sync, false, request)
	}

	ask()
	tick := time.NewTicker(requestInterval)
	defer tick.Stop()

	var waited time.Duration // counted in ticks, so that a stalled process does not use it up
	var canAsk, canHear bool // the request and the test message have come back
	for {
		select {
		case m := <-l.conn.C():
			if hole, err := control.ParseHole(m.Payload); err == nil && m.Topic == resend && control.IsLegacy(hole.DB) {
				s.Assumed = false
				return
			}
			canAsk = canAsk || bytes.Equal(m.Payload, request)
			canHear = canHear || bytes.Equal(m.Payload, test)
		case <-tick.C:
			waited += requestInterval
			if waited < answerTimeout+4*l.roundTrip || len(l.conn.C()) > 0 {
				ask()
				continue
			}

			if canAsk && canHear {
				s.Live, s.Assumed = false, false
			}
			return
		case <-l.conn.Lost():
			return
		case <-ctx.Done():
			return
		}
	}
}
