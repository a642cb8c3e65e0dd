// Package history stores the branches and checkpoints of runs. Its writes happen in the caller's transaction.
package history
