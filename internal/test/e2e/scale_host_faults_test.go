//go:build faults

package e2e

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"postrider/agent"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/testkit"
	"postrider/node"
)

// hostVariable makes the test binary a host. Its value is the directory for the nodes' databases.
const hostVariable = "POSTRIDER_TEST_HOST"

// host is a child process that embeds many nodes, which needs a quarter of the memory of as many processes.
type host struct {
	t     testing.TB
	dir   string
	proc  *process
	stdin io.Writer
	log   testkit.Log // the warnings and errors of its nodes
}

func (h *host) launch() {
	self, err := os.Executable()
	benchtest.Must(h.t, err)

	cmd := exec.Command(self)
	cmd.Env, cmd.Stderr = append(os.Environ(), hostVariable+"="+h.dir, "GOGC=100"), &h.log
	h.stdin, err = cmd.StdinPipe()
	benchtest.Must(h.t, err)
	h.proc = spawnCmd(h.t, cmd)
}

// startNode does not wait for the node to open.
func (h *host) startNode(name, listen, broker string) error {
	_, err := fmt.Fprintln(h.stdin, name, listen, broker)
	return err
}

// stopNode does not wait for the node to close.
func (h *host) stopNode(name string) error {
	_, err := fmt.Fprintln(h.stdin, name)
	return err
}

// hostNodes is the main function of a host. It follows the lines of startNode and stopNode until its stdin ends.
func hostNodes(dir string) {
	type hosted struct {
		stop   context.CancelFunc
		closed sync.WaitGroup
	}
	nodes := map[string]*hosted{}
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		name, earlier := words[0], nodes[words[0]]
		if len(words) == 1 {
			earlier.stop()
			continue
		}

		ctx, stop := context.WithCancel(context.Background())
		o := node.Options{
			Name:   name,
			Agents: map[string]agent.Agent{scaleAgent: agent.Func(emitInput)},
			Listen: words[1],
			Broker: node.Broker{URL: words[2], Timeout: testkit.Timeout},
			Logger: log.With("node", name),
		}
		nodes[name] = &hosted{stop: stop}
		nodes[name].closed.Go(func() {
			if earlier != nil {
				earlier.closed.Wait()
			}
			if err := runNode(ctx, filepath.Join(dir, name+".db"), o); err != nil {
				o.Logger.Error("the node has failed", "err", err)
			}
		})
	}
}

func runNode(ctx context.Context, path string, o node.Options) error {
	n, err := node.Open(ctx, path, o)
	if err != nil {
		return err
	}
	return errors.Join(n.Run(ctx), n.Close())
}

// emitInput emits its input's data as an event.
func emitInput(_ context.Context, s agent.Step) (agent.Effects, error) {
	return agent.Effects{Events: []agent.Event{{Type: scaleEventType, Data: s.Input.Data}}}, nil
}
