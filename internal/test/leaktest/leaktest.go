// Package leaktest fails a package's tests if they leave goroutines running. It is separate from testkit so that the tests of
// internal/sqlite, which testkit imports, can use it.
package leaktest

import (
	"time"

	"go.uber.org/goleak"
)

// Main runs the tests, checks for leaked goroutines and exits. Call it from TestMain.
func Main(m goleak.TestingM) { goleak.VerifyTestMain(settling{m}) }

// settling waits after the tests for goroutines that are already ending. The MQTT client cleans up in goroutines that nobody
// can wait for, and on a busy machine they need longer than the half second that goleak allows.
type settling struct{ tests goleak.TestingM }

func (s settling) Run() int {
	code := s.tests.Run()
	for deadline := time.Now().Add(20 * time.Second); code == 0 && time.Now().Before(deadline); {
		if goleak.Find() == nil { // waits between its own attempts
			break
		}
	}
	return code
}
