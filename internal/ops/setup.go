package ops

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"postrider/executor/query"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
	"postrider/internal/units"
	"postrider/outbox"
)

// Setup is how a node is set up, and what keeps it from working. It contains no secret. Without a running process, it
// is the setup as last started. docs/reference/metrics.md#status describes the fields.
type Setup struct {
	Node         string          `json:"node"`
	Running      bool            `json:"running"`
	RelayRunning bool            `json:"relay_running"`
	Warnings     []string        `json:"warnings"`
	Brokers      []SetupBroker   `json:"brokers"`
	Agents       []SetupAgent    `json:"agents"`
	Rules        []SetupRule     `json:"rules"`
	Schedules    []SetupSchedule `json:"schedules"`
	Tools        []SetupTool     `json:"tools"`

	AppVersions []setup.AppVersion `json:"app_versions"`
	// DeletedHistory is nil if the node has deleted nothing for space.
	DeletedHistory *DeletedHistory `json:"deleted_history,omitempty"`
}

// DeletedHistory counts what the node has deleted for a low disk or its budget, and has the cause of the last deletion.
type DeletedHistory struct {
	Cause       string `json:"cause"`
	LastTime    Time   `json:"last_time"`
	Steps       int64  `json:"steps"`
	Reduced     int64  `json:"reduced_runs"`
	Records     int64  `json:"records"`
	Unconfirmed int64  `json:"unconfirmed_records"`
}

// Time is in microseconds since 1970. In JSON, it is a Timestamp, or null for 0.
type Time int64

// MarshalJSON implements json.Marshaler.
func (t Time) MarshalJSON() ([]byte, error) { return AppendJSON(nil, timestampOrNull(int64(t))), nil }

// SetupBroker is a broker and the node's connections to it.
type SetupBroker struct {
	Role          string `json:"role"`
	Address       string `json:"address"`
	Embedded      bool   `json:"embedded"`
	State         string `json:"state"`
	Since         Time   `json:"since"`
	LastError     string `json:"last_error"`
	LastErrorTime Time   `json:"last_error_time"`
	Pending       int64  `json:"pending"`
	Batch         string `json:"batch"` // the value of --batch, or ""
}

// SetupAgent is an agent that the node hosts or has a route for.
type SetupAgent struct {
	Name   string `json:"name"`
	Kind   string `json:"kind"`
	Source string `json:"source"`
	State  string `json:"state"`
	Cause  string `json:"cause"`
}

// Queues are the counts of waiting work that a Setup reports.
type Queues struct {
	query.Stuck
	outbox.Summary
}

// ReadSetup reads a node's setup.
func ReadSetup(ctx context.Context, store *sqlite.Store) (s *Setup, err error) {
	var q Queues
	if q.Stuck, err = query.CountStuck(ctx, store); err != nil {
		return nil, err
	}
	if q.Summary, err = outbox.New(store, "").Summary(ctx); err != nil {
		return nil, err
	}
	if s, err = ReadSetupWith(ctx, store, q); err != nil {
		return nil, err
	}

	for _, w := range q.Warnings() {
		s.Warnings = append(s.Warnings, w.Text+"; see postrider "+w.Command+" --tenant ''.")
	}
	return s, nil
}

// ReadSetupWith is ReadSetup for a caller that has counted the queues, and shows their Warnings itself. Its cost does not
// grow with the history.
func ReadSetupWith(ctx context.Context, store *sqlite.Store, q Queues) (*Setup, error) {
	id, err := sqlite.ReadNode(ctx, store)
	if err != nil {
		return nil, err
	}

	r := setupReader{store: store}
	if r.node, err = setup.ReadNode(ctx, store); err != nil {
		return nil, err
	}
	if r.relay, err = setup.ReadRelay(ctx, store); err != nil {
		return nil, err
	}
	r.Setup = Setup{
		Node: id.Name, Running: r.node.Running, RelayRunning: r.relay.Running, Warnings: []string{},
		Brokers: []SetupBroker{}, Agents: []SetupAgent{}, Rules: []SetupRule{}, Schedules: []SetupSchedule{},
		Tools: []SetupTool{}, AppVersions: append([]setup.AppVersion{}, r.node.Report.AppVersions...),
	}

	r.checkProcesses()
	r.addBrokers(&q)
	for _, add := range []func(context.Context) error{
		r.addAgents, r.checkDevices, r.addRules, r.addSchedules, r.addDeletedHistory,
	} {
		if err := add(ctx); err != nil {
			return nil, err
		}
	}
	r.addTools()
	return &r.Setup, nil
}

// JSON returns the setup as one object.
func (s *Setup) JSON() []byte { return AppendJSON(nil, s) }

// setupReader builds a Setup.
type setupReader struct {
	Setup
	store *sqlite.Store
	node  setup.Stored[setup.Node]
	relay setup.Stored[setup.Relay]
}

func (r *setupReader) warn(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

func (r *setupReader) checkProcesses() {
	switch {
	case !r.node.Found && !r.relay.Found:
		r.warn("Brokers, rules and tools are unknown until the node has been started with this version of Postrider.")
		return
	case !r.Running:
		r.warn("The node is stopped, so no step runs. This is its setup as last started.")
	}

	switch {
	case r.RelayRunning, !r.Running:
	case r.relay.Found:
		r.warn("No relay is running, so nothing is received or published. Brokers and rules are shown as last started.")
	default:
		r.warn("No relay is running, so nothing is received or published. Start postrider relay.")
	}

	if changes := r.node.Report.AppChanges; changes != "" && r.node.Current {
		r.warn("The changes of an app need a restart of the node: %s.", changes)
	}
}

// stateOf returns the state of a part of a process. live is its state according to the process's report.
func stateOf[T any](process *setup.Stored[T], live string) string {
	switch {
	case process.Current:
		return live
	case process.Running: // it is starting, or has an older version
		return "unknown"
	}
	return "stopped"
}

func (r *setupReader) addBrokers(q *Queues) {
	for _, b := range r.relay.Report.Brokers {
		state, effect := "connected", ""
		switch {
		case b.Address == setup.BrokerOff:
			state = "off"
		case !b.Publishing && !b.Receiving:
			state, effect = "disconnected", "is not connected"
		case !b.Receiving:
			state, effect = "not_receiving", "delivers no inputs"
		case !b.Publishing:
			state, effect = "not_publishing", "gets no records"
		}

		shown := SetupBroker{
			Role: b.Role, Address: b.Address, Embedded: b.Embedded, State: stateOf(&r.relay, state),
			LastError: b.Error, LastErrorTime: Time(b.ErrorUS), Pending: q.Pending - q.DevicePending,
		}
		if b.Role == setup.Device {
			shown.Pending = q.DevicePending
		}
		if b.BatchUS > 0 {
			shown.Batch = units.FormatDuration(time.Duration(b.BatchUS) * time.Microsecond)
		}
		if r.relay.Current {
			shown.Since = Time(b.SinceUS)
		}
		if r.relay.Current && effect != "" {
			r.warn("The %s broker %s.", b.Role, effect)
		}
		r.Brokers = append(r.Brokers, shown)
	}
}

func (r *setupReader) addAgents(ctx context.Context) error {
	stuck, err := r.stuckByAgent(ctx)
	if err != nil {
		return err
	}

	agents, err := query.HostedAgents(ctx, r.store)
	for _, a := range agents {
		shown := SetupAgent{Name: a.Name, Kind: a.Kind, State: stateOf(&r.node, "ready"), Cause: strings.Join(stuck[a.Name], ", ")}
		i := slices.IndexFunc(r.node.Report.Agents, func(d setup.Agent) bool { return d.Name == a.Name })
		switch {
		case !a.Hosted && a.Route == "":
			continue
		case !a.Hosted:
			shown.Kind, shown.Source, shown.State = "route", "node "+a.Route, "routed"
		case i >= 0:
			described := r.node.Report.Agents[i]
			shown.Kind, shown.Source = described.Kind, described.Source
			if described.Outage != "" && r.node.Current {
				shown.State, shown.Cause = "unavailable", described.Outage
				r.warn("Agent %s is unavailable (%s), so its runs wait.", a.Name, shown.Cause)
			}
		}
		r.Agents = append(r.Agents, shown)
	}
	return err
}

func (r *setupReader) checkDevices(ctx context.Context) error {
	unwatched, err := setup.UnwatchedDevices(ctx, r.store, r.node.Report.Agents)
	for _, line := range unwatched {
		r.warn("%s%s.", strings.ToUpper(line[:1]), line[1:])
	}
	return err
}

// lowDiskWarningTime is how long a deletion for a low disk remains a warning.
const lowDiskWarningTime = 7 * 24 * time.Hour

func (r *setupReader) addDeletedHistory(ctx context.Context) error {
	budget, err := setup.ReadBudget(ctx, r.store)
	d := &budget.Deleted
	if err != nil || d.Cause == "" {
		return err
	}

	r.DeletedHistory = &DeletedHistory{d.Cause, Time(d.LastUS), d.Steps, d.Reduced, d.Records, d.Unconfirmed}
	if d.Cause == setup.LowDisk && r.store.NowUS()-d.LastUS < lowDiskWarningTime.Microseconds() {
		r.warn("The disk was low, so the oldest history was deleted to keep accepting inputs (%s).", d.Counts())
	}
	return nil
}

// stuckByAgent describes each agent's paused runs and dead letters, which are all that shows of an agent that fails every
// step. It reads a limited number of each.
func (r *setupReader) stuckByAgent(ctx context.Context) (map[string][]string, error) {
	const limit = 1000
	const counts = `
		SELECT agent, count(*), 'paused run' FROM (SELECT agent FROM run WHERE status = 'paused' LIMIT ?1) GROUP BY agent
		UNION ALL
		SELECT agent, count(*), 'dead letter' FROM (SELECT agent FROM inbox WHERE outcome = 'dead' LIMIT ?1) GROUP BY agent`

	stuck := map[string][]string{}
	err := sqlite.EachRow(ctx, r.store, "count stuck work by agent", counts, []any{limit}, func(rows *sql.Rows) error {
		var name, noun string
		var n int64
		err := rows.Scan(&name, &n, &noun)
		stuck[name] = append(stuck[name], counted(n, noun, noun+"s"))
		return err
	})
	return stuck, err
}

// QueueWarning counts work that waits for an operator, and names the command and the console's page that list it.
type QueueWarning struct{ Text, Command, Page string }

// Warnings returns a warning for each kind of work that waits for an operator.
func (q *Queues) Warnings() (list []QueueWarning) {
	for _, waiting := range []struct {
		n                        int64
		one, many, command, page string
	}{
		{q.Paused, "run is paused", "runs are paused", "runs ls --status paused", "/runs?status=paused"},
		{q.PendingFailures, "failure is pending", "failures are pending", "runs ls --pending-failure", "/runs?failure=pending"},
		{q.DeadInputs, "input is a dead letter", "inputs are dead letters", "inbox dead", "/dead"},
		{q.Dead, "record is a dead letter", "records are dead letters", "outbox dead", "/dead"},
		{q.AwaitingApproval, "call awaits approval", "calls await approval", "calls ls --status awaiting_approval", "/approvals"},
		{q.UncertainCalls, "call is uncertain", "calls are uncertain", "calls ls --status uncertain", "/approvals"},
	} {
		if waiting.n > 0 {
			list = append(list, QueueWarning{counted(waiting.n, waiting.one, waiting.many), waiting.command, waiting.page})
		}
	}
	return list
}

func counted(n int64, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return strconv.FormatInt(n, 10) + " " + many
}
