package cli

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/spf13/pflag"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/mqtt"
	"postrider/internal/mqtt/presence"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/node"
)

const brokerHelp = `The broker password, key and certificate files are read for every connection, so updated credentials are used without a
restart. Messages that the broker has queued for one --broker-client-id are not delivered to another.`

// brokerFlags defines the flags for connecting to a broker. It appends more to the help text of --broker.
func brokerFlags(f *pflag.FlagSet, b *node.Broker, more string) {
	f.Var((*brokerList)(&b.URL), "broker",
		"broker `URL`: tcp://, mqtt://, tls://, ssl://, mqtts://, ws://, wss:// or host:port; for a cluster, list up to 16 with commas or repeat the flag"+more)
	f.StringVar(&b.User, "broker-user", "", "user `NAME` for the broker")
	f.StringVar(&b.PasswordFile, "broker-password-file", "", "`FILE` with the broker password or token on one line; mode 0600 or 0640")
	f.StringVar(&b.CAFile, "broker-ca", "", "CA certificate `FILE` for the broker, in PEM format (default: system roots)")
	f.StringVar(&b.CertFile, "broker-cert", "", "client certificate `FILE` for mutual TLS, in PEM format")
	f.StringVar(&b.KeyFile, "broker-key", "", "private key `FILE` for --broker-cert; mode 0600 or 0640")
	f.StringVar(&b.ClientID, "broker-client-id", "",
		"MQTT client `ID`, unique on the broker; a node also connects as ID-in and ID-look (default: an ID stored in the database)")
	f.StringVar(&b.ALPN, "broker-alpn", "", "TLS application protocol `NAME`, such as x-amzn-mqtt-ca for AWS IoT Core on port 443")
	f.DurationVar(&b.Timeout, "broker-timeout", 0,
		"wait `DURATION` for each answer from the broker, or longer on a slow link (default: 10s while connecting, then 2s to 3s)")
	f.DurationVar(&b.KeepAlive, "broker-keepalive", 0,
		"ping an idle connection every `DURATION`; a longer one saves traffic, but a dead idle connection goes unnoticed for as long (default: 30s)")
	keepAlive := f.Lookup("broker-keepalive")
	keepAlive.Value = keepAliveValue{keepAlive.Value}
	f.IntVar(&b.MaxInFlight, "broker-max-inflight", 0, "keep at most `N` unacknowledged messages on a connection (default: 1024 records)")
	f.IntVar(&b.MaxInFlightBytes, "broker-max-inflight-bytes", 0,
		"keep at most `BYTES` unacknowledged on a connection; a larger message is sent alone (default: 8 MiB of records)")
	f.IntVar(&b.MaxRate, "broker-max-rate", 0, "publish at most `N` messages per second on a connection (default: no limit)")
	setFlagGroup(f, groupBroker, "broker", "broker-user", "broker-password-file", "broker-ca", "broker-cert", "broker-key", "broker-client-id",
		"broker-alpn", "broker-timeout", "broker-keepalive", "broker-max-inflight", "broker-max-inflight-bytes", "broker-max-rate")
}

// brokerList is the value of --broker, to which each use of the flag adds addresses. It is a pflag.SliceValue, so its
// environment variable may have one value on each line.
type brokerList string

func (l *brokerList) Type() string          { return "string" }
func (l *brokerList) String() string        { return string(*l) }
func (l *brokerList) GetSlice() []string    { return mqtt.SplitBrokers(string(*l)) }
func (l *brokerList) Append(s string) error { return l.Set(s) }

// Set does not validate, because pflag's error would repeat the value with its password.
func (l *brokerList) Set(s string) error {
	*l = brokerList(mqtt.JoinBrokers(string(*l), s))
	return nil
}

func (l *brokerList) Replace(values []string) error {
	*l = ""
	for _, s := range values {
		_ = l.Set(s)
	}
	return nil
}

// keepAliveValue refuses 0, which means "off" in MQTT but would select the default.
type keepAliveValue struct{ pflag.Value }

func (v keepAliveValue) Set(s string) error {
	if d, err := time.ParseDuration(s); err == nil && d == 0 {
		return errors.New("pings cannot be turned off; use a long interval, such as 20m")
	}
	return v.Value.Set(s)
}

// inboundFlags defines the flags for separate credentials of the connection that receives inputs.
func inboundFlags(f *pflag.FlagSet, c *node.Credentials) {
	f.StringVar(&c.User, "broker-in-user", "",
		"separate user `NAME` for receiving inputs, if the broker allows one connection per user (default: --broker-user)")
	f.StringVar(&c.PasswordFile, "broker-in-password-file", "", "`FILE` with the password or token for --broker-in-user")
	f.StringVar(&c.CertFile, "broker-in-cert", "", "separate client certificate `FILE` for receiving inputs (default: --broker-cert)")
	f.StringVar(&c.KeyFile, "broker-in-key", "", "private key `FILE` for --broker-in-cert")
	setFlagGroup(f, groupBroker, "broker-in-user", "broker-in-password-file", "broker-in-cert", "broker-in-key")
}

// deviceBrokerFlags defines --device-broker, and a counterpart of each other flag of a node's broker.
func deviceBrokerFlags(f *pflag.FlagSet, b *node.Broker) {
	var all pflag.FlagSet
	brokerFlags(&all, b, "")
	inboundFlags(&all, &b.Inbound)

	all.VisitAll(func(flag *pflag.Flag) {
		value, _ := pflag.UnquoteUsage(flag)
		switch flag.Name {
		case "broker":
			flag.Usage = "`URL` of a second broker for --subscribe and the agents' messages, " +
				"which then work while the first is down; it inherits no credentials or other settings"
		case "broker-client-id":
			flag.Usage = "MQTT client `ID` at the device broker; the node also connects as ID-in " +
				"(default: the other broker's, with the suffix -device)"
		default:
			flag.Usage = "`" + value + "` as for --" + flag.Name
		}

		flag.Name = "device-" + flag.Name
		f.AddFlag(flag)
		setFlagGroup(f, groupDeviceBroker, flag.Name)
	})
}

// checkDeviceBrokerFlags accepts the absence of all these flags.
func checkDeviceBrokerFlags(b node.Broker) error {
	switch {
	case b == node.Broker{}:
		return nil
	case b.URL == "":
		return cmdkit.Usagef("the --device-broker-* flags need --device-broker URL")
	}

	if err := checkBrokerFlags(b); err != nil {
		return cmdkit.Usagef("%s", cmdkit.ForDeviceBroker(err.Error()))
	}
	return nil
}

func checkBrokerFlags(b node.Broker) error {
	if b.URL == "" {
		return cmdkit.Usagef("--broker URL is required")
	}
	if (b.CertFile == "") != (b.KeyFile == "") {
		return cmdkit.Usagef("--broker-cert and --broker-key must be used together")
	}
	if (b.Inbound.CertFile == "") != (b.Inbound.KeyFile == "") {
		return cmdkit.Usagef("--broker-in-cert and --broker-in-key must be used together")
	}
	if b.Inbound.PasswordFile != "" && b.Inbound.User == "" {
		return cmdkit.Usagef("--broker-in-password-file needs --broker-in-user")
	}
	if err := record.CheckText(b.Inbound.User); err != nil {
		return cmdkit.Usagef("--broker-in-user: %w", err)
	}
	if err := record.CheckText(b.User); err != nil {
		return cmdkit.Usagef("--broker-user: %w", err)
	}
	if err := record.CheckText(b.ClientID); err != nil {
		return cmdkit.Usagef("--broker-client-id: %w", err)
	}
	if err := mqtt.CheckKeepAlive(b.KeepAlive); err != nil {
		return cmdkit.Usagef("--broker-keepalive: %w", err)
	}
	for _, limit := range []struct {
		flag     string
		negative bool
	}{{"timeout", b.Timeout < 0}, {"max-inflight", b.MaxInFlight < 0}, {"max-inflight-bytes", b.MaxInFlightBytes < 0}, {"max-rate", b.MaxRate < 0}} {
		if limit.negative {
			return cmdkit.Usagef("--broker-%s: must not be negative", limit.flag)
		}
	}
	return nil
}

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
