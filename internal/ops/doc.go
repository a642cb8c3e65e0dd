// Package ops defines what an operator reads about a node or a fold: the JSON form of each object, the reads that an object
// needs, and the parsing of the filters that select objects. The command line and the HTTP API both use it, so their JSON
// cannot differ.
//
// Users' JSON is copied byte for byte. Errors name neither flags nor query parameters; the caller adds those.
package ops
