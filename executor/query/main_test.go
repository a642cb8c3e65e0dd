package query_test

import (
	"testing"

	"postrider/executor/internal/test/executortest"
	"postrider/executor/internal/test/storetest"
	"postrider/internal/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

type failByID = storetest.FailByID

var (
	newNode        = executortest.New
	newFailingNode = executortest.NewFailing
	singleAgent    = executortest.SingleAgent
	noBackoff      = executortest.NoBackoff
	routed         = executortest.Routed
	scripted       = storetest.Scripted
)
