package mqtt

import (
	"bytes"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/eclipse/paho.mqtt.golang/packets"
)

func TestTheConnectPacketCarriesOurKeepAlive(t *testing.T) {
	t.Parallel()
	for interval, want := range map[time.Duration]uint16{1: 1, time.Second: 1, 1500 * time.Millisecond: 2, 5 * time.Second: 5, 1000 * time.Hour: 65535} {
		for _, id := range []string{"c", string(make([]byte, 300))} { // remaining lengths of one and two bytes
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

func TestPacketsAreFoundHoweverTheStreamIsSplit(t *testing.T) {
	t.Parallel()
	puback := []byte{packetPuback << 4, 2, 0, 7}
	var stream []byte
	stream = append(stream, packetConnack<<4, 2, 0, 5)
	want, random := 0, rand.New(rand.NewPCG(1, 1))
	for range 200 {
		switch random.IntN(4) {
		case 0:
			stream, want = append(stream, puback...), want+1
		case 1:
			stream = append(stream, 0xd0, 0) // PINGRESP, an empty packet
		case 2: // a PUBLISH whose body looks like PUBACKs
			stream = append(append(stream, packetPublish<<4, 8), append(puback, puback...)...)
		case 3: // a PUBLISH with a two-byte remaining length
			stream = append(append(stream, packetPublish<<4, 0x80, 0x02), bytes.Repeat(puback, 64)...)
		}
	}
	for range 200 {
		var f packetScanner
		var connack atomic.Int32
		got := 0
		for rest := stream; len(rest) > 0; {
			n := min(1+random.IntN(9), len(rest))
			got += f.scan(rest[:n], &connack)
			rest = rest[n:]
		}
		if got != want || connack.Load() != 6 {
			t.Fatalf("%d PUBACKs, want %d; CONNACK %d, want 5", got, want, connack.Load()-1)
		}
	}
}

func FuzzFrames(f *testing.F) {
	f.Add([]byte{0x20, 2, 0, 0, 0x40, 2, 0, 1}, 3)
	f.Add([]byte{0x30, 0xff, 0xff, 0xff, 0xff, 0xff}, 1)
	f.Fuzz(func(t *testing.T, stream []byte, cut int) {
		var whole, parts packetScanner
		var connack atomic.Int32
		cut = max(0, min(cut, len(stream)))
		a := whole.scan(stream, &connack)
		if b := parts.scan(stream[:cut], &connack) + parts.scan(stream[cut:], &connack); a != b || whole != parts {
			t.Fatalf("split at %d: %d PUBACKs in one scan, %d in two; want the same count and scanner state", cut, a, b)
		}
	})
}
