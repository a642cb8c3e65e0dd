package cli

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/pflag"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/node"
)

const brokerHelp = `Files with a password, token, key or certificate for the broker are read for every connection: a new one is taken without a
restart. What waits at the broker for one --broker-client-id does not come to another.`

func brokerFlags(f *pflag.FlagSet, b *node.Broker, more string) {
	f.StringVar(&b.URL, "broker", "", "`URL` of the broker: tcp://, mqtt://, tls://, ws://, wss:// or host:port"+more)
	f.StringVar(&b.User, "broker-user", "", "`NAME` that the broker knows this process by")
	f.StringVar(&b.PasswordFile, "broker-password-file", "", "`FILE` with the password or token that goes with it, one line; mode 0600 or 0640")
	f.StringVar(&b.CAFile, "broker-ca", "", "`FILE` with the certificate, in PEM form, of who vouches for the broker (default whom the system trusts)")
	f.StringVar(&b.CertFile, "broker-cert", "", "`FILE` with this process's own certificate, for a broker that asks for one")
	f.StringVar(&b.KeyFile, "broker-key", "", "`FILE` with the key of that certificate; mode 0600 or 0640")
	f.StringVar(&b.ClientID, "broker-client-id", "", "client `ID` at the broker, unique there (default one of the database's own); a node also connects as ID-in and ID-look")
}

func checkBrokerFlags(b node.Broker) error {
	if b.URL == "" {
		return usagef("--broker URL is missing")
	}
	if (b.CertFile == "") != (b.KeyFile == "") {
		return usagef("--broker-cert and --broker-key go together")
	}
	if err := record.CheckText(b.User); err != nil {
		return usagef("--broker-user: %w", err)
	}
	if err := record.CheckText(b.ClientID); err != nil {
		return usagef("--broker-client-id: %w", err)
	}
	return nil
}

// brokerOptions refuses, before a database is made, what no session could ever be had with.
func brokerOptions(b node.Broker) (mqtt.Options, error) {
	o := mqtt.Options{Broker: b.URL, ClientID: b.ClientID, Username: b.User, PasswordFile: b.PasswordFile,
		CAFile: b.CAFile, CertFile: b.CertFile, KeyFile: b.KeyFile}
	err := o.Check()
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		err = &usageError{Err: err}
	}
	return o, err
}

// epochLookup validates the broker settings and returns a function that reads a node's epoch from the broker, or 0 if it has
// none. The lookup connects, publishes and receives, so it also tests the broker.
func epochLookup(broker node.Broker, topics record.Topics) (func(ctx context.Context, node string) (int64, error), error) {
	o, err := brokerOptions(broker)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, node string) (int64, error) {
		o := o
		if o.ClientID == "" {
			o.ClientID = fmt.Sprintf("postrider-ask-%s-%d", node, os.Getpid())
		} else {
			o.ClientID += "-look" // the node's own would cut off a copy of it that ships
		}
		payload, err := mqtt.Retained(ctx, o, topics.NodeState(node))
		if err != nil || len(payload) == 0 {
			return 0, err
		}
		last, err := record.ParseBirth(payload)
		return last.Epoch, err
	}, nil
}
