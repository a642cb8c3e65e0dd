// Package history stores the branches and checkpoints of runs. Its writes happen in the caller's transaction.
//
//	branch.go      opens branches and appends records to them
//	checkpoint.go  encodes, reads and checks states
//	fork.go        moves all runs to new branches after a restore or copy
//	node_event.go  appends an event to the run ~node
//	rekey.go       does the same after a rollback, and gives pending records new keys
//
// Its tests are in packages executor and admin.
package history
