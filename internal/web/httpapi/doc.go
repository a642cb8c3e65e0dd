// Package httpapi serves the HTTP endpoints of a running process: metrics, health checks and the inputs API. It also
// controls access to the admin API and the console, which other packages implement.
//
// Every process with HTTP enabled serves /metrics (for Prometheus), /livez (the process responds) and /readyz (the process is
// doing its work, with details in JSON). The readiness checks run on each request, so they reflect current progress and not
// just a successful start-up. These endpoints need no authentication and expose no secrets or payloads.
//
// A node also accepts JSON, forms, text and CloudEvents under /v1/, as described in docs/reference/http.md. A 202
// response means that the input is durable. An input that is repeated with the same ID counts once, and its JSON is
// stored byte for byte. Memory use is bounded, however slow or numerous the clients are. On a loopback address the API is
// open to local programs, but not to web pages in a local browser. On any other address, and on a node that has any token or
// a public URL, it requires a token. It returns payloads only with admin access.
//
// Admin access needs its own token or a browser session that was started with that token; only a development node whose
// inputs need no token is open without one. Access enforces this, throttles wrong tokens, and limits requests, streams and
// database queries. A read-only token may use only GET and HEAD. AdminTokens follows the token file, and ends the
// requests of a token that leaves it. The server limits connections and waits for its handlers at shutdown.
package httpapi
