package executor

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"postrider/agent"
	"postrider/internal/record/ingress"
	"postrider/internal/sqlite"
)

var pureA = Options{Pure: []string{"a"}, BackoffMin: 1, BackoffMax: 1}

// slowNode is a node in a synctest bubble, whose writer is so slow that every lookahead gets as far ahead as it may. The
// store's clock moves only when the test says so.
type slowNode struct {
	*node
	elapsed  atomic.Int64
	stepCost time.Duration // added to the store's clock when a step is written
	onStep   func()        // runs in the writer, before a step is written

	mu      sync.Mutex
	groups  []int // the number of steps in each transaction
	lastSeq int64
}

func newSlowNode(t *testing.T, agents map[string]agent.Agent, o Options) *slowNode {
	n := &slowNode{node: withFixture(t, &node{path: filepath.Join(t.TempDir(), "node.db")})}
	start := time.Now()
	n.clocks = sqlite.Clocks{
		Boot:   "boot",
		Wall:   func() time.Time { return start.Add(time.Duration(n.elapsed.Load())) },
		Uptime: func() time.Duration { return time.Hour + time.Duration(n.elapsed.Load()) },
	}
	n.before = n.beforeStatement
	n.open(t, agents, o)
	return n
}

func (n *slowNode) beforeStatement(query string) error {
	if !strings.HasPrefix(query, "INSERT INTO checkpoint") || !strings.Contains(query, "now_delta_us") {
		return nil
	}

	<-time.After(time.Nanosecond) // until all other goroutines are blocked
	if n.onStep != nil {
		n.onStep()
	}
	n.elapsed.Add(int64(n.stepCost))

	var seq int64 // of the previous transaction
	if err := n.store.Get(context.Background(), "SELECT commit_seq FROM meta", nil, &seq); err != nil {
		return err
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	if seq != n.lastSeq {
		n.groups, n.lastSeq = append(n.groups, 0), seq
	}
	n.groups[len(n.groups)-1]++
	return nil
}

// takeGroups returns the sizes of the transactions since the last call.
func (n *slowNode) takeGroups() []int {
	n.mu.Lock()
	defer n.mu.Unlock()

	groups := n.groups
	n.groups = nil
	return groups
}

func (n *slowNode) mustHaveGroups(want ...int) {
	n.T.Helper()
	if got := n.takeGroups(); !slices.Equal(got, want) {
		n.T.Errorf("steps per transaction: %v, want %v", got, want)
	}
}

func (n *slowNode) discarded() int { return int(testutil.ToFloat64(n.m.discarded)) }

// queue stores one input for run r with each of the data. The IDs count from 1.
func (n *slowNode) queue(data ...string) {
	n.T.Helper()
	batch := make([]ingress.Inbound, len(data))
	for i := range data {
		batch[i] = mqttInput("a", "r", fmt.Sprint(i+1), data[i])
	}
	n.Deliver(batch...)
}

func times(count int, data string) []string { return slices.Repeat([]string{data}, count) }

func inParallelBubble(t *testing.T, test func(t *testing.T)) {
	t.Parallel()
	synctest.Test(t, test)
}
