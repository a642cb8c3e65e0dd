package node

import (
	"context"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/agent"
	"postrider/executor"
	"postrider/executor/runner"
	"postrider/fold"
	"postrider/internal/host/agenthost"
	"postrider/internal/host/llm"
	"postrider/internal/mqtt"
	"postrider/internal/ops"
	"postrider/internal/postgres"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
	"postrider/outbox"
	"postrider/relay"
)

// metric describes a metric that a dashboard or an alert may query.
type metric struct {
	kind   string              // COUNTER, GAUGE or HISTOGRAM; "": it has no series yet
	labels []string            // without le
	values map[string][]string // for each label, the values that exist from the start
}

// registry also records metrics that have no series yet.
type registry struct {
	*prometheus.Registry
	metrics map[string]*metric
}

var descText = regexp.MustCompile(`fqName: "([^"]*)".*variableLabels: \{([^}]*)\}`)

func (r *registry) Register(c prometheus.Collector) error {
	descs := make(chan *prometheus.Desc)
	go func() { c.Describe(descs); close(descs) }()
	for d := range descs {
		found := descText.FindStringSubmatch(d.String())
		if found == nil {
			panic(d.String())
		}
		r.metrics[found[1]] = &metric{labels: strings.FieldsFunc(found[2], func(c rune) bool { return c == ',' }), values: map[string][]string{}}
	}
	return r.Registry.Register(c)
}

func (r *registry) MustRegister(all ...prometheus.Collector) {
	for _, c := range all {
		if err := r.Register(c); err != nil {
			panic(err)
		}
	}
}

// realMetrics returns the metrics of a node, its relay and a fold.
func realMetrics(t *testing.T) map[string]*metric {
	t.Helper()
	dir := t.TempDir()
	node := &registry{prometheus.NewRegistry(), map[string]*metric{}}
	path := filepath.Join(dir, "n.db")
	store, err := sqlite.Open(t.Context(), path, sqlite.NodeSchema("n", path), sqlite.Options{Create: true, Metrics: node})
	must(t, err)
	defer store.Close()
	counter, err := agenthost.New("go", "counter", "counter", agenthost.ExecOptions{})
	must(t, err)
	box := outbox.New(store, "n")
	node.MustRegister(box, executor.New(store, "n", map[string]agent.Agent{"counter": counter}, executor.Options{Metrics: node}))
	node.MustRegister(runner.New(store, agent.Tools{"pay": nil}, runner.Options{Metrics: node}))
	file, err := llm.Load("../examples/alarm/alarm.md")
	must(t, err)
	model, err := llm.New("pumps", file, llm.Options{Tools: agent.Tools{"read_manual": &countingTool{}, "stop_pump": &countingTool{}}})
	must(t, err)
	node.MustRegister(model, strandedGauge(func() (int, string) { return 0, "" }))
	node.MustRegister(outbox.NewFoldTracker(box, slog.New(slog.DiscardHandler)))
	dial := func(context.Context) (relay.Conn, error) { panic("nobody runs this relay") }
	receiver := relay.NewReceiver(box, &ingress.Ingress{}, mqtt.Options{}, nil, relay.ReceiverOptions{Metrics: node})
	uplink := relay.New(box, record.Topics{}, dial, relay.Options{Metrics: node, Receiver: receiver})
	relay.NewDevice(uplink, dial, mqtt.Options{}, relay.Options{Metrics: node})

	other := &registry{prometheus.NewRegistry(), node.metrics} // another process
	f, err := fold.Open(t.Context(), filepath.Join(dir, "f.db"), fold.Options{Metrics: other, Store: sqlite.Options{Create: true, Metrics: other}})
	must(t, err)
	defer f.Close()
	state := `{"node":"n","instance":"i","problems":[{"check":"lag","status":"degraded"}]}` // creates a series
	_, err = f.Apply(t.Context(), []fold.Arrived{fold.Arrive(record.Topics{}, record.Topics{}.NodeState("n"), []byte(state))})
	must(t, err)
	for _, kind := range ops.WaitKinds { // the series exist only while a node has such a wait
		values := node.metrics["postrider_fold_node_oldest_wait_timestamp_seconds"].values
		values["kind"] = append(values["kind"], kind)
	}
	if _, err := postgres.New(f, postgres.Options{URL: "postgres://nobody.invalid", Metrics: other}); err != nil { // it is never run
		t.Fatal(err)
	}

	for _, r := range []*registry{node, other} {
		families, err := r.Gather()
		must(t, err)
		for _, f := range families {
			m := r.metrics[f.GetName()]
			m.kind = f.GetType().String()
			for _, series := range f.GetMetric() {
				for _, l := range series.GetLabel() {
					m.values[l.GetName()] = append(m.values[l.GetName()], l.GetValue())
					if !slices.Contains(m.labels, l.GetName()) { // a constant label
						m.labels = append(m.labels, l.GetName())
					}
				}
			}
		}
	}
	return node.metrics
}

func TestEveryMetricIsDocumented(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../docs/reference/metrics.md")
	must(t, err)
	want := slices.Sorted(maps.Keys(realMetrics(t)))
	var got []string
	for _, row := range regexp.MustCompile("(?m)^\\| `(postrider_\\w+)` ").FindAllSubmatch(page, -1) {
		got = append(got, string(row[1]))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("documented metrics: %v\nwant: %v", got, want)
	}
	page = append(page, readText(t, "../docs/operating/monitoring.md")...)
	for _, name := range regexp.MustCompile(`postrider_\w+`).FindAll(page, -1) { // also those outside the table
		if !slices.Contains(want, string(name)) {
			t.Errorf("there is no metric %s", name)
		}
	}
}
