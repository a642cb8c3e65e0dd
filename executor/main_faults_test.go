//go:build faults

package executor

import (
	"fmt"
	"testing"

	"postrider/executor/internal/test/storetest"
)

func init() {
	runChild = func() {
		switch path, role := storetest.Child(); role {
		case "step", "rewind", "retention":
			transactionChild(path, role)
		case "inputs":
			inputsChild(path)
		case "recovery":
			recoveryChild(path)
		}
	}
}

// snapshot closes the node's database and returns its content.
func (n *node) snapshot(t *testing.T) snapshot {
	t.Helper()
	s, err := closeAndSnapshot(n.store)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

type panicTester struct{}

func (panicTester) Helper() {}

func (panicTester) Errorf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

func (panicTester) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
