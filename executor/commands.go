package executor

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"postrider/agent"
	"postrider/executor/internal/inbox"
	"postrider/executor/internal/restored"
	"postrider/executor/internal/validate"
	"postrider/internal/errcode"
	"postrider/internal/rawjson"
	"postrider/internal/record"
	"postrider/internal/record/ingress"
)

// command validates a command and adds it to p, either as an input that the step's transaction delivers or as a record
// for another node.
func (pl planner) command(c *claim, p *stepPlan, stamp record.Record, i int, cmd agent.Command, steady int64) error {
	name, node, run, err := pl.commandTarget(c, &cmd)
	if err != nil {
		return err
	}
	if err := validate.InputType(cmd.Type); err != nil {
		return fmt.Errorf("type: %w", err)
	}

	if err := validate.JSON(orNull(cmd.Data), pl.maxRecord, errcode.MaxRecord); err != nil {
		return fmt.Errorf("data: %w", err)
	}
	id, err := pl.commandID(c, i, cmd.ID)
	if err != nil {
		return err
	}
	if err := checkCommandID(cmd.ReplyTo); err != nil {
		return fmt.Errorf("reply_to: %w", err)
	}

	if err := checkDue(stamp.Occurred, cmd.In, cmd.At); err != nil {
		return err
	}
	if err := checkExpiry(stamp.Occurred, cmd.ExpiresIn); err != nil {
		return err
	}

	route, routed := pl.routes[name]
	hasRoute := routed && route.Node != pl.node
	otherNode := node != "" && node != pl.node
	isAnswer := cmd.ReplyTo != "" && node != "" // it waits for its asker, whose workflow may have been renamed
	deliverable := otherNode || pl.hosted(name) || hasRoute || isAnswer || inbox.NodeAnswers(cmd.ID, cmd.Type)
	if !deliverable {
		return fmt.Errorf("agent: %s is not hosted here and has no route or @node", name)
	}

	a := inbox.Arrival{
		Tenant:        c.tenant,
		Run:           run,
		OriginalName:  record.OriginalName(run, cmd.Run),
		Agent:         name,
		Node:          node,
		ID:            id,
		ExplicitID:    cmd.ID != "",
		Type:          cmd.Type,
		Source:        "/" + pl.node + "/" + c.tenant + "/" + c.name + "/" + c.branch,
		Data:          orNull(cmd.Data),
		In:            cmd.In,
		Expires:       expiryTime(steady, cmd.ExpiresIn),
		Correlation:   stamp.Correlation,
		Causation:     stamp.Causation,
		Trace:         stamp.Trace,
		CreatedBranch: c.head.Branch,
		CreatedStep:   c.step,
		CommandID:     cmd.ID,
		RestoreMark:   c.cause.restoreMark,
		Routed:        otherNode || !pl.hosted(name),
	}
	if !cmd.At.IsZero() {
		a.AtUS = cmd.At.UnixMicro()
	}
	timer := cmd.In > 0 || !cmd.At.IsZero()
	if timer {
		a.Source = "timer"
	}
	if cmd.Topic != "" {
		if err := record.CheckFilter(cmd.Topic); err != nil {
			return fmt.Errorf("topic: %w", err)
		}
		toOwnRun := !otherNode && name == c.agent && run == c.name
		if !timer || cmd.ID == "" || !toOwnRun {
			return errors.New("topic: requires a timer with an id, which the run sets for itself")
		}
		a.AwaitTopic(cmd.Topic)
	}

	var restoreMark int64 // only another node needs the mark in the attributes
	if a.Routed {
		restoreMark = restored.Delayed(a.RestoreMark, max(cmd.In.Microseconds(), a.AtUS-stamp.Occurred))
	}
	from := ingress.Sender{Node: pl.node, Agent: c.agent, Run: c.name, ID: cmp.Or(cmd.ID, id)}
	a.Attributes = ingress.CommandAttributes(from, cmd.ReplyTo, restoreMark)
	if ingress.IsQuestion(cmd.ID) {
		askerUnattended := pl.strict || pl.unattended(c.agent)
		if askerUnattended || (!a.Routed && pl.unattended(name)) {
			a.Attributes = ingress.WithUnattended(a.Attributes)
		}
	}
	if a.Routed && run == c.name {
		a.OriginalName = cmp.Or(a.OriginalName, c.originalName)
	}
	if err := pl.addTypes(p, &a, cmd.Types); err != nil {
		return fmt.Errorf("types: %w", err)
	}

	toOtherRun := a.Routed || run != c.name
	if cmd.ID != "" && toOtherRun {
		p.sent = append(p.sent, cmd.ID)
	}

	leavesAtOnce := otherNode && !timer && cmd.Type != inbox.TypeCancelChild
	if leavesAtOnce {
		p.records = append(p.records, inbox.CommandRecord(a, node, stamp.Occurred, pl.maxRecord))
	} else {
		p.local = append(p.local, a)
	}
	return nil
}

// addTypes adds a command's types to its input. Their size never fails the step, because an SDK adds them by itself.
func (pl planner) addTypes(p *stepPlan, a *inbox.Arrival, types []byte) error {
	if types == nil {
		return nil
	}
	if err := validate.JSON(types, len(types), errcode.Fixed); err != nil {
		return err
	}
	if rawjson.TrimSpace(types)[0] != '{' {
		return errors.New("is not an object")
	}

	typed := ingress.WithTypes(a.Attributes, types)
	fits := len(typed) <= ingress.MaxTypes
	if fits {
		a.Attributes = typed
	}
	if !fits || (a.Routed && a.LosesTypes(pl.maxRecord)) {
		p.untyped = a.Type
	}
	return nil
}

// commandTarget validates and returns the agent, node and run that a command is for. node is empty without an @node.
func (pl planner) commandTarget(c *claim, cmd *agent.Command) (name, node, run string, err error) {
	name, node, remote := strings.Cut(cmd.Agent, "@")
	if cmd.Agent == "" {
		name = c.agent
	}
	if err := record.CheckName(name); err != nil {
		return "", "", "", fmt.Errorf("agent: %w", err)
	}
	if remote {
		if err := record.CheckName(node); err != nil {
			return "", "", "", fmt.Errorf("agent: node %w", err)
		}
	}

	isLocal := !remote || node == pl.node
	run = record.ResolveRun(cmd.Run)
	if run == "" {
		if name != c.agent || !isLocal {
			return "", "", "", fmt.Errorf("run: is required unless the command is for the same agent on this node")
		}
		run = c.name
	}

	if err := record.CheckRunText(run); err != nil {
		return "", "", "", fmt.Errorf("run: %w", err)
	}
	return name, node, run, nil
}

// commandID returns the input ID of the step's command number i. explicit is the ID that the agent gave it, if any. The
// result is the same on every delivery path and in every attempt of the step.
func (pl planner) commandID(c *claim, i int, explicit string) (string, error) {
	if explicit == "" {
		return ingress.StepIDPrefix(c.branch, c.step) + strconv.Itoa(i), nil
	}

	if err := checkCommandID(explicit); err != nil {
		return "", fmt.Errorf("id: %w", err)
	}
	return inbox.CommandID(pl.node, c.tenant, c.name, explicit), nil
}

func checkCommandID(id string) error {
	if len(id) > 255 {
		return fmt.Errorf("has %d bytes; at most 255 are allowed", len(id))
	}
	return record.CheckText(id)
}

// checkDue validates the delay or time of a timer. now is in microseconds.
func checkDue(now int64, in time.Duration, at time.Time) error {
	switch {
	case in < 0:
		return fmt.Errorf("in: %s is negative", in)
	case in > 0 && !at.IsZero():
		return fmt.Errorf("at: cannot be combined with in")
	case in > 0 && now > validate.MaxUS-in.Microseconds():
		return fmt.Errorf("in: %s from now is after the year %d", in, validate.MaxYear)
	case !at.IsZero() && (at.UTC().Year() > validate.MaxYear || at.UTC().Year() < 1970):
		return fmt.Errorf("at: %d is not a year from 1970 to %d", at.UTC().Year(), validate.MaxYear)
	}
	return nil
}
