package node

import (
	"cmp"
	"errors"
	"log/slog"
	"strings"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
)

// Broker specifies how to connect to an MQTT broker. The files are read for every connection, so updated credentials
// are used without a restart.
type Broker struct {
	// URL starts with tcp://, mqtt://, tls://, ssl://, mqtts://, ws:// or wss://, or is host:port. For a cluster, it is
	// a comma-separated list of up to 16 addresses. Connections use one of them, and fail over to the others.
	URL string

	// ClientID defaults to an ID that is stored in the database. A node also connects as ID-in and ID-look.
	ClientID     string
	User         string
	PasswordFile string // one line with the password or token; mode 0600 or 0640
	CAFile       string // CA certificate in PEM format; default the system's
	CertFile     string // client certificate in PEM format
	KeyFile      string // private key for CertFile; mode 0600 or 0640
	ALPN         string // TLS application protocol, such as "x-amzn-mqtt-ca" for AWS IoT Core on port 443; default none

	// Inbound replaces the credentials of the connection that receives a node's inputs. A broker that derives the
	// client ID from the credentials needs it.
	Inbound Credentials

	// Timeout is how long the broker may take to answer. The default is 10 s for each step of connecting, and then 2 to
	// 3 s. On a link with a long round trip, either value is extended.
	Timeout time.Duration

	// KeepAlive is the interval between pings on an idle connection, from 1 s to 65535 s. The default is 30 s. The
	// broker reports a node as offline after 1.5 times this long without a packet. It does not delay the detection of a
	// dead connection while messages are in flight.
	KeepAlive time.Duration

	// These limits apply to each connection, and to every message that is published on it.
	MaxInFlight int // unacknowledged messages; by default, a node has up to 1024 records in flight
	// MaxInFlightBytes limits the total size of the unacknowledged messages. A larger message is sent alone. The
	// default is 8 MiB of records.
	MaxInFlightBytes int
	MaxRate          int // messages per second; default no limit
}

// Credentials are a login, a client certificate, or both. The fields mean the same as in Broker.
type Credentials struct {
	User         string
	PasswordFile string
	CertFile     string
	KeyFile      string
}

// ForInbound returns the settings of the connection that receives inputs. A login or a certificate that Inbound lacks
// stays the same.
func (b Broker) ForInbound() Broker {
	if b.Inbound.User != "" {
		b.User, b.PasswordFile = b.Inbound.User, b.Inbound.PasswordFile
	}
	if b.Inbound.CertFile != "" {
		b.CertFile, b.KeyFile = b.Inbound.CertFile, b.Inbound.KeyFile
	}
	return b
}

func (b Broker) clientOptions() mqtt.Options {
	return mqtt.Options{
		Broker:         b.URL,
		ClientID:       b.ClientID,
		Username:       b.User,
		PasswordFile:   b.PasswordFile,
		CAFile:         b.CAFile,
		CertFile:       b.CertFile,
		KeyFile:        b.KeyFile,
		ALPN:           b.ALPN,
		ConnectTimeout: b.Timeout,
		PingTimeout:    b.Timeout,
		WriteTimeout:   b.Timeout,
		KeepAlive:      b.KeepAlive,
		Limits:         mqtt.Limits{InFlight: b.MaxInFlight, InFlightBytes: b.MaxInFlightBytes, Rate: b.MaxRate},
	}
}

// failoverOptions is clientOptions for a process that reconnects, and so must remember which address works.
func (b Broker) failoverOptions(log *slog.Logger) mqtt.Options {
	o := b.clientOptions()
	o.Failover = mqtt.NewFailover(b.URL, log)
	return o
}

// validate rejects settings with which no connection could succeed. It does not connect.
func (b Broker) validate() error {
	if (b.CertFile == "") != (b.KeyFile == "") {
		return optionError("Broker", errors.New("CertFile and KeyFile must be set together"))
	}
	if (b.Inbound.CertFile == "") != (b.Inbound.KeyFile == "") {
		return optionError("Broker.Inbound", errors.New("CertFile and KeyFile must be set together"))
	}
	if b.Inbound.PasswordFile != "" && b.Inbound.User == "" {
		return optionError("Broker.Inbound", errors.New("PasswordFile needs a User"))
	}

	return cmp.Or(
		optionError("Broker.Inbound.User", record.CheckText(b.Inbound.User)),
		optionError("Broker.User", record.CheckText(b.User)),
		optionError("Broker.ClientID", record.CheckText(b.ClientID)),
		atLeast("Broker.Timeout", b.Timeout, 0),
		optionError("Broker.KeepAlive", mqtt.CheckKeepAlive(b.KeepAlive)),
		atLeast("Broker.MaxInFlight", b.MaxInFlight, 0),
		atLeast("Broker.MaxInFlightBytes", b.MaxInFlightBytes, 0),
		atLeast("Broker.MaxRate", b.MaxRate, 0),
		optionError("Broker", b.clientOptions().Check()),
		optionError("Broker.Inbound", b.ForInbound().clientOptions().Check()),
	)
}

// redactedURL is the URL for logs, without the secrets of any address.
func (b Broker) redactedURL() string {
	if b.URL == BrokerOff {
		return BrokerOff
	}

	addresses, err := mqtt.ParseBrokers(b.URL)
	if err != nil {
		return "?"
	}

	shown := make([]string, len(addresses))
	for i, u := range addresses {
		shown[i] = mqtt.Redacted(u)
	}
	return strings.Join(shown, ",")
}
