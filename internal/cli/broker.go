package cli

import (
	"cmp"
	"context"
	"log/slog"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/mqtt"
	"postrider/internal/mqtt/presence"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/node"
)

const brokerHelp = `The broker password, key and certificate files are read for every connection, so updated credentials are used without a
restart. Messages that the broker has queued for one --broker-client-id are not delivered to another.`

// epochLookup validates the broker settings and returns a function that reads the highest epoch that the broker knows for a
// node. If it knows none, the function logs a warning and returns 0.
func epochLookup(broker node.Broker, topics record.Topics) (func(ctx context.Context, node string, log *slog.Logger) (int64, error), error) {
	o, err := cmdkit.BrokerOptions(broker)
	if err != nil {
		return nil, err
	}

	return func(ctx context.Context, node string, log *slog.Logger) (epoch int64, err error) {
		o, second := o, o
		o.ClientID = cmdkit.LookupClientID(o.ClientID, node)
		if second.ClientID = o.ClientID + "-in"; o.HasLogin() {
			o.KeepSession, _ = mqtt.SharesClientID(ctx, o, second, true) // Read reports a broker that cannot be reached
		}

		r, err := presence.Read(ctx, presence.Query{
			Broker:       o,
			Topics:       topics,
			Self:         presence.Self{Birth: control.Birth{Node: node}},
			RetainedOnly: true,
		})
		if err = cmp.Or(err, r.Invalid); err != nil {
			return 0, err
		}

		for _, s := range r.States {
			epoch = max(epoch, s.Epoch)
		}
		if epoch == 0 {
			log.Warn("the broker has no retained state of this node, or retains no messages at all; the new epoch relies on the system clock", "node", node)
		}
		return epoch, nil
	}, nil
}
