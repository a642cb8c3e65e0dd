package inbox

import (
	"context"

	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
)

// WriteFunc commits a unit that stores inputs, and may add to the unit. expected has inputs that the unit will probably
// store as due for a local run. Before it runs the unit, the function may fill in their field Assumed.
type WriteFunc func(ctx context.Context, unit sqlite.Unit, expected ...Arrival) error

// PlainWrite returns the WriteFunc that adds nothing.
func PlainWrite(store *sqlite.Store) WriteFunc {
	return func(ctx context.Context, unit sqlite.Unit, _ ...Arrival) error { return store.Write(ctx, unit) }
}

// expectSubmitted returns the arrivals of a batch if all are local and due at once.
func expectSubmitted(store *sqlite.Store, batch []Input, arrivals []Arrival) []Arrival {
	for i, a := range arrivals {
		isDue := a.In == 0 && a.AtUS == 0 && !hasExpired(store, batch[i].ExpiresUS)
		if a.Node != "" || !isDue {
			return nil
		}
		arrivals[i].Assumed = &ingress.Assumed{}
	}
	return arrivals
}

func hasExpired(store *sqlite.Store, wallUS int64) bool {
	return wallUS != 0 && wallUS <= store.Wall(store.SteadyUS())
}

// expectReceived returns the inputs that the messages with a field Assumed will probably become.
func expectReceived(ctx context.Context, store *sqlite.Store, all []ingress.Inbound) (expected []Arrival) {
	for i := range all {
		in := &all[i]
		if in.Assumed == nil || in.Type == TypeCancelChild {
			continue
		}
		isTooOld := in.Stale != "" || hasExpired(store, in.Expires)
		if isTooOld || faultOf(in) != "" {
			continue
		}

		a := arrivalOf(in)
		a.completeNames(in)
		a.Assumed.ID = a.ID

		switch in.Mode {
		case "":
			a.Assumed.Run = a.Run
			expected = append(expected, a)
		case ingress.ModeListen:
			waits, _ := findWaits(ctx, store, in, store.SteadyUS()) // the write reports an error
			expected = append(expected, answersTo(waits, a, store.SteadyUS())...)
		default:
			expected = append(expected, ExpectStart(ctx, store, a, in.Topic, in.Mode == ingress.ModeOverlap)...)
		}
	}
	return expected
}

// ExpectStart returns the input that StartRun will probably store, if any. a must have a field Assumed.
func ExpectStart(ctx context.Context, store *sqlite.Store, a Arrival, trigger string, overlap bool) []Arrival {
	key := seriesKey(a, trigger)
	latest, unfinished, err := latestRun(ctx, store, key)
	if err != nil { // the write reports it
		return nil
	}
	if unfinished && !overlap {
		return nil
	}

	a.Run = nextRunName(key.Run, latest, store.Wall(store.SteadyUS()))
	a.Assumed.Run = a.Run
	return []Arrival{a}
}
