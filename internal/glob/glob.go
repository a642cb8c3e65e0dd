// Package glob matches tool names against shell patterns. Unlike in a file path, * also matches a slash, so that no name
// escapes a pattern that requires approval.
package glob

import (
	"errors"
	"maps"
	"path"
	"slices"
	"strings"
)

// Apps is the key in agent.Tools of the tool that stands for all functions of a node's apps. No real tool has that name.
const Apps = "*"

// Keys returns the sorted keys of an agent.Tools, with the current names of the functions in place of Apps.
func Keys[T any](tools map[string]T) []string {
	keys := slices.DeleteFunc(slices.Collect(maps.Keys(tools)), func(key string) bool { return key == Apps })
	if apps, ok := any(tools[Apps]).(interface{ ToolNames() []string }); ok {
		keys = append(keys, apps.ToolNames()...)
	}
	slices.Sort(keys)
	return keys
}

// Check returns an error if pattern is empty or malformed.
func Check(pattern string) error {
	if pattern == "" {
		return errors.New("the pattern is empty")
	}
	if strings.ContainsAny(pattern, "{}") {
		return errors.New("braces are not supported; list each pattern separately")
	}
	if _, err := path.Match(goPattern(pattern), ""); err != nil {
		return errors.New("malformed pattern; use * for any text, ? for one character and [abc] for a set")
	}
	return nil
}

// Match reports whether any of the patterns matches the whole name.
func Match(patterns []string, name string) bool {
	name = withoutSlashes(name)
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		ok, _ := path.Match(goPattern(pattern), name) // a malformed pattern matches nothing
		return ok
	})
}

// MatchServer reports whether pattern could match a tool of the server, whose tools are named SERVER.TOOL.
func MatchServer(pattern, server string) bool {
	for end := range len(pattern) + 1 {
		if Match([]string{pattern[:end]}, server+".") {
			return end < len(pattern) || strings.HasSuffix(pattern, "*")
		}
	}
	return false
}

// Unused returns the patterns that match none of the names. The name SERVER.* stands for every tool that the server may have.
func Unused(patterns, names []string) []string {
	return slices.DeleteFunc(slices.Clone(patterns), func(pattern string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return covers(pattern, name) })
	})
}

// covers reports whether pattern matches a tool's name, or could match a tool of SERVER.*.
func covers(pattern, name string) bool {
	if server, ok := strings.CutSuffix(name, ".*"); ok {
		return MatchServer(pattern, server)
	}
	return Match([]string{pattern}, name)
}

func withoutSlashes(s string) string { return strings.ReplaceAll(s, "/", "\x00") }

// goPattern converts a shell pattern for path.Match, which negates a set with ^.
func goPattern(pattern string) string { return strings.ReplaceAll(withoutSlashes(pattern), "[!", "[^") }
