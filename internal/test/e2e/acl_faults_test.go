//go:build faults

package e2e

import (
	"bytes"
	"database/sql"
	"encoding/json"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/record"
	"postrider/internal/record/control"
	"postrider/internal/test/testkit"
)

const shippedACL = "../../../examples/mosquitto/acl"

// With an unlimited queue, some builds of Mosquitto also disconnect a client after a denied publish.
var queueLimits = map[string]string{"limited queue": "max_queued_messages 1000", "unlimited queue": "max_queued_messages 0"}

// aclFleet starts Mosquitto with an ACL file, or none if acl is empty. The broker accepts any user name without a password.
func aclFleet(t *testing.T, acl string, lines ...string) *fleet {
	t.Helper()
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	lines = append(lines, "user "+me.Username) // as root, Mosquitto would switch to a user who cannot read the file
	if acl != "" {
		if acl, err = filepath.Abs(acl); err != nil {
			t.Fatal(err)
		}
		lines = append(lines, "acl_file "+acl)
	}
	broker, url := mosquitto(t, lines...)
	f := newFleet(t, &contractBroker{process: broker, url: url, args: longTimeout})
	f.name = record.DefaultRoot
	return f
}

// aclWithout returns a copy of an ACL file without the lines that match a pattern.
func aclWithout(t *testing.T, acl, pattern string) string {
	t.Helper()
	text, err := os.ReadFile(acl)
	path := filepath.Join(t.TempDir(), "acl")
	if err == nil {
		err = os.WriteFile(path, regexp.MustCompile(`(?m)^.*(`+pattern+`).*$`).ReplaceAll(text, nil), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// aclMembers returns node a, which routes the agents durable and fast to node c, and c and a fold. None is started.
func (f *fleet) aclMembers(args ...string) (a, c, fold *member) {
	a = f.node("a", append(args, "--broker-user=a", "--route=durable=c", "--route=fast=c,best-effort")...)
	c = f.node("c", append(args, "--broker-user=c", "--agent=durable=go:counter", "--agent=fast=go:counter")...)
	return a, c, f.member(append([]string{"fold", "--broker-user=fold"}, args...))
}

func (m *member) sqlCount(query string) (n int) {
	m.t.Helper()
	db, err := sql.Open("sqlite", "file:"+m.db+"?mode=ro&_pragma=busy_timeout(60000)")
	if err == nil {
		defer db.Close()
		err = db.QueryRow(query).Scan(&n)
	}
	if err != nil {
		m.t.Fatal(err)
	}
	return n
}

func (m *member) awaitSQLCount(want int, query string) {
	m.t.Helper()
	m.await(query, func() error {
		if n := m.sqlCount(query); n != want {
			return fmt.Errorf("got %d, want %d", n, want)
		}
		return nil
	})
}

// doctor returns the state and the detail of each check, and whether doctor succeeded.
func (m *member) doctor(args ...string) (checks map[string]string, passed bool) {
	m.t.Helper()
	out, err := m.try(slices.Concat([]string{"doctor", "-o=json"}, m.broker.flags(), args)...)
	var list []struct{ Check, State, What string }
	if json.Unmarshal([]byte(out), &list) != nil {
		m.t.Fatalf("doctor: %v: %s", err, out)
	}
	checks = map[string]string{}
	for _, c := range list {
		checks[c.Check] = c.State + ": " + c.What
	}
	return checks, err == nil
}

// publishAs sends one message on its own connection. The broker may deny it.
func (f *fleet) publishAs(user, topic string, payload []byte) {
	f.t.Helper()
	o := clientOptions(f.broker.url, "test-"+user)
	o.Username = user
	c, err := mqtt.Dial(f.t.Context(), o)
	if err != nil {
		f.t.Fatal(err)
	}
	defer c.Close()
	testkit.Receive(f.t, "the PUBACK", c.Publish(topic, false, payload).Done())
}

func TestFleetWorksUnderTheShippedACL(t *testing.T) {
	t.Parallel()
	for queue, limit := range queueLimits {
		t.Run(queue, func(t *testing.T) {
			t.Parallel()
			f := aclFleet(t, shippedACL, limit)
			sender, receiver, fold := f.aclMembers()
			receiver.start()
			sender.start().post(3, "early")
			sender.run("send", "fast", "f")
			sender.run("send", "durable", "d")
			receiver.awaitSteps("f", 1)
			receiver.awaitSteps("d", 1)
			sender.awaitReceipts()

			fold.start().awaitHistory(sender, 4) // a late fold learns of these events only from heads
			sender.post(2, "live")
			fold.awaitHistory(sender, 7)

			checks, passed := receiver.doctor("--broker-user=c")
			if !passed || !strings.HasPrefix(checks["topics"], "ok") || !strings.HasPrefix(checks["sync"], "skip") {
				t.Errorf("doctor passed: %t, checks: %q", passed, checks)
			}
			sender.run("send", "durable", "d") // arrives after the probes
			receiver.awaitSteps("d", 2)
			if n := receiver.sqlCount(`SELECT count(*) FROM inbox`); n != 3 {
				t.Errorf("the receiver has %d inputs, want 3", n)
			}
		})
	}
}

// Mosquitto's dynamic security plugin can allow a filter by its text, as the policies of other brokers do.
func TestFleetWorksIfOnlyTheSyncWildcardIsAllowed(t *testing.T) {
	t.Parallel()
	plugins, _ := filepath.Glob("/usr/lib/*/mosquitto_dynamic_security.so")
	if len(plugins) == 0 {
		t.Fatal("this test needs Mosquitto's dynamic security plugin")
	}
	config := filepath.Join(t.TempDir(), "security.json")
	err := os.WriteFile(config, []byte(`{
		"defaultACLAccess": {"publishClientSend": true, "publishClientReceive": true, "subscribe": true, "unsubscribe": true},
		"anonymousGroup": "all",
		"clients": [],
		"groups": [{"groupname": "all", "roles": [{"rolename": "all"}]}],
		"roles": [{"rolename": "all", "acls": [
			{"acltype": "subscribeLiteral", "topic": "postrider/v1/+/sync/+", "allow": true},
			{"acltype": "subscribePattern", "topic": "postrider/v1/+/sync/+", "allow": false}]}]}`), 0o600)
	if err != nil {
		t.Fatal(err)
	}

	f := aclFleet(t, "", "plugin "+plugins[0], "plugin_opt_config_file "+config)
	a := f.node("a").start()
	a.post(3, "early")
	awaitShipped(t, a.db)
	f.member([]string{"fold"}).start().awaitHistory(a, 4) // a late fold must request these events

	checks, passed := a.doctor()
	if !passed || !strings.HasPrefix(checks["sync"], "warn") || !strings.Contains(a.log.String(), "grows with the fleet") {
		t.Errorf("doctor passed: %t, checks: %q, log:\n%s", passed, checks, a.log.String())
	}
}

// The receiver is offline and has no retained state.
func TestCommandForAnUnknownReceiver(t *testing.T) {
	t.Parallel()
	for name, acl := range map[string]string{"shipped": shippedACL, "none": ""} {
		for queue, limit := range queueLimits {
			t.Run(name+", "+queue, func(t *testing.T) {
				t.Parallel()
				f := aclFleet(t, acl, limit)
				sender, receiver, _ := f.aclMembers()
				receiver.start().stop()
				output(t, "mosquitto_pub", "-L", strings.Replace(f.broker.url, "tcp://", "mqtt://c@", 1)+"/"+record.Topics{}.NodeState("c"), "-q", "1", "-r", "-n")
				sender.start()
				sender.run("send", "fast", "f")
				sender.run("send", "durable", "d")
				awaitShipped(t, sender.db)
				sender.stop() // so that no retry can help
				receiver.start()
				receiver.awaitSteps("f", 1)
				receiver.awaitSteps("d", 1)
				if n := receiver.sqlCount(`SELECT count(*) FROM inbox`); n != 2 {
					t.Errorf("the receiver has %d inputs, want 2", n)
				}
			})
		}
	}
}

// Node b tries each topic for messages in the name of another node.
func TestShippedACLStopsMessagesInAnotherName(t *testing.T) {
	t.Parallel()
	f := aclFleet(t, shippedACL, queueLimits["limited queue"])
	a, c, fold := f.aclMembers()
	fold.start()
	c.start().stop()
	a.start().post(3, "r")
	a.run("send", "durable", "d")
	fold.awaitHistory(a, 4)
	a.awaitSQLCount(1, `SELECT count(*) FROM unreceipted`)
	var command record.ReceiptItem
	var clientID string
	db, err := sql.Open("sqlite", "file:"+a.db+"?mode=ro&_pragma=busy_timeout(60000)")
	if err == nil {
		defer db.Close()
		err = db.QueryRow(`SELECT b.tenant, r.name, b.ulid, m.client_id FROM unreceipted u JOIN branch b ON b.id = u.branch JOIN run r ON r.id = b.run, meta m`).
			Scan(&command.Tenant, &command.Run, &command.Branch, &clientID)
	}
	if err != nil {
		t.Fatal(err)
	}
	command.Ranges, command.Outcome = [][2]int64{{1, 100}}, record.Stored

	topics, now := record.Topics{}, time.Now().UnixMicro()
	event := record.Record{Kind: record.Event, Node: "a", Key: record.BranchKey{Tenant: "default", Run: "x", Branch: command.Branch},
		LSN: 1, Gen: 1, Epoch: 1 << 40, Type: "t", Data: []byte("1"), Occurred: now, Recorded: now}
	order := event
	order.Kind, order.ToNode, order.ToAgent, order.ToRun, order.InputID = record.Command, "c", "durable", "x", "pr:a/x"
	for _, node := range []string{"a", "b"} {
		f.publishAs("b", topics.Events("default", node, "x"), event.AppendCloudEvent(nil))
	}
	for legacy, payload := range map[string][]byte{
		"default/heads/0":       (&control.Heads{Node: "a", Epoch: 1 << 40, Seq: 1, DB: record.DatabaseID(clientID)}).Append(nil),
		"nodes/a/receipts":      (&record.Receipt{From: "c", Items: []record.ReceiptItem{command}}).Append(nil),
		"default/nodes/c/inbox": order.AppendCloudEvent(nil),
	} {
		for _, level := range []string{"", "/a", "/c", "/b"} { // the broker allows only the last
			f.publishAs("b", topics.Base()+legacy+level, payload)
		}
	}

	fold.awaitSQLCount(2, `SELECT count(*) FROM malformed`)
	if n := fold.sqlCount(`SELECT count(*) FROM node WHERE epoch = 1 << 40`); n > 0 {
		t.Error("the fold took the epoch from node b")
	}
	fold.run("fold", "verify", "--against", a.db)
	a.await("the receipt is refused", func() error {
		if !strings.Contains(a.log.String(), "refused a receipt") {
			return os.ErrNotExist
		}
		return nil
	})
	a.awaitSQLCount(1, `SELECT count(*) FROM unreceipted`)
	c.start().awaitSteps("d", 1)
	c.awaitSQLCount(1, `SELECT count(*) FROM inbox WHERE outcome = 'dead'`)
	if n := c.sqlCount(`SELECT count(*) FROM inbox`); n != 2 || c.steps("x") != 0 {
		t.Errorf("c has %d inputs, want the command and one dead letter", n)
	}
}

func TestDoctorNamesDeniedTopics(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		without string
		want    []string
	}{
		"events and heads": {"write .*/(events|heads)/", []string{"writing postrider/v1/default/events/+/a/+", "writing postrider/v1/default/heads/+/a"}},
		"resend":           {"write .*/resend/", []string{"writing postrider/v1/default/resend/+/+/a/+"}},
		"writing commands": {"write .*/inbox/", []string{"writing postrider/v1/default/nodes/a/inbox/a"}},
		"reading commands": {"read .*/inbox/", []string{"reading postrider/v1/default/nodes/a/inbox/a"}},
		"reading receipts": {"read .*/receipts/", []string{"reading postrider/v1/nodes/a/receipts/a"}},
	} {
		for queue, limit := range queueLimits {
			t.Run(name+", "+queue, func(t *testing.T) {
				t.Parallel()
				a, _, _ := aclFleet(t, aclWithout(t, shippedACL, c.without), limit).aclMembers()
				checks, passed := a.doctor("--node=a", "--broker-user=a")
				if want := "fail: the broker denies " + strings.Join(c.want, ", "); passed || checks["topics"] != want {
					t.Errorf("doctor passed: %t, topics: %q, want %q", passed, checks["topics"], want)
				}
			})
		}
	}
}

// The test enables the commented example in the shipped ACL.
func TestShippedACLWithAnInboundUser(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(shippedACL)
	acl := filepath.Join(t.TempDir(), "acl")
	if err == nil {
		err = os.WriteFile(acl, regexp.MustCompile(`(?m)^# (user|topic) `).ReplaceAll(text, []byte("$1 ")), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	f, login := aclFleet(t, acl), []string{"--broker-user=line-1", "--broker-in-user=line-1-in"}
	receiver := f.node("line-1", append(login, "--agent=durable=go:counter")...).start()
	sender := f.node("a", "--broker-user=a", "--route=durable=line-1").start()
	sender.run("send", "durable", "d")
	receiver.awaitSteps("d", 1)
	sender.awaitReceipts()
	if checks, passed := receiver.doctor(login...); !passed || !strings.Contains(checks["topics"], "could not verify reading") {
		t.Errorf("doctor passed: %t, checks: %q", passed, checks)
	}
}

// On a broker that allows everything, current nodes and folds use only the named topics, and doctor disturbs none of them.
func TestOpenBrokerSeesNeitherLegacyTopicsNorEventProbes(t *testing.T) {
	t.Parallel()
	f := aclFleet(t, "")
	observer, err := mqtt.Subscribe(t.Context(), clientOptions(f.broker.url, "observer"), mqtt.Subscription{Filters: []string{"#"}, Buffer: 1 << 16})
	if err != nil {
		t.Fatal(err)
	}
	defer observer.Close()
	a, c, fold := f.aclMembers()
	c.start()
	a.start().post(3, "r")
	fold.start().awaitHistory(a, 4)
	checks, passed := c.doctor()
	if !passed || !strings.HasPrefix(checks["topics"], "ok") || !strings.HasSuffix(checks["sync"], "sync/to-c was received") {
		t.Errorf("doctor passed: %t, checks: %q", passed, checks)
	}
	a.run("send", "durable", "d")
	a.post(1, "r")
	c.awaitSteps("d", 1)
	a.awaitReceipts()
	fold.awaitHistory(a, 5)
	if inputs, runs := c.sqlCount(`SELECT count(*) FROM inbox`), fold.sqlCount(`SELECT count(*) FROM run WHERE name = 'probe'`); inputs != 1 || runs != 0 {
		t.Errorf("c has %d inputs and the fold %d probe runs, want 1 and 0", inputs, runs)
	}
	f.publish("end", "")
	for m := testkit.Receive(t, "a message", observer.C()); m.Topic != "end"; m = testkit.Receive(t, "a message", observer.C()) {
		m.Ack()
		topic, _ := record.Topics{}.Parse(m.Topic)
		if strings.Contains(m.Topic, "/probe/") || topic.Legacy() {
			t.Errorf("message on %s: %s", m.Topic, bytes.TrimSpace(m.Payload))
		}
	}
}

func TestNodeReportsABrokerThatQueuesQoS0(t *testing.T) {
	t.Parallel()
	const warning = "the broker queues QoS 0 messages"
	f := aclFleet(t, "", "queue_qos0_messages true")
	a := f.node("a").start()
	a.stop()
	request := string((&control.Sync{Fold: "f"}).Append(nil))
	f.publish(record.Topics{}.Sync("default", 3), request, request, request)
	if strings.Contains(a.log.String(), warning) {
		t.Error("the node warned before anything was queued")
	}
	a.start()
	testkit.Eventually(t, warning, func() bool { return strings.Contains(a.log.String(), warning) })
}
