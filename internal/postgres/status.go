package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"postrider/fold"
	"postrider/internal/retry"
)

// maxLag is how long an update may wait before the sink counts as degraded.
const maxLag = time.Minute

// status is what Run tells Health and the metrics.
type status struct {
	writing   bool      // the sink has written a batch or found none, and nothing has failed since
	failure   error     // the last failure, until the sink works again
	resumedAt time.Time // when the current session resumed
	fences    []fence
	missing   int64
	inexact   bool // missing is an upper bound
}

func (s *Sink) setStatus(change func(*status)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.status)
}

func (s *Sink) getStatus() status {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.status
}

// Health returns why PostgreSQL may lack events, or "" if it is complete up to the last moments. It does not contact PostgreSQL.
func (s *Sink) Health(ctx context.Context) (degraded string, err error) {
	st := s.getStatus()
	backlog, err := s.fold.SinkBacklog(ctx)
	if err != nil {
		return "", err
	}

	var causes []string
	switch {
	case st.failure != nil:
		causes = append(causes, fmt.Sprintf("cannot write to %s: %v", s.address, st.failure))
	case !st.writing:
		causes = append(causes, "connecting to "+s.address+" and checking what it has")
	}
	if len(st.fences) > 0 {
		causes = append(causes, describeFences(st.fences))
	} else if backlog != nil && backlog.Changes > 0 && (!st.writing || backlog.Since.Before(st.resumedAt) || time.Since(backlog.Since) > maxLag) {
		causes = append(causes, fmt.Sprintf("%d changes behind, since %s", backlog.Changes, backlog.Since.Format(time.RFC3339)))
	}
	if st.missing > 0 {
		causes = append(causes, fmt.Sprintf("pruned events are missing: %s; see the table postrider.missing, "+
			"then restore them and restart the fold, or run UPDATE postrider.missing SET accepted = true",
			FormatCount(st.missing, st.inexact)))
	}
	return strings.Join(causes, "; "), nil
}

func describeFences(fences []fence) string {
	text := fmt.Sprintf("fold %s has taken over %s", fences[0].owner, fences[0])
	if len(fences) > 1 {
		text += fmt.Sprintf(", and %d more are taken; see the table postrider.partitions", len(fences)-1)
	}
	return text
}

func (s *Sink) reportFailure(err error) {
	if errors.Is(err, errChanged) { // the next session finds out why
		s.setStatus(func(st *status) { st.writing = false })
		return
	}

	p, panicked := errors.AsType[*retry.PanicError](err)
	if panicked {
		err = errors.New(p.Summary()) // the stack goes only to the log
	}

	first := s.getStatus().failure == nil
	s.setStatus(func(st *status) { st.writing, st.failure = false, err })
	s.metrics.failures.Inc()

	if panicked && s.throttle.Allow("panic") {
		s.log.Error("the PostgreSQL sink panicked; will retry", "err", err, "stack", string(p.Stack))
	} else if s.throttle.Allow("failure") || first {
		s.log.Warn("cannot write to PostgreSQL; will retry", "err", err)
	}
}

// reportProgress ends a failure. Connecting does not, because the first write may fail again.
func (s *session) reportProgress() {
	if !s.getStatus().writing {
		s.setStatus(func(st *status) { st.writing, st.failure, st.resumedAt = true, nil, s.resumedAt })
		s.log.Info("writing to PostgreSQL", "partitions", len(s.lease.partitions))
	}
}

func (s *Sink) reportFences(fences []fence) {
	taken := map[string][]string{} // by owner
	for _, f := range fences {
		if !slices.Contains(s.fences, f) {
			taken[f.owner] = append(taken[f.owner], f.String())
		}
	}
	for owner, slots := range taken {
		s.log.Error("another fold has taken over partitions; this fold no longer writes them, and prunes no further", "owner", owner, "taken", strings.Join(slots, ", "),
			"hint", "restart this fold with --partitions or --tenant that do not overlap the other's")
	}
	s.fences = fences
	s.setStatus(func(st *status) { st.fences = fences })
}

func (s *Sink) reportLoss(gone *witness) {
	s.setStatus(func(st *status) { st.writing = false })
	s.metrics.refills.Inc()
	s.log.Warn("postrider.events has lost rows; writing again the events that the fold holds",
		"tenant", gone.Tenant, "node", gone.Node, "run", gone.Run, "branch", gone.Branch, "lsn", gone.LSN,
		"hint", "to delete old rows on purpose, first set the column horizon of postrider.schema_version")
}

func (s *Sink) reportSkipped(events []*fold.Event) {
	if s.metrics.skipped.Add(float64(len(events))); len(events) > 0 && s.throttle.Allow("skipped") {
		e := events[0]
		s.log.Warn("did not write events from before the horizon in postrider.schema_version", "events", len(events),
			"tenant", e.Tenant, "node", e.Node, "run", e.Run, "occurred", e.Time,
			"hint", "this is normal during a refill; if the events are new, check the node's clock")
	}
}

func (s *Sink) reportMissing(events int64, inexact bool) {
	if events > s.getStatus().missing {
		s.log.Error("events are missing in PostgreSQL that the fold has already pruned", "events", events, "exact", !inexact,
			"hint", "the table postrider.missing lists them; restore them and restart the fold, or set its column accepted")
	}
	s.setStatus(func(st *status) { st.missing, st.inexact = events, inexact })
}
