package node

import (
	"fmt"
	"slices"

	"postrider/executor"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
	"postrider/internal/schedule"
)

// Schedule sends an input of type schedule.tick to a run of the tenant "default". docs/reference/schedules.md
// describes the input, and what happens after downtime.
type Schedule struct {
	Spec  string // a cron expression such as "CRON_TZ=Europe/Berlin 0 22 * * *", or "@every 30s"
	Agent string // hosted here, or with a route
	Run   string // a run's name, or text from which RunName derives one
}

func (o *Options) validateSchedules() error {
	_, err := o.parseSchedules()
	return err
}

func (o *Options) parseSchedules() (list []executor.Schedule, err error) {
	for _, given := range o.Schedules {
		s := executor.Schedule{Agent: given.Agent, Run: given.Run}
		if !ingress.IsMode(s.Run) {
			s.Run = record.ResolveRun(given.Run)
			s.OriginalName = record.OriginalName(s.Run, given.Run)
		}
		if s.Spec, err = schedule.Parse(given.Spec); err != nil {
			return nil, fmt.Errorf("%.80q: %w", given.Spec, err)
		}
		if err := o.checkSchedule(s, list); err != nil {
			return nil, fmt.Errorf("%.80q: %w", given.Spec, err)
		}
		list = append(list, s)
	}
	return list, nil
}

func (o *Options) checkSchedule(s executor.Schedule, earlier []executor.Schedule) error {
	if _, routed := o.Routes[s.Agent]; !routed && o.Agents[s.Agent] == nil {
		return fmt.Errorf("agent %.80q is not hosted here and has no route", s.Agent)
	}
	if err := record.CheckRunText(s.Run); err != nil {
		return fmt.Errorf("run %w", err)
	}

	otherAgent := func(e executor.Schedule) bool { return e.Run == s.Run && e.Agent != s.Agent }
	if i := slices.IndexFunc(earlier, otherAgent); i >= 0 && !ingress.IsMode(s.Run) {
		return fmt.Errorf("run %s already has a schedule for agent %s, and a run belongs to one agent",
			s.Run, earlier[i].Agent)
	}

	same := func(e executor.Schedule) bool {
		return e.Agent == s.Agent && e.Run == s.Run && e.Spec.String() == s.Spec.String()
	}
	if slices.ContainsFunc(earlier, same) {
		return fmt.Errorf("is given twice for run %s", s.Run)
	}
	return nil
}
