// Package admin has the operator actions on a node's database: rewind, resume, reopen or remove a run, and requeue or
// drop dead letters. Each action is recorded in the audit table in the same transaction. The actions work whether or
// not the node is running; a step in flight that an action invalidates cannot commit. Get the store from
// node.Node.Store or node.OpenStore.
//
// ErrNotFound, ErrInvalid and ErrConflict in this documentation are the errors of package executor.
package admin
