// Embed hosts a Go agent, sends it an input and prints the run's state. It publishes to $BROKER until it is interrupted.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"

	"postrider/agent"
	"postrider/executor/query"
	"postrider/node"
)

func sum(_ context.Context, s agent.Step) (agent.Effects, error) {
	var total, n int // the state is null before the first step
	err := errors.Join(json.Unmarshal(s.State, &total), json.Unmarshal(s.Input.Data, &n))
	state := fmt.Append(nil, total+n)
	return agent.Effects{State: state, Events: []agent.Event{{Type: "summed", Data: state}}}, err
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	n, err := node.Open(ctx, "edge.db", node.Options{
		Name:   "edge-1",
		Broker: node.Broker{URL: os.Getenv("BROKER")},
		Agents: map[string]agent.Agent{"sum": agent.Func(sum)},
	})
	check(err)
	go func() { check(n.Run(ctx)) }()

	sent, err := n.Send(ctx, node.Input{Agent: "sum", Run: "run-1", Data: []byte("21")})
	check(err)
	check(n.Wait(ctx, sent))
	run, err := query.Show(ctx, n.Store(), sent.Tenant, sent.Run)
	check(err)
	fmt.Printf("step %d, state %s; press Ctrl-C to stop\n", run.Step, run.State)

	<-ctx.Done()
	check(n.Close()) // waits for Run
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
