package cli

import (
	"runtime/debug"
	"testing"
)

func TestBuildVersion(t *testing.T) {
	t.Parallel()
	tagged := &debug.BuildInfo{Main: debug.Module{Version: "v1.2.3"}, Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: "0123abc"}}}
	for info, want := range map[*debug.BuildInfo]string{
		tagged: "v1.2.3 0123abc", {Main: debug.Module{Version: "(devel)"}}: "v0.0.0-dev unknown", nil: "v0.0.0-dev unknown",
	} {
		if version, commit := BuildVersion(info); version+" "+commit != want {
			t.Errorf("got %s %s, want %s", version, commit, want)
		}
	}
}
