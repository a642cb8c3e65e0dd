package durable_test

import (
	"testing"

	"postrider/internal/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }
