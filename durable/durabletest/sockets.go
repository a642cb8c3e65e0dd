package durabletest

import (
	"slices"
	"strings"
)

// A goroutine that waits for a socket stops virtual time, and synctest.Wait. These limits say for how many consecutive checks
// a bubble may stay unchanged in that state.
const (
	// idleSocketChecks applies if nothing awaits an answer from outside the bubble, so that the wait cannot end.
	idleSocketChecks = 3

	// answerChecks applies otherwise. A slow answer looks like one that never comes.
	answerChecks = 20
)

const socketAdvice = `Virtual time cannot pass while a goroutine waits for a real socket, even for an idle connection or a listener.
For HTTP, give your code the Client of httptest.NewTestServer, whose network is in memory, and create that server inside
durabletest.Test. Replace another client with a fake, or a whole tool with its method Fake.`

// socketWait is a bubble in which nothing runs, and a goroutine waits for a socket.
type socketWait struct {
	stacks  string // changes when the bubble makes progress
	limit   int    // in checks; 0 if the bubble is not in that state
	problem string
}

func findSocketWait(bubble []goroutine) socketWait {
	if slices.ContainsFunc(bubble, goroutine.isBusy) || !slices.ContainsFunc(bubble, goroutine.awaitsSocket) {
		return socketWait{}
	}

	var stacks, places []string
	var awaitsAnswer, hasServer bool
	for _, g := range bubble {
		stacks = append(stacks, g.id+g.stack)
		line := g.userLine()

		switch {
		case g.awaitsSocket() && line != "":
			places = append(places, line+" waits for a socket")
			awaitsAnswer = true
		case g.awaitsSocket():
			places = append(places, "a goroutine of "+g.creator()+" waits for a socket")
		case g.mayAwaitAnswer() && line != "":
			places = append(places, line+" has not returned")
		}
		awaitsAnswer = awaitsAnswer || g.mayAwaitAnswer()
		hasServer = hasServer || g.awaitsSocket() && g.isIn("net/http.(*Server).Serve(")
	}

	slices.Sort(places)
	wait := socketWait{
		stacks:  strings.Join(stacks, "\n"),
		limit:   idleSocketChecks,
		problem: "\n  " + strings.Join(slices.Compact(places), "\n  ") + "\n" + socketAdvice,
	}
	if awaitsAnswer && !hasServer {
		wait.limit = answerChecks
	}
	return wait
}

func (g goroutine) awaitsSocket() bool { return g.state == "IO wait" && g.isIn("net.") }

// isBusy reports whether g runs, or waits for a processor, a file or another process.
func (g goroutine) isBusy() bool {
	for _, blocked := range []string{"(durable)", "chan ", "select", "sync.", "synctest."} {
		if strings.Contains(g.state, blocked) {
			return false
		}
	}
	return !g.awaitsSocket()
}

// mayAwaitAnswer reports whether g is in a tool, a function of Run or an HTTP request.
func (g goroutine) mayAwaitAnswer() bool {
	isSleeping := strings.HasPrefix(g.state, "sleep")
	return !isSleeping && slices.ContainsFunc([]string{
		"postrider/executor/runner.(*Runner).invoke(",
		"postrider/durable.(*hostedWorkflow).execute(",
		"net/http.(*Client).do(",
		"net/http.(*bodyEOFSignal).Read(",
	}, g.isIn)
}
