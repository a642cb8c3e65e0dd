package ops

import (
	"cmp"
	"context"
	"database/sql"
	"slices"
	"time"

	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/schedule"
	"postrider/internal/setup"
	"postrider/internal/sqlite"
)

// tickGrace is how late a tick may be before its schedule counts as waiting.
const tickGrace = 5 * time.Second

// SetupSchedule is a schedule and its position.
type SetupSchedule struct {
	Spec     string `json:"spec"`
	Agent    string `json:"agent"`
	Run      string `json:"run"`
	State    string `json:"state"`
	LastTick Time   `json:"last_tick"`
	NextTick Time   `json:"next_tick"`
	Cause    string `json:"cause"`

	OriginalName string `json:"original_name,omitempty"` // the text from which Run was derived
}

// schedulePosition is a row of the table schedule, with its run.
type schedulePosition struct {
	setup.Schedule
	lastUS           int64
	ticked           bool
	runAgent, status string
	blocker          string // the unfinished run for which the last tick was skipped
}

func (r *setupReader) addSchedules(ctx context.Context) error {
	var stored []setup.Schedule
	err := sqlite.EachRow(ctx, r.store, "list schedules", `SELECT
			s.spec, s.agent, s.run_name, s.last_us, s.input IS NOT NULL, COALESCE(r.agent, s.agent), COALESCE(r.status, ''),
			COALESCE((
				SELECT p.name
				FROM inbox i
				JOIN run p ON p.id = i.run
				WHERE i.id = s.input AND s.run_name = '`+ingress.ModeStart+`' AND p.status NOT IN ('done', 'failed')
					AND NOT instr(i.input_id, s.last_us / 1000)
			), '')
		FROM schedule s
		LEFT JOIN run r ON r.tenant = ? AND r.name = s.run_name AND s.agent IN (SELECT name FROM agent WHERE hosted = 1)
		WHERE s.run_name > ''
		ORDER BY s.run_name, s.agent, s.spec`,
		[]any{record.DefaultTenant}, func(rows *sql.Rows) error {
			var p schedulePosition
			err := rows.Scan(&p.Spec, &p.Agent, &p.Run, &p.lastUS, &p.ticked, &p.runAgent, &p.status, &p.blocker)
			if err != nil {
				return err
			}
			stored = append(stored, p.Schedule)
			r.addSchedule(&p)
			return nil
		})

	for _, s := range r.node.Report.Schedules {
		if !slices.Contains(stored, s) {
			shown := SetupSchedule{Spec: s.Spec, Agent: s.Agent, Run: s.Run, State: stateOf(&r.node, "waiting")}
			if r.node.Current {
				shown.Cause = "the node is starting, or its clock is not set"
			}
			r.Schedules = append(r.Schedules, shown)
		}
	}

	for i, s := range r.Schedules {
		r.Schedules[i].OriginalName = r.node.Report.OriginalNames[s.Run]
	}
	return err
}

func (r *setupReader) addSchedule(p *schedulePosition) {
	shown := SetupSchedule{Spec: p.Spec, Agent: p.Agent, Run: p.Run, State: stateOf(&r.node, "scheduled")}
	last, next := r.ticksOf(p)
	if p.ticked {
		shown.LastTick = last
	}

	if r.node.Current {
		late := next != 0 && int64(next) < r.store.Wall(r.store.SteadyUS())-tickGrace.Microseconds()
		if !late {
			shown.NextTick = next
		}

		switch {
		case p.runAgent != p.Agent:
			shown.Cause = "the run belongs to agent " + p.runAgent
		case p.status == "done", p.status == "failed", p.status == "paused":
			shown.Cause = "the run is " + p.status
		case p.blocker != "":
			shown.Cause = "its ticks are skipped until run " + p.blocker + " ends"
		case late:
			shown.Cause = "the last tick is still pending, or the node refuses inputs"
		}
	}

	if shown.Cause != "" {
		shown.State = "waiting"
		owner := "run " + cmp.Or(r.node.Report.OriginalNames[p.Run], p.Run)
		if ingress.IsMode(p.Run) {
			owner = "workflow " + p.Agent
		}
		r.warn("The schedule %s of %s is waiting: %s.", p.Spec, owner, shown.Cause)
	}
	r.Schedules = append(r.Schedules, shown)
}

// ticksOf returns a schedule's position and its next tick on the wall clock. The node's time zone may differ from the
// caller's. next is 0 if there is none, or if this machine does not know the schedule's zone.
func (r *setupReader) ticksOf(p *schedulePosition) (last, next Time) {
	spec, err := schedule.Parse(p.Spec)
	if err != nil {
		return Time(p.lastUS), 0
	}
	if spec.IsInterval() {
		return Time(r.store.Wall(p.lastUS)), Time(r.store.Wall(spec.Next(time.UnixMicro(p.lastUS)).UnixMicro()))
	}

	if _, hasZone := schedule.CutZone(p.Spec); !hasZone && r.node.Report.Zone != "" {
		if zoned, err := schedule.Parse("CRON_TZ=" + r.node.Report.Zone + " " + p.Spec); err == nil {
			spec = zoned
		}
	}
	if t := spec.Next(time.UnixMicro(p.lastUS)); !t.IsZero() {
		next = Time(t.UnixMicro())
	}
	return Time(p.lastUS), next
}
