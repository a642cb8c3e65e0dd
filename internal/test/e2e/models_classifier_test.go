//go:build faults && models

package e2e

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/internal/test/llmtest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// The example's workflow acts on what a trained model has classified. The assertions hold whatever the model says, and its
// success is only reported.
func TestTrainedModelClassifiesAlarms(t *testing.T) {
	model := startTrainedModel(t)
	forEachAlarmSet(t, func(t *testing.T, alarms []alarm) {
		tap := startModelTap(t, model.addr, func() string { return "all" })
		t.Logf("%s (%s) in %s: %s", model.name, quantization, model.server, classifyAlarms(t, tap.url, alarms))

		tap.mu.Lock()
		defer tap.mu.Unlock()
		if tap.requests["all"] == 0 {
			t.Error("the model has answered no request")
		}
	})
}

// The same workflow, with a search for the manual's codes and nouns in place of the model, shows how much the model adds.
func TestTrainedModelBaselines(t *testing.T) {
	faults := map[string]string{
		"e12": "dirty filter", "filter": "dirty filter",
		"e17": "hot bearing", "bearing": "hot bearing",
		"e31": "no water", "dry": "no water",
	}
	keyword := regexp.MustCompile(`\b(` + strings.Join(slices.Collect(maps.Keys(faults)), "|") + `)\b`)

	forEachAlarmSet(t, func(t *testing.T, alarms []alarm) {
		server := llmtest.Start(t, func(r llmtest.Request) llmtest.Reply {
			fault := faults[keyword.FindString(strings.ToLower(r.Last().Content))]
			return llmtest.Text(fmt.Sprintf(`{"fault": %q}`, cmp.Or(fault, "other")))
		})
		t.Logf("keywords: %s", classifyAlarms(t, server.URL, alarms))
		t.Logf("the commonest answer: %s", commonestAnswer(alarms))
	})
}

// classifyAlarms sends the alarms through the example's workflow, approves every stop, and scores what the pumps receive.
func classifyAlarms(t *testing.T, modelURL string, alarms []alarm) (total score) {
	a := &alarmTest{T: t, dir: t.TempDir()}
	a.writeAgent("classify.md", "model: test\nbase_url: "+modelURL+"\n")

	broker := mqtttest.StartBroker(t).URL()
	host, port, _ := net.SplitHostPort(strings.TrimPrefix(broker, "tcp://"))
	line := spawn(t, "stdbuf", "-oL", "mosquitto_sub", "-d", "-v", "-h", host, "-p", port, "-q", "1", "-t", "line3/+")
	testkit.Eventually(t, "the pumps subscribe", func() bool { return line.stdout.Count("Subscribed") > 0 })

	a.node = newFleet(t, &contractBroker{url: broker}).member([]string{"serve", "--node", "line3",
		"--app", "PUMP_PORT=" + port + " exec python3 ../../../examples/alarm/pumps.py",
		"--agent", "classifier=llm:" + filepath.Join(a.dir, "classify.md"), "--unattended", "classifier"})
	a.startNode()
	a.store = testkit.OpenStore(t, a.node.db, "line3", sqlite.Options{ReadOnly: true})

	for _, alarm := range alarms {
		start, seen := time.Now(), len(line.stdout.String())
		received := func() string { return line.stdout.String()[seen:] }
		a.node.publish("alarms/"+alarm.sender(), alarm.payload)
		outcome, approvals := a.approveUntilReported(received)

		var stopped []string
		for _, command := range stopCommand.FindAllStringSubmatch(received(), -1) {
			stopped = append(stopped, command[1])
		}
		if approvals > 1 || !slices.Equal(stopped, slices.Repeat([]string{alarm.sender()}, approvals)) {
			t.Errorf("an alarm of %s stopped %q after %d approvals", alarm.sender(), stopped, approvals)
		}

		total.add(alarm, stopped)
		t.Logf("%s: stopped %q, want %q, in %.0f s: %s", alarm.run, stopped, alarm.stop, time.Since(start).Seconds(), outcome)
	}
	return total
}

// These match the output of mosquitto_sub.
var (
	stopCommand    = regexp.MustCompile(`(?m)^line3/stop (.*)\n`)
	operatorReport = regexp.MustCompile(`(?m)^line3/operator .*?"outcome": ?"(.*?)",.*\n`)
)

// approveUntilReported approves calls until the operator has received an alarm's last report.
func (a *alarmTest) approveUntilReported(received func() string) (outcome string, approvals int) {
	a.await("the alarm is reported", func() bool {
		for _, call := range a.calls("") {
			if call.Status == query.CallAwaitingApproval {
				a.node.run("calls", "approve", call.ID)
				approvals++
			}
		}

		for _, report := range operatorReport.FindAllStringSubmatch(received(), -1) {
			outcome = report[1]
		}
		return outcome != "" && !strings.HasSuffix(outcome, "approve the stop")
	})
	return outcome, approvals
}
