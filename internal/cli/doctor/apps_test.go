package doctor

import (
	"strings"
	"testing"

	"postrider/internal/host/app"
)

func TestUpgradeIsSuggestedToAnAppThatIsNotStrict(t *testing.T) {
	for strict, want := range map[*bool]bool{nil: false, new(true): false, new(false): true} {
		found := describeApp(Options{}, "shop", &app.Declaration{Tools: make([]app.Tool, 1), Strict: strict}, nil)[0]
		if found.State != StateOK || strings.Contains(found.Hint, "upgrade steps") != want {
			t.Errorf("got %+v; want a suggestion: %t", found, want)
		}
	}
}
