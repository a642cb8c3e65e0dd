package inbox

import (
	"context"
	"fmt"
	"slices"
	"time"

	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/internal/units"
)

// staleReason returns why a message that a broker has queued may be beyond its maximum age, or "". Such a message becomes
// a dead letter instead of being skipped, because the node did not see it age.
func (r *SkipRules) staleReason(in *ingress.Inbound, wallUS int64) string {
	if r.empty() || in.Gap == 0 {
		return ""
	}
	if in.State || in.Expires != 0 {
		return ""
	}
	maxAge, latest := r.forTopic(in.Agent, in.Topic)
	mayBeTooOld := maxAge != 0 && in.Gap > maxAge
	if latest || !mayBeTooOld {
		return ""
	}

	attributes, _ := ingress.ParseAttributes(in.Attributes) // invalid attributes have no time
	sent, err := record.ParseExternalTime(attributes.Time)
	switch age := time.UnixMicro(wallUS).Sub(sent); {
	case err != nil || age < -maxAge: // a time far in the future means that one of the clocks is wrong
		return "queued at the broker while the node was not receiving, so it may be older than its maximum age of " +
			units.FormatDuration(maxAge)
	case age > maxAge:
		return fmt.Sprintf("queued at the broker since %s, which is longer than its maximum age of %s",
			sent.UTC().Format(time.RFC3339), units.FormatDuration(maxAge))
	}
	return ""
}

// ReportedSkipRules returns the rules of a node in another process, if receiving the messages depends on them.
func ReportedSkipRules(ctx context.Context, store *sqlite.Store, in []ingress.Inbound) (*SkipRules, error) {
	if !slices.ContainsFunc(in, func(m ingress.Inbound) bool { return m.Gap != 0 }) {
		return nil, nil
	}

	node, err := setup.ReadNode(ctx, store)
	if sqlite.IsDamage(err) { // a damaged report must not block inputs
		return nil, nil
	}
	return &SkipRules{Skips: node.Report.Skips}, err
}
