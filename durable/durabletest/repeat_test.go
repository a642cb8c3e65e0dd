package durabletest

import (
	"log/slog"
	"reflect"
	"testing"

	"postrider/durable"
	"postrider/internal/test/testkit"
	"postrider/internal/trait"
)

func TestWatchedWorkflowKeepsItsTraits(t *testing.T) {
	flow := durable.NewWorkflow("w", func(*durable.Workflow, int) (int, error) { return 0, nil }).Unattended()
	declared, err := durable.App{flow}.Build(slog.New(slog.DiscardHandler))
	testkit.Must(t, err)

	wrapper := new(steps).watch(declared.Agents["w"])
	got, want := trait.Of(wrapper), trait.Of(declared.Agents["w"])
	if any(got.Deferrer) != wrapper {
		t.Errorf("the steps go to %T, and bypass the wrapper", got.Deferrer)
	}

	got.Deferrer = want.Deferrer
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the wrapper has %+v, want %+v", got, want)
	}
}
