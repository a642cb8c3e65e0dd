package devbroker

import (
	"testing"

	"postrider/internal/test/leaktest"
	"postrider/internal/test/testkit"
)

func TestMain(m *testing.M) {
	writeTimeout = 2 * testkit.Timeout // code that waits for a stuck reader must fail its test instead of outlasting the reader
	leaktest.Main(m)
}
