package node

import (
	"context"
	"errors"
	"fmt"

	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// BrokerOff as the URL of Options.Broker says that the node has no fleet. Its events count as shipped, so retention deletes
// them. Commands to other nodes become dead letters, and so do the messages that no DeviceBroker takes. Runs that already
// have pending records keep them, and their later ones, until a broker or admin.ReleaseBacklog takes them.
const BrokerOff = setup.BrokerOff

func (o *Options) brokerOff() bool { return o.Broker.URL == BrokerOff }

// validateBrokerOff rejects the options that could have no effect. ClientID also names the device broker's sessions.
func (o *Options) validateBrokerOff() error {
	noDevices := o.DeviceBroker.URL == ""
	switch m := &o.Messaging; {
	case o.Broker != Broker{URL: BrokerOff, ClientID: o.Broker.ClientID}:
		return errors.New("the broker is off, so it takes no credentials or other settings; a device broker has its own")
	case o.Batch > 0:
		return errors.New("the broker is off, so events cannot be shipped in batches")
	case len(m.Public) > 0:
		return fmt.Errorf("the broker is off, so agent %s cannot be public", m.Public[0])
	case noDevices && len(m.Subscriptions) > 0:
		return fmt.Errorf("the broker is off, so the subscription to %s needs a device broker", m.Subscriptions[0].Filter)
	case noDevices && m.DeviceStatus != "":
		return errors.New("the broker is off, so the device status needs a device broker")
	}
	return nil
}

// storeBrokerOff separates the records of this start from an earlier backlog, and reports that backlog.
func (n *Node) storeBrokerOff(ctx context.Context) error {
	box := outbox.New(n.db.store, n.Name())
	if err := box.SetBrokerOff(ctx, n.o.brokerOff()); err != nil && !sqlite.IsDamage(err) {
		return err
	}

	if n.o.brokerOff() {
		n.o.Logger.Info("the broker is off, so events count as shipped, and any known folds are forgotten")
	}
	if runs, _, _ := box.EarlierBacklog(ctx); runs > 0 { // checkEarlierBacklog reports an error
		n.o.Logger.Warn("records from before --broker off stay pending, and so do the later records of their runs",
			"runs", runs, "hint", setup.BacklogHint)
	}
	return nil
}

// checkEarlierBacklog reports runs that grow behind an earlier backlog, because retention cannot bound them.
func (n *Node) checkEarlierBacklog(ctx context.Context) (degraded string, err error) {
	_, growing, err := outbox.New(n.db.store, n.Name()).EarlierBacklog(ctx)
	if growing > 0 {
		degraded = fmt.Sprintf("new records wait behind a backlog from before --broker off (runs: %d); %s",
			growing, setup.BacklogHint)
	}
	return degraded, err
}
