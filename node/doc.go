// Package node runs Postrider inside a Go program. The postrider binary is built on it.
//
// [Open] opens a node's database and registers its agents, [Node.Run] executes steps and publishes their records, and
// [Node.Send] stores an input. To read runs or to rewind one, pass [Node.Store] to the packages
// postrider/executor/query and postrider/executor/admin. The postrider command, or another program that calls
// [OpenStore], can use the database at the same time.
//
// [RunRelay] and [RunFold] run the other two kinds of process.
//
// Zero options mean the defaults of the postrider command, with one exception: HTTP is off unless Listen is set, so
// that a library never opens a port unasked. The package does not handle signals.
package node
