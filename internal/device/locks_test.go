package device_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/internal/device"
)

var (
	webhook = agent.Origin{}
	unnamed = agent.Origin{Admin: true}
	early   = agent.Origin{Admin: true, Operator: "early-shift"}
	late    = agent.Origin{Admin: true, Operator: "late-shift"}
)

const (
	holdOn  = `{"value":"ON","duration":"3h"}`
	lockOff = `{"value":"OFF","duration":"1h","lock":true}`
)

// deliver gives the device's run an input, and returns the outputs.
func (s *scenario) deliver(in agent.Input) string {
	in.At = s.now
	s.inbox = append(s.inbox, &input{Input: in, agent: "d", run: deviceRun})
	s.settle()
	return strings.Join(s.words(), " ")
}

func (s *scenario) from(origin agent.Origin, typ, data, want string) {
	s.t.Helper()
	if got := s.deliver(agent.Input{Type: typ, Data: json.RawMessage(data), Source: "cli", Origin: origin}); got != want {
		s.t.Fatalf("%s %s from %+v: got %q, want %q", typ, data, origin, got, want)
	}
}

func (s *scenario) control(c device.Control, want string) {
	s.t.Helper()
	if got := s.deliver(agent.Input{Type: agent.TypeCancel, Data: c.Encode(), Source: "cancel"}); got != want {
		s.t.Fatalf("%s: got %q, want %q", c.Encode(), got, want)
	}
}

func (s *scenario) stored() *device.State {
	s.t.Helper()
	state, err := device.ParseState(s.runs[deviceRun].state)
	if err != nil {
		s.t.Fatal(err)
	}
	return state
}

func unlockOf(h *device.Hold) string {
	return string(jsonOf(device.Unlock{Holder: h.Holder, Until: h.Until.Time}))
}

func atRest(t *testing.T, o options) *scenario {
	s := newScenario(t, o)
	s.play("boot => OFF", "report OFF")
	return s
}

func TestSendersWithoutAdminAccessShareAHoldAndCannotLock(t *testing.T) {
	s := atRest(t, nil)
	s.from(webhook, "hold", lockOff, "dead")
	s.from(webhook, "hold", holdOn, "ON")
	s.play("report ON")
	s.from(unnamed, "release", "null", "")
	s.from(webhook, "release", "null", "OFF")
}

func TestNamedOperatorsHaveTheirOwnLocks(t *testing.T) {
	s := atRest(t, nil)
	s.from(early, "hold", lockOff, "")
	s.from(late, "hold", `{"value":"OFF","duration":"1m","lock":true}`, "")
	s.play("hold a ON 3h", "advance 2m")

	s.from(late, "hold", lockOff, "")
	s.from(early, "release", "null", "")
	s.from(late, "release", "null", "ON")
}

func TestUnlockEndsOnlyTheLockThatItNames(t *testing.T) {
	s := atRest(t, nil)
	s.play("lock w OFF 1h", "hold a ON 3h")
	seen := unlockOf(s.stored().Locks()[0])
	s.from(webhook, "unlock", seen, "dead")
	s.from(early, "unlock", unlockOf(s.stored().Holds[1]), "dead")

	s.play("advance 1m", "lock w OFF 1h")
	s.from(early, "unlock", seen, "dead")
	s.from(early, "unlock", unlockOf(s.stored().Locks()[0]), "ON")
}

func TestSharedLockOfAnotherValueIsNotShortened(t *testing.T) {
	s := newScenario(t, options{"rest": nil})
	s.play("boot", "report auto")
	s.from(unnamed, "hold", `{"value":"off","duration":"1h","lock":true}`, "off")
	s.from(unnamed, "hold", `{"value":"heat","duration":"1m","lock":true}`, "dead")
}

func TestPauseIsALockUntilTheResume(t *testing.T) {
	s := atRest(t, nil)
	s.play("hold a ON 30d => ON", "report ON")
	s.control(device.Control{Pause: new(true), KeepHolds: true}, "OFF")
	s.play("advance 5s => OFF", "report OFF", "lock w OFF 8d", "send release null", "cancel d-Bed 2", "hold a ON 30d", "advance 7d")

	s.control(device.Control{Pause: new(false), KeepHolds: true}, "")
	s.play("advance 1d => ON")
}

func TestPauseWithoutRestEndsTheHolds(t *testing.T) {
	s := newScenario(t, options{"rest": nil})
	s.play("boot", "report auto", "hold a off 1h => off", "report off")
	s.control(device.Control{Pause: new(true), KeepHolds: true}, "auto")
	s.play("report auto", "hold a off 1h => off")
}

func TestLockFollowsAnEditedRest(t *testing.T) {
	s := atRest(t, nil)
	s.control(device.Control{Pause: new(true)}, "")
	s.play(`deploy {"rest":"CLOSE"}`, "reconnect => CLOSE")
}

func TestRestoreEndsEveryHoldButTheLocks(t *testing.T) {
	s := atRest(t, nil)
	s.play("hold a ON 1h => ON", "hold b ON 1m", "report ON")
	s.now = s.now.Add(2 * time.Minute)
	s.control(device.Control{Restored: true, KeepHolds: true}, "OFF missed:restored")

	s.play("report OFF", "lock w OFF 1h")
	s.control(device.Control{Restored: true, KeepHolds: true}, "")
	s.play("hold a ON 2h", "advance 1h => ON")
}

func TestRestoreKeepsACutOff(t *testing.T) {
	s := atRest(t, nil)
	s.play("hold a ON 1h => ON", "report ON", "report OFF => OFF cut_off", "report OFF")
	s.control(device.Control{Restored: true, KeepHolds: true}, "")
	s.play("hold a ON 1h", "advance 1h", "hold a ON 1h => ON")
}

func TestVoidHoldOpensNothing(t *testing.T) {
	s := atRest(t, nil)
	void := agent.Origin{Admin: true, Void: device.VoidRestored}
	s.from(void, "hold", holdOn, "missed:restored")
	s.from(agent.Origin{Void: device.VoidCancelled}, "hold", holdOn, "missed:released")

	s.from(unnamed, "hold", `{"value":"ON","duration":"1h"}`, "ON")
	s.play("report ON")
	s.from(void, "hold", holdOn, "missed:restored")
	s.from(void, "hold", `{"value":"ON","duration":"1m"}`, "OFF missed:restored")

	s.play("report OFF")
	s.from(void, "hold", lockOff, "")
	s.play("hold a ON 1h")
}

func TestLocksOfAControlReplaceThoseOfTheState(t *testing.T) {
	s := atRest(t, nil)
	s.play("lock old OFF 3h")
	before := s.clone()
	s.play("release old", "lock new OFF 1h")
	locks := s.stored().Locks()

	s.disk = before
	s.control(device.Control{Locks: locks}, "OFF")
	s.play("report OFF", "hold a ON 2h", "advance 59m", "advance 1m => ON")
}

func TestControlKeepsWhatAPendingOneWouldHaveDone(t *testing.T) {
	pause := device.Control{Pause: new(true), KeepHolds: true}
	resume := device.Control{Pause: new(false), KeepHolds: true}
	rewind := device.Control{Locks: []*device.Hold{}}
	restore := device.Control{Restored: true, KeepHolds: true}

	for want, merged := range map[string]device.Control{
		`{"reason":"","pause":true}`:                                    device.Control{}.After(pause),
		`{"reason":"","keep_holds":true,"pause":false}`:                 resume.After(pause),
		`{"reason":"","pause":true,"locks":[]}`:                         pause.After(device.ParseControl(rewind.Encode())),
		`{"reason":"","keep_holds":true,"pause":false,"restored":true}`: resume.After(restore),
	} {
		if got := string(merged.Encode()); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestNumbersKeepTheirSpelling(t *testing.T) {
	s := newScenario(t, options{"rest": 0.0})
	s.play("boot => 0", "report 0.0")
	s.from(unnamed, "hold", `{"value":22.0,"duration":"1h"}`, "22.0")
	s.play("advance 5s => 22.0", "report 22", "advance 59m")
}

// TestNothingElseEndsALock sends a locked device random inputs from everybody but the lock's holder.
func TestNothingElseEndsALock(t *testing.T) {
	const length = 2 * time.Hour
	const lock = `{"value":"OFF","duration":"2h","lock":true}`
	holders := []agent.Input{{Origin: unnamed}, {Origin: early}, {From: &agent.Sender{Run: "w"}}}
	others := []agent.Input{{Origin: webhook}, {Origin: late}, {From: &agent.Sender{Run: "a"}}}

	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 0))
		s := atRest(t, options{"cut_off": seed%2 == 0})
		send := func(sender agent.Input, typ, data string) string {
			sender.Type = typ
			sender.Data = json.RawMessage(data)
			return s.deliver(sender)
		}

		holder := holders[seed%3]
		send(holder, "hold", lock)
		held := s.stored().Locks()[0]

		for s.now.Before(epoch.Add(length - 5*time.Minute)) {
			other := others[random.IntN(len(others))]
			var got string
			switch random.IntN(12) {
			case 0:
				got = send(holder, "hold", holdOn)
			case 1, 2:
				got = send(other, "hold", holdOn)
			case 3:
				got = send(other, "release", "null")
			case 4:
				got = send(other, "hold", `{"value":"OFF","duration":"1s","lock":true}`)
			case 5:
				got = send(other, "end", string(jsonOf(held.Holder)))
			case 6:
				got = send(others[2*random.IntN(2)], "unlock", unlockOf(held))
			case 7:
				got = send(other, agent.TypeCancel, `{"locks":[]}`)
			case 8:
				c := device.Control{Pause: new(random.IntN(2) == 0), Restored: random.IntN(2) == 0}
				got = send(agent.Input{Source: "cancel"}, agent.TypeCancel, string(c.Encode()))
			case 9:
				s.act("report " + []string{"ON", "OFF"}[random.IntN(2)])
			default:
				s.act(fmt.Sprintf("advance %ds", random.IntN(300)))
			}

			if slices.Contains(append(s.words(), strings.Fields(got)...), "ON") {
				t.Fatalf("seed %d: the device was sent ON after %v", seed, s.now.Sub(epoch))
			}
		}
	}
}

func TestLocksAreNeverDisplaced(t *testing.T) {
	s := atRest(t, nil)
	for i := range 256 {
		s.play(fmt.Sprintf("lock r%d OFF 1h", i))
	}
	s.play("lock more OFF 2h => missed:overridden", "hold a ON 2h => missed:overridden")
	s.from(early, "hold", lockOff, "")

	if got := len(s.stored().Locks()); got != 257 {
		t.Errorf("got %d locks, want 257", got)
	}
}
