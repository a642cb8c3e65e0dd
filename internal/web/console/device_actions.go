package console

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"postrider/executor"
	"postrider/executor/admin"
	"postrider/internal/ops"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/sqlite/idempotency"
	"postrider/internal/units"
)

const maxLock = 365 * 24 * time.Hour

// deviceForms offers the actions that can take effect now. A paused run takes a cancellation, but would only queue a lock.
// Each form names its device, because in a list it covers other rows.
func deviceForms(d *device, back string) g.Node {
	offer := func(action, label, class string, content ...g.Node) g.Node {
		return confirmable(action+":"+d.runName, label,
			form(d.url()+"/"+action, back, h.Class("stack"),
				h.Strong(text(d.name)), g.Group(content), actions(button(label, class))))
	}
	takesInputs := d.stopped() == ""
	takesCancellation := d.ownsRun() && d.run.Cancellable && (takesInputs || d.run.Status == "paused")

	return g.Group{
		g.If(takesCancellation, offer("end-holds", "End the holds", "danger",
			h.P(g.Text("This ends all holds and a change by hand, but keeps an operator's lock. The app can hold the device again.")),
			textInput("Reason (optional)", "reason", ""))),
		g.If(takesInputs && d.canLock(), offer("lock", "Lock at rest", "primary",
			h.P(g.Text("The lock keeps the device at "), deviceValue(d.agent.Devices.Rest),
				g.Text(", against any hold or change by hand. Its deadline, a restore or a rewind ends it, so "),
				h.Strong(g.Text("switch the power off for repairs."))),
			textInput("Duration", "duration", "", h.Required(), h.Placeholder("Such as 30m, 2h or 7d")))),
		g.If(takesInputs && slices.ContainsFunc(d.state.Holds, deviceHold.isOperatorsLock), offer("unlock", "Unlock", "primary",
			h.P(g.Text("Any hold that remains applies again, so the device may switch on at once.")))),
	}
}

// deviceOf reads the device whose run the path names.
func (c *Console) deviceOf(ctx context.Context, r *http.Request) (*device, error) {
	tenant, run := runOf(r)
	d, err := c.findDevice(ctx, tenant, run)
	if err == nil && d == nil {
		err = fmt.Errorf("%w: no device is declared with the run %.80s", executor.ErrNotFound, runName(tenant, run))
	}
	return d, err
}

func refuseFor(d *device, cause string) error {
	return fmt.Errorf("%w: nothing was sent to %s, because %s", executor.ErrConflict, d.name, cause)
}

func (c *Console) endHolds(ctx context.Context, r *http.Request, key idempotency.Key) (idempotency.Response, error) {
	do := func(ctx context.Context, store *sqlite.Store) (admin.Stopped, error) {
		d, err := c.deviceOf(ctx, r)
		if err != nil {
			return admin.Stopped{}, err
		}
		if !d.ownsRun() {
			return admin.Stopped{}, refuseFor(d, d.unwatched())
		}
		return ops.CancelRun{Tenant: record.DefaultTenant, Run: d.runName, Reason: auditReason(r)}.Do(ctx, store)
	}
	return applyOnce(ctx, c.Node.Store, key, do, backTo(r, "/devices", "end-holds"))
}

func (c *Console) lock(ctx context.Context, r *http.Request, key idempotency.Key) (idempotency.Response, error) {
	d, err := c.deviceOf(ctx, r)
	if err != nil {
		return idempotency.Response{}, err
	}
	if !d.canLock() {
		return idempotency.Response{}, refuseFor(d, "a lock needs a device with rest")
	}

	length, err := units.ParseDuration(field(r, "duration"))
	if err != nil {
		return idempotency.Response{}, invalid("duration", "%v", err)
	}
	if length < time.Second || length > maxLock {
		return idempotency.Response{}, invalid("duration", "a lock lasts from 1s to %s", units.FormatDuration(maxLock))
	}

	data := fmt.Appendf(nil, `{"value":%s,"duration":%q,"lock":true}`, d.agent.Devices.Rest, units.FormatDuration(length))
	return seeOther(backTo(r, "/devices", "lock")), c.sendToDevice(ctx, d, key, "hold", data)
}

func (c *Console) unlock(ctx context.Context, r *http.Request, key idempotency.Key) (idempotency.Response, error) {
	d, err := c.deviceOf(ctx, r)
	if err != nil {
		return idempotency.Response{}, err
	}
	return seeOther(backTo(r, "/devices", "unlock")), c.sendToDevice(ctx, d, key, "release", []byte("null"))
}

// sendToDevice needs no stored response, like send. It addresses the run by its declared name, because the input may create
// the run, and the SDK knows a device by that name.
func (c *Console) sendToDevice(ctx context.Context, d *device, key idempotency.Key, inputType string, data []byte) error {
	if cause := d.stopped(); cause != "" {
		return refuseFor(d, cause)
	}

	_, err := c.Node.Submit(ctx, executor.Input{Tenant: record.DefaultTenant, Agent: d.agent.Name, Run: d.name,
		ID: inputIDOf(key), Type: inputType, Source: "console", Data: data})
	return err
}
