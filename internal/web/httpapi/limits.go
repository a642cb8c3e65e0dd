package httpapi

import "time"

// limits protect the server from slow or numerous clients. All but the first three apply only to the inputs API.
type limits struct {
	headerTimeout   time.Duration // limits the reading of a whole request that has no body
	writeTimeout    time.Duration // limits the time to produce a response, and for the client to read it
	maxConnections  int           // open connections, including idle ones
	maxRequests     int64         // requests in flight
	maxBuffered     int64         // body bytes in memory, across all requests
	bodyIdleTimeout time.Duration // limits the time between two reads of a body
	bodyTimeout     time.Duration // limits the reading of a whole body
	storeTimeout    time.Duration // limits the wait for a transaction, or the lookup of an input
}

// defaultLimits allow the largest body at 28 KB/s, and use at most 64 MiB for bodies.
var defaultLimits = limits{
	headerTimeout: 5 * time.Second, writeTimeout: 20 * time.Second, maxConnections: 1024, maxRequests: 256, maxBuffered: 64 << 20,
	bodyIdleTimeout: 10 * time.Second, bodyTimeout: 5 * time.Minute, storeTimeout: 30 * time.Second,
}

// Limits of large bodies. Parsing, SQLite and the garbage collector multiply them, so BenchmarkBodyMemory checks the peak.
const (
	smallBody    = 64 << 10    // an input's body up to this size never waits
	maxUploading = 3 * maxBody // bytes as sent
	maxDecoding  = 2 * maxBody // bytes after decompression, plus those of the JSON form

	smallAdminBody = 256 << 10
	maxAdminBodies = 8 << 20 // a larger body counts as this size

	// bodyQueueTimeout is below writeTimeout, which also applies to the response 100 Continue.
	bodyQueueTimeout = 15 * time.Second
)

// Together, these leave one of the store's read connections free (TestQueriesLeaveAReadConnection).
const (
	maxLookups      = 4 // input lookups in flight
	maxAdminQueries = 3 // callers of UseDatabase
)

// maxResultWaits leaves half of the connections to other requests.
const maxResultWaits = 512

// Limits of admin access.
const (
	maxAdminRequests  = 64 // admin requests in flight, not counting streams
	maxStreams        = 64 // event streams and requests that wait for a step
	maxWait           = 5 * time.Minute
	queryQueueTimeout = 5 * time.Second // limits the wait for a slot from UseDatabase

	// maxProxiedWait applies to HTTP/1.0, which nginx speaks unless it is configured otherwise. After 60 seconds of silence
	// it would respond with 504, and the client would not learn that its input is stored.
	maxProxiedWait = 50 * time.Second

	tokenFilePoll   = time.Second            // the time between reads of the admin token file while no request arrives
	tokenFileSettle = 100 * time.Millisecond // the time between reads of a token file that has changed
	maxSettleReads  = 8

	maxSessions     = 256
	sessionLifetime = 12 * time.Hour

	failureBurst      = 10              // wrong tokens that a client may send at once
	failureInterval   = 6 * time.Second // the time between attempts after the burst
	maxFailureClients = 4096            // addresses that a failureLimiter remembers
)
