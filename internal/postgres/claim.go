package postgres

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"postrider/fold"
	"postrider/internal/record"
)

// A claim is a row of postrider.partitions. A run belongs to the claim with the highest token among those that cover
// it: the one for its tenant and the one for all tenants. Tokens follow PostgreSQL's clock, so they keep their order
// across a restore.
//
// A writer holds a shared advisory lock on each of its partitions while it checks the claims and writes. Claiming takes
// these locks exclusively, so no write of the previous owner can commit after the claim.

// slot is the runs of one tenant in one partition. The tenant "" stands for all.
type slot struct {
	tenant    string
	partition int
}

type claim struct {
	slot
	owner  string
	token  int64
	cursor fold.Cursor
}

// scope is what a fold is configured to write.
type scope struct {
	tenant     string
	partitions []int // ascending
}

// readClaims returns the claims that overlap a scope.
func readClaims(ctx context.Context, tx pgx.Tx, s scope) (list []claim, err error) {
	var c claim
	err = eachRow(ctx, tx, `SELECT tenant, partition, owner, token, cursor FROM postrider.partitions
		WHERE ($1 = '' OR tenant IN ('', $1)) AND partition = ANY ($2::int[]) ORDER BY partition, tenant`,
		[]any{s.tenant, s.partitions}, []any{&c.tenant, &c.partition, &c.owner, &c.token, (*string)(&c.cursor)},
		func() {
			list = append(list, c)
		})
	if err != nil {
		return nil, fmt.Errorf("read postrider.partitions: %w", err)
	}
	return list, nil
}

// fence is a part of a fold's scope that another fold has claimed later.
type fence struct {
	slot
	owner string
}

func (f fence) String() string {
	if f.tenant == "" {
		return fmt.Sprintf("partition %d", f.partition)
	}
	return fmt.Sprintf("partition %d of tenant %s", f.partition, f.tenant)
}

// lease is what the claims mean for the fold with one token.
type lease struct {
	// scope lacks the partitions that are fenced completely.
	scope

	// own has the rows of the partitions in scope, as far as they exist.
	own []claim

	fences []fence
}

func newLease(s scope, token int64, claims []claim) *lease {
	l := &lease{scope: scope{s.tenant, slices.Clone(s.partitions)}}
	for _, c := range claims {
		if c.token <= token {
			continue
		}
		l.fences = append(l.fences, fence{c.slot, c.owner})
		if c.tenant == "" || c.tenant == s.tenant {
			l.partitions = slices.DeleteFunc(l.partitions, func(p int) bool { return p == c.partition })
		}
	}

	for _, c := range claims {
		if c.tenant == s.tenant && slices.Contains(l.partitions, c.partition) {
			l.own = append(l.own, c)
		}
	}
	return l
}

// covers reports whether the fold may write a run.
func (l *lease) covers(tenant, run string) bool {
	p := record.Partition(tenant, run)
	return (l.tenant == "" || l.tenant == tenant) && slices.Contains(l.partitions, p) &&
		!slices.ContainsFunc(l.fences, func(f fence) bool { return f.slot == slot{tenant, p} })
}

func (l *lease) equal(o *lease) bool {
	return slices.Equal(l.own, o.own) && slices.Equal(l.fences, o.fences)
}

// cursor returns the cursor on which all of the fold's partitions agree, or else the empty cursor.
func (l *lease) cursor() fold.Cursor {
	if len(l.own) == 0 || slices.ContainsFunc(l.own, func(c claim) bool { return c.cursor != l.own[0].cursor }) {
		return ""
	}
	return l.own[0].cursor
}

// advance stores a cursor, with its witnesses, in place of the lease's. It checks those again, because an operator resets
// them without the locks.
func (l *lease) advance(ctx context.Context, tx pgx.Tx, next fold.Cursor, witnesses []witness) error {
	text, err := json.Marshal(append([]witness{}, witnesses...))
	if err != nil {
		return err
	}

	var partitions []int
	var cursors []string
	for _, c := range l.own {
		partitions, cursors = append(partitions, c.partition), append(cursors, string(c.cursor))
	}

	tag, err := tx.Exec(ctx, `UPDATE postrider.partitions c SET cursor = $4, witnesses = $5::text::json
		FROM unnest($2::int[], $3::text[]) was (partition, cursor)
		WHERE c.tenant = $1 AND c.partition = was.partition AND c.cursor = was.cursor`,
		l.tenant, partitions, cursors, string(next), string(text))
	if err != nil {
		return fmt.Errorf("store the cursor in postrider.partitions: %w", err)
	}
	if tag.RowsAffected() != int64(len(l.partitions)) {
		return errChanged
	}
	return nil
}

// lockTables waits only briefly for a session that has locked a table exclusively, well below PostgreSQL's deadlock
// timeout of one second. A restore locks the tables one by one, and PostgreSQL could end a deadlock by aborting the
// restore.
func (c *conn) lockTables(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, fmt.Sprintf(`SET LOCAL lock_timeout = 200;
		LOCK postrider.schema_version, postrider.partitions, postrider.missing, postrider.events IN ACCESS SHARE MODE;
		SET LOCAL lock_timeout = %d`,
		c.lockTimeout().Milliseconds()))
	if err != nil {
		return fmt.Errorf("lock the tables of the schema postrider: %w", err)
	}
	return nil
}

func lockPartitions(ctx context.Context, tx pgx.Tx, function string, partitions []int) error {
	_, err := tx.Exec(ctx, "SELECT "+function+"($1, p) FROM unnest($2::int[]) p", partitionLock, partitions)
	if err != nil {
		return fmt.Errorf("lock the partitions: %w", err)
	}
	return nil
}

// acquire writes the fold's claims wherever there is no later one. The first call chooses a token above all others.
// Later calls keep it, so that reconnecting takes nothing back from a successor, but repairs claims that a restore has
// rolled back.
func (s *Sink) acquire(ctx context.Context, c *conn) (l *lease, err error) {
	var blocked bool
	err = c.transact(ctx, func(ctx context.Context, tx pgx.Tx) error {
		if err := c.lockTables(ctx, tx); err != nil {
			return err
		}
		if err := lockPartitions(ctx, tx, "pg_advisory_xact_lock", s.scope.partitions); err != nil {
			blocked = hasCode(err, lockNotAvailable)
			return err
		}

		claims, err := readClaims(ctx, tx, s.scope)
		if err == nil && s.token == 0 { // kept even if the commit fails, because it may have succeeded
			s.token, err = newToken(ctx, tx, claims)
		}
		if err != nil {
			return err
		}

		l = newLease(s.scope, s.token, claims)
		_, err = tx.Exec(ctx, `INSERT INTO postrider.partitions AS c (tenant, partition, owner, token, cursor)
			SELECT $1, p, $3, $4, '' FROM unnest($2::int[]) p
			ON CONFLICT (tenant, partition) DO UPDATE SET owner = $3, token = $4,
			cursor = CASE WHEN c.partition = ANY ($5::int[]) THEN '' ELSE c.cursor END`,
			l.tenant, l.partitions, s.fold.Name(), s.token, s.stalePartitions(l, claims))
		if err != nil {
			return fmt.Errorf("claim the partitions: %w", err)
		}

		claims, err = readClaims(ctx, tx, s.scope)
		l = newLease(s.scope, s.token, claims)
		return err
	})

	if blocked {
		if failed := s.endStalledWriters(ctx, c); failed != nil {
			return nil, fmt.Errorf("%w; end the session that holds them: %w", err, failed)
		}
	}
	return l, err
}

func newToken(ctx context.Context, tx pgx.Tx, claims []claim) (token int64, err error) {
	if err := tx.QueryRow(ctx,
		"SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint").Scan(&token); err != nil {
		return 0, fmt.Errorf("read PostgreSQL's clock: %w", err)
	}
	for _, c := range claims {
		token = max(token, c.token+1)
	}
	return token, nil
}

// stalePartitions returns the partitions whose cursor may be this fold's own, although another fold has since written
// some of their runs under a claim for other tenants.
func (s *Sink) stalePartitions(l *lease, claims []claim) (stale []int) {
	for _, own := range l.own {
		if slices.ContainsFunc(claims, func(c claim) bool {
			return c.partition == own.partition && own.token < c.token && c.token < s.token
		}) {
			stale = append(stale, own.partition)
		}
	}

	for _, old := range s.fences { // the fold has skipped these runs, and the claim is gone
		if !slices.ContainsFunc(l.fences, func(f fence) bool { return f.slot == old.slot }) {
			stale = append(stale, old.partition)
		}
	}
	return stale
}

// endStalledWriters ends the sessions that have held a lock on the fold's partitions for the whole lock timeout. Their
// own timeouts are not enough: PostgreSQL does not cancel a COPY while it waits for data from a frozen or unreachable
// client.
func (s *Sink) endStalledWriters(ctx context.Context, c *conn) error {
	return c.transact(ctx, func(ctx context.Context, tx pgx.Tx) error {
		var pid int
		return eachRow(ctx, tx, `SELECT a.pid, pg_terminate_backend(a.pid) FROM pg_stat_activity a
			WHERE a.datname = current_database()
			AND coalesce(a.xact_start <= now() - $3 * interval '1 millisecond', true) AND EXISTS (
				SELECT FROM pg_locks l WHERE l.pid = a.pid AND l.locktype = 'advisory' AND l.granted
				AND l.classid = $1 AND l.objid = ANY ($2::oid[]) AND l.objsubid = 2)`,
			[]any{partitionLock, s.scope.partitions, c.lockTimeout().Milliseconds()}, []any{&pid, nil}, func() {
				s.log.Warn("ended a stalled PostgreSQL session that had locked this fold's partitions", "pid", pid)
			})
	})
}

// transact runs do in a transaction in which the lease is valid and the witnesses exist. Otherwise it returns errChanged.
// If a witness is gone, it first resets the cursor, so that the next session starts from the beginning.
func (s *session) transact(ctx context.Context, do func(ctx context.Context, tx pgx.Tx) error) error {
	var gone *witness
	err := s.conn.transact(ctx, func(ctx context.Context, tx pgx.Tx) error {
		if err := s.conn.lockTables(ctx, tx); err != nil {
			return err
		}
		if err := s.checkPolicies(ctx, tx); err != nil { // the tables' locks keep the policies from changing
			return err
		}
		if err := lockPartitions(ctx, tx, "pg_advisory_xact_lock_shared", s.lease.partitions); err != nil {
			return err
		}

		claims, err := readClaims(ctx, tx, s.scope)
		if err != nil {
			return err
		}
		if !newLease(s.scope, s.token, claims).equal(s.lease) {
			return errChanged
		}

		if gone, err = s.checkWitnesses(ctx, tx); err != nil {
			return err
		}
		if gone != nil {
			return s.lease.advance(ctx, tx, "", nil)
		}
		return do(ctx, tx)
	})
	if err != nil || gone == nil {
		return err
	}

	s.reportLoss(gone)
	s.cursor = ""
	return cmp.Or(s.fold.SetSinkCursor(ctx, ""), errChanged)
}
