package postgres

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/fold"
	"postrider/internal/record"
	"postrider/internal/retry"
)

// Options configures a Sink. URL is required.
type Options struct {
	URL        string // a postgres:// URL or key=value settings; the PG* variables and .pgpass supply the rest
	Tenant     string // the only tenant to write; default all
	Partitions []int  // nil means all
	Logger     *slog.Logger
	Metrics    prometheus.Registerer // may be nil
}

// timing holds the intervals that tests shorten.
type timing struct {
	// poll is the time between reads of the feed, once the sink has caught up.
	poll time.Duration

	// check is the time between checks of the schema, the claims and the missing events.
	check time.Duration

	// store is the time between writes of the cursor to the fold, each of which is an fsync.
	store time.Duration

	// timeout limits a transaction. It doubles with each timeout in a row, so that a large retraction succeeds.
	timeout time.Duration

	backoff retry.Backoff
}

var defaultTiming = timing{100 * time.Millisecond, 2 * time.Second, time.Second, 30 * time.Second, retry.Backoff{Min: 200 * time.Millisecond, Max: 5 * time.Second}}

const maxTimeoutDoublings = 6

// errChanged means that postrider.partitions is not as the sink left it: another fold has claimed a partition, PostgreSQL was
// restored, or the sink has reset its cursor after a loss.
var errChanged = errors.New("postrider.partitions has changed")

// Sink writes a fold's events to PostgreSQL.
type Sink struct {
	fold     *fold.Fold
	url      string
	address  string
	scope    scope
	schema   *schema
	timing   timing
	log      *slog.Logger
	throttle retry.Throttle
	metrics  *metrics
	checks   chan chan error // retention's requests for a check, each with a buffer for the result

	// Only Run uses these.
	resumed  bool  // a session has resumed before
	token    int64 // 0 until the first claim
	fences   []fence
	cursor   fold.Cursor // the last cursor that is known to be committed in PostgreSQL
	failures int         // sessions in a row that made no progress
	timeouts int         // how many of the failures were timeouts

	mu     sync.Mutex
	status status
}

// New returns a sink for f. It does not connect.
func New(f *fold.Fold, o Options) (*Sink, error) {
	config, err := parseURL(o.URL)
	if err = cmp.Or(err, record.CheckPartitions(o.Partitions)); err != nil {
		return nil, err
	}
	s := &Sink{
		fold: f, url: o.URL, address: address(config), scope: scope{o.Tenant, allPartitions()},
		schema: &currentSchema, timing: defaultTiming, checks: make(chan chan error),
	}
	if o.Partitions != nil {
		s.scope.partitions = slices.Compact(slices.Sorted(slices.Values(o.Partitions)))
	}
	s.log = cmp.Or(o.Logger, slog.New(slog.DiscardHandler)).With("component", "postgres", "postgres", s.address)

	s.metrics, err = newMetrics(o.Metrics, s)
	return s, err
}

func allPartitions() (all []int) {
	for p := range record.Partitions {
		all = append(all, p)
	}
	return all
}

// AwaitCheck returns once a check that began after the call has found that PostgreSQL has everything up to the cursor that
// the fold has stored. It waits while PostgreSQL is down or the fold is fenced, and fails only when ctx ends. Retention must
// call it, because that cursor may be from another database, or from before a loss.
func (s *Sink) AwaitCheck(ctx context.Context) error {
	for {
		result := make(chan error, 1)
		select {
		case s.checks <- result:
		case <-ctx.Done():
			return ctx.Err()
		}

		select {
		case err := <-result:
			if err == nil {
				return nil
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Run writes until ctx ends, and then returns nil. It logs every failure, including a panic, and retries. Call it once.
func (s *Sink) Run(ctx context.Context) error {
	for {
		err := recovered(func() error { return s.runSession(ctx) })
		if ctx.Err() != nil {
			s.setStatus(func(st *status) { st.writing = false })
			return nil
		}
		s.reportFailure(err)
		if errors.Is(err, context.DeadlineExceeded) || hasCode(err, queryCanceled) {
			s.timeouts = min(s.timeouts+1, maxTimeoutDoublings)
		}
		retry.Sleep(ctx, s.timing.backoff.Delay(s.failures))
		s.failures++
	}
}

func recovered(f func() error) (err error) {
	defer retry.Recover(&err)
	return f()
}

// runSession connects, and writes until something fails.
func (s *Sink) runSession(ctx context.Context) error {
	// A fold that has never reached PostgreSQL has a backlog too, and must keep it even if it is restarted without a sink.
	backlog, err := s.fold.SinkBacklog(ctx)
	if err == nil && backlog == nil {
		err = s.fold.SetSinkCursor(ctx, "")
	}
	if err != nil {
		return err
	}

	c, err := connect(ctx, s.url, s.timing.timeout<<s.timeouts, requireWritable)
	if err != nil {
		return err
	}
	defer c.close()

	session := &session{Sink: s, conn: c}
	if err := session.resume(ctx); err != nil {
		return err
	}
	err = session.follow(ctx)

	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	if !errors.Is(err, errChanged) {
		_ = session.storeCursor(last) // an older cursor only delays retention
	}
	return err
}
