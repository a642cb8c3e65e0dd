package series

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"time"
)

const (
	// runLength is the number of consecutive records in one read. Finding a record costs more than reading the next.
	runLength = 8

	// newestShare is the divisor of the budget that gives the length of the first read, which has the newest records.
	newestShare = 25

	// clockProbes is about the number of places at which a long history is checked for times within the period.
	clockProbes = 32

	// clockTolerance is how far the times of a history may go backward before that counts as a change of the clock.
	clockTolerance = int64(time.Minute / time.Microsecond)
)

// Budget limits the work of one request. The last record may exceed Bytes.
type Budget struct{ Records, Bytes int }

// DefaultBudget is the budget of a chart.
var DefaultBudget = Budget{Records: 5000, Bytes: 32 << 20}

// Share divides a budget.
func (b Budget) Share(parts int) Budget { return Budget{b.Records / parts, b.Bytes / parts} }

// Period is a range of Unix microseconds, inclusive.
type Period struct{ Since, Until int64 }

// Always is the period without limits.
var Always = Period{math.MinInt64, math.MaxInt64}

// Record is a step or an outbox record.
type Record struct {
	Position int64 // step or LSN
	TimeUS   int64
	Data     []byte // nil if the record has nothing for the chart
	Cost     int    // bytes read to get Data, if that is more than its length

	// Group names the line that the record belongs to. Detail may divide that line further.
	Group, Detail string
}

// Segment is the part of a history that is on one branch: the positions from First to Last. Not each has a record.
type Segment struct {
	First, Last int64

	// Read visits the records from position high down to low, until visit returns false.
	Read func(low, high int64, visit func(Record) bool) error
}

// Coverage says how much of a period has been read.
type Coverage struct {
	Read    int64 // records in the period
	Unread  int64 // an estimate; 0 if and only if the period was read completely
	Skipped int   // runs that have values, but were not read

	Spent Budget // includes what was spent on records outside the period

	MoreRuns     bool // runs that are neither read nor counted in Skipped may have values
	ClockChanged bool // times go backward, so that records of the period may be in a part that was not read
	Lost         bool // a node deleted events before the fold had them
	Missing      bool // the fold knows of events that have not arrived, and hides those that follow them

	// Pruned reports that retention has deleted records of the period. KeptSinceUS is the time of the oldest remaining
	// record, or 0.
	Pruned      bool
	KeptSinceUS int64
}

// Complete reports whether every record of the period has been read.
func (c *Coverage) Complete() bool {
	return c.Unread == 0 && c.Skipped == 0 && !c.MoreRuns && !c.ClockChanged
}

// gap is a range of unread positions, with the times of the records on both sides.
type gap struct {
	low, high     int64
	lowUS, highUS int64
	overlap       int64 // microseconds that it has in common with the period; 0 if it is outside
}

func (g gap) size() int64 { return g.high - g.low + 1 }

// sampler reads one history. Its positions are those of the segments plus their offsets, so that they ascend even if a
// run's name was used again.
type sampler struct {
	segments []Segment
	offsets  []int64
	period   Period
	budget   Budget
	visit    func(Record)

	gaps               []gap // the next to read comes last
	records, bytes     int   // the budget that has been spent
	positions          int64 // the positions that the reads have covered
	inPeriod, oldestUS int64
	backward           bool
}

// Sample visits the records of a period, in no particular order. The segments must be in the order of their history.
//
// It reads the newest and the oldest records, and then keeps reading within the unread range that spans the most time,
// until none is left or the budget is spent. A history that fits the budget is therefore read completely, whatever its
// times. A longer one is covered evenly in time, even if its records came in bursts.
//
// The caller sets Coverage.Pruned. Sample sets KeptSinceUS, which the period may exclude.
func Sample(segments []Segment, period Period, budget Budget, visit func(Record)) (Coverage, error) {
	s := &sampler{period: period, budget: budget, visit: visit}
	var first, last int64
	for _, segment := range segments {
		if segment.First > segment.Last {
			continue
		}
		offset := max(last+1-segment.First, 0)
		s.segments, s.offsets = append(s.segments, segment), append(s.offsets, offset)
		first, last = cmp.Or(first, segment.First+offset), segment.Last+offset
	}
	if len(s.segments) == 0 {
		return Coverage{}, nil
	}

	if err := s.readEnds(first, last); err != nil {
		return Coverage{}, err
	}

	ignored := (last - first) / clockProbes // gaps outside the period up to this size
	if last-first < int64(budget.Records) {
		ignored = 0
	}
	for len(s.gaps) > 0 && s.records < budget.Records && s.bytes < budget.Bytes {
		g := s.gaps[len(s.gaps)-1]
		if g.overlap == 0 && g.size() <= ignored {
			break
		}
		s.gaps = s.gaps[:len(s.gaps)-1]
		if err := s.split(g); err != nil {
			return Coverage{}, err
		}
	}
	return s.coverage(), nil
}

func (s *sampler) readEnds(first, last int64) error {
	newest, err := s.read(first, last, max(s.budget.Records/newestShare, runLength))
	s.oldestUS = newest.lowUS
	if err != nil || newest.low == first {
		return err
	}

	oldest, err := s.read(first, first, 1)
	s.oldestUS = oldest.lowUS
	s.addGap(gap{low: first + 1, high: newest.low - 1, lowUS: oldest.lowUS, highUS: newest.lowUS})
	return err
}

// split reads some records of a gap, and queues the parts on both sides.
func (s *sampler) split(g gap) error {
	high := g.high
	if g.size() > runLength {
		high = pick(g.low, g.high)
	}
	got, err := s.read(g.low, high, runLength)
	if got.highUS == 0 { // no record
		got.highUS = g.lowUS
	}

	s.addGap(gap{low: g.low, high: got.low - 1, lowUS: g.lowUS, highUS: got.lowUS})
	s.addGap(gap{low: high + 1, high: g.high, lowUS: got.highUS, highUS: g.highUS})
	return err
}

// read visits up to limit records from position high down to low, and fewer if they are large. It returns the range
// that it has covered, with the times of its first and last record.
func (s *sampler) read(low, high int64, limit int) (got gap, err error) {
	got = gap{low: low, high: high}
	count, bytes, stopped := 0, 0, false
	maxBytes := s.budget.Bytes / max(s.budget.Records/runLength, 1)

	i := sort.Search(len(s.segments), func(i int) bool { return s.segments[i].First+s.offsets[i] > high }) - 1
	for ; i >= 0 && s.segments[i].Last+s.offsets[i] >= low && !stopped && err == nil; i-- {
		segment, offset := s.segments[i], s.offsets[i]
		err = segment.Read(max(low-offset, segment.First), min(high-offset, segment.Last), func(r Record) bool {
			if s.period.Since <= r.TimeUS && r.TimeUS <= s.period.Until {
				s.inPeriod++
				s.visit(r)
			}

			s.backward = s.backward || count > 0 && r.TimeUS > got.lowUS+clockTolerance
			got.lowUS, got.highUS = r.TimeUS, cmp.Or(got.highUS, r.TimeUS)
			count, bytes = count+1, bytes+max(len(r.Data), r.Cost)
			if stopped = count == limit || bytes > maxBytes; stopped {
				got.low = r.Position + offset
			}
			return !stopped
		})
	}

	s.records, s.bytes, s.positions = s.records+max(count, 1), s.bytes+bytes, s.positions+got.size()
	return got, err
}

func (s *sampler) addGap(g gap) {
	s.backward = s.backward || g.highUS != 0 && g.lowUS > g.highUS+clockTolerance
	if g.size() <= 0 {
		return
	}

	from, to := max(min(g.lowUS, g.highUS), s.period.Since), min(max(g.lowUS, g.highUS), s.period.Until)
	if from <= to {
		g.overlap = to - from + 1
	}
	i, _ := slices.BinarySearchFunc(s.gaps, g, func(a, b gap) int {
		return cmp.Or(cmp.Compare(a.overlap, b.overlap), cmp.Compare(a.size(), b.size()), cmp.Compare(a.low, b.low))
	})
	s.gaps = slices.Insert(s.gaps, i, g)
}

func (s *sampler) coverage() Coverage {
	c := Coverage{Read: s.inPeriod, Spent: Budget{s.records, s.bytes}, KeptSinceUS: s.oldestUS}
	var unread float64
	for _, g := range s.gaps {
		unread += float64(g.size()) * float64(g.overlap) / (math.Abs(float64(g.highUS-g.lowUS)) + 1)
		c.ClockChanged = c.ClockChanged || s.backward && g.overlap == 0
	}
	c.Unread = int64(math.Ceil(unread * float64(s.records) / float64(s.positions)))
	return c
}

// pick chooses a position from low to high. Every aligned block of 2^k positions has one pseudo-random candidate, and
// that of the largest block wins. The choice has no stride, which could skip one of two alternating devices. It rarely
// changes when the range grows or shrinks at an end, so a refresh reads nearly the same records.
func pick(low, high int64) int64 {
	for k := 40; k > 0; k-- {
		for block := low >> k; block <= high>>k; block++ {
			if p := block<<k | int64(scramble(uint64(block)<<6|uint64(k))>>(64-k)); low <= p && p <= high {
				return p
			}
		}
	}
	return high
}

// scramble is a multiplicative hash whose high bits depend on all bits of n.
func scramble(n uint64) uint64 {
	const golden = 0x9e3779b97f4a7c15
	for range 2 {
		n *= golden
		n ^= n >> 32
	}
	return n * golden
}
