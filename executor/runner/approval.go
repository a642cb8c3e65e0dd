package runner

import (
	"context"

	"postrider/agent"
	"postrider/internal/glob"
	"postrider/internal/retry"
)

// knownToNeedApproval is needsApproval as far as it can be decided without asking a server for its tools. The other
// calls are held when they are about to start.
func (r *Runner) knownToNeedApproval(name string) bool {
	return glob.Match(r.o.Approve, name) ||
		len(r.o.Approve) > 0 && r.hasKey(name) && len(r.mistypedPatterns(name, nil)) > 0
}

// needsApproval reports whether the calls of a tool need approval. A pattern with the wrong case or with quotes applies
// too, because an unapproved action cannot be taken back.
func (r *Runner) needsApproval(ctx context.Context, tool agent.Tool, name string) bool {
	if r.knownToNeedApproval(name) {
		return true
	}
	if len(r.mistypedPatterns(name, nil)) == 0 {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, minReadyTimeout)
	defer cancel()
	listed, err := listTools(ctx, tool)
	if err != nil && r.throttle.Allow("list") {
		r.log.Warn("cannot compare the approval patterns with a server's tools", "tool", name, "err", err)
	}

	mistyped := r.mistypedPatterns(name, listed)
	for _, pattern := range mistyped {
		if r.throttle.Allow("pattern " + pattern) {
			r.log.Warn("approval pattern matches only without its quotes or case; it applies anyway",
				"pattern", pattern, "tool", name)
		}
	}
	return len(mistyped) > 0
}

// mistypedPatterns returns the approval patterns that resemble name, and match no configured or listed tool as written.
func (r *Runner) mistypedPatterns(name string, listed []string) []string {
	if len(r.o.Approve) == 0 {
		return nil
	}
	return glob.Mistyped(r.o.Approve, append(listed, r.keys()...), name)
}

// listTools returns the names of a server's tools, or none if it cannot list them.
func listTools(ctx context.Context, tool agent.Tool) (names []string, err error) {
	defer retry.Recover(&err)

	server, ok := tool.(interface {
		ListTools(context.Context) ([]agent.ToolInfo, error)
	})
	if !ok {
		return nil, nil
	}

	list, err := server.ListTools(ctx)
	for _, info := range list {
		names = append(names, info.Name)
	}
	return names, err
}
