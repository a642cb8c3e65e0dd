package mqtt

import (
	"bytes"
	"testing"
	"time"

	"github.com/eclipse/paho.mqtt.golang/packets"
)

func TestTheConnectPacketCarriesOurKeepAlive(t *testing.T) {
	t.Parallel()
	for interval, want := range map[time.Duration]uint16{1: 1, time.Second: 1, 1500 * time.Millisecond: 2, 5 * time.Second: 5, 1000 * time.Hour: 65535} {
		for _, id := range []string{"c", string(bytes.Repeat([]byte("c"), 300))} { // remaining lengths of one and two bytes
			p := packets.NewControlPacket(packets.Connect).(*packets.ConnectPacket)
			p.ProtocolName, p.ProtocolVersion, p.ClientIdentifier, p.CleanSession = "MQTT", 4, id, true
			var b bytes.Buffer
			if err := p.Write(&b); err != nil {
				t.Fatal(err)
			}
			setKeepAlive(b.Bytes(), interval)
			got, err := packets.ReadPacket(&b)
			if err != nil {
				t.Fatal(err)
			}
			if q := got.(*packets.ConnectPacket); q.Keepalive != want || q.ClientIdentifier != id || !q.CleanSession || q.Validate() != packets.Accepted {
				t.Errorf("%s: %v", interval, q)
			}
		}
	}
}
