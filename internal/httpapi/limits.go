package httpapi

import "time"

// limits are bounds of a server; all but header are of the inputs API.
type limits struct {
	header   time.Duration // for all of a request without a body
	answer   time.Duration // to make one, and for the client to read it
	requests int64         // being answered at once
	bytes    int64         // of bodies in hand at once
	silence  time.Duration // of a client within its body
	body     time.Duration // for all of a body
	store    time.Duration // for a place in a transaction, or a look at an input
}

// usualLimits let the largest body come at 28 KB/s, and take 64 MiB for bodies at most.
var usualLimits = limits{
	header: 5 * time.Second, answer: 20 * time.Second, requests: 256, bytes: 64 << 20, silence: 10 * time.Second, body: 5 * time.Minute, store: 30 * time.Second,
}
