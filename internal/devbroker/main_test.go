package devbroker

import (
	"testing"

	"postrider/internal/leaktest"
	"postrider/internal/testkit"
)

func TestMain(m *testing.M) {
	writeTimeout = 2 * testkit.Timeout // code that waits for a stuck reader must fail its test instead of outlasting the reader
	leaktest.Main(m)
}
