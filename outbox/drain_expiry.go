package outbox

import (
	"time"

	"postrider/internal/record"
)

// clockRetry is how long a record that is sent alone or resent is postponed while it waits for the clock.
const clockRetry = 2 * time.Second

// convertExpiry turns the stored expiry of a verified item into the wall-clock time that is published.
func (o *Outbox) convertExpiry(it *Item) {
	it.storedExpiry = it.Expires
	if it.Expires != 0 {
		it.Expires = o.store.Wall(o.store.Downtime().RecordExpiryUS(it.ID, it.storedExpiry))
	}
}

// CheckExpiry reports whether an item from Drain or Suspect has expired. Call it just before publishing the item.
//
// If known is false, the item must be neither sent nor skipped, but read again: it is from an earlier boot and waits
// for the clock to be synchronized, or the clock was set after the read.
func (o *Outbox) CheckExpiry(it *Item) (expired, known bool) {
	if it.storedExpiry == 0 || it.Withheld {
		return false, true
	}

	d := o.store.Downtime()
	expiresUS := d.RecordExpiryUS(it.ID, it.storedExpiry)
	moved := o.store.Wall(expiresUS) - it.Expires
	if d.RecordWaitUS(it.ID, it.storedExpiry) != 0 || max(moved, -moved) > time.Second.Microseconds() {
		return false, false
	}
	return expiresUS <= o.store.SteadyUS(), true
}

// Expired reports whether a record that was just read has expired. Unlike CheckExpiry, it trusts the clock.
func (o *Outbox) Expired(r *record.Record) bool {
	return r.Expires != 0 && r.Expires <= o.store.Wall(o.store.SteadyUS())
}
