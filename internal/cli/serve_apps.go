package cli

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/config"
	hostapp "postrider/internal/host/app"
	"postrider/internal/host/kind"
	"postrider/internal/mqtt/devbroker"
	"postrider/internal/record/ingress"
	"postrider/internal/retry"
	"postrider/internal/wiring"
	"postrider/node"
)

// restartPoll is the time between two checks whether dev must restart its node, and whether it can.
const restartPoll = 100 * time.Millisecond

// appNode runs a node with apps. Under dev, it restarts the node when their agents, subscriptions or schedules change.
// The apps' processes and the broker outlive such a restart.
type appNode struct {
	*app
	flags  serveFlags
	set    *hostapp.Set
	broker *devbroker.Broker // nil except for dev
}

// serveApps is serve for a node with apps.
func (a *app) serveApps(ctx context.Context, f serveFlags) (err error) {
	h := &appNode{app: a, flags: f}
	h.set, err = cmdkit.OpenApps(ctx, f.apps, hostapp.Options{
		Exec:        f.exec,
		Tools:       f.tools,
		OtherAgents: cmdkit.SpecNames(f.agentSpecs),
		OtherTools:  cmdkit.SpecNames(f.tools.Specs),
		Pure:        f.Pure,
	})
	if err != nil {
		return err
	}
	defer cmdkit.CloseApps(ctx, h.set)

	if f.Dev != nil {
		if h.broker, err = devbroker.Start(f.Dev.BrokerAddr, a.Log); err != nil {
			return err
		}
		defer h.broker.Close()
	}

	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watching.Go(func() { h.set.Run(ctx) })

	return h.run(ctx)
}

// run runs one node after the other, until ctx ends.
func (h *appNode) run(ctx context.Context) error {
	plan := h.set.Plan()
	n, err := h.open(ctx, plan)
	if err != nil {
		return err
	}
	h.logApps(plan)
	if h.flags.Dev == nil {
		return h.runNode(ctx, n)
	}
	if addr := n.HTTPAddr(); addr != "" {
		h.flags.Listen = addr // keeps a port that was picked
	}

	var rejected *hostapp.Plan
	for {
		next, err := h.runUntilChanged(ctx, n, rejected)
		if next == nil || err != nil || ctx.Err() != nil {
			return err
		}

		if n, err = h.open(ctx, next); err == nil {
			plan, rejected = next, nil
			h.logApps(plan)
			continue
		}
		if ctx.Err() != nil {
			return nil
		}

		h.logRejection(err)
		rejected = next
		if n, err = h.open(ctx, plan); err != nil {
			return err
		}
	}
}

// open opens a node for the flags and the plan.
func (h *appNode) open(ctx context.Context, plan *hostapp.Plan) (*node.Node, error) {
	o, err := h.options(plan)
	if err != nil {
		return nil, err
	}

	apps := wiring.Apps{Rules: plan.Subscriptions, Broker: h.broker}
	for _, a := range h.set.Apps {
		apps.Reloadable = append(apps.Reloadable, a)
	}
	n, err := node.Open(wiring.WithApps(ctx, apps), h.db, o)
	if err == nil {
		plan.Adopt()
	}
	return n, err
}

// options adds the plan to the options from the flags. It starts nothing.
func (h *appNode) options(plan *hostapp.Plan) (node.Options, error) {
	o, err := h.nodeOptions(h.flags, h.set)
	if err != nil {
		return o, err
	}
	maps.Copy(o.Agents, plan.Agents)

	err = checkRecipients(o.Messaging, func(name string) bool { return h.flags.accepts(name) || plan.Agents[name] != nil })
	if err != nil {
		return o, err
	}

	if h.hasRelay() {
		o.Messaging.Subscriptions = withRules(o.Messaging.Subscriptions, plan.Subscriptions)
	}
	for _, s := range plan.Schedules {
		if !slices.Contains(o.Schedules, node.Schedule(s)) {
			o.Schedules = append(slices.Clip(o.Schedules), node.Schedule(s))
		}
	}
	return o, nil
}

func (h *appNode) hasRelay() bool { return h.flags.Dev != nil || h.flags.Broker.URL != "" }

// withRules returns the subscriptions, followed by the rules that are not among them.
func withRules(subscriptions []node.Subscription, rules []ingress.Rule) []node.Subscription {
	subscriptions = slices.Clone(subscriptions)
	for _, r := range rules {
		if !slices.Contains(subscriptions, node.Subscription(r)) {
			subscriptions = append(subscriptions, node.Subscription(r))
		}
	}
	return subscriptions
}

func (h *appNode) logApps(plan *hostapp.Plan) {
	for _, a := range h.set.Apps {
		d := a.Declaration()
		h.Log.Info("hosting an app", "app", a.Name, "agents", strings.Join(a.Agents(), ","), "tools", len(d.Tools),
			"subscriptions", len(d.Subscriptions), "schedules", len(d.Schedules))
		if len(d.Agents)+len(d.Tools) == 0 {
			h.Log.Warn("an app declares no agent and no tool", "app", a.Name)
		}
	}

	if len(plan.Subscriptions) > 0 && !h.hasRelay() {
		h.Log.Warn("with --no-relay, this process does not receive the apps' subscriptions",
			"hint", "give the same --app to postrider relay")
	}
	if h.flags.Dev != nil {
		h.logExampleSend(h.flags.agentSpecs, plan.Agents, plan.Workflows)
	}
}

// logExampleSend logs a command that gives an input to the first workflow, or else to the first agent.
func (a *app) logExampleSend(specs []string, declared map[string]agent.Agent, workflows []string) {
	names := slices.Concat(workflows, slices.Sorted(maps.Keys(declared)), cmdkit.SpecNames(specs))
	if len(names) == 0 {
		return
	}

	command := programName() + " send " + names[0] + " run-1"
	if len(workflows) > 0 {
		command += " --type start"
	}
	if a.db != "postrider.db" {
		command += " --db " + shellQuote(a.db)
	}
	a.Log.Info("to send an input, run this command in another terminal", "command", command)
}

func (h *appNode) logRejection(err error) {
	h.Log.Error("cannot apply the changes of an app; its steps wait for the next edit", "err", config.InFlagTerms(err))
}

// restartCause tells the call runner to interrupt no call, unless the process is stopped.
type restartCause struct{ abandoned <-chan struct{} }

func (restartCause) Error() string { return "the node restarts" }

func (r restartCause) Abandoned() <-chan struct{} { return r.abandoned }

// runUntilChanged runs and closes a node. It returns the plan for the next node, or nil if this one has stopped for
// another reason.
func (h *appNode) runUntilChanged(
	ctx context.Context, n *node.Node, rejected *hostapp.Plan,
) (next *hostapp.Plan, err error) {
	running, stop := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		if next = h.awaitChange(running, n, rejected); next != nil {
			stop(restartCause{ctx.Done()})
		}
	})

	err = h.runUntilStopped(running, n)
	stop(nil)
	watching.Wait()
	return next, errors.Join(err, n.Close())
}

// awaitChange returns the next plan once the node should restart for it, or nil when ctx ends.
func (h *appNode) awaitChange(ctx context.Context, n *node.Node, rejected *hostapp.Plan) *hostapp.Plan {
	for retry.Sleep(ctx, restartPoll) {
		if h.set.Changes() == "" || rejected != nil && !rejected.Outdated() {
			continue
		}

		h.awaitCalls(ctx, n)
		plan, changes := h.set.Plan(), h.set.Changes()
		if changes == "" || ctx.Err() != nil {
			continue
		}
		if _, err := h.options(plan); err != nil {
			h.logRejection(err)
			rejected = plan
			continue
		}

		h.Log.Info("restarting the node for the changes of an app", "changes", changes)
		return plan
	}
	return nil
}

// awaitCalls waits for a moment without a call in flight, but no longer than one call may take. The stopping node would
// wait for the calls too, but takes no inputs meanwhile.
func (h *appNode) awaitCalls(ctx context.Context, n *node.Node) {
	ctx, cancel := context.WithTimeout(ctx, h.flags.Calls.Timeout)
	defer cancel()

	for first := true; ; first = false {
		started, err := query.Calls(ctx, n.Store(), query.CallFilter{Statuses: []string{query.CallStarted}, Limit: 1})
		if err != nil || len(started) == 0 {
			return
		}
		if first {
			h.Log.Info("the changes of an app wait for a call to finish", "tool", started[0].Tool, "call", started[0].ID)
		}
		retry.Sleep(ctx, restartPoll)
	}
}

// appRules returns the subscriptions that the programs of --app declare.
func (a *app) appRules(ctx context.Context, commands []string) ([]ingress.Rule, error) {
	set, err := cmdkit.OpenApps(ctx, commands, hostapp.Options{Exec: kind.ExecOptions{Logger: a.Log}})
	if err != nil {
		return nil, err
	}
	defer cmdkit.CloseApps(ctx, set)

	rules := set.Plan().Subscriptions
	if len(commands) > 0 {
		a.Log.Info("read the subscriptions of the apps", "subscriptions", len(rules))
	}
	return rules, nil
}
