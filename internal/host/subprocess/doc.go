// Package subprocess checks, starts and supervises the programs of agents and tools. Each program leads its own process
// group, and a descendant that holds its output open cannot block the node.
package subprocess
