package relay

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/retry"
)

const (
	statusOnline  = "online"
	statusOffline = "offline"

	// statusRepairDelay is how long another payload stands before it is replaced. It limits the traffic if another
	// client insists on its own.
	statusRepairDelay = 500 * time.Millisecond
)

var (
	errStatusPending  = errors.New("not connected yet")
	errStatusSharedID = errors.New("the broker gives all connections of one user the same client ID")
)

// DeviceStatus keeps a retained "online" on a topic, with "offline" as its will and at shutdown. It has a connection of
// its own, because a connection has only one will, and the uplink's publisher needs that for the node's state.
//
// Like a Device, it works while the Relay holds the relay lock and the database is not displaced.
type DeviceStatus struct {
	uplink   *Relay
	broker   mqtt.Options
	topic    string
	log      *slog.Logger
	throttle retry.Throttle
	// trouble says why the status is not published. It has no refusal while the status is online.
	trouble admission
}

// NewDeviceStatus makes uplink keep the status at the devices' broker. uplink must have a Birth, and must not be running
// yet. The client ID in broker must differ from those of the other connections.
func NewDeviceStatus(uplink *Relay, broker mqtt.Options, topic string, log *slog.Logger) *DeviceStatus {
	s := &DeviceStatus{uplink: uplink, broker: broker, topic: topic, log: log.With("component", "device", "topic", topic)}
	s.trouble.set(errNoRelayLock)
	uplink.status = s
	return s
}

// Health says why the status is not published, or returns "".
func (s *DeviceStatus) Health() string {
	if err := s.trouble.err(); err != nil {
		return "not published: " + truncate(err.Error())
	}
	return ""
}

func (s *DeviceStatus) run(ctx context.Context) {
	s.trouble.set(errStatusPending)
	defer s.trouble.set(errNoRelayLock)

	s.uplink.o.Birth.unlessDisplaced(ctx, s.trouble.set, func(ctx context.Context) {
		reconnect(ctx, new(retry.Heartbeat), s.runSession, func(end sessionResult, failures int) time.Duration {
			s.trouble.set(end.err)
			if !errors.Is(end.err, errNotChecked) && s.throttle.Allow("session") {
				s.log.Log(ctx, end.logLevel(), "cannot publish the device status; will retry", "err", end.err)
			}
			return retry.Backoff{Min: s.uplink.o.BackoffMin, Max: deviceBackoffMax}.Delay(failures)
		})
	})
}

// mayConnect keeps a clean connection from discarding the receiver's session at a broker that maps client IDs to one.
func (s *DeviceStatus) mayConnect() error {
	if s.uplink.device != nil {
		return nil
	}

	birth := s.uplink.o.Birth
	if _, _, err := birth.admits(); err != nil {
		return err
	}
	if birth.sharesClientID() {
		return errStatusSharedID
	}
	return nil
}

func (s *DeviceStatus) runSession(ctx context.Context, end *sessionResult) error {
	if err := s.mayConnect(); err != nil {
		return err
	}

	conn, err := mqtt.ObserveWithWill(ctx, s.broker, &mqtt.Will{Topic: s.topic, Payload: []byte(statusOffline), Retain: true})
	if err != nil {
		return err
	}
	defer conn.Kill() // without a DISCONNECT, the broker publishes the will

	connectedAt := time.Now()
	err = s.keepOnline(ctx, conn)
	end.age = time.Since(connectedAt)

	if ctx.Err() != nil && s.publish(context.WithoutCancel(ctx), conn, statusOffline, s.uplink.o.Grace) == nil {
		conn.Close()
	}
	return err
}

// keepOnline publishes "online", and again whenever something has replaced it, such as the late will of an earlier
// connection.
func (s *DeviceStatus) keepOnline(ctx context.Context, conn *mqtt.Observer) error {
	err := conn.Subscribe(ctx, s.topic)
	if _, refused := errors.AsType[*mqtt.SubscribeError](err); err != nil && !refused {
		return err
	}
	if err != nil && s.throttle.Allow("subscribe") {
		s.log.Warn("cannot read the device status, so a late will may leave it offline", "err", err)
	}

	timeout := max(s.uplink.o.AckTimeout, s.broker.WriteTimeout, ackRoundTrips*conn.RoundTrip())
	for {
		if err := s.publish(ctx, conn, statusOnline, timeout); err != nil {
			return err
		}
		s.trouble.set(nil)

		if err := awaitReplacedStatus(ctx, conn); err != nil {
			return err
		}
	}
}

// awaitReplacedStatus returns nil once the topic has had another payload than "online" for statusRepairDelay.
func awaitReplacedStatus(ctx context.Context, conn *mqtt.Observer) error {
	var replaced <-chan time.Time
	for {
		select {
		case m := <-conn.C():
			if string(m.Payload) == statusOnline {
				replaced = nil
			} else if replaced == nil {
				replaced = time.After(statusRepairDelay)
			}
		case <-replaced:
			return nil
		case <-conn.Lost():
			return conn.Err()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (s *DeviceStatus) publish(ctx context.Context, conn *mqtt.Observer, payload string, timeout time.Duration) error {
	d := conn.Publish(s.topic, true, []byte(payload))
	select {
	case <-d.Done():
		return d.Error()
	case <-time.After(timeout):
		return fmt.Errorf("%w: no PUBACK for %s", mqtt.ErrTimeout, timeout)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
