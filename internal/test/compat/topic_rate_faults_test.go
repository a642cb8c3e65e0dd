//go:build faults

package compat

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"postrider/internal/test/benchtest"
	"postrider/internal/test/mqtttest"
)

// seriesAgent answers an input with 100 messages on one topic.
const seriesAgent = `import json, sys
for line in sys.stdin:
    messages = [{"topic": "readings", "data": i} for i in range(100)]
    print(json.dumps({"id": json.loads(line)["id"], "messages": messages}), flush=True)
`

// BenchmarkReportTopic compares the rate at which a backlog of messages on one topic leaves for Mosquitto with that of 0.3.0.
func BenchmarkReportTopic(b *testing.B) {
	for name, roundTrip := range map[string]time.Duration{"loopback": 0, "300ms": 300 * time.Millisecond} {
		b.Run(name, func(b *testing.B) {
			benchtest.Compare(b, 5, "messages/s",
				func() float64 { return topicRate(b, current(b, b.TempDir()), roundTrip) },
				func() float64 { return topicRate(b, v030.in(b, b.TempDir()), roundTrip) })
		})
	}
}

func topicRate(b *testing.B, bin binary, roundTrip time.Duration) float64 {
	const steps, messages = 200, 200 * 100

	bin.write("series.py", seriesAgent)
	node := bin.start("serve --node n --no-relay", "--agent", "series=exec:python3 series.py")
	node.awaitHealthy()
	for range steps {
		bin.run("send series r")
	}
	bin.awaitSQL(fmt.Sprintf("SELECT count(*) = %d FROM outbox WHERE kind = 3", messages))
	node.stop()

	link := mqtttest.NewProxy(b, strings.TrimPrefix(benchtest.Mosquitto(b, "set_tcp_nodelay true"), "tcp://"))
	link.Delay(roundTrip / 2)
	sent := make(chan time.Time, 2*messages)
	link.OnPublish(func(p mqtttest.Packet) mqtttest.Action {
		if p.Topic() == "readings" {
			sent <- time.Now()
		}
		return mqtttest.Pass
	})

	relay := bin.start("relay --broker " + link.URL())
	defer relay.stop()
	relay.await("all messages have left", func() bool { return len(sent) >= messages })

	first := <-sent
	for range messages - 2 {
		<-sent
	}
	return (messages - 1) / (<-sent).Sub(first).Seconds()
}
