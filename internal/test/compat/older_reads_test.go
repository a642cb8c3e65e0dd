package compat

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"postrider/executor/query"
	"postrider/internal/sqlite"
	"postrider/outbox"
)

// The reads that rely on partial indexes give the same result on an older file that is opened read-only as after its upgrade.
func TestOlderNodesAreSummarizedWithoutAnUpgrade(t *testing.T) {
	t.Parallel()
	for version := 3; version <= 6; version++ {
		b := current(t, t.TempDir())
		b.loadVersion(0, version)
		path := filepath.Join(b.dir, nodeDB)
		older, upgraded := summarize(t, path, sqlite.Options{ReadOnly: true}), summarize(t, path, sqlite.Options{})
		if older != upgraded || !strings.HasPrefix(older, "paused ") {
			t.Errorf("version %d:\nbefore the upgrade: %s\nafter: %s", version, older, upgraded)
		}
	}
}

// summarize describes a node's unfinished work, without the values that depend on the current time.
func summarize(t *testing.T, path string, o sqlite.Options) (text string) {
	t.Helper()
	ctx := t.Context()
	store, err := sqlite.Open(ctx, path, sqlite.NodeSchema("", path), o)
	must(t, err)
	defer store.Close()
	for _, f := range []query.RunFilter{{Status: "paused", Limit: 10}, {Tenant: "default", Search: "E", Limit: 10}} {
		page, err := query.FindRuns(ctx, store, f)
		must(t, err)
		for _, r := range page.Runs {
			text += r.Run + " "
		}
	}
	box := outbox.New(store, "n1")
	load, loadErr := query.ReadLoad(ctx, store)
	stuck, stuckErr := query.CountStuck(ctx, store)
	agents, agentsErr := query.HostedAgents(ctx, store)
	tenants, tenantsErr := query.Tenants(ctx, store, 10)
	s, summaryErr := box.Summary(ctx)
	held, heldErr := box.Held(ctx, 10)
	must(t, errors.Join(loadErr, stuckErr, agentsErr, tenantsErr, summaryErr, heldErr))
	return text + fmt.Sprint(load.Due+load.Timers, stuck, agents, tenants, s.Pending, s.PendingBytes, s.Dead, len(held))
}
