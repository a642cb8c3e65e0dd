package control

import (
	"encoding/json"
	"math"
	"strings"
	"testing"

	"postrider/internal/record"
)

func TestPublicURLIsNormalized(t *testing.T) {
	t.Parallel()
	for given, want := range map[string]string{
		"https://edge-1.example":           "https://edge-1.example",
		" HTTP://Edge_1.Example:8420/\r\n": "http://edge_1.example:8420",
		"https://gw.example/Sites/a%2Fb//": "https://gw.example/Sites/a%2Fb",
		`https://gw.example/Köln 1/"<b>`:   "https://gw.example/K%C3%B6ln%201/%22%3Cb%3E",
		"https://gw.example//a/../b":       "https://gw.example/b",
		"http://192.0.2.7:/":               "http://192.0.2.7",
		"http://[2001:DB8::1]:8420":        "http://[2001:db8::1]:8420",
		"https://xn--bcher-kva.example.":   "https://xn--bcher-kva.example.",
	} {
		for _, s := range []string{given, want} {
			if got, err := ParsePublicURL(s); got != want || err != nil {
				t.Errorf("%q: got %q, %v; want %q", s, got, err, want)
			}
		}
	}
}

// invalidURLs maps each URL to a part of its error.
var invalidURLs = map[string]string{
	"edge-1.example:8420": "http:// or https://",
	"https":               "http:// or https://",
	"//edge-1.example":    "http:// or https://",
	"http:edge-1.example": "http:// or https://",
	"javascript://edge-1.example/%0aalert(1)":      "http:// or https://",
	"data:text/html,https://edge-1.example":        "http:// or https://",
	"admin:secret@edge-1.example":                  "http:// or https://",
	"https://admin:secret@edge-1.example":          "password",
	"https://admin:1/secret@edge-1.example":        "password",
	"https://edge-1.example?token=secret":          "query",
	"https://edge-1.example/#secret":               "fragment",
	`https://other.example\.edge-1.example`:        "backslashes",
	"https://edge-1.example/\x1b[2J":               "control",
	"https://edge-1.example/\u202eelpmaxe":         "control",
	"https://edge-1.example/%secret":               "percent-encoding",
	"https://edge 1.example":                       "invalid host",
	"https://edge-1.example:secret":                "port",
	"https://edge-1.example:65536":                 "port",
	"https://edge-1.example:0":                     "port",
	"https:///edge-1.example":                      "must have a host",
	"https://:8420":                                "must have a host",
	"https://\u0435dge-1.example":                  "Punycode",
	"https://%d0%b5dge-1.example":                  "Punycode",
	"https://\u212a.example":                       "Punycode",
	"https://<b>.example":                          "valid host",
	"http://3221225991":                            "valid host",
	"http://0xc0.0.2.7":                            "valid host",
	"http://192.0.2.07":                            "valid host",
	"http://[fe80::1%25eth0]":                      "valid host",
	"http://0.0.0.0:8420":                          "listens on",
	"https://a.example/" + strings.Repeat("é", 90): "at most 512",
}

func TestInvalidPublicURLIsRefusedWithoutQuotingIt(t *testing.T) {
	t.Parallel()
	for s, want := range invalidURLs {
		got, err := ParsePublicURL(s)
		if got != "" || err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %q, %v; want an error about %q", s, got, err, want)
		}
	}
}

func TestStateWithInvalidURLIsValidWithoutIt(t *testing.T) {
	t.Parallel()
	values := []any{7, nil, []string{"https://edge-1.example"}}
	for s := range invalidURLs {
		values = append(values, s)
	}

	for _, value := range values {
		payload, _ := json.Marshal(map[string]any{"node": "n1", "instance": "i", "online": true, "url": value})
		if m, err := ParseBirth(payload); err != nil || !m.Online || m.URL != "" {
			t.Errorf("%s: got %+v, %v", payload, m, err)
		}
	}
}

func TestStateWithLongestURLFits(t *testing.T) {
	t.Parallel()
	const start = "http://a/"
	url, err := ParsePublicURL(start + strings.Repeat("&", maxURLBytes-len(start)))
	if err != nil {
		t.Fatal(err)
	}

	name := strings.Repeat("n", 64)
	m := Birth{
		Node: name, Instance: name, Epoch: math.MaxInt64, ShipSeq: math.MaxInt64, DB: record.DatabaseID(name),
		FirstEpoch: math.MaxInt64, BackupEpoch: math.MaxInt64, Session: name, Direct: true, URL: url,
	}
	for range 200 {
		m.Tenants = append(m.Tenants, name)
	}
	for _, part := range m.Split() {
		if size := len(part.Append(nil)); size > record.MaxControlBytes || part.URL != url {
			t.Errorf("a part has %d bytes and the URL %q", size, part.URL)
		}
	}
}
