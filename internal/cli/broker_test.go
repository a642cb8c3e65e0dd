package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/mqtt"
	"postrider/node"
)

func TestBrokerFlagsReachTheClient(t *testing.T) {
	t.Parallel()
	var b node.Broker
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	brokerFlags(flags, &b, "")
	if err := flags.Parse(strings.Fields(`--broker tls://127.0.0.1 --broker-alpn x-mqtt --broker-timeout 1h --broker-keepalive 4m
		--broker-max-inflight 1 --broker-max-inflight-bytes 2 --broker-max-rate 3`)); err != nil {
		t.Fatal(err)
	}
	want := mqtt.Options{Broker: "tls://127.0.0.1", ALPN: "x-mqtt", ConnectTimeout: time.Hour, PingTimeout: time.Hour, WriteTimeout: time.Hour,
		KeepAlive: 4 * time.Minute, Limits: mqtt.Limits{InFlight: 1, InFlightBytes: 2, Rate: 3}}
	if got, err := cmdkit.BrokerOptions(b); got != want || err != nil {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}
