package outbox

import (
	"slices"
	"testing"
)

// A filter is stored before it is subscribed, and stays stored until it is unsubscribed.
func TestSubscriptionsAreStored(t *testing.T) {
	t.Parallel()
	b, ctx := newFixture(t), t.Context()
	granted := false
	subscribing := func(want []string, filters ...string) {
		t.Helper()
		dropped, had, err := b.Subscribing(ctx, "b:1883", filters)
		if err != nil || !slices.Equal(dropped, want) || had != granted {
			t.Errorf("subscribing to %v drops %v, granted %v, %v; want %v, %v", filters, dropped, had, err, want, granted)
		}
	}
	subscribing(nil, "a", "b/#", "c")
	subscribing([]string{"a", "b/#"}, "c", "d")
	subscribing([]string{"a", "b/#"}, "c", "d") // the process exited before it could unsubscribe
	if err := b.Unsubscribed(ctx, "b:1883", []string{"a", "none"}); err != nil {
		t.Fatal(err)
	}
	subscribing([]string{"b/#", "c", "d"}, "a")
	subscribing(nil, "a", "b/#", "c", "d")
	if err := b.Subscribed(ctx, "b:1883", []string{"a", "c"}); err != nil {
		t.Fatal(err)
	}
	subscribing([]string{"a", "c", "d"}, "b/#")
	granted = true
	subscribing([]string{"b/#", "d"}, "a", "c")
	if dropped, had, err := b.Subscribing(ctx, "other:1883", []string{"a"}); len(dropped) > 0 || had || err != nil {
		t.Errorf("another broker drops %v, granted %v, %v", dropped, had, err)
	}
}
