package mqtt

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// Options configures one connection. Broker and ClientID are required. The other fields may be left zero.
type Options struct {
	Broker string // one address, or those of a cluster, in a form that ParseBrokers accepts
	// ClientID must be unique on the broker: a second connection with the same ID disconnects the first.
	ClientID string
	Username string // Username and Password override credentials in the Broker address
	Password string

	// These files are read for every connection, so a new password or a renewed certificate needs no restart.
	PasswordFile string // password or token on one line; must not be world-readable
	CAFile       string // CA certificate for the broker, in PEM format; default is the system's CA certificates
	CertFile     string // client certificate in PEM format
	KeyFile      string // private key for CertFile; must not be world-readable

	ALPN string // application protocol to request in the TLS handshake; default none

	// Failover selects among several addresses; pass the same one to each connection. If it is nil, each connection tries the
	// addresses in a new order.
	Failover *Failover

	Limits Limits

	// Throttle lowers Limits if the broker discards messages, except in a cluster. Pass the same one to each new
	// connection. It may be nil.
	Throttle *Throttle

	// SubscribeRate limits the SUBSCRIBE and UNSUBSCRIBE requests per second. The default is 5, the limit of Azure Event
	// Grid. With a Throttle, the default is higher for more filters than that service allows.
	SubscribeRate int

	// KeepSession makes Dial and Observe connect without the clean session flag. It protects the persistent session of a
	// Subscriber at a broker that gives both connections the same client ID. See SharesClientID.
	KeepSession bool
	// Prompt asserts that the broker sends a retained message before any later one and has no quota for retained messages,
	// as the embedded broker does. Callers then need not wait for either.
	Prompt bool

	server     *server     // set if Broker is one address of a cluster
	tls        *tls.Config // built from the files
	subscriber *Subscriber // limits the payloads in memory; nil for other connections
	handshake  *handshake  // set while connecting
	hooks      *testHooks  // nil outside this package's tests

	// ConnectTimeout is how long the broker may stay silent while connecting or subscribing; default 10 s. Connecting takes
	// several round trips, and fails after three times this limit in any case.
	ConnectTimeout time.Duration
	// KeepAlive is how long either direction may be idle before a ping is sent; default 30 s. The CONNECT rounds it up to seconds.
	// While the broker has not answered the last packet, or messages are in flight, a ping is sent after at most 5 s of silence.
	KeepAlive time.Duration
	// These two timeouts are extended to four times the round trip of the CONNECT.
	PingTimeout  time.Duration // how long an otherwise idle broker has to respond to a ping; default 2 s
	WriteTimeout time.Duration // how long a write may make no progress; default 2 s; cannot be disabled

	Will *Will
}

// testHooks replaces the network and the timeout that has no option. Zero fields keep the defaults.
type testHooks struct {
	dial         func() socket
	closeTimeout time.Duration
}

// Will is the message that the broker publishes, at QoS 1, when the connection ends without a DISCONNECT.
type Will struct {
	Topic   string
	Payload []byte
	Retain  bool
}

func (o Options) withDefaults() Options {
	o.ConnectTimeout = cmp.Or(max(o.ConnectTimeout, 0), 10*time.Second)
	o.SubscribeRate = cmp.Or(max(o.SubscribeRate, 0), cloudRate)
	o.KeepAlive = cmp.Or(max(o.KeepAlive, 0), defaultKeepAlive)
	o.PingTimeout = cmp.Or(max(o.PingTimeout, 0), 2*time.Second)
	o.WriteTimeout = cmp.Or(max(o.WriteTimeout, 0), 2*time.Second)
	return o
}

// CheckKeepAlive returns an error unless d is 0 or an interval that a CONNECT can hold.
func CheckKeepAlive(d time.Duration) error {
	if d != 0 && (d < time.Second || d > maxKeepAlive) {
		return fmt.Errorf("%v is not between 1s and %v, the range of an MQTT keep-alive", d, maxKeepAlive)
	}
	return nil
}

// Check reports problems that would make every connection fail, as far as they can be detected without connecting.
// Examples are an invalid address, a missing file (os.ErrNotExist), and a key that does not match the certificate.
func (o Options) Check() error {
	addresses, err := ParseBrokers(o.Broker)
	for _, u := range addresses {
		one := o
		if err := one.prepareFor(u); err != nil {
			if len(addresses) > 1 {
				err = fmt.Errorf("broker address %s: %w", u.Host, err)
			}
			return err
		}
	}
	return err
}

// prepare calls prepareFor with the first address, and returns that address.
func (o *Options) prepare() (*url.URL, error) {
	addresses, err := ParseBrokers(o.Broker)
	if err != nil {
		return nil, err
	}
	return addresses[0], o.prepareFor(addresses[0])
}

// prepareFor validates the options that paho does not, loads the credentials, and removes the user information from u.
func (o *Options) prepareFor(u *url.URL) error {
	if u.User != nil {
		password, _ := u.User.Password()
		o.Username, o.Password = cmp.Or(o.Username, u.User.Username()), cmp.Or(o.Password, password)
		u.User = nil
	}
	if err := o.loadCredentials(u); err != nil {
		return fmt.Errorf("%w: %w", ErrCredentials, err)
	}

	if o.ALPN != "" {
		if !encrypted(u) {
			return fmt.Errorf("ALPN requires tls:// or wss://; %s:// is not encrypted", u.Scheme)
		}
		if len(o.ALPN) > 255 {
			return errors.New("the ALPN protocol name is longer than 255 bytes")
		}
		o.tls.NextProtos = []string{o.ALPN}
	}

	if o.Password != "" && o.Username == "" {
		return errors.New("a broker password needs a user name")
	}
	for what, s := range map[string]string{"client ID": o.ClientID, "user name": o.Username, "password": o.Password} {
		if len(s) > maxString {
			return fmt.Errorf("the %s is longer than %d bytes", what, maxString)
		}
	}
	if o.Will != nil && (o.Will.Topic == "" || len(o.Will.Topic) > maxString || len(o.Will.Payload) > maxString) {
		return fmt.Errorf("the will requires a topic, and its topic and payload must each be at most %d bytes", maxString)
	}
	return nil
}

var errEmptyAddress = errors.New("broker address is empty")

// schemes maps each accepted URL scheme to its canonical scheme and default port.
var schemes = map[string]struct{ scheme, port string }{
	"tcp": {"tcp", "1883"}, "mqtt": {"tcp", "1883"},
	"tls": {"tls", "8883"}, "mqtts": {"tls", "8883"}, "ssl": {"tls", "8883"}, "tcps": {"tls", "8883"}, "mqtt+ssl": {"tls", "8883"},
	"ws": {"ws", "80"}, "wss": {"wss", "443"},
}

// ParseBroker parses a broker address: host, host:port, or a URL with a scheme that schemes lists, in any case. The
// result always has a port and one of the schemes tcp, tls, ws or wss. Errors are one line and never contain a password.
func ParseBroker(s string) (*url.URL, error) {
	s = strings.TrimSpace(s)
	if s == "" {
		return nil, errEmptyAddress
	}

	shown := s // the part of the address that is safe to show in an error
	if i := strings.LastIndexByte(s, '@'); i >= 0 {
		shown = "…" + s[i:]
	}
	shown = upToHost.FindString(shown) // the rest may contain a token
	bad := func(format string, args ...any) error {
		return fmt.Errorf("broker address %q: %s", shown, fmt.Sprintf(format, args...))
	}

	for _, r := range s {
		if r <= ' ' || r == 0x7f {
			if strings.Contains(s, ",") && strings.Contains(s, "@") {
				return nil, bad("contains a space or control character; in a list, an address with credentials must start with its scheme")
			}
			return nil, bad("contains a space or control character")
		}
	}
	if strings.EqualFold(s, "off") {
		return nil, bad("only a node's --broker can be off, and then has no other address; for a host of that name, write tcp://off")
	}

	scheme, rest, ok := strings.Cut(s, "://")
	if !ok {
		scheme, rest = "tcp", s
	}
	known, ok := schemes[strings.ToLower(scheme)]
	if !ok {
		return nil, bad("unknown scheme; use tcp, mqtt, tls, ssl, mqtts, ws or wss")
	}
	u, err := url.Parse(known.scheme + "://" + rest)
	if err != nil {
		// Omit err: url.Error repeats the whole address, and its cause may contain part of a password.
		return nil, bad("must be host:port or a URL (percent-encode special characters in a password; write IPv6 as [::1]:1883)")
	}

	host, port := u.Hostname(), u.Port()
	switch {
	case host == "":
		return nil, bad("host is missing")
	case strings.Contains(host, ";"):
		return nil, bad("separate several addresses with commas, not semicolons")
	case strings.Contains(host, ":") && !strings.HasPrefix(u.Host, "["):
		return nil, bad("an IPv6 address must be in brackets, as in [::1]:1883")
	case port == "":
		port = known.port
	default:
		if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 {
			return nil, bad("port must be between 1 and 65535")
		}
	}

	if isWebsocket := known.scheme == "ws" || known.scheme == "wss"; !isWebsocket && (strings.Trim(u.Path, "/") != "" || u.RawQuery != "") || u.Fragment != "" {
		return nil, bad("unexpected path, query or fragment")
	}

	u.Host = net.JoinHostPort(host, port)
	if known.scheme == "tcp" || known.scheme == "tls" {
		u.Path = ""
	}
	return u, nil
}
