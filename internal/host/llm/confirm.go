package llm

import (
	"context"
	"fmt"
	"regexp"
	"strconv"

	"postrider/agent"
)

// A server error, a timeout or a lost connection does not show whether the request caused it. It is an outage at first, and
// raises the step's failure score. From suspectScore on, probes show whether the server fails only for this conversation,
// which must not hold the other runs.
//
// Below suspectScore, a server error adds 1, and a timeout or a lost connection adds 3. From there on, a server error goes
// to confirm, a lost connection adds 1 and a timeout adds 2. A probe that fails too starts the confirmation again.
const (
	suspectScore = 5
	giveUpScore  = 11 // ends an input that gets no reply although probes work
)

// confirmRounds is the number of rounds in confirm.
const confirmRounds = 3

// scoreText matches the score in an outage's text. A failed step stores nothing but that text, and gets it back as
// Step.LastError.
var scoreText = regexp.MustCompile(` \(failure score (\d\d?)\)$`)

func scoreIn(lastError string) (score int) {
	if m := scoreText.FindStringSubmatch(lastError); m != nil {
		score, _ = strconv.Atoi(m[1]) // at most two digits
	}
	return score
}

// outage converts a failure to the error that makes the executor wait.
func (t *attempt) outage(f *failure) error {
	err := fmt.Errorf("model server %s: %w", t.file.endpoint.Host, f)
	if t.score > 0 {
		err = fmt.Errorf("%w (failure score %d)", err, t.score)
	}
	return &agent.OutageError{Err: err, RetryAfter: f.retryAfter}
}

// confirm sends a request. It returns a server error only if the request fails every time, while the probes before and after
// each round work. Round n repeats the request n times, so that a load balancer that rotates through working and broken
// servers does not produce this pattern.
func (t *attempt) confirm(ctx context.Context, send func() *failure) *failure {
	f := send()
	for round := 1; f.is(faulty); round++ {
		if control := t.probe(ctx, nil); control != nil {
			if ctx.Err() != nil { // slow failures have used up the step's time, which counts as their timeout
				return &failure{cause: noReply, timedOut: true, text: f.text, hint: f.hint}
			}
			return t.blameServer(control)
		}
		if round > confirmRounds {
			break
		}
		for i := 0; i < round && f.is(faulty); i++ {
			f = send()
		}
	}
	return f
}

// countNoReply turns a timeout or a lost connection into an outage until the score reaches giveUpScore. Such a request is
// slow or may crash the server, so its confirmation takes one step for each repetition.
func (t *attempt) countNoReply(f *failure) *failure {
	switch {
	case t.score < suspectScore:
		t.score = min(t.score+3, suspectScore)
	case f.timedOut:
		t.score += 2
	default:
		t.score++
	}
	if t.score < giveUpScore {
		return f.as(unavailable)
	}
	return f
}
