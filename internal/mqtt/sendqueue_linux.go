package mqtt

import "golang.org/x/sys/unix"

func (c tcpSocket) sendQueue() int {
	rc, err := c.SyscallConn()
	if err != nil {
		return -1
	}
	n, ioctl := -1, error(nil)
	if err := rc.Control(func(fd uintptr) { n, ioctl = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) }); err != nil || ioctl != nil {
		return -1
	}
	return n
}
