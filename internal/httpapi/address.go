package httpapi

import "net"

// IsPublic reports whether addr is a host:port other than a loopback one, which needs a token to accept inputs. It allows
// an error before listening. Run checks the bound address again, because a name may resolve to anything.
func IsPublic(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return err == nil && host != "" && host != "localhost" && !net.ParseIP(host).IsLoopback() // "" means 127.0.0.1
}
