package cli

import (
	"runtime/debug"
	"testing"
)

func TestBuildCommit(t *testing.T) {
	t.Parallel()
	checkout := func(modified string) *debug.BuildInfo {
		return &debug.BuildInfo{Settings: []debug.BuildSetting{
			{Key: "vcs.revision", Value: "0123abc"},
			{Key: "vcs.modified", Value: modified},
		}}
	}
	for _, c := range []struct {
		info     *debug.BuildInfo
		commit   string
		modified bool
	}{
		{checkout("false"), "0123abc", false},
		{checkout("true"), "0123abc", true},
		{&debug.BuildInfo{}, "unknown", false},
		{nil, "unknown", false},
	} {
		if commit, modified := buildCommit(c.info); commit != c.commit || modified != c.modified {
			t.Errorf("got %s %t, want %s %t", commit, modified, c.commit, c.modified)
		}
	}
}
