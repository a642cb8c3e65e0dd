//go:build faults

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// The sources of observations that are not a device or a service.
const (
	faultSource    = "fault"
	brokerSource   = "broker"   // the devices have found their broker without its state
	nodeSource     = "node"     // the test has ended the node or its app
	operatorSource = "operator" // the test is about to stop a workflow
)

// observation is something that a simulated device or service did or saw.
type observation struct {
	position       int // in the log
	at             time.Duration
	source, action string
	number         int
}

func (o observation) String() string {
	return fmt.Sprintf("%8.3fs %s: %s", o.at.Seconds(), o.source, o.text())
}

func (o observation) text() string {
	if o.number == 0 {
		return o.action
	}
	return fmt.Sprint(o.action, " ", o.number)
}

// observationLog puts all observations of a scenario in one order. It is safe for concurrent use.
type observationLog struct {
	start time.Time

	mu   sync.Mutex
	list observations
}

func (l *observationLog) now() time.Duration { return time.Since(l.start) }

func (l *observationLog) add(source, action string, number int) (position int) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.list = append(l.list, observation{len(l.list), l.now(), source, action, number})
	return len(l.list) - 1
}

func (l *observationLog) all() observations {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clip(l.list)
}

// observations is a selection from the log, in order.
type observations []observation

func (list observations) where(keep func(observation) bool) (kept observations) {
	for _, o := range list {
		if keep(o) {
			kept = append(kept, o)
		}
	}
	return kept
}

func (list observations) from(sources ...string) observations {
	return list.where(func(o observation) bool { return slices.Contains(sources, o.source) })
}

func (list observations) of(source string, actions ...string) observations {
	return list.where(func(o observation) bool { return o.source == source && slices.Contains(actions, o.action) })
}

// distinct keeps the first observation of each number.
func (list observations) distinct() observations {
	count := map[int]int{}
	return list.where(func(o observation) bool {
		count[o.number]++
		return count[o.number] == 1
	})
}

func (list observations) numbers() (numbers []int) {
	for _, o := range list {
		numbers = append(numbers, o.number)
	}
	return numbers
}

func (list observations) has(number int) bool {
	return slices.ContainsFunc(list, func(o observation) bool { return o.number == number })
}

// last returns the zero observation if the list is empty.
func (list observations) last() observation {
	if len(list) == 0 {
		return observation{}
	}
	return list[len(list)-1]
}

func (list observations) tail(n int) observations { return list[max(0, len(list)-n):] }

func (list observations) String() string {
	var text strings.Builder
	for _, o := range list {
		fmt.Fprintln(&text, o)
	}
	return text.String()
}
