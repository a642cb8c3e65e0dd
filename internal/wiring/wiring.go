// Package wiring passes settings from the command line to package node that are not part of the embedding API. They
// travel in the context of node.Open and node.RunRelay, because every field of node.Options is public and permanent.
package wiring

import (
	"context"

	"postrider/internal/mqtt/devbroker"
	"postrider/internal/record/ingress"
	"postrider/internal/reload"
)

// Apps is what a node needs to know about the apps that it hosts, besides their agents and tools.
type Apps struct {
	Reloadable []reload.App
	Rules      []ingress.Rule // those of the subscriptions that an app has declared

	// Broker replaces the broker that node.Dev starts. It keeps its clients while the node restarts, and the node does
	// not close it.
	Broker *devbroker.Broker
}

type appsKey struct{}

// WithApps returns a context that carries apps.
func WithApps(ctx context.Context, apps Apps) context.Context {
	return context.WithValue(ctx, appsKey{}, apps)
}

// AppsOf returns what WithApps has stored, or the zero value.
func AppsOf(ctx context.Context) Apps {
	apps, _ := ctx.Value(appsKey{}).(Apps)
	return apps
}
