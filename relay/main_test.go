package relay_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"testing"

	"postrider/internal/sqlite"
	"postrider/internal/test/leaktest"
	"postrider/internal/test/testkit"
	"postrider/internal/test/testsize"
	"postrider/outbox"
)

const (
	nodeName = "n1"
	root     = "postrider"
)

var seed = flag.Uint64("seed", 1, "seed of the randomized tests")

func newRand() *rand.Rand { return rand.New(rand.NewPCG(*seed, 0)) }

// TestMain also serves as the entry point of the relay process that tests kill.
func TestMain(m *testing.M) {
	if path := os.Getenv("POSTRIDER_TEST_RELAY_DB"); path != "" {
		if err := relayProcess(path, os.Getenv("POSTRIDER_TEST_RELAY_BROKER")); err != nil {
			fmt.Fprintln(os.Stderr, "relay process:", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	// The command line overrides these defaults; -rapid.seed=0 picks a random seed.
	if err := errors.Join(flag.Set("rapid.checks", strconv.Itoa(testsize.Full(4, 20))), flag.Set("rapid.seed", "1")); err != nil {
		panic(err)
	}
	leaktest.Main(m)
}

func relayProcess(path, broker string) error {
	ctx := context.Background()
	store, err := sqlite.Open(ctx, path, sqlite.NodeSchema(nodeName, path), sqlite.Options{BusyTimeout: testkit.Timeout})
	if err != nil {
		return err
	}
	return newRelay(outbox.New(store, nodeName), broker, nil, shortAckTimeout).Run(ctx)
}

// startRelayProcess runs a relay in a separate process; kill sends it SIGKILL and waits. The calling test must not
// be parallel: between fork and exec the child holds the file locks and listeners of every running test.
func startRelayProcess(t *testing.T, path, broker string) (kill func()) {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), "POSTRIDER_TEST_RELAY_DB="+path, "POSTRIDER_TEST_RELAY_BROKER="+broker)
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var once sync.Once
	kill = func() {
		once.Do(func() {
			if err := cmd.Process.Kill(); err != nil {
				t.Error(err)
			}
			_ = cmd.Wait() // the error only reports the kill
		})
	}
	t.Cleanup(kill)
	return kill
}

// start runs an actor until stop is called or the test ends. stop waits for it to return.
func start(t *testing.T, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- run(ctx); close(done) }()
	stop = func() {
		cancel()
		if err := testkit.Receive(t, "the background goroutine returns", done); err != nil {
			t.Errorf("the background goroutine returned %v", err)
		}
	}
	t.Cleanup(stop)
	return stop
}
