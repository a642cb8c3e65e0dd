//go:build faults && fleet

package e2e

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"postrider/internal/mqtt"
	"postrider/internal/retry"
	"postrider/internal/test/testkit"
)

// action is an input or a rewind that the test has given to a run.
type action struct {
	input string // its ID; empty for a rewind
	to    int    // the step of a rewind
}

// loadedRun gives one run a seeded sequence of inputs and rewinds, and lists them.
type loadedRun struct {
	node           *member
	nodeName, name string
	db             *sql.DB // the node's database; read only to wait for a step
	device         *device // sends the inputs over MQTT; nil for HTTP
	random         *rand.Rand

	mu      sync.Mutex
	actions []action // the last one may be in progress
}

func (r *loadedRun) given() []action {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.actions)
}

// load acts until stop is closed, and finishes the action in progress unless ctx ends.
func (r *loadedRun) load(ctx context.Context, stop <-chan struct{}) error {
	for i, step := 0, 0; ; i++ {
		select {
		case <-stop:
			return nil
		case <-time.After(time.Duration(r.random.IntN(2000)) * time.Millisecond):
		}
		a := action{input: fmt.Sprintf("%s-%s-%d", r.nodeName, r.name, i)} // awaitFlow reads the index
		if step > 0 && r.random.IntN(12) == 0 {
			a = action{to: max(0, step-r.random.IntN(8))}
		}
		r.mu.Lock()
		r.actions = append(r.actions, a)
		r.mu.Unlock()
		var err error
		if a.input != "" {
			step++
			err = r.give(ctx, a.input, step)
		} else {
			_, err = r.node.try("rewind", r.name, "--to", strconv.Itoa(a.to), "--expect-step", strconv.Itoa(step), "--reason", fmt.Sprint("action ", i))
			step = a.to
		}
		if err != nil {
			return fmt.Errorf("run %s of %s: %w", r.name, r.nodeName, err)
		}
	}
}

// give repeats an input, as a client does that gets no answer, until the run has reached the step.
func (r *loadedRun) give(ctx context.Context, id string, step int) error {
	ctx, cancel := context.WithTimeout(ctx, testkit.Timeout)
	defer cancel()
	api := &devNode{t: r.node.t, http: r.node.http, client: &http.Client{Timeout: testkit.Timeout}}
	for poll := 0; ; poll++ {
		switch {
		case poll%10 != 0:
		case r.device == nil:
			api.post(r.name, id, "{}")
		default:
			r.device.publish(ctx, fmt.Sprintf("%s/v1/default/nodes/%s/inbox/shop", r.node.name, r.nodeName), fmt.Sprintf(
				`{"specversion":"1.0","id":%q,"correlationid":%[1]q,"source":"/device","type":"message","toagent":"counter","torun":%q,"data":{}}`, id, r.name))
		}
		if !retry.Sleep(ctx, 200*time.Millisecond) {
			return fmt.Errorf("input %s has not led to step %d: %w", id, step, context.Cause(ctx))
		}
		var at int
		err := r.db.QueryRowContext(ctx, `SELECT b.head_step FROM run r JOIN branch b ON b.id = r.live WHERE r.name = ?`, r.name).Scan(&at)
		if err == nil && at >= step {
			return nil
		}
	}
}

// device is an MQTT client that connects whenever it has no connection.
type device struct {
	options mqtt.Options
	mu      sync.Mutex
	client  *mqtt.Client
}

// publish sends a message if it can, and does not wait for the PUBACK.
func (d *device) publish(ctx context.Context, topic, payload string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.client == nil || d.client.Err() != nil {
		d.close()
		d.client, _ = mqtt.Dial(ctx, d.options)
	}
	if d.client != nil {
		d.client.Publish(topic, false, []byte(payload))
	}
}

func (d *device) close() {
	if d.client != nil {
		d.client.Close()
	}
}
