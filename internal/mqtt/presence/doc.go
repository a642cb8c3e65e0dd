// Package presence finds out which databases use a node's name at a broker, and decides which of them may ship.
//
// [Read] reads the node's retained state and asks live nodes to confirm it. [Self.Decide] compares the result with one
// database. The relay does both before each session, and doctor does the same to explain why a node ships nothing.
//
//	read.go    reads the state and the progress topic
//	probe.go   the message that tests the state topic and asks for a birth
//	decide.go  the rules; it does no I/O
package presence
