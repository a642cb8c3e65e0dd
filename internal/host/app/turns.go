package app

import (
	"context"
	"fmt"
)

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
//
// A function that has timed out has ended its turn, but still takes up room. It may never return, so a call does not wait
// for it here, but fails as in an outage. If that call is unattended, the function's process is stopped.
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

	room := l.limit - len(turns)
	for _, p := range a.processes() {
		for _, other := range p.TimedOut() {
			if d.lane(other) == l {
				room--
			}
			if room < 0 {
				<-turns
				if unattended() {
					p.Abandon()
				}
				return nil, fmt.Errorf("app %s: the call waits for a call of %s that is still running after its timeout", a.Name, other)
			}
		}
	}
	return func() { <-turns }, nil
}
