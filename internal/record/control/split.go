package control

import (
	"math"
	"slices"

	"postrider/internal/record"
)

// Split divides heads, whose Runs must be sorted by ShipSeq. Each part starts where the previous one ends, so a fold
// does not advance its cursor past a lost part. If branches with one ShipSeq fill several parts, all but the last of
// these have After equal to Seq, which advances no cursor.
func (m *Heads) Split() (parts []Heads) {
	for rest := *m; ; {
		part := rest
		part.Partial = true
		n := record.CountFitting(len(rest.Runs), func(k int) []byte {
			part.After, part.Runs = rest.Seq, rest.Runs[:k] // no part has larger numbers
			return part.Append(nil)
		})
		if n == len(rest.Runs) {
			return append(parts, rest)
		}

		next := rest.Runs[n].ShipSeq
		if whole := slices.IndexFunc(rest.Runs, func(h Head) bool { return h.ShipSeq == next }); whole > 0 {
			n = whole
			part.After, part.Seq = rest.After, rest.Runs[n-1].ShipSeq
			rest.After = part.Seq
		} else {
			part.After, part.Seq = next, next
		}

		part.Runs, part.More, rest.Runs = rest.Runs[:n], false, rest.Runs[n:]
		part.Expired, part.Gone = "", nil // only the last part needs them
		parts = append(parts, part)
	}
}

// Split divides a birth message. The parts differ only in Tenants and Public, and their number does not depend on
// ShipSeq.
func (m *Birth) Split() (parts []Birth) {
	for rest := *m; len(parts) == 0 || len(rest.Tenants)+len(rest.Public) > 0; {
		first := func(k int) Birth {
			part, tenants := rest, min(k, len(rest.Tenants))
			part.Tenants, part.Public = rest.Tenants[:tenants], rest.Public[:k-tenants]
			return part
		}
		part := first(record.CountFitting(len(rest.Tenants)+len(rest.Public), func(k int) []byte {
			part := first(k)
			part.ShipSeq = math.MaxInt64
			return part.Append(nil)
		}))

		rest.Tenants, rest.Public = rest.Tenants[len(part.Tenants):], rest.Public[len(part.Public):]
		parts = append(parts, part)
	}

	return parts
}

// SplitRanges divides a request for ranges.
func (m *Sync) SplitRanges() (parts []Sync) {
	for ranges := m.Ranges; len(ranges) > 0; {
		p := *m
		n := record.CountFitting(len(ranges), func(k int) []byte {
			p.Ranges = ranges[:k]
			return p.Append(nil)
		})
		p.Ranges, ranges = ranges[:n], ranges[n:]
		parts = append(parts, p)
	}
	return parts
}
