package benchtest

import (
	"flag"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// Offline repeats the benchmark in a process whose network has only loopback, and returns only in that process. Before
// that, it calls prepare, which may use the network, and returns additional environment variables for the process.
func Offline(b *testing.B, prepare func() (env []string)) {
	const variable = "TEST_OFFLINE"
	if os.Getenv(variable) != "" {
		enableLoopback(b)
		return
	}

	// The pattern keeps its selection of sub-benchmarks, but no other benchmark may run twice.
	cmd := exec.CommandContext(b.Context(), "unshare", "--map-root-user", "--net",
		os.Args[0], "-test.run=^$", "-test.benchtime=1x", "-test.bench=^"+b.Name()+"$"+selection(b.Name()))
	cmd.Env = append(cmd.Environ(), variable+"=1")
	cmd.Env = append(cmd.Env, prepare()...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	Must(b, cmd.Run())

	b.SkipNow() // the other process has printed the results
}

// selection returns the part of -bench that selects among the sub-benchmarks of a benchmark, such as "/fast/(run|call)".
func selection(benchmark string) string {
	name := strings.TrimPrefix(benchmark, "BenchmarkReport")
	pattern := flag.Lookup("test.bench").Value.String()
	if match := regexp.MustCompile(name + `\$?(/(\(.*?\)|[^|])*)`).FindStringSubmatch(pattern); match != nil {
		return match[1]
	}
	return ""
}

// Selected reports whether -bench selects a name at some depth below b, where 1 is that of b's own sub-benchmarks. A
// benchmark that reports pairs of engines can thus start only those that it needs.
func Selected(b *testing.B, depth int, name string) bool {
	parents := strings.Split(b.Name(), "/")
	patterns := strings.Split(selection(parents[0]), "/")

	level := len(parents) - 1 + depth
	return level >= len(patterns) || regexp.MustCompile(patterns[level]).MatchString(name)
}

func enableLoopback(b *testing.B) {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	Must(b, err)
	defer unix.Close(socket)

	request, err := unix.NewIfreq("lo")
	Must(b, err)
	request.SetUint16(unix.IFF_UP)
	Must(b, unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request))
}
