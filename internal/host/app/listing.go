package app

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/oklog/ulid/v2"

	"postrider/agent"
)

// noteListing keeps the names in a result of the tool SERVER-tools. The result is null if the list has not changed.
func (s *Set) noteListing(server string, result json.RawMessage) {
	var listing struct{ Tools map[string]json.RawMessage }
	if json.Unmarshal(result, &listing) != nil || listing.Tools == nil {
		return
	}

	names := []string{}
	for _, name := range slices.Sorted(maps.Keys(listing.Tools)) {
		names = append(names, server+"."+name)
	}
	s.listings.Store(server+".*", names)
}

// DescribeListing returns the tools that the MCP server SERVER.* of an app has last listed, or nil if it has not yet. The
// list outlives a reload, so that a warning does not disappear until the server is next used.
func (s *Set) DescribeListing(key string) []string {
	stored, _ := s.listings.Load(key)
	names, _ := stored.([]string)
	return names
}

func listingTool(key string) string { return strings.TrimSuffix(key, ".*") + "-tools" }

// CanList reports whether the node may ask for the tools of the MCP server SERVER.* by itself.
func (s *Set) CanList(key string) bool {
	_, t := s.owner(listingTool(key))
	return t != nil && t.Idempotent && !t.Approve
}

// UpdateListing invokes SERVER-tools outside any run, for DescribeListing.
func (s *Set) UpdateListing(ctx context.Context, key string) error {
	name := listingTool(key)
	bound, err := s.Bind(ctx, name, func() bool { return false })
	if bound == nil {
		return err
	}
	defer bound.(*boundTool).Release()

	_, err = bound.Call(ctx, agent.ToolRequest{Tool: name, Key: ulid.Make().String(), Args: []byte("{}"), Idempotent: true})
	return err
}
