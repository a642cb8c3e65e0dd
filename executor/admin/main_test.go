package admin_test

import (
	"testing"

	"postrider/executor/internal/test/executortest"
	"postrider/executor/internal/test/storetest"
	"postrider/internal/test/leaktest"
)

// runChild is set under the faults tag. It does not return if this process is the child of a kill test.
var runChild = func() {}

func TestMain(m *testing.M) {
	runChild()
	leaktest.Main(m)
}

type failByID = storetest.FailByID

var (
	newNode        = executortest.New
	newFailingNode = executortest.NewFailing
	singleAgent    = executortest.SingleAgent
	noBackoff      = executortest.NoBackoff
	routed         = executortest.Routed
	scripted       = storetest.Scripted
	fromNode       = storetest.FromNode
	dump           = storetest.Dump
	mustEqual      = storetest.MustEqual
)
