package inbox

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"postrider/internal/sqlite"
	"postrider/outbox"
)

// ErrRefused: a limit of the node is reached, and until it is not, no input is taken from outside. Nothing was stored.
var ErrRefused = errors.New("no input is taken now")

// Limits are where a node stops to take inputs from outside. Steps, the relay and its acknowledgements go on, so that it
// gets clear of them. Each shows before: while the disk has less than twice as much left, or half of any other is reached.
type Limits struct {
	MinFree          int64 // bytes on the disk, at most a quarter of it; 0: none. With a quarter of that left no step begins
	MaxBacklog       int64 // pending records; 0: any number
	MaxTenantBacklog int64 // pending records of one tenant, for whose inputs it counts in Submit, not in Receive; 0: any number
	MaxWAL           int64 // bytes of the WAL, which nobody can empty while a reader stalls; 0: any number
}

// Reserve is how much of a disk is to be left.
func (l Limits) Reserve(size float64) float64 {
	if size == 0 {
		return 0
	}
	return min(float64(l.MinFree), size/4)
}

// Intake says whether inputs are taken from outside, by whatever process, as the node's last one was told: it fails with
// ErrRefused when a limit is reached, and near says which ones soon are, "" for none. The limit of one tenant refuses only that
// tenant's inputs; without a tenant it just shows, also when it is reached.
func Intake(ctx context.Context, store *sqlite.Store, tenant string) (near string, err error) {
	var l Limits
	err = store.Get(ctx, "SELECT min_free, max_wal, max_backlog, max_tenant_backlog FROM meta WHERE id = 1", nil, &l.MinFree, &l.MaxWAL, &l.MaxBacklog, &l.MaxTenantBacklog)
	if err != nil {
		return "", fmt.Errorf("read limits: %w", err)
	}
	var shown, reached []string
	say := func(refuses bool, format string, args ...any) {
		if text := fmt.Sprintf(format, args...); refuses {
			reached = append(reached, text)
		} else {
			shown = append(shown, text)
		}
	}
	left, size, err := store.Disk()
	if err != nil {
		return "", err
	}
	if keep := l.Reserve(size); left < 2*keep {
		say(left < keep, "%.1f MiB are left on the disk, and below %.1f MiB no input is taken", left/(1<<20), keep/(1<<20))
	}
	if most := l.MaxWAL; most > 0 {
		if n := store.WAL(ctx, most/2); n >= most/2 {
			say(n >= most, "the WAL has %d MiB and cannot be emptied (does a program keep a transaction open?), and with %d MiB no input is taken", n>>20, most>>20)
		}
	}
	var pending map[string]int64
	if l.MaxBacklog > 0 || l.MaxTenantBacklog > 0 {
		if pending, err = outbox.Backlog(ctx, store); err != nil {
			return "", err
		}
	}
	all, of := int64(0), tenant
	for name, n := range pending {
		all += n
		if tenant == "" && n > pending[of] {
			of = name
		}
	}
	if n, most := pending[of], l.MaxTenantBacklog; most > 0 && 2*n >= most {
		say(n >= most && tenant != "", "%d records of tenant %s are pending, and with %d its inputs are refused, except those over MQTT", n, of, most)
	}
	if most := l.MaxBacklog; most > 0 && 2*all >= most {
		say(all >= most, "%d records are pending, and with %d no input is taken", all, most)
	}
	if len(reached) > 0 {
		return "", fmt.Errorf("%w: %s", ErrRefused, strings.Join(reached, "; "))
	}
	return strings.Join(shown, "; "), nil
}
