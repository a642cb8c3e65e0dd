// Package demo is `postrider demo`: the promise, shown in ten seconds on the parts that serve and dev are made of. Runs
// work while the broker is down; then the backlog drains over a link that is slowed so that it can be watched, loses
// PUBACKs, breaks the relay, and sees a run rewound. At the end everything is stopped, and what happened is read from the
// node's and the fold's databases, record by record: nothing that the demo counted itself is in the result.
package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"
)

var (
	// ErrViolated: the databases contradict the promise.
	ErrViolated = errors.New("the promise does not hold")
	// ErrInconclusive: nothing contradicts the promise, but what it is about did not happen.
	ErrInconclusive = errors.New("the demo proved nothing")
)

// Options of Run. Out is required.
type Options struct {
	Out   io.Writer    // the story; redrawn in place if it is a terminal
	Self  string       // how this program is called, for the commands that are shown; "": postrider
	JSON  bool         // no story: only the figures, as one JSON object
	Plain bool         // nothing is redrawn in place: something else writes to the same terminal
	Keep  bool         // both databases stay
	Log   *slog.Logger // of the parts; nil: none

	// How much, and how long it should take at least; 0: 8 runs, 3,000 inputs in 3 s, shipped in 5 s.
	Runs, Inputs int
	Feed, Drain  time.Duration

	env         func(string) string           // nil: os.Getenv
	timeout     time.Duration                 // for anything that has to happen; 0: 30 s
	tempDir     string                        // "": os.TempDir
	beforeAudit func(db, foldDB string) error // tests spoil the databases here
}

func (o Options) withDefaults() Options {
	o.Self = cmp.Or(o.Self, "postrider")
	o.Runs, o.Inputs = cmp.Or(o.Runs, 8), cmp.Or(o.Inputs, 3000)
	o.Feed, o.Drain = cmp.Or(o.Feed, 3*time.Second), cmp.Or(o.Drain, 5*time.Second)
	o.timeout = cmp.Or(o.timeout, 30*time.Second)
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.env == nil {
		o.env = os.Getenv
	}
	return o
}

// Run shows the demo and returns nil if the promise held. It leaves nothing behind unless told to, also when ctx ends it
// early; then the error is the cause of ctx.
func Run(ctx context.Context, o Options) (err error) {
	o = o.withDefaults()
	dir, err := os.MkdirTemp(o.tempDir, "postrider-demo-")
	if err != nil {
		return fmt.Errorf("make a folder for the demo: %w", err)
	}
	defer func() {
		if !o.Keep {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}()
	s := newScreen(o.Out, o.env, o.Plain)
	if o.JSON {
		s = newScreen(io.Discard, o.env, true)
	}
	db, foldDB := filepath.Join(dir, "demo.db"), filepath.Join(dir, "demo.fold.db")
	s.paragraph(bold, "", "A node, a broker and a fold, for about ten seconds")
	if o.Keep {
		s.println("Both databases are made in " + dir)
	}
	if err := runScenario(ctx, o, s, db, foldDB); err != nil {
		s.endStatus()
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return err
	}
	if o.beforeAudit != nil {
		if err := o.beforeAudit(db, foldDB); err != nil {
			return err
		}
	}
	s.heading("3", "What the two databases say, record by record")
	s.paragraph(plain, "   ", "All parts have ended; this is read from their files.")
	f, err := audit(ctx, o, db, foldDB)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err != nil {
		return err
	}
	if o.Keep {
		f.Folder = dir
	}
	if o.JSON {
		if err := f.writeJSON(o.Out); err != nil {
			return err
		}
	}
	f.printTable(s)
	err = f.err()
	switch {
	case errors.Is(err, ErrViolated):
		s.paragraph(red, "   ", "The promise does not hold.")
	case err != nil:
		s.paragraph(red, "   ", "The demo proved nothing.")
	default:
		s.paragraph(green, "   ", "The promise holds: nothing lost, nothing twice, nothing out of order.")
	}
	if o.Keep {
		printKept(s, o.Self, db, foldDB)
	}
	if err == nil {
		printNextSteps(s, o.Self)
	}
	return errors.Join(err, s.err)
}
