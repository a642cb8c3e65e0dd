package node

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"postrider/agent"
	"postrider/executor"
	"postrider/internal/record"
)

func TestZeroIsTheDefaultAndNegativeIsOff(t *testing.T) {
	t.Parallel()
	const week = 7 * 24 * time.Hour
	want := executor.Options{Workers: 64, MaxAttempts: 5, MaxContinue: 10_000, MaxRecord: 256 << 10, DedupWindow: week, KeepShipped: week,
		MakeRoom: true, Limits: executor.Limits{MinFree: 64 << 20, MaxWAL: 256 << 20}, Topics: record.Topics{Root: "postrider"}, Routes: map[string]executor.Route{}}
	check := func(o Options) {
		t.Helper()
		want.Logger = o.Logger
		n := open(t, newPath(t), o)
		if got := n.o.executorOptions(); !reflect.DeepEqual(got, want) || n.HTTPAddr() != "" {
			t.Errorf("HTTP on %q with\n     %+v\nwant %+v", n.HTTPAddr(), got, want)
		}
	}
	o := echoOptions(t)
	check(o)
	o.Retention, o.Limits = Retention{KeepShipped: -1, KeepSteps: -1, KeepFor: -1, MaxDisk: -1}, Limits{-1, -1, -1, -1}
	want.KeepShipped, want.MakeRoom, want.Limits = 0, false, executor.Limits{}
	check(o)
}

func TestBadOptionIsNamedAndCreatesNothing(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(o *Options){
		"Name: required":                  func(o *Options) { o.Name = "" },
		`Name: "a b"`:                     func(o *Options) { o.Name = "a b" },
		"Agents: at least one":            func(o *Options) { o.Agents = nil },
		"Agents: agent b is nil":          func(o *Options) { o.Agents["b"] = nil },
		`Agents: "a/b"`:                   func(o *Options) { o.Agents["a/b"] = o.Agents["a"] },
		`Pure: agent "b" is not hosted`:   func(o *Options) { o.Pure = []string{"a", "b"} },
		"Routes: b=n1 names this node":    func(o *Options) { o.Routes = map[string]Route{"b": {Node: "n1"}} },
		"Routes: agent b: node name":      func(o *Options) { o.Routes = map[string]Route{"b": {}} },
		"PublicURL: must start with http": func(o *Options) { o.PublicURL = "edge-1:8420" },
		"Broker: broker address is empty": func(o *Options) { o.Broker.User = "u" },
		"Broker: CertFile and KeyFile":    func(o *Options) { o.Broker = Broker{URL: "127.0.0.1", CertFile: "c"} },
		"Broker.KeepAlive: 30ns":          func(o *Options) { o.Broker = Broker{URL: "127.0.0.1", KeepAlive: 30} },
		"Dev: runs its own broker":        func(o *Options) { o.Dev, o.Broker.URL = &Dev{}, "127.0.0.1" },
		"Batch: -1s is not between":       func(o *Options) { o.Batch = -time.Second },
		"Batch: 2h0m0s is not between":    func(o *Options) { o.Batch = 2 * time.Hour },
		"Batch: needs a Broker":           func(o *Options) { o.Batch = time.Minute },
		"TopicRoot:":                      func(o *Options) { o.TopicRoot = "a/#" },
		"Messaging: agent b is not":       func(o *Options) { o.Messaging.Public = []string{"b"} },
		"Messaging: subscription":         func(o *Options) { o.Messaging.Subscriptions = []Subscription{{Filter: "#", Agent: "a"}} },
		"Steps.Workers: -1":               func(o *Options) { o.Steps.Workers = -1 },
		"Retention.KeepFor: 30ns":         func(o *Options) { o.Retention.KeepFor = 30 },
		"Retention.KeepFinished: 30ns":    func(o *Options) { o.Retention.KeepFinished = 30 },
		"Retention.KeepIdle: 30ns":        func(o *Options) { o.Retention.KeepIdle = 30 },
		"Retention.KeepShipped: records":  func(o *Options) { o.Retention = Retention{KeepShipped: -1, KeepIdle: 1 << 40} },
		"Limits.MaxWAL: 64":               func(o *Options) { o.Limits.MaxWAL = 64 },
		"Listen: 0.0.0.0:0 is reachable":  func(o *Options) { o.Listen = "0.0.0.0:0" },
		"Listen: listen for HTTP":         func(o *Options) { o.Listen = "8080" },
		"Agents: agent f is nil":          func(o *Options) { o.Agents["f"] = agent.Func(nil) },
		"Messaging: public agents and":    func(o *Options) { o.Messaging.Public = []string{"a"} },
		"TokenFile:":                      func(o *Options) { o.TokenFile = "missing" },
	} {
		path, o := newPath(t), echoOptions(t)
		change(&o)
		_, err := Open(t.Context(), path, o)
		if _, ok := errors.AsType[*OptionError](err); !ok || !strings.HasPrefix(err.Error(), "option "+want) || strings.Contains(err.Error(), " --") {
			t.Errorf("got %v, want option %s", err, want)
		}
		if files, err := os.ReadDir(filepath.Dir(path)); err != nil || len(files) > 0 {
			t.Errorf("%s: created %v: %v", want, files, err)
		}
	}
}

func TestValidateWorksBesideAnOpenNode(t *testing.T) {
	t.Parallel()
	o := echoOptions(t)
	o.Listen = "127.0.0.1:0"
	o.Listen = open(t, newPath(t), o).HTTPAddr()
	must(t, o.Validate())

	o.Steps.Workers = -1
	err := o.Validate()
	if bad, ok := errors.AsType[*OptionError](err); !ok || bad.Option != "Steps.Workers" {
		t.Errorf("got %v, want an error about Steps.Workers", err)
	}
}
