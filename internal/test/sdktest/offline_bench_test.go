//go:build sdk && linux

package sdktest

import (
	"flag"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"postrider/internal/test/bintest"
)

// offline calls install, and then repeats the benchmark in a process whose network has only loopback. It returns only
// in that process, with the directory that install has filled.
func offline(b *testing.B, install func(b *testing.B, dir string)) (dir string) {
	const variable = "POSTRIDER_TEST_OFFLINE_DIR"
	if dir = os.Getenv(variable); dir != "" {
		enableLoopback(b)
		return dir
	}

	dir = b.TempDir()
	install(b, dir)

	// The pattern keeps its selection of sub-benchmarks, but no other benchmark may run twice.
	name := strings.TrimPrefix(b.Name(), "BenchmarkReport")
	selection := regexp.MustCompile(name + `/(\(.*?\)|[^|])*`).FindString(flag.Lookup("test.bench").Value.String())
	pattern := "^" + b.Name() + "$" + strings.TrimPrefix(selection, name)

	cmd := exec.CommandContext(b.Context(), "unshare", "--map-root-user", "--net",
		os.Args[0], "-test.run=^$", "-test.benchtime=1x", "-test.bench="+pattern)
	cmd.Env = append(cmd.Environ(), variable+"="+dir, "TEST_BINARY="+bintest.Release(b))
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	must(b, cmd.Run())

	b.SkipNow() // the other process has printed the results
	return ""
}

func enableLoopback(b *testing.B) {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	must(b, err)
	defer unix.Close(socket)

	request, err := unix.NewIfreq("lo")
	must(b, err)
	request.SetUint16(unix.IFF_UP)
	must(b, unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request))
}
