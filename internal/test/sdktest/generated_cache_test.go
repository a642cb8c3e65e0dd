//go:build sdk

package sdktest

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"math/rand/v2"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"postrider/internal/test/testkit"
)

// compareCacheModes repeats the steps of the generated workflows with the cache off, on and evicted at random. Separate
// nodes would interleave the steps differently, so all modes get the requests that one node has sent. These include the
// steps that kills and the restore have lost, and go to a process that outlives those faults.
func compareCacheModes(p *project, seed int, concurrent bool) {
	random := rand.New(rand.NewPCG(uint64(seed), 0))
	resumed := map[string]int{"on the node": p.takeResumed()}
	if !concurrent { // whether a run has taken consecutive steps depends on the interleaving
		clear(resumed)
	}

	for _, version := range []string{"1", "2"} {
		p.write("version", version)
		requests := p.recordedSteps(version)
		want := p.answer(requests, cacheSetting+"=0")
		if p.takeResumed() > 0 {
			p.t.Fatal("the cache is not off")
		}

		compare := func(mode string, requests []string, env ...string) {
			got := p.answer(requests, env...)
			resumed[mode] += p.takeResumed()
			for _, r := range requests {
				if got[r] != want[r] {
					p.t.Fatalf("POSTRIDER_TEST_SEED=%d: the request\n%swith the cache %s has the reply\n%sand without it\n%s",
						seed, r, mode, got[r], want[r])
				}
			}
		}

		// An undeclared workflow is kept only for consecutive steps.
		byRun := slices.Clone(requests)
		slices.SortStableFunc(byRun, func(a, b string) int {
			return strings.Compare(runMember.FindString(a), runMember.FindString(b))
		})

		// The processes that evict also miss some steps, as if another had taken them.
		missed := func(string) bool { return random.IntN(8) == 0 }
		if !concurrent {
			compare("on", byRun)
			compare("evicted", slices.DeleteFunc(byRun, missed), "PROBE=evict")
		}
		compare("concurrent", requests, "PROBE_CONCURRENT=1")
		compare("concurrent and evicted", slices.DeleteFunc(requests, missed), "PROBE=evict", "PROBE_CONCURRENT=1")
	}

	p.t.Log("resumed steps:", resumed)
	for mode, steps := range resumed {
		if steps == 0 {
			p.t.Errorf("with the cache %s, no step has resumed a workflow", mode)
		}
	}
}

var runMember = regexp.MustCompile(`"run":"[^"]*"`)

const residentMember = `,"resident":true`

// recordedSteps returns the requests that the workflows of one version of the code have got. A kill may truncate one.
// They are made ordinary requests, because the reply to a resident one depends on which functions have ended.
func (p *project) recordedSteps(version string) (requests []string) {
	for line := range strings.Lines(p.read("requests-" + version)) {
		var request struct{ Agent string }
		if json.Unmarshal([]byte(line), &request) == nil && strings.HasSuffix(request.Agent, "attended") {
			requests = append(requests, strings.Replace(line, residentMember, "", 1))
		}
	}
	return requests
}

// schedulingFrame matches the frames of a JavaScript stack, in JSON, that depend on how Node.js has reached a microtask.
// One of its own can also push an async frame past the limit of ten.
var schedulingFrame = regexp.MustCompile(`\\n +at (async |[\w.]+ \(node:internal/)[^\\"]*`)

// answer returns the replies of a new process of the app generated, by request.
func (p *project) answer(requests []string, env ...string) map[string]string {
	ctx, cancel := context.WithTimeout(p.t.Context(), testkit.Timeout)
	defer cancel()

	var stderr testkit.Log
	cmd := exec.CommandContext(ctx, "sh", "-c", "exec "+p.program("generated"))
	cmd.Dir, cmd.Env, cmd.Stderr = p.dir, append(p.postrider().Env, env...), &stderr
	stdin, err := cmd.StdinPipe()
	must(p.t, err)
	stdout, err := cmd.StdoutPipe()
	must(p.t, err)
	must(p.t, cmd.Start())
	defer func() { stdin.Close(); _ = cmd.Wait() }()

	replies, lines := map[string]string{}, bufio.NewReader(stdout)
	for _, request := range requests {
		_, _ = io.WriteString(stdin, request) // if this fails, so does the read
		reply, err := lines.ReadString('\n')
		for strings.HasSuffix(reply, `"heartbeat":true}`+"\n") {
			reply, err = lines.ReadString('\n')
		}
		if err != nil {
			p.t.Fatalf("read the reply to %s: %v\n%s", request, err, &stderr)
		}
		replies[request] = schedulingFrame.ReplaceAllString(reply, "")
	}
	return replies
}
