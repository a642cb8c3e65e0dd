//go:build !linux

package mqtt

// sendQueue is unknown on this system, so only writes and reads show progress.
func (tcpSocket) sendQueue() int { return -1 }
