package cli

import (
	"strings"
	"testing"
	"time"

	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	"postrider/internal/mqtt"
)

func TestBrokerFlagsReachTheClient(t *testing.T) {
	ran, err := run(t, strings.Fields(`relay --broker tls://127.0.0.1 --broker-alpn x-mqtt --broker-timeout 1h --broker-keepalive 4m
		--broker-max-inflight 1 --broker-max-inflight-bytes 2 --broker-max-rate 3`)...)
	if err != nil {
		t.Fatal(err)
	}
	want := mqtt.Options{Broker: "tls://127.0.0.1", ALPN: "x-mqtt", ConnectTimeout: time.Hour, PingTimeout: time.Hour, WriteTimeout: time.Hour,
		KeepAlive: 4 * time.Minute, Limits: mqtt.Limits{InFlight: 1, InFlightBytes: 2, Rate: 3}}
	if got, err := cmdkit.BrokerOptions(ran[0].options.(config.Settings).Broker); got != want || err != nil {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}
