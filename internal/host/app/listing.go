package app

import (
	"encoding/json"
	"maps"
	"slices"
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
