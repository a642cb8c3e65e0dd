package console

import (
	"context"
	"encoding/json"
	"errors"

	g "maragu.dev/gomponents"

	"postrider/executor"
	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
)

const (
	// reportSearch is the number of steps in which the console looks for a device's last report. A silent device takes
	// about 600 steps a day.
	reportSearch = 200
	// firstReportSearch is enough for a device that answers.
	firstReportSearch = 8
)

// lastReport is what a run's inputs say about the age of its device's last report. The state has no such time.
type lastReport struct {
	atUS     int64 // when the last live report arrived; 0: none was found
	retained bool  // a retained message, which may have any age, has arrived since

	searched   int            // the number of steps that have no live report
	oldest     query.StepInfo // the oldest of those
	unreadable bool
}

func (c *Console) readLastReport(ctx context.Context, d *device) (r lastReport, err error) {
	if !d.hasReports || !d.ownsRun() {
		return r, nil
	}

	err = r.search(ctx, c.Node.Store, d.runName, firstReportSearch)
	mayHaveMore := r.atUS == 0 && r.searched == firstReportSearch
	if err == nil && mayHaveMore {
		err = r.search(ctx, c.Node.Store, d.runName, reportSearch-r.searched)
	}

	// Neither damage nor retention that runs meanwhile must hide the other devices.
	if sqlite.IsDamage(err) || errors.Is(err, executor.ErrNotFound) {
		return lastReport{unreadable: true}, nil
	}
	return r, err
}

// search continues with up to limit older steps.
func (r *lastReport) search(ctx context.Context, store *sqlite.Store, run string, limit int) error {
	steps, err := query.Steps(ctx, store, record.DefaultTenant, run, r.oldest.Step, limit)
	for _, s := range steps {
		if s.Step == 0 { // the state before the first step
			break
		}
		if s.InputType == ingress.TypeRaw {
			if err := r.readMessage(ctx, store, &s); err != nil {
				return err
			}
		}
		if r.atUS != 0 {
			break
		}

		r.searched++
		r.oldest = s
	}
	return err
}

func (r *lastReport) readMessage(ctx context.Context, store *sqlite.Store, s *query.StepInfo) error {
	link, err := query.EffectsOf(ctx, store, s.Branch, s.Step)
	if err != nil {
		return err
	}
	if link.In == nil {
		return executor.ErrNotFound
	}

	var message struct{ Retained bool }
	_ = json.Unmarshal(link.In.Data, &message) // the rules read it in the same way
	if message.Retained {
		r.retained = true
	} else {
		r.atUS = link.In.ArrivedUS
	}
	return nil
}

func (r lastReport) describe() g.Node {
	var age g.Node
	switch {
	case r.unreadable:
		age = g.Text("the time of the last report cannot be read")
	case r.atUS != 0:
		age = g.Group{g.Text("last report "), relativeTime(r.atUS)}
	case r.oldest.Step <= 1:
		age = g.Text("no report yet")
	case r.searched == reportSearch:
		age = g.Group{g.Text("no report since at least "), timestamp(r.oldest.CommittedUS)}
	default:
		age = g.Text("no report in the steps that retention has kept")
	}

	const retained = " a retained message of unknown age"
	switch {
	case !r.retained:
		return age
	case r.atUS != 0:
		return g.Group{age, g.Text(", then" + retained)}
	}
	return g.Group{age, g.Text(", only" + retained)}
}

// reported shows the reported value with its age.
func reported(d *device, last lastReport) g.Node {
	return g.Group{deviceValue(d.state.Reported), secondLine(d.hasReports && d.ownsRun(), last.describe())}
}
