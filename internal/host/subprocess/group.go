package subprocess

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	groupPoll     = 20 * time.Millisecond
	identifyPolls = 5 // a process has no environment for a moment while it starts a program or exits

	// killTimeout is how long a group may take to disappear after SIGKILL.
	killTimeout = 5 * time.Second
)

// Group describes a child's process group, so that a later process of the node can find what remains of it. The ID
// alone is not enough, because it may be reused as soon as the group is empty.
type Group struct {
	ID      int
	Session int
	Boot    string // the result of bootID; a process ID means nothing in another boot
	Seen    int64  // a time, in the unit of member.started, at which the ID still named this group
	Marker  string // a NAME=VALUE entry that only the child and its descendants have in their environment
}

// member is a live process with a group's ID.
type member struct {
	pid     int // 0: the process cannot be inspected
	started int64
}

// Group returns the group of a child that has not exited. marker must be in its environment.
func (p *Process) Group(marker string) Group {
	session, _ := unix.Getsid(0) // cannot fail for the caller itself
	return Group{ID: p.PID, Session: session, Boot: bootID(), Seen: processClock(), Marker: marker}
}

// Running reports whether the group may still have a live process.
func (g Group) Running() bool { return len(g.members()) > 0 }

func (g Group) members() []member {
	// The IDs up to 1 have special meanings for kill.
	if g.ID <= 1 || g.Boot != bootID() || !g.exists() {
		return nil
	}
	return g.inspect()
}

// exists reports whether any process has the group's ID, even a zombie.
func (g Group) exists() bool { return !errors.Is(syscall.Kill(-g.ID, 0), syscall.ESRCH) }

// errUnidentified means that a group was not signalled, because its ID may have been reused.
var errUnidentified = errors.New("its processes cannot be identified with certainty, so they are not signalled")

// Stop sends SIGTERM to the group, and SIGKILL after grace. It returns nil once the group has no live process.
//
// It sends a signal only right after it has identified a member. One is enough, because an ID is not reused while its
// group has members.
func (g Group) Stop(ctx context.Context, grace time.Duration) error {
	ctx, cancel := context.WithTimeoutCause(ctx, grace+killTimeout, errors.New("it has not ended after SIGKILL"))
	defer cancel()

	var killAt time.Time
	for polls := 0; ; polls++ {
		now, members := processClock(), g.members()
		if len(members) == 0 {
			return nil
		}

		identified := slices.ContainsFunc(members, g.identifies)
		if identified {
			g.Seen = now // so that the other members stay identified when this one has exited
		}

		var err error
		switch {
		case !identified && killAt.IsZero() && polls >= identifyPolls:
			return errUnidentified
		case !identified: // wait for the members to exit or to show their marker
		case killAt.IsZero():
			killAt, err = time.Now().Add(grace), syscall.Kill(-g.ID, syscall.SIGTERM)
		case time.Now().After(killAt):
			err = syscall.Kill(-g.ID, syscall.SIGKILL)
		}
		if err != nil && !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("send a signal: %w", err)
		}

		select {
		case <-time.After(groupPoll):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// identifies reports whether m certainly belongs to the group. Without the boot ID, start times prove nothing.
func (g Group) identifies(m member) bool {
	return m.pid != 0 && (g.Boot != "" && m.started <= g.Seen || hasVariable(m.pid, g.Marker))
}
