package node

import (
	"cmp"
	"context"
	"os"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/fold"
	"postrider/internal/mqtt/devbroker"
	"postrider/internal/record"
	"postrider/outbox"
)

// Dev adds an MQTT broker and a fold to a node's process, as postrider dev does. The broker has no authentication and
// keeps nothing on disk. The fold's database is at DevFoldPath. A new node without a Name gets the host's name.
type Dev struct {
	BrokerAddr string // host:port for the broker; default a free loopback port
}

// DevFoldPath returns the path of the fold database that Dev uses for a node database: edge.fold.db for edge.db.
func DevFoldPath(nodePath string) string { return strings.TrimSuffix(nodePath, ".db") + ".fold.db" }

// foldDrainTime is how long the fold runs after the relay has stopped. What it misses is published again at the next
// start.
const foldDrainTime = 300 * time.Millisecond

// devServices are the broker and the fold of Dev.
type devServices struct {
	broker     *devbroker.Broker
	borrowed   bool // the broker outlives the node
	fold       *lockedFold
	subscriber *fold.Subscriber
}

func startDevBroker(o *Options) (*devServices, error) {
	if o.apps.Broker != nil {
		return &devServices{broker: o.apps.Broker, borrowed: true}, nil
	}

	broker, err := devbroker.Start(o.Dev.BrokerAddr, o.Logger)
	if err != nil {
		return nil, optionError("Dev.BrokerAddr", err)
	}
	return &devServices{broker: broker}, nil
}

// openFold opens the fold and queues again the records that the previous process's broker acknowledged but never
// delivered.
func (d *devServices) openFold(
	ctx context.Context, o *Options, db *database, metrics prometheus.Registerer,
) (err error) {
	if d.fold, err = openFold(ctx, DevFoldPath(db.path), "", o.Logger, metrics, nil); err != nil {
		return err
	}

	client := o.Broker.clientOptions()
	client.SubscribeRate = devbroker.SubscribeRate
	d.subscriber, err = fold.NewSubscriber(d.fold.Fold, fold.SubscriberOptions{Broker: client, Topics: o.topics()})
	if err != nil {
		return err
	}

	if err := d.subscriber.Announce(ctx); err != nil { // subscribe now, because the relay may start first
		return err
	}

	held := func(ctx context.Context, key record.BranchKey) (int64, error) {
		return d.fold.Held(ctx, db.id.Name, key)
	}
	records, err := outbox.New(db.store, db.id.Name).Reship(ctx, held)
	if err != nil {
		return err
	}

	if records > 0 {
		o.Logger.Info("resending records that did not reach the fold before the last shutdown", "records", records)
	}
	return nil
}

func (d *devServices) health(ctx context.Context) (degraded string, err error) {
	if err := d.fold.Health(ctx); err != nil {
		return "", err
	}
	return d.subscriber.Health()
}

func (d *devServices) close() error {
	if !d.borrowed {
		defer d.broker.Close()
	}
	if d.fold == nil {
		return nil
	}
	return d.fold.close()
}

// newName returns the name for a new database, or "" if none may be created.
func (o *Options) newName() string {
	if o.Name != "" || o.Dev == nil {
		return o.Name
	}

	host, _ := os.Hostname() // empty on error
	host, _, _ = strings.Cut(host, ".")
	name := strings.Map(func(r rune) rune {
		if record.CheckName(string(r)) != nil {
			return '-'
		}
		return r
	}, host)
	return cmp.Or(name[:min(len(name), 64)], "dev")
}
