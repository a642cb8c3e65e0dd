package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oklog/run"

	"postrider/internal/mqtt"
	"postrider/internal/setup"
)

// deviceBackoffMax is short, because a local broker is cheap to try and devices wait for it.
const deviceBackoffMax = 3 * time.Second

var errNoRelayLock = errors.New("this process does not hold the relay lock")

// Device connects a node to a second broker, which its devices use. It publishes the agents' messages there, and
// subscribes to the filters of the rules. It consists of another Relay and Receiver, which have no Birth and exchange no
// control messages.
//
// A Device never waits for the uplink, except briefly for the first check of the node's state. It works while the
// uplink's Relay holds the relay lock, unless the database is known to be a stale copy or to have lost its node name.
type Device struct {
	// birth is the uplink's.
	birth      *Birth
	publisher  *Relay
	receiver   *Receiver
	sameBroker bool

	// locked delivers a context that ends when the relay lock is about to be released.
	locked chan context.Context
	// active is locked while the Device relies on the relay lock.
	active channelLock
	// idle says why the Device is not working. It has no refusal while the Device works.
	idle admission
}

// NewDevice moves the messages and rules of uplink to a device broker. uplink must have a Receiver and a Birth, and must
// not be running yet. dial opens the connection for publishing, and inbound configures the one for inputs. The fields of
// o that concern events, commands, folds, the Receiver, the Birth and the Monitor are ignored. The caller runs both
// uplink and the Device.
func NewDevice(uplink *Relay, dial func(context.Context) (Conn, error), inbound mqtt.Options, o Options) *Device {
	o.BackoffMax = cmp.Or(o.BackoffMax, deviceBackoffMax)
	v, sameBroker := uplink.o.Receiver.moveRules(inbound, ReceiverOptions{
		BackoffMin: o.BackoffMin,
		BackoffMax: o.BackoffMax,
		Grace:      o.Grace,
		Logger:     o.Logger,
		Metrics:    o.Metrics,
	}, uplink.o.Birth)

	o.Receiver = v
	o.Birth = nil
	o.Forward = nil
	o.Folds = nil
	o.Batch = 0
	o.Monitor = uplink.o.Monitor
	publisher := newPublisher(uplink.box.DeviceQueue(), uplink.topics, dial, o, "device", setup.Device)
	publisher.probation.useDeviceProbes(uplink.topics.DeviceProbe(uplink.box.Node()))

	d := &Device{
		birth:      uplink.o.Birth,
		publisher:  publisher,
		receiver:   v,
		sameBroker: sameBroker,
		locked:     make(chan context.Context, 1),
		active:     make(channelLock, 1),
	}
	d.idle.set(errNoRelayLock)

	uplink.device = d
	if d.birth != nil {
		d.birth.attachDevice()
	}
	return d
}

// Run publishes messages and receives inputs until ctx is done, and then returns nil. It restarts failed sessions with
// backoff.
func (d *Device) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case locked := <-d.locked:
			both, cancel := context.WithCancel(locked)
			stop := context.AfterFunc(ctx, cancel)
			d.runLocked(both) //nolint:contextcheck // it ends with ctx too
			stop()
			cancel()
		}
	}
}

// start lets the Device work until ctx is done or stop is called. stop waits until it has stopped. d may be nil.
func (d *Device) start(ctx context.Context) (stop func()) {
	if d == nil {
		return func() {}
	}

	ctx, cancel := context.WithCancel(ctx)
	d.locked <- ctx
	return func() {
		cancel()
		d.active.Lock()
		defer d.active.Unlock()

		select {
		case <-d.locked: // Run has not seen it
		default:
		}
	}
}

// runLocked connects whenever the database may use the device broker.
func (d *Device) runLocked(ctx context.Context) {
	d.active.Lock()
	defer d.active.Unlock()
	defer d.idle.set(errNoRelayLock)

	d.idle.set(cmp.Or(d.birth.displacement(), errNotChecked))
	d.birth.unlessDisplaced(ctx, d.refuse, d.connect)
}

func (d *Device) refuse(refusal error) {
	d.idle.set(refusal)
	d.publisher.o.Monitor.Down(d.publisher.connection, refusal, "")
	d.receiver.reportDown(refusal)
	d.publisher.log.Error("the device broker is not used; steps continue", "err", refusal)
}

// connect runs the publisher and the receiver until ctx is done.
func (d *Device) connect(ctx context.Context) {
	d.publisher.health.supervisor.Beat()
	d.receiver.starting()
	d.idle.set(nil)

	var g run.Group
	g.Add(actor(ctx, func(ctx context.Context) error {
		d.publisher.supervise(ctx, func() error { return nil })
		return nil
	}))
	g.Add(actor(ctx, func(ctx context.Context) error {
		d.receiver.run(ctx)
		return nil
	}))

	// The loops report their own errors, and leave their last state behind.
	err := cmp.Or(g.Run(), d.birth.displacement(), errNoRelayLock)
	d.idle.set(err)
	d.publisher.health.ended(sessionResult{err: err}, false, 0)
	d.receiver.stopped(err)
}

// Health is like Relay.Health, for both connections to the device broker. It also reports a message on probation.
func (d *Device) Health(ctx context.Context) (trouble string, err error) {
	if reason := d.idle.err(); reason != nil {
		return "not used: " + reason.Error(), nil
	}

	if trouble, err := d.publisher.Health(); trouble != "" || err != nil {
		return trouble, err
	}
	if trouble, err := d.receiver.Health(); trouble != "" || err != nil {
		return trouble, err
	}

	blocked, err := d.publisher.box.Held(ctx, 1)
	if err != nil {
		return err.Error(), nil // the checks of the database decide whether that is a failure
	}
	if len(blocked) > 0 {
		m := blocked[0]
		trouble = fmt.Sprintf("the messages of run %s/%s wait behind record %d: %s", m.Tenant, m.Run, m.ID, m.LastError)
	}
	return trouble, nil
}

// CheckProgress is like Relay.CheckProgress.
func (d *Device) CheckProgress() error {
	if d.idle.err() != nil {
		return nil
	}
	return d.publisher.CheckProgress()
}
