// Package query reads the runs, steps and inputs of a node's database. It never writes, and it works whether or not the node
// is running. Get the store from node.Node.Store.
//
// ErrNotFound and ErrInvalid in this documentation are the errors of package executor.
package query
