// Package ops defines what an operator does to a node or a fold, and reads about it. The command line, the HTTP API and
// the console only parse, call and render, so their rules and their JSON cannot differ.
//
// Each action has a request type: Rewind, Restart, ResumeAll, RemoveRun, HandleRows, DecideCall, ForgetFold, Reload,
// AcceptLosses and RetireNode. Its method Do validates the request, applies it and returns the result. If its arguments
// have rules, Validate checks them without a database. RemedyOf suggests what to do about a refusal. Classify tells
// every caller that waits for an input what has become of it.
//
// The rest of the package has the JSON form of each object, the reads that an object needs, and the parsing of filters.
// Users' JSON is copied byte for byte. Errors name neither flags nor query parameters; the caller adds those.
package ops
