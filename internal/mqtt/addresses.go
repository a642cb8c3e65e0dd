package mqtt

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// MaxAddresses is the largest number of addresses in a list.
const MaxAddresses = 16

// ParseBrokers parses the comma-separated addresses of one cluster, each as ParseBroker does. It drops empty and repeated
// entries, and returns at least one address.
func ParseBrokers(list string) ([]*url.URL, error) {
	addresses := SplitBrokers(list)
	if len(addresses) == 0 {
		return nil, errEmptyAddress
	}
	var all []*url.URL
	for _, address := range addresses {
		u, err := ParseBroker(address)
		if err != nil {
			return nil, err
		}
		if len(all) > 0 && encrypted(u) != encrypted(all[0]) { // a failover must not reveal the password
			return nil, fmt.Errorf("broker addresses %s and %s: only one uses TLS; write tls:// or wss:// before every address, or before none",
				Redacted(all[0]), Redacted(u))
		}
		if !slices.ContainsFunc(all, func(other *url.URL) bool { return other.String() == u.String() }) {
			all = append(all, u)
		}
		if len(all) > MaxAddresses {
			return nil, fmt.Errorf("too many broker addresses; the limit is %d", MaxAddresses)
		}
	}
	return all, nil
}

// Redacted returns an address for logs: only its scheme, host and port. Some brokers take a token as the user name, or in
// the path or query of a websocket.
func Redacted(u *url.URL) string { return u.Scheme + "://" + u.Host }

var (
	commaBeforeScheme = regexp.MustCompile(`,\s*([A-Za-z][A-Za-z0-9+]*)://`)
	upToHost          = regexp.MustCompile(`^(?:[^/?#]*://)?[^/?#]*`)
	commaBesideSpace  = regexp.MustCompile(`\s,|,\s`)
	websocketPath     = regexp.MustCompile(`^(?i:wss?)://[^/?,]*[/?]|^(?i:wss?)://[^/?]*@[^/?,@]*[/?]`)
)

// SplitBrokers returns the entries of a list of addresses, without validating them. A comma may also be part of an address:
// in its credentials, or in the path or query of a websocket. There, only a comma before a scheme starts a new address.
func SplitBrokers(list string) (addresses []string) {
	for rest := list; ; {
		if rest = strings.TrimLeft(rest, ", \t\r\n"); rest == "" {
			return addresses
		}
		end := addressEnd(rest)
		address := strings.TrimSpace(rest[:end])
		if alone := len(addresses) == 0 && end == len(rest); !alone || !strings.Contains(address, "?") { // a token may end in a comma
			address = strings.TrimRight(address, ",")
		}
		if rest = rest[end:]; address != "" {
			addresses = append(addresses, address)
		}
	}
}

// addressEnd returns the length of the first address in s.
func addressEnd(s string) int {
	hasPath := websocketPath.MatchString(s)
	for _, m := range commaBeforeScheme.FindAllStringSubmatchIndex(s, -1) {
		_, known := schemes[strings.ToLower(s[m[2]:m[3]])]
		if inQuery := hasPath && strings.Contains(s[:m[0]], "?"); known || !inQuery {
			s = s[:m[0]]
			break
		}
	}
	host := strings.LastIndexByte(s, '@') + 1
	if hasPath {
		if m := commaBesideSpace.FindStringIndex(s[host:]); m != nil {
			return host + m[0]
		}
	} else if i := strings.IndexByte(s[host:], ','); i >= 0 {
		return host + i
	}
	return len(s)
}

// JoinBrokers appends the addresses in more to list, so that SplitBrokers finds the boundary between them.
func JoinBrokers(list, more string) string {
	if list == "" {
		return more
	}
	for _, address := range SplitBrokers(more) {
		if strings.Contains(address, "@") && !strings.Contains(address, "://") {
			address = "tcp://" + address
		}
		list += ", " + address
	}
	return list
}
