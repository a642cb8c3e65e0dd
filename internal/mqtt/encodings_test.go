package mqtt_test

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"postrider/internal/mqtt"
	"postrider/internal/test/mqtttest"
)

func inUTF16(order binary.AppendByteOrder, text string) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

// savedForms holds the ways in which editors and shells save the same text.
var savedForms = map[string]func(string) string{
	"BOM":              func(s string) string { return "\ufeff" + s },
	"Notepad":          func(s string) string { return "\ufeff" + strings.ReplaceAll(s, "\n", "\r\n") },
	"PowerShell":       func(s string) string { return inUTF16(binary.LittleEndian, strings.ReplaceAll(s, "\n", "\r\n")) },
	"UTF-16BE":         func(s string) string { return inUTF16(binary.BigEndian, s) },
	"CR":               func(s string) string { return strings.ReplaceAll(s, "\n", "\r") },
	"blank lines":      func(s string) string { return " \n" + s + "\r\n\t \n" },
	"no final newline": func(s string) string { return strings.TrimSuffix(s, "\n") },
}

func TestPasswordFileInEverySavedForm(t *testing.T) {
	t.Parallel()
	const password = " größer 🔑 " // spaces belong to a password
	broker := mqtttest.NewFake(t)
	broker.OnLogin(func(_, given string) bool { return given == password })
	for name, save := range savedForms {
		t.Run(name, func(t *testing.T) {
			file := write(t, filepath.Join(t.TempDir(), "password"), save(password+"\n"))
			dial(t, mqtt.Options{Broker: broker.URL(), ClientID: "c", Username: "u", PasswordFile: file}).Close()
		})
	}
}

func TestRefusedLoginPointsOutSpacesAroundThePassword(t *testing.T) {
	t.Parallel()
	broker := mqtttest.NewFake(t)
	broker.OnLogin(func(_, _ string) bool { return false })
	for text, hinted := range map[string]bool{"s3cret \r\n": true, "\ts3cret": true, "  \n": true, "s3cret s3cret\r\n": false} {
		file := write(t, filepath.Join(t.TempDir(), "password"), text)
		_, err := tryDial(t, mqtt.Options{Broker: broker.URL(), ClientID: "c", Username: "u", PasswordFile: file})
		if _, refused := errors.AsType[*mqtt.RefusedError](err); !refused || strings.Contains(err.Error(), "white space") != hinted {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// The CA certificate that the handshake needs is the second of two concatenated files, so a BOM is in the middle.
func TestPEMFilesInEverySavedForm(t *testing.T) {
	t.Parallel()
	ca, unrelated := mqtttest.NewCA(t), mqtttest.NewCA(t)
	server := serverTLS(t, ca, "127.0.0.1")
	server.ClientAuth, server.ClientCAs = tls.RequireAndVerifyClientCert, ca.Pool()
	addr := mqtttest.TLS(t, server, mqtttest.StartBroker(t).Addr())
	cert, key := ca.Issue("c", time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
	check := func(name string, save func(string) string) {
		t.Run(name, func(t *testing.T) {
			concatenate := func(files ...string) string {
				var text string
				for _, file := range files {
					b, err := os.ReadFile(file)
					if err != nil {
						t.Fatal(err)
					}
					text += save(string(b))
				}
				return write(t, filepath.Join(t.TempDir(), "saved.pem"), text)
			}
			dial(t, mqtt.Options{Broker: "ssl://" + addr, ClientID: "c",
				CAFile: concatenate(unrelated.File, ca.File), CertFile: concatenate(cert, ca.File), KeyFile: concatenate(cert, key)}).Close()
		})
	}
	for name, save := range savedForms {
		check(name, save)
	}
	check("copied from YAML", func(s string) string { return "  " + strings.ReplaceAll(s, "\n", " \n  ") })
}
