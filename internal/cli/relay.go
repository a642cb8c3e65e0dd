package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/record"
	"postrider/internal/wiring"
	"postrider/node"
)

func (a *app) relayCommand() *cobra.Command {
	var r node.RelayOptions
	c := &cobra.Command{
		Use:   "relay",
		Short: "Ship a node's records and receive its MQTT inputs in a separate process",
		Long: `Ship a node's records to a broker and receive the node's MQTT inputs. Run it alongside serve --no-relay, or while the
node is stopped. If several relays use the same database, one is active and the others wait until it exits.

` + brokerHelp,
		Example: "  postrider relay --broker tcp://broker:1883 --db /var/lib/postrider/line-1.db",
		Args:    a.rejectFlags(a.noArgs, "tenant"),
	}
	brokerFlags(c.Flags(), &r.Broker, " (required)")
	inboundFlags(c.Flags(), &r.Broker.Inbound)
	deviceBrokerFlags(c.Flags(), &r.DeviceBroker)
	onPoisonFlag(c.Flags())
	batchFlag(c.Flags(), &r.Batch)
	ingressFlags(c.Flags(), &r.Messaging)
	var apps []string
	c.Flags().StringArrayVar(&apps, "app", nil,
		"receive the subscriptions that the program `COMMAND` declares when the relay starts; may be repeated")
	setFlagGroup(c.Flags(), groupMessaging, "app")
	receiptTimeoutFlag(c.Flags(), &r.Messaging.ReceiptTimeout)
	topicRootFlag(c.Flags(), &r.TopicRoot)
	legacyTopicsFlag(c.Flags(), &r.NoLegacyTopics)
	listenFlag(c.Flags(), &r.Listen, defaultListeners["relay"])
	publicURLFlag(c.Flags(), &r.PublicURL)
	tlsFlags(c.Flags(), &r.TLS)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := record.CheckRoot(r.TopicRoot); err != nil {
			return cmdkit.Usagef("--topic-root: %w", err)
		}
		if err := checkListen(c.Flags(), &r.Listen, r.TLS); err != nil {
			return err
		}
		if r.Messaging.ReceiptTimeout < time.Minute {
			return config.BelowMinimum(c.Flag("receipt-timeout"), int64(time.Minute))
		}
		if err := checkBatch(c.Flags(), r.Batch); err != nil {
			return err
		}
		if err := checkBrokerFlags(r.Broker); err != nil {
			return err
		}
		if err := checkDeviceBrokerFlags(r.DeviceBroker); err != nil {
			return err
		}
		if err := parseMessaging(c.Flags(), &r.Messaging); err != nil {
			return err
		}
		r.Logger = a.Log
		return runService(c, a, func(ctx context.Context, r node.RelayOptions) error { return a.runRelay(ctx, r, apps) }, r)
	}
	return c
}

func (a *app) runRelay(ctx context.Context, o node.RelayOptions, apps []string) error {
	rules, err := a.appRules(ctx, apps)
	if err != nil {
		return err
	}

	o.NotifySystemd, o.Messaging.Subscriptions = true, withRules(o.Messaging.Subscriptions, rules)
	return node.RunRelay(wiring.WithApps(ctx, wiring.Apps{Rules: rules}), a.db, o)
}
