package device_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/internal/device"
)

// recording is a file of the catalog. testdata/sdk/README.md describes it.
type recording struct {
	Declaration       options
	QoS               int
	Retain            bool
	Commands, Reports map[string]any
	Histories         map[string][]string
}

func TestCatalog(t *testing.T) {
	files, err := os.ReadDir(filepath.Join(testdata, "catalog"))
	if err != nil || len(files) == 0 {
		t.Fatalf("the catalog has %d files: %v", len(files), err)
	}

	for _, file := range files {
		r := readJSON[recording](t, filepath.Join("catalog", file.Name()))
		for name, steps := range r.Histories {
			t.Run(file.Name()+"/"+name, func(t *testing.T) { r.play(t, steps) })
		}
	}
}

func (r recording) play(t *testing.T, steps []string) {
	app, err := (&site{device: "Shed"}).app(r.Declaration)
	if err != nil {
		t.Fatal(err)
	}
	p := newPlayer(t)
	p.install(app)

	var backup disk
	for _, step := range steps {
		line, expected, _ := strings.Cut(step, " => ")
		words := append(strings.Fields(line), "")
		seconds, _ := time.ParseDuration(words[0] + "s")
		if at := epoch.Add(seconds); at.After(p.now) {
			p.advance(at.Add(-time.Millisecond))
			if early := p.outputs(); len(early) > 0 {
				t.Fatalf("got %q before the step %s", early, step)
			}
			p.advance(at)
		}

		switch words[1] {
		case "":
		case "start":
			p.connect()
		case "stop":
			p.stopped = true
		case "report":
			p.publish(r.topic("report"), payloadFor(r.Reports, words[2]), r.QoS, r.Retain)
		case "hold", "release":
			p.send("holder", "holder", words[1], words[2:])
		case "backup":
			backup = p.clone()
		case "restore":
			p.disk, p.branch = backup.clone(), p.branch+1
			if _, exists := p.runs["d-Shed"]; exists {
				p.control("d-Shed", device.Control{KeepHolds: true, Restored: true})
			}
		default:
			t.Fatalf("unknown action in %s", step)
		}

		for _, m := range p.messages {
			if m.Topic != r.topic("command") || m.Retain {
				t.Fatalf("%s: got the message %+v", step, m)
			}
		}
		var want []string
		for word := range strings.FieldsSeq(expected) {
			want = append(want, payloadFor(r.Commands, word))
		}
		if got := p.outputs(); !slices.Equal(got, want) {
			t.Fatalf("%s, but got %q", step, got)
		}
	}
}

func (r recording) topic(option string) string {
	return device.TopicOf(r.Declaration[option].(string), "Shed")
}

func payloadFor(payloads map[string]any, word string) string {
	if payload, listed := payloads[word]; listed {
		return string(jsonOf(payload))
	}
	return word
}
