package ops

import (
	"context"

	"postrider/executor/query"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// ReadRecords is Outbox.List, but returns executor.ErrNotFound instead of an empty list if the filter names an unknown run.
func ReadRecords(ctx context.Context, store *sqlite.Store, f outbox.Filter) (records []outbox.Listed, more bool, err error) {
	records, more, err = outbox.New(store, "").List(ctx, f)
	if err == nil && len(records) == 0 && f.Run != "" && f.Run != record.NodeRun && f.Tenant != "" {
		_, err = query.TailFrom(ctx, store, f.Tenant, f.Run, 0)
	}
	return records, more, err
}

// Record returns a record as outbox ls lists it.
func Record(r *outbox.Listed) []byte {
	return Object("id", r.ID, "tenant", r.Tenant, "run", r.Run, "branch", r.Branch, "gen", r.Gen, "lsn", r.LSN, "step", r.Step, "kind", r.Kind,
		"type", r.Type, "destination", r.Destination, "state", r.State, "recorded_at", timestampOrNull(r.RecordedUS), "data_bytes", r.Bytes,
		"deliveries", r.Deliveries, "attempts", r.Attempts, "first_error", r.FirstError, "last_error", r.LastError,
		"next_try_at", timestampOrNull(r.NextUS), "died_at", timestampOrNull(r.DiedUS))
}

// ReadStats counts the records of a tenant by state, or those of all tenants if it is empty.
func ReadStats(ctx context.Context, store *sqlite.Store, tenant string) (outbox.Stats, error) {
	node, err := sqlite.ReadNode(ctx, store)
	if err != nil {
		return outbox.Stats{}, err
	}
	return outbox.New(store, node.Name).Stats(ctx, tenant)
}

// Stats returns the output of outbox stats.
func Stats(s *outbox.Stats) []byte {
	fields := []any{"pending", s.Pending, "pending_bytes", s.PendingBytes, "shipped", s.Shipped, "withheld", s.Withheld,
		"dead", s.Dead, "expired", s.Expired, "oldest_pending_at", timestampOrNull(s.OldestUS), "dropped", s.Dropped, "unreceipted", s.Unreceipted,
		"superseded", s.Superseded}
	if s.DevicePending > 0 {
		fields = append(fields, "device_pending", s.DevicePending)
	}
	return Object(fields...)
}

// DeadCause returns the number of dead records with one cause.
func DeadCause(s *outbox.Cause) []byte {
	return Object("records", s.Records, "first_at", timestampOrNull(s.FirstUS), "last_at", timestampOrNull(s.LastUS), "cause", s.Cause)
}

// FoldState returns ok, at-risk or lost, according to the age and the fate of the fold's unconfirmed records.
func FoldState(f *outbox.FoldStatus) string {
	switch {
	case f.LostUS != 0:
		return "lost"
	case f.AtRisk:
		return "at-risk"
	}
	return "ok"
}

// KnownFold returns a fold as outbox folds lists it.
func KnownFold(f *outbox.FoldStatus) []byte {
	return Object("fold", f.Name, "state", FoldState(f), "confirmed_seq", f.ConfirmedSeq, "lag", f.ShipSeq-f.ConfirmedSeq,
		"oldest_unconfirmed_at", timestampOrNull(f.OldestUS), "last_seen_at", timestampOrNull(f.SeenUS),
		"overdue", f.OverdueUS != 0)
}

// Forgotten returns the output of outbox forget.
func Forgotten(fold string) []byte { return Object("forgotten", fold) }
