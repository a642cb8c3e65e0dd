package mqtt_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"postrider/internal/mqtt"
)

func parsed(list string) (all []string, err error) {
	addresses, err := mqtt.ParseBrokers(list)
	for _, u := range addresses {
		all = append(all, u.String())
	}
	return all, err
}

var addressLists = map[string]string{
	"a":                          "tcp://a:1883",
	"a,b:2,mqtt://c":             "tcp://a:1883 tcp://b:2 tcp://c:1883",
	" a , b,\tc, ":               "tcp://a:1883 tcp://b:1883 tcp://c:1883",
	",a,,b,":                     "tcp://a:1883 tcp://b:1883",
	"a,mqtt://a:1883,b":          "tcp://a:1883 tcp://b:1883",
	"[::1]:1,[::2]":              "tcp://[::1]:1 tcp://[::2]:1883",
	"tcp://a/,b":                 "tcp://a:1883 tcp://b:1883",
	"TLS://a,wss://b/mqtt,":      "tls://a:8883 wss://b:443/mqtt",
	"ws://a/mqtt,ws://b/mqtt":    "ws://a:80/mqtt ws://b:80/mqtt",
	"ws://a/mqtt, b":             "ws://a:80/mqtt tcp://b:1883",
	"ws://a,b":                   "ws://a:80 tcp://b:1883",
	"tcp://u:p,w@a,b":            "tcp://u:p,w@a:1883 tcp://b:1883",
	"a:1,tcp://u:p,w@b":          "tcp://a:1 tcp://u:p,w@b:1883",
	"tcp://u:1,@a, tcp://v:,2@b": "tcp://u:1,@a:1883 tcp://v:,2@b:1883",
	"ws://u:p,w@a/x,y,ws://b/x":  "ws://u:p,w@a:80/x,y ws://b:80/x",
	"wss://a?t=1,wss://b?t=2,":   "wss://a:443?t=1 wss://b:443?t=2",
}

func TestParseBrokers(t *testing.T) {
	t.Parallel()
	for list, want := range addressLists {
		if got, err := parsed(list); err != nil || strings.Join(got, " ") != want {
			t.Errorf("%q: got %q, %v; want %q", list, got, err, want)
		}
	}
}

func TestCommaInsideASingleAddressIsKept(t *testing.T) {
	t.Parallel()
	for _, address := range []string{
		"tcp://u:p,w@h", "u:p,w@h", "u:1883,w@h", "u,v:p@h", "tcp://u:p@s,s@h", "tcp://u:,@h", "tcp://u:p,tcp:@h",
		"ws://h/a,b", "wss://u:p,w@h/mqtt?scope=a,b", "wss://h?t=a,", "wss://h/?back=a,https://x", "ws://h/a,b@c",
	} {
		want, err := mqtt.ParseBroker(address)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := parsed(address); err != nil || !slices.Equal(got, []string{want.String()}) {
			t.Errorf("%q: got %q, %v", address, got, err)
		}
	}
}

func TestBadAddressInAListIsNamedWithoutSecrets(t *testing.T) {
	t.Parallel()
	var most []string
	for i := range mqtt.MaxAddresses {
		most = append(most, fmt.Sprint("h", i))
	}
	if got, err := parsed(strings.Join(most, ",")); err != nil || len(got) != len(most) {
		t.Errorf("the longest list: got %q, %v", got, err)
	}
	for list, want := range map[string]string{
		" , ":                                   "is empty",
		"a,b:0,c":                               `"b:0": port`,
		"a b,c":                                 `"a b": contains a space`,
		"tcp://u:secret@a,ftp://u:secret@b":     `"…@b": unknown scheme`,
		"ws://a/mqtt,ftp://b":                   `"ftp://b": unknown scheme`,
		"a,tcp://u:secret,x/secret@b":           `"…@b"`,
		"a,ws://u:secret,x/secret@b":            `"…@b"`,
		"a,ws://u:secret/x, secret@b":           `"…@b"`,
		"ws://a,ws://b:0/?t=secret,secret":      `"ws://b:0": port`,
		"u:secret@a, u:secret@b":                "must start with its scheme",
		"tls://u:secret@a,b":                    "tls://a:8883 and tcp://b:1883: only one uses TLS",
		"ws://a/?t=secret,wss://b/?t=secret":    "only one uses TLS",
		strings.Join(append(most, "more"), ","): "the limit is 16",
	} {
		if _, err := parsed(list); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %v, want %q", list, err, want)
		}
	}
}

// Each parsed address must be usable alone, because a connection is given its text. Joining must keep the addresses apart.
func FuzzParseBrokers(f *testing.F) {
	for list := range addressLists {
		f.Add(list)
	}
	f.Fuzz(func(t *testing.T, list string) {
		addresses, err := parsed(list)
		if err != nil {
			if strings.Contains(err.Error(), "\n") {
				t.Errorf("more than one line: %v", err)
			}
			return
		}
		if len(addresses) == 0 || len(addresses) > mqtt.MaxAddresses {
			t.Fatalf("got %d addresses", len(addresses))
		}
		for _, address := range addresses {
			if again, err := parsed(address); err != nil || !slices.Equal(again, []string{address}) {
				t.Errorf("%q alone: got %q, %v", address, again, err)
			}
		}
		if got := mqtt.SplitBrokers(mqtt.JoinBrokers(list, "u:p@last")); len(got) != len(mqtt.SplitBrokers(list))+1 {
			t.Errorf("with one more address: got %q", got)
		}
	})
}
