//go:build !linux

package mqtt

// sendQueue returns -1 because the send queue size is unknown on this system. Only writes and reads show progress.
func (tcpSocket) sendQueue() int { return -1 }
