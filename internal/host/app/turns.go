package app

import (
	"context"
	"fmt"
	"time"

	"postrider/internal/host/tool"
	"postrider/internal/retry"
)

// hungPoll is the interval between checks while the process of a hung function is being stopped.
const hungPoll = 20 * time.Millisecond

// lane identifies the calls that share a declared concurrency, across the processes of an app. All tools with a
// concurrency of 1 share one lane, because they run on one thread, and usually use the same port or connection.
type lane struct {
	tool  string
	limit int // 0: none
}

func (d *Declaration) lane(name string) lane {
	switch t := d.tool(name); {
	case t == nil:
		return lane{}
	case t.Concurrency == 1:
		return lane{limit: 1}
	default:
		return lane{name, t.Concurrency}
	}
}

// takeTurn waits until the lane of a tool has room for a call. Waiting calls get their turns in order.
func (a *App) takeTurn(ctx context.Context, name string, unattended func() bool) (end func(), err error) {
	d := a.Declaration()
	l := d.lane(name)
	if l.limit == 0 {
		return func() {}, nil
	}

	stored, _ := a.turns.LoadOrStore(l, make(chan struct{}, l.limit))
	turns := stored.(chan struct{})
	select {
	case turns <- struct{}{}:
	case <-ctx.Done():
		return nil, fmt.Errorf("app %s: wait for the call's turn: %w", a.Name, context.Cause(ctx))
	}

	for {
		p, other := a.findHung(d, l, l.limit-len(turns))
		if p == nil {
			return func() { <-turns }, nil
		}
		if !p.Terminating() && unattended() {
			p.Terminate()
		}

		// The call keeps its turn if the function is about to end. Otherwise it fails as in an outage, which health shows.
		if !p.Terminating() || !retry.Sleep(ctx, hungPoll) {
			<-turns
			return nil, fmt.Errorf("app %s: the call waits for a call of %s that is still running after its timeout", a.Name, other)
		}
	}
}

// findHung returns a function that has timed out, if a lane has more of them than room. They have ended their turns, but
// still count toward the limit.
func (a *App) findHung(d *Declaration, l lane, room int) (_ *tool.AppProcess, name string) {
	for _, p := range a.processes() {
		for _, name := range p.TimedOut() {
			if d.lane(name) == l {
				room--
			}
			if room < 0 {
				return p, name
			}
		}
	}
	return nil, ""
}
