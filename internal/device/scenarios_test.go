package device_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/internal/units"
)

const deviceRun = "d-Bed 2"

var defaults = options{"command": "d/{}/set", "report": "d/{}", "rest": "OFF", "notify": "alarms"}

// scenario plays the steps of testdata/sdk/devices.json.
type scenario struct {
	*player
	*site
	options options
}

func newScenario(t *testing.T, o options) *scenario {
	return &scenario{newPlayer(t), &site{device: "Bed 2"}, defaults.with(o)}
}

func TestSharedScenarios(t *testing.T) {
	for name, list := range readJSON[map[string][]any](t, "devices.json") {
		t.Run(name, func(t *testing.T) {
			s := newScenario(t, list[0].(map[string]any))
			for _, step := range list[1:] {
				s.play(step.(string))
			}
		})
	}
}

func (s *scenario) play(steps ...string) {
	s.t.Helper()
	for _, step := range steps {
		line, expected, _ := strings.Cut(step, " => ")
		s.act(line)
		if got := strings.Join(s.words(), " "); got != expected {
			s.t.Fatalf("at %v: %s, but got %q", s.now.Sub(epoch), step, got)
		}
	}
}

// words is outputs with the calls, and with the word reminder for a device.unconfirmed that the app has not got.
func (s *scenario) words() []string {
	words := s.called
	s.called = nil
	for _, word := range s.outputs() {
		switch word {
		case "unconfirmed":
			words = append(words, "reminder")
		case "told":
			words[slices.Index(words, "reminder")] = "unconfirmed"
		default:
			words = append(words, word)
		}
	}
	return words
}

func (s *scenario) deploy(changes options) {
	s.t.Helper()
	app, err := s.site.app(s.options.with(changes))
	if err != nil {
		s.t.Fatal(err)
	}

	old := s.player.app
	if s.install(app); !maps.Equal(old.Retained, s.player.app.Retained) || !slices.Equal(old.Connects, s.player.app.Connects) {
		s.connect()
	}
}

func (s *scenario) act(line string) {
	s.t.Helper()
	action, text, _ := strings.Cut(line, " ")
	words := strings.Fields(text)

	switch action {
	case "boot", "deploy":
		s.deploy(valueOf[options](cmp.Or(text, "{}")))
	case "refused":
		s.refused(text)
	case "start", "reconnect":
		s.connect()
	case "stop":
		s.stopped = true
	case "branch":
		s.branch++
	case "advance":
		d, _ := units.ParseDuration(text)
		s.advance(s.now.Add(d))
	case "clock":
		s.setClock(time.Duration(valueOf[int64](text)) * time.Second)
	case "report":
		s.publish("d/Bed 2", text, 1, false)
	case "retained":
		s.publish("d/Bed 2", text, 0, true)
	case "hold", "lock", "release":
		s.send("holder", words[0], action, words[1:])
	case "send":
		s.send("d", deviceRun, words[0], json.RawMessage(words[1]))
	case "flow":
		s.send("flow", "f", "start", text)
	case "resume":
		s.send("flow", "f", "resume", text)
	case "cancel":
		s.cancel(cmp.Or(text, "f"))
	case "force":
		if text == deviceRun {
			s.cancel(text)
		} else {
			s.runs["f"] = run{ended: true}
		}
	case "tool":
		s.broken = text != "works"
	case "text":
		if got, want := s.alarms[len(s.alarms)-1], "d Bed 2 has not confirmed "+text; got != want {
			s.t.Fatalf("the alarm is %q, want %q", got, want)
		}
	case "releases":
		releases := slices.DeleteFunc(s.commands, func(c agent.Command) bool { return c.Type != "release" })
		if fmt.Sprint(len(releases)) != text {
			s.t.Fatalf("got %d releases, want %s", len(releases), text)
		}
	default:
		s.t.Fatalf("unknown action in %s", line)
	}
}

// untyped has the refusals of the SDKs that are compile errors in Go.
var untyped = []string{
	"list of names", "must be a string", "rest must be", "retry:", "travel:", "tolerance must be",
	"must be .rue or .alse", //nolint:misspell // a pattern for both languages
}

func (s *scenario) refused(pattern string) {
	s.t.Helper()
	app, err := s.site.app(s.options)
	if errors.Is(err, errUntyped) && slices.Contains(untyped, pattern) {
		return
	}
	if _, err = app.Build(nil); err == nil || !regexp.MustCompile("(?i)"+pattern).MatchString(err.Error()) {
		s.t.Fatalf("got the error %v, want %s", err, pattern)
	}
}

func TestOneStepCanEndTheMostHolds(t *testing.T) {
	s := newScenario(t, nil)
	s.act("boot")
	for i := range 300 {
		s.act(fmt.Sprintf("hold r%d ON 1m", i))
	}
	s.play("stop => OFF ON"+strings.Repeat(" missed:overridden", 44), "advance 1h",
		"start => OFF OFF"+strings.Repeat(" missed:unconfirmed", 256))
}

func TestTheMostHoldsDisplaceNoLock(t *testing.T) {
	s := newScenario(t, nil)
	s.play("boot => OFF", "lock w OFF 1m")
	for i := range 300 {
		s.act(fmt.Sprintf("hold r%d ON 1h", i))
	}
	if len(s.messages) > 0 {
		t.Fatalf("the locked device got %s", s.messages[0].Payload)
	}
}
