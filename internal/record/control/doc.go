// Package control encodes, validates and splits the control messages of nodes and folds: births, sync requests, heads
// and the replies to resend requests. It does no I/O. Receipts are in package record, whose topic parser needs them.
package control
