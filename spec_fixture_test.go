package main_test

import (
	"context"
	"encoding/json"
	"math"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/fold"
	"postrider/internal/mqtt"
	"postrider/internal/mqtt/devbroker"
	"postrider/internal/record"
	"postrider/internal/sqlite"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
	"postrider/node"
)

// scribe appends the words of its input to its state, and emits an event for each. The word "end" ends the run.
func scribe(_ context.Context, s agent.Step) (e agent.Effects, err error) {
	var state, words []string
	if err := json.Unmarshal(s.State, &state); err != nil {
		return e, err
	}
	if err := json.Unmarshal(s.Input.Data, &words); err != nil {
		return e, err
	}

	for _, word := range words {
		e.Events = append(e.Events, agent.Event{Type: "word", Subject: word})
	}
	if slices.Contains(words, "end") {
		e.Next = agent.Done
	}
	e.State, err = json.Marshal(append(state, words...))
	return e, err
}

type run struct{ tenant, name string }

// site is the system that spec_test.go describes. Its parts stop when the test ends.
type site struct {
	t    *testing.T
	node *node.Node
	log  testkit.Log // the node's log
	link *mqtttest.Proxy
	fold *fold.Fold

	mu     sync.Mutex
	events []record.Record // the events that the link has passed to the broker, in order and with duplicates
	limit  int             // the link loses all events after this many
	lost   int
}

// newSite starts the broker, the link and the fold.
func newSite(t *testing.T) *site {
	broker := mqtttest.StartBroker(t)
	s := &site{t: t, link: mqtttest.NewProxy(t, broker.Addr()), limit: math.MaxInt}
	s.link.OnPublish(s.observe)

	var err error
	path := filepath.Join(t.TempDir(), "fold.db")
	s.fold, err = fold.Open(t.Context(), path, fold.Options{Store: sqlite.Options{Create: true}})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, s.fold.Close()) })

	// The fold must not request missing events, because that would hide a loss.
	const never = 24 * time.Hour
	client := mqtt.Options{Broker: broker.URL(), Prompt: true, SubscribeRate: devbroker.SubscribeRate,
		ConnectTimeout: testkit.Timeout, PingTimeout: testkit.Timeout, WriteTimeout: testkit.Timeout}
	subscriber, err := fold.NewSubscriber(s.fold, fold.SubscriberOptions{Broker: client, AskEvery: never, CheckEvery: never})
	testkit.Must(t, err)
	testkit.Must(t, subscriber.Announce(t.Context())) // from now on, the broker keeps the events for the fold
	s.start(subscriber.Run)
	return s
}

// start calls run in a goroutine, until the test ends.
func (s *site) start(run func(context.Context) error) {
	done := make(chan error, 1)
	go func() { done <- run(s.t.Context()) }()
	s.t.Cleanup(func() { testkit.Must(s.t, testkit.Receive(s.t, "shutdown", done)) })
}

// The node

// startNode starts a node whose relay connects through the link. Only a fault of the link ends a connection.
func (s *site) startNode() { s.openNode(node.Broker{URL: s.link.URL(), Timeout: testkit.Timeout}) }

func (s *site) startNodeWithoutRelay() { s.openNode(node.Broker{}) }

// startNodeOffline makes the link refuse connections, and returns when the node's relay has noticed the outage.
func (s *site) startNodeOffline() {
	s.t.Helper()
	s.link.Refuse(true)
	s.startNode()
	testkit.Eventually(s.t, "the broker is unreachable", func() bool {
		return s.metric("postrider_relay_restarts_total", "unreachable") > 0
	})
}

func (s *site) openNode(broker node.Broker) {
	var err error
	s.node, err = node.Open(s.t.Context(), filepath.Join(s.t.TempDir(), "node.db"), node.Options{
		Name:   "edge",
		Agents: map[string]agent.Agent{"scribe": agent.Func(scribe)},
		Broker: broker,
		Listen: "127.0.0.1:0",
		Logger: s.log.Logger(),
	})
	testkit.Must(s.t, err)

	s.t.Cleanup(func() {
		if s.t.Failed() {
			s.t.Logf("the node's log:\n%s", &s.log)
		}
		testkit.Must(s.t, s.node.Close())
	})
	s.start(s.node.Run)
}

// startRelayProcess runs the command postrider relay, which TestMain has put into the PATH. kill sends it SIGKILL.
func (s *site) startRelayProcess() (kill func()) {
	cmd := exec.Command("postrider", "relay", "--db", s.node.Store().Path(), "--listen", "off",
		"--broker", s.link.URL(), "--broker-timeout", testkit.Timeout.String())
	cmd.Stderr = &s.log
	testkit.Must(s.t, cmd.Start())

	kill = sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		if _ = cmd.Wait(); cmd.ProcessState.Exited() {
			s.t.Errorf("the relay ended before it was killed: %s", cmd.ProcessState)
		}
	})
	s.t.Cleanup(kill)
	return kill
}

// send stores an input for a run.
func (s *site) send(r run, words ...string) node.Sent {
	s.t.Helper()
	data, err := json.Marshal(words)
	testkit.Must(s.t, err)

	sent, err := s.node.Send(s.t.Context(), node.Input{Agent: "scribe", Tenant: r.tenant, Run: r.name, Data: data})
	testkit.Must(s.t, err)
	return sent
}

// await returns when a committed step has consumed the input.
func (s *site) await(sent node.Sent) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), testkit.Timeout)
	defer cancel()
	testkit.Must(s.t, s.node.Wait(ctx, sent))
}

// step makes a run take one step.
func (s *site) step(r run, words ...string) {
	s.t.Helper()
	s.await(s.send(r, words...))
}

func (s *site) stepAllRuns(words ...string) {
	s.t.Helper()
	for _, r := range allRuns {
		s.step(r, words...)
	}
}

func (s *site) show(r run) query.RunDetail {
	s.t.Helper()
	detail, err := query.Show(s.t.Context(), s.node.Store(), r.tenant, r.name)
	testkit.Must(s.t, err)
	return detail
}

func (s *site) state(r run) (words []string) {
	s.t.Helper()
	testkit.Must(s.t, json.Unmarshal(s.show(r).State, &words))
	return words
}

// execute runs an SQL statement on the node's database.
func (s *site) execute(statement string) {
	s.t.Helper()
	testkit.Must(s.t, s.node.Store().Write(s.t.Context(), func(ctx context.Context, tx *sqlite.Tx) error {
		_, _, err := tx.Exec(ctx, statement)
		return err
	}))
}

// countOutbox returns the number of stored records, whether or not they are shipped.
func (s *site) countOutbox() (records int) {
	s.t.Helper()
	testkit.Must(s.t, s.node.Store().Get(s.t.Context(), "SELECT count(*) FROM outbox", nil, &records))
	return records
}

// metric scrapes the node. It returns the sum of a metric's series, or of those that have the given label value.
func (s *site) metric(name string, label ...string) (sum float64) {
	s.t.Helper()
	_, body, err := testkit.Fetch(s.t.Context(), "http://"+s.node.HTTPAddr()+"/metrics")
	testkit.Must(s.t, err)

	found := false
	for line := range strings.Lines(string(body)) {
		series, text, _ := strings.Cut(strings.TrimSpace(line), " ")
		family, labels, _ := strings.Cut(series, "{")
		if family != name || len(label) > 0 && !strings.Contains(labels, strconv.Quote(label[0])) {
			continue
		}

		value, err := strconv.ParseFloat(text, 64)
		testkit.Must(s.t, err)
		sum, found = sum+value, true
	}

	if !found {
		s.t.Fatalf("the node has no metric %s %s", name, label)
	}
	return sum
}

// awaitShipped returns when the outbox has no pending record, and the fold has everything that the broker got.
func (s *site) awaitShipped() {
	s.t.Helper()
	testkit.Eventually(s.t, "no record is pending", func() bool {
		s.execute("SELECT 1") // an idle relay waits some seconds for a transaction that its acknowledgements can share

		var pending bool
		const backlog = "SELECT EXISTS (SELECT 1 FROM branch WHERE shipped < exportable)"
		testkit.Must(s.t, s.node.Store().Get(s.t.Context(), backlog, nil, &pending))
		return !pending
	})
	s.awaitFold()
}

// The link

// observe records or loses an event that the node publishes.
func (s *site) observe(p mqtttest.Packet) mqtttest.Action {
	if topic, err := (record.Topics{}).Parse(p.Topic()); err != nil || topic.Kind != record.EventsTopic {
		return mqtttest.Pass
	}
	event, err := record.ParseCloudEvent(p.Payload())
	if err != nil {
		s.t.Errorf("the node published an invalid event: %v", err)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.events) >= s.limit {
		s.lost++
		return mqtttest.Drop
	}
	s.events = append(s.events, event)
	return mqtttest.Pass
}

func (s *site) loseEventsAfter(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit = n
}

// stopLosingEvents first waits until the link has read all that is left of its connections.
func (s *site) stopLosingEvents() {
	s.t.Helper()
	s.link.Await("all connections have ended", func(c mqtttest.Counts) bool { return c.Open == 0 })
	s.loseEventsAfter(math.MaxInt)
}

func (s *site) lostEvents() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lost
}

func (s *site) passedEvents() []record.Record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clip(s.events)
}

// published returns the words of a run in the order in which the broker got them, with any duplicates.
func (s *site) published(r run) (words []string) {
	for _, e := range s.passedEvents() {
		if e.Type == "word" && runOf(e) == r {
			words = append(words, e.Subject)
		}
	}
	return words
}

// interleaved reports whether the broker got an event of another run between two events of r.
func (s *site) interleaved(r run) bool {
	var turns []run
	for _, e := range s.passedEvents() {
		turns = append(turns, runOf(e))
	}
	turns = slices.Compact(turns)
	return slices.Contains(turns[slices.Index(turns, r)+1:], r)
}

func runOf(e record.Record) run { return run{e.Key.Tenant, e.Key.Run} }

// The fold

// awaitFold returns when the fold has stored or counted every event that the broker got. It must find no gap or conflict.
func (s *site) awaitFold() {
	s.t.Helper()
	testkit.Eventually(s.t, "the fold has received all events", func() bool {
		var received int
		const count = "SELECT duplicates + (SELECT count(*) FROM record) FROM meta"
		testkit.Must(s.t, s.fold.Reader().QueryRowContext(s.t.Context(), count).Scan(&received))
		return received >= len(s.passedEvents())
	})

	if v := s.verifyFold(); !v.OK() {
		s.t.Errorf("the fold is incomplete or inconsistent: %+v", v)
	}
}

func (s *site) verifyFold() *fold.Verification {
	s.t.Helper()
	v, err := s.fold.Verify(s.t.Context())
	testkit.Must(s.t, err)
	return v
}

func (s *site) history(r run) *fold.Shown {
	s.t.Helper()
	shown, err := s.fold.Show(s.t.Context(), r.tenant, r.name, "")
	testkit.Must(s.t, err)
	return shown
}

// folded returns the words in a run's history at the fold.
func (s *site) folded(r run) (words []string) {
	s.t.Helper()
	for _, e := range s.history(r).Records {
		if e.Type == "word" {
			words = append(words, e.Subject)
		}
	}
	return words
}

// dumpFold returns the histories of allRuns as JSON.
func (s *site) dumpFold() string {
	s.t.Helper()
	var dump []byte
	for _, r := range allRuns {
		dump = s.history(r).AppendJSON(dump)
	}
	return string(dump)
}

// Values and assertions

// numbers returns the words for the numbers from first to last.
func numbers(first, last int) (words []string) {
	for n := first; n <= last; n++ {
		words = append(words, strconv.Itoa(n))
	}
	return words
}

// withoutDuplicates keeps the first occurrence of each word.
func withoutDuplicates(words []string) (firsts []string) {
	for _, word := range words {
		if !slices.Contains(firsts, word) {
			firsts = append(firsts, word)
		}
	}
	return firsts
}

func unixSeconds() float64 { return float64(time.Now().UnixMicro()) / 1e6 }

func expect(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s:\n got %v\nwant %v", what, got, want)
	}
}

func equal[V comparable](t *testing.T, what string, got, want V) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}
