// Package query reads the runs, steps and inputs of a node's database. It never writes, and it works whether or not the
// node is running. Get the store from node.Node.Store or node.OpenStore.
//
// A limit is the maximum number of results and must be positive: 0 returns none.
//
// ErrNotFound and ErrInvalid in this documentation are the errors of package executor.
package query
