package control

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"path"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxURLBytes limits a public URL, so that a state fits into a control message even if JSON escapes every character.
const maxURLBytes = 512

// hostName matches an ASCII host name in lower case. Its last label starts with a letter, because a browser reads names
// such as 0x7f.1 and 2130706433 as IP addresses.
var hostName = regexp.MustCompile(`^([a-z0-9_-]+\.)*[a-z][a-z0-9_-]*\.?$`)

// ParsePublicURL validates the URL of a node's console, and returns it in ASCII and without a final slash, so that a
// path can be appended. A browser opens the same host that url.Parse finds in the result. Errors never quote s, which
// may contain a password.
func ParsePublicURL(s string) (string, error) {
	s = strings.TrimSpace(s)
	scheme, _, _ := strings.Cut(strings.ToLower(s), "://")
	switch {
	case scheme != "http" && scheme != "https" || !strings.Contains(s, "://"):
		return "", errors.New("must start with http:// or https://")
	case !utf8.ValidString(s) || strings.ContainsFunc(s, func(c rune) bool { return !unicode.IsPrint(c) || c == '\\' }):
		return "", errors.New("must not contain control characters or backslashes")
	case strings.Contains(s, "@"): // also in the path, where it lands if the password has a slash
		return "", errors.New("must not contain a user name or password, because the URL is published")
	case strings.ContainsAny(s, "?#"):
		return "", errors.New("must not have a query or a fragment")
	}

	u, err := url.Parse(s)
	if err != nil {
		return "", errors.New("has an invalid host, port or percent-encoding")
	}
	u.Host = strings.TrimSuffix(u.Host, ":")
	if err := checkHost(u); err != nil {
		return "", err
	}

	// A browser would resolve dot segments, and take a path that starts with two slashes for a host.
	s = scheme + "://" + strings.ToLower(u.Host) + strings.TrimSuffix(path.Clean("/"+u.EscapedPath()), "/")
	if len(s) > maxURLBytes {
		return "", fmt.Errorf("has %d bytes; at most %d are allowed", len(s), maxURLBytes)
	}
	return s, nil
}

func checkHost(u *url.URL) error {
	if port, err := strconv.ParseUint(u.Port(), 10, 16); u.Port() != "" && (err != nil || port == 0) {
		return errors.New("must have a port between 1 and 65535, or none")
	}

	host := u.Hostname()
	ip, notIP := netip.ParseAddr(host)
	switch {
	case host == "":
		return errors.New("must have a host")
	case strings.ContainsFunc(host, func(c rune) bool { return c > unicode.MaxASCII }):
		return errors.New("must have an ASCII host; write an international name in Punycode, as in xn--bcher-kva.example")
	case notIP != nil && hostName.MatchString(strings.ToLower(host)):
		return nil
	case notIP != nil || ip.Zone() != "" || ip.Is6() != strings.HasPrefix(u.Host, "["):
		return errors.New("must have a valid host name or IP address; an IPv6 address goes in brackets")
	case ip.IsUnspecified():
		return errors.New("must have the host that people reach, not the address that the node listens on")
	}
	return nil
}
