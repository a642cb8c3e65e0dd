// Package host describes the apps that a node hosts, whether they are programs of --app or compiled in. The packages
// below it run agents and tools, and a program that embeds a node does not need most of them.
package host

import (
	"context"

	"postrider/internal/mqtt/devbroker"
	"postrider/internal/record/ingress"
	"postrider/internal/reload"
	"postrider/internal/replay"
	"postrider/internal/sqlite"
)

// Apps is what a node needs to know about its apps, besides their agents, tools and schedules.
type Apps struct {
	Reloadable []reload.App
	Checker    Checker // may be nil

	Rules    []ingress.Rule // the rules of the subscriptions that an app has declared
	Retained map[ingress.Rule]ingress.Retained
	Skips    []ingress.Skip
	Connects []ingress.Connect

	// The tools of a built-in app that need approval, and those that are idempotent.
	Approve, Idempotent []string

	Version string // the version that a built-in app declares

	Migrations []sqlite.Migration // of a built-in app's own tables

	// Broker replaces the broker that node.Dev starts. It keeps its clients while the node restarts for a changed app,
	// and the node does not close it.
	Broker *devbroker.Broker

	// Started, if set, is called once the node has connected to its brokers, or has tried for a few seconds. console is
	// the console's URL, or "".
	Started func(console string)
}

// Checker checks whether the apps' code can continue the unfinished runs. Package app has the details.
type Checker interface {
	Attach(ctx context.Context, runs *replay.Runs)
	WatchRuns(ctx context.Context) error
	Stranded() (runs int, description string)
	FailedReloads() []string
	ResidentProblems() []string
}
