package httpapi

import "net"

// IsPublic reports whether addr is a host:port that is not a loopback address, and so needs a token to accept inputs. It
// lets the caller report a missing token before listening. Run checks the bound address again, because a host name may
// resolve to any address.
func IsPublic(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return err == nil && host != "" && host != "localhost" && !net.ParseIP(host).IsLoopback() // "" means 127.0.0.1
}
