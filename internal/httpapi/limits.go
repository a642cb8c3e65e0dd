package httpapi

import "time"

// limits protect the server from slow or numerous clients. All but the first two apply only to the inputs API.
type limits struct {
	headerTimeout   time.Duration // to read a whole request that has no body
	writeTimeout    time.Duration // to produce a response, and for the client to read it
	maxRequests     int64         // requests in flight
	maxBuffered     int64         // body bytes in memory, across all requests
	bodyIdleTimeout time.Duration // between two reads of a body
	bodyTimeout     time.Duration // to read a whole body
	storeTimeout    time.Duration // to wait for a transaction, or to look up an input
}

// defaultLimits allow the largest body at 28 KB/s, and use at most 64 MiB for bodies.
var defaultLimits = limits{
	headerTimeout: 5 * time.Second, writeTimeout: 20 * time.Second, maxRequests: 256, maxBuffered: 64 << 20,
	bodyIdleTimeout: 10 * time.Second, bodyTimeout: 5 * time.Minute, storeTimeout: 30 * time.Second,
}
