package postgres

import (
	"errors"
	"strings"
	"testing"

	"postrider/fold"
)

func TestBadURLIsRefusedWithoutItsPassword(t *testing.T) {
	for url, want := range map[string]string{
		"":                                    "not a postgres:// URL",
		"mysql://u:s3cret@host/db?a=b":        "not a postgres:// URL",
		"u:s3cret@host/db":                    "not a postgres:// URL",
		"postgres://u:s3cret@host:port/db":    "invalid port",
		"postgres://u:s3cret%zz@host/db":      "failed to parse as URL",
		"postgres://u:a@s3cret@host/db":       "write @ as %40",
		"postgres://u:12/s3cret@host/db":      "write @ as %40",
		"postgres://u:s3cret@host?sslmode=no": "TLS",
		"host=h password = 's3cret":           "keyword/value",
		"host=h password=a s3cret":            "keyword/value",
		"host=h password=s3cret sslmode=verify-full sslrootcert=/no/such.pem": "/no/such.pem",
	} {
		if err := CheckURL(url); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: got %v, want %q without the password", url, err, want)
		}
	}
}

func TestURLForms(t *testing.T) {
	for name, value := range map[string]string{"PGHOST": "envhost", "PGPORT": "6543", "PGDATABASE": "envdb"} {
		t.Setenv(name, value)
	}
	for url, want := range map[string]string{
		"postgres://":                           "envhost:6543/envdb",
		"postgres:///db":                        "envhost:6543/db",
		"postgresql://u:a%40b@host:7/db":        "host:7/db",
		"host=::1 dbname=db password='a b@c/d'": "[::1]:6543/db",
	} {
		if config, err := parseURL(url); err != nil || address(config) != want {
			t.Errorf("%s: got %v, %v; want %s", url, config, err, want)
		}
	}
}

// The fold refuses these values on the wire, so no test with PostgreSQL can send them.
func TestInvalidUTF8AndJSONAreEncoded(t *testing.T) {
	for data, want := range map[string]string{"\"\xff\"": "Iv8i", "{": "ew==", "": ""} {
		e := fold.Event{Type: "t", Subject: "\xff", Data: []byte(data)}
		if !encode(&e) || e.Type != "t" || e.Subject != "postrider.base64:/w==" || string(e.Data) != `{"postrider.base64":"`+want+`"}` {
			t.Errorf("%q is encoded as %q, %q, %s", data, e.Type, e.Subject, e.Data)
		}
	}
}

func TestConnectErrorNamesEachCauseOnce(t *testing.T) {
	const noTLS = "\n\tdb:1: tls error: server refused TLS connection"
	for attempts, want := range map[string]string{
		noTLS + "\n\tdb:1: wrong password":   "failed: db:1: wrong password",
		"\n\tdb:1: refused\n\tdb:1: refused": "failed: db:1: refused",
		noTLS:                                "failed: db:1: tls error: server refused TLS connection",
	} {
		if got := (connectError{errors.New("failed:" + attempts)}).Error(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
