// Package demo implements `postrider demo`, which demonstrates the delivery guarantees in about ten seconds, using the same
// components as serve and dev.
//
// First, runs process inputs while the broker is down. Then the backlog drains over a link that is slowed so that a user can
// watch. Meanwhile PUBACKs are lost, the relay panics and a run is rewound. Finally the demo stops all components and compares
// the node's and the fold's databases record by record. The result comes only from the databases, never from counts that the
// demo kept itself.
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
	// ErrViolated reports that the databases show a violation of the delivery guarantees.
	ErrViolated = errors.New("guarantee violated")
	// ErrInconclusive reports that no guarantee was violated, but an injected fault had no effect and so tested nothing.
	ErrInconclusive = errors.New("demo inconclusive")
)

// Options configures Run. Out is required.
type Options struct {
	Out   io.Writer    // receives the narration; on a terminal, the status line is redrawn in place
	Self  string       // program name in the suggested commands; default "postrider"
	JSON  bool         // print only the Figures, as one JSON object
	Plain bool         // never redraw in place, because logs go to the same terminal
	Keep  bool         // keep both databases
	Log   *slog.Logger // logger for the components; nil discards their logs

	// Runs and Inputs are the total numbers of runs and inputs (default 8 and 3,000). Feed and Drain are the times over which
	// the inputs are submitted and the backlog is shipped (default 3 s and 5 s). A slow machine may take longer.
	Runs, Inputs int
	Feed, Drain  time.Duration

	env         func(string) string           // nil: os.Getenv
	timeout     time.Duration                 // limit for each wait and for the audit; 0: 30 s
	tempDir     string                        // "": os.TempDir
	beforeAudit func(db, foldDB string) error // lets tests inspect or corrupt the databases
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

// Run runs the demo. It returns nil if the guarantees held, and an error that wraps ErrViolated or ErrInconclusive if the audit
// failed. If ctx is cancelled, Run returns the context's cause. It always removes its files unless o.Keep is set.
func Run(ctx context.Context, o Options) (err error) {
	o = o.withDefaults()
	dir, err := os.MkdirTemp(o.tempDir, "postrider-demo-")
	if err != nil {
		return fmt.Errorf("create a directory for the demo: %w", err)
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

	s.paragraph(bold, "", "Postrider demo: a broker outage and recovery in about ten seconds")
	s.paragraph(plain, "", "A node runs agents. It commits each step to SQLite, together with the records that the step publishes. "+
		"The node's relay ships these records to an MQTT broker. A consumer, the fold, receives them and counts each record once. "+
		"Here they all run in one process.")
	if o.Keep {
		s.println("Both databases are created in " + dir)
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

	s.heading("3", "Comparing the node's and the fold's databases, record by record")
	s.paragraph(plain, "   ", "Everything has stopped. These figures are read from the database files.")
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
		s.paragraph(red, "   ", "A guarantee was violated.")
	case err != nil:
		s.paragraph(red, "   ", "The demo was inconclusive: an injected fault had no effect.")
	default:
		s.paragraph(green, "   ", "All guarantees held: no record was lost, counted twice or out of order.")
	}

	if o.Keep {
		printKept(s, o.Self, db, foldDB)
	}
	if err == nil {
		printNextSteps(s, o.Self)
	}
	return errors.Join(err, s.err)
}
