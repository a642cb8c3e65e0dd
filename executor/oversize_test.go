package executor

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"postrider/agent"
)

func TestOversizedStateIsRefusedBeforeItIsCopied(t *testing.T) {
	state := bytes.Repeat([]byte("1"), 4*maxState)

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := planner{}.plan(&claim{}, agent.Effects{State: state}, 0, 0)
	runtime.ReadMemStats(&after)

	if allocated := after.TotalAlloc - before.TotalAlloc; err == nil || allocated >= uint64(len(state)) {
		t.Errorf("%d bytes were allocated, error %v", allocated, err)
	}
}

func TestLogHasOnlyTheStoredPartOfAnError(t *testing.T) {
	err := errors.New(strings.Repeat("x", mib))
	if got := fmt.Sprint(forLog(err, failure{reason: "xxx"})); got != "xxx" {
		t.Errorf("%d bytes are logged", len(got))
	}
}
