package inbox

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"postrider/internal/sqlite"
	"postrider/outbox"
)

// ErrRefused means that the node has reached a limit and refuses outside inputs for now. Nothing was stored.
var ErrRefused = errors.New("the node is not accepting inputs")

// Limits are the thresholds at which a node refuses outside inputs. Steps, the relay and its acknowledgements continue,
// so that the node can recover. A limit is reported as near when free space is below twice MinFree, or at half of any
// other limit. Zero turns a limit off.
type Limits struct {
	// Free bytes on the disk, capped at a quarter of its size; see DiskLevel.
	MinFree    int64
	MaxBacklog int64 // pending records
	// MaxTenantBacklog limits the pending records of one tenant. It applies to Submit, but not to Receive.
	MaxTenantBacklog int64
	MaxWAL           int64 // bytes of the WAL, which cannot be truncated while a reader stalls
}

// Reserve returns the number of bytes to keep free on a disk of the given size.
func (l Limits) Reserve(size float64) float64 {
	if size == 0 {
		return 0
	}
	return min(float64(l.MinFree), size/4)
}

// DiskLevel says which work the free disk space allows. Each level includes the restrictions of those before it.
type DiskLevel int

// The levels, from the most space to the least.
const (
	DiskOK         DiskLevel = iota
	DiskReserve              // outside inputs are refused
	DiskLow                  // below a quarter of the reserve: queued outside inputs and looping runs wait
	DiskNearlyFull           // ticks and connect inputs wait, so that the timers that earlier ones have set can still run
	DiskFull                 // no step starts; the rest is for acknowledgements and retention
)

var diskConsequences = map[DiskLevel]string{
	DiskLow: "; queued inputs and looping runs wait, while timers, schedules, call results and undo continue " +
		"(so do queued inputs while retention frees their space)",
	DiskNearlyFull: "; queued inputs, looping runs and schedules wait, while timers, call results and undo continue",
	DiskFull:       "; the disk is full, so no step starts",
}

const (
	nearlyFullRoom = 256 << 10
	ampleFree      = 1 << 20 // free bytes that certainly leave nearlyFullRoom
)

// Disk is a measurement of a node's disk, in bytes.
type Disk struct {
	Level         DiskLevel
	Free, Reserve float64
	// FreePages is the unused part of the database file, which counts as free. It is set only if Free is below Reserve.
	FreePages float64
	// Room is the result of sqlite.Store.Room. It is set only from DiskLow on.
	Room float64
}

const freePagesQuery = "SELECT freelist_count * page_size FROM pragma_freelist_count, pragma_page_size"

// MeasureDisk returns the state of the store's disk under these limits.
func (l Limits) MeasureDisk(ctx context.Context, store *sqlite.Store) (Disk, error) {
	free, size, err := store.Disk()
	if err != nil {
		return Disk{}, err
	}

	d := Disk{Free: free, Reserve: l.Reserve(size), Room: free}
	if free < d.Reserve {
		if err := store.Get(sqlite.Brief(ctx, store), freePagesQuery, nil, &d.FreePages); err != nil {
			return Disk{}, fmt.Errorf("count free pages: %w", err)
		}
	}
	if free < max(d.Reserve/4, ampleFree) {
		if d.Room, err = store.Room(ctx); err != nil {
			return Disk{}, err
		}
	}

	switch {
	case d.Room <= 0:
		d.Level = DiskFull
	case d.Room < nearlyFullRoom:
		d.Level = DiskNearlyFull
	case free+d.FreePages < d.Reserve/4:
		d.Level = DiskLow
	case free+d.FreePages < d.Reserve:
		d.Level = DiskReserve
	}
	return d, nil
}

func (d Disk) String() string {
	text := fmt.Sprintf("%.1f MiB are free on the disk", d.Free/(1<<20))
	if d.FreePages >= 1<<20 {
		text += fmt.Sprintf(" and %.1f MiB within the database", d.FreePages/(1<<20))
	}
	if d.Reserve > 0 {
		text += fmt.Sprintf(", and inputs are refused below %.1f MiB", d.Reserve/(1<<20))
	}
	return text + diskConsequences[d.Level]
}

// Intake checks the limits that the node last registered, so it works in any process. It returns ErrRefused if one is
// reached. Otherwise near describes those that are close, if any. A tenant's limit refuses only that tenant's inputs;
// with an empty tenant it is reported in near even when reached.
func Intake(ctx context.Context, store *sqlite.Store, tenant string) (near string, err error) {
	return intake(ctx, store, tenant, DiskReserve)
}

// OwnIntake is Intake for ticks and connect inputs. They may use the disk's reserve, because they may switch a device off.
func OwnIntake(ctx context.Context, store *sqlite.Store, tenant string) error {
	_, err := intake(ctx, store, tenant, DiskNearlyFull)
	return err
}

func intake(ctx context.Context, store *sqlite.Store, tenant string, refuseFrom DiskLevel) (near string, err error) {
	var l Limits
	err = store.Get(sqlite.Brief(ctx, store), "SELECT min_free, max_wal, max_backlog, max_tenant_backlog FROM meta WHERE id = 1",
		nil, &l.MinFree, &l.MaxWAL, &l.MaxBacklog, &l.MaxTenantBacklog)
	if err != nil {
		return "", fmt.Errorf("read limits: %w", err)
	}
	return l.check(ctx, store, tenant, refuseFrom)
}

// IntakeUnder is Intake for the node itself, which knows its limits.
func IntakeUnder(ctx context.Context, store *sqlite.Store, l Limits, tenant string) error {
	_, err := l.check(ctx, store, tenant, DiskReserve)
	return err
}

func (l Limits) check(ctx context.Context, store *sqlite.Store, tenant string, refuseFrom DiskLevel) (near string, err error) {
	var warnings, reached []string
	report := func(refuses bool, format string, args ...any) {
		text := fmt.Sprintf(format, args...)
		if refuses {
			reached = append(reached, text)
		} else {
			warnings = append(warnings, text)
		}
	}

	disk, err := l.MeasureDisk(ctx, store)
	if err != nil {
		return "", err
	}
	if disk.Level > DiskOK || disk.Free < 2*disk.Reserve {
		report(disk.Level >= refuseFrom, "%s", disk)
	}

	if limit := l.MaxWAL; limit > 0 {
		if n := store.WAL(ctx, limit/2); n >= limit/2 {
			report(n >= limit,
				"the WAL has %d MiB and cannot be truncated (is a program holding a transaction open?), and inputs are refused at %d MiB",
				n>>20, limit>>20)
		}
	}

	var pending map[string]int64
	if l.MaxBacklog > 0 || l.MaxTenantBacklog > 0 {
		if pending, err = outbox.Backlog(ctx, store); err != nil {
			return "", err
		}
	}

	all := int64(0)
	checkedTenant := tenant
	for name, n := range pending {
		all += n
		if tenant == "" && n > pending[checkedTenant] {
			checkedTenant = name
		}
	}

	if n, limit := pending[checkedTenant], l.MaxTenantBacklog; limit > 0 && 2*n >= limit {
		report(n >= limit && tenant != "",
			"%d records of tenant %s are pending, and its inputs are refused at %d, except over MQTT",
			n, checkedTenant, limit)
	}
	if limit := l.MaxBacklog; limit > 0 && 2*all >= limit {
		report(all >= limit, "%d records are pending, and inputs are refused at %d", all, limit)
	}

	if len(reached) > 0 {
		return "", fmt.Errorf("%w: %s", ErrRefused, strings.Join(reached, "; "))
	}
	return strings.Join(warnings, "; "), nil
}

// Registered returns an error until an executor has registered its agents or routes in the database. Before that, every
// received input would become a dead letter. An app may have neither, and then the node's report shows that it has run.
func Registered(ctx context.Context, store *sqlite.Store) error {
	var known bool
	err := store.Get(ctx, `SELECT EXISTS (SELECT 1 FROM agent) OR EXISTS (SELECT 1 FROM route)
		OR EXISTS (SELECT 1 FROM setup WHERE process = 'node')`, nil, &known)
	if err != nil {
		return fmt.Errorf("check for registered agents: %w", err)
	}
	if !known {
		return errors.New("the node has not run yet, so no agents are registered")
	}
	return nil
}
