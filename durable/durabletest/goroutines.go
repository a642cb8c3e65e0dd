package durabletest

import (
	"path"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
)

// goroutine is one entry of a stack dump, which is the runtime's only description of a bubble.
type goroutine struct {
	id, state, bubble string
	stack             string
}

var (
	goroutineHeader = regexp.MustCompile(`^goroutine (\d+) .*?\[([^],]+).*, synctest bubble (\d+)`)
	stackFrame      = regexp.MustCompile(`(?m)^(?:created by )?(\S+?)(?:\([^()]*\)| in goroutine \d+)\n\t(.+:\d+)`)
)

// parseGoroutine returns the zero value for a goroutine outside a bubble.
func parseGoroutine(dump string) goroutine {
	header, stack, _ := strings.Cut(dump, "\n")
	m := goroutineHeader.FindStringSubmatch(header)
	if m == nil {
		return goroutine{}
	}
	return goroutine{id: m[1], state: m[2], bubble: m[3], stack: stack}
}

func currentGoroutine() goroutine { return parseGoroutine(string(debug.Stack())) }

// neighbors returns the goroutines of g's bubble, including g, as they are now.
func (g goroutine) neighbors() (list []goroutine) {
	dump := make([]byte, 1<<20+runtime.NumGoroutine()<<11)
	size := runtime.Stack(dump, true)
	for size == len(dump) {
		dump = make([]byte, 4*size)
		size = runtime.Stack(dump, true)
	}

	for entry := range strings.SplitSeq(string(dump[:size]), "\n\n") {
		if other := parseGoroutine(entry); other.id != "" && other.bubble == g.bubble {
			list = append(list, other)
		}
	}
	return list
}

// isIn reports whether g's stack has a function whose name begins with prefix.
func (g goroutine) isIn(prefix string) bool { return strings.Contains("\n"+g.stack, "\n"+prefix) }

// userFunction matches the names of the functions in the module under test.
var userFunction = sync.OnceValue(func() *regexp.Regexp {
	module := "postrider/examples" // in our own module, the rest is not the user's code
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Path != "" && info.Main.Path != "postrider" {
		module = info.Main.Path
	}
	return regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(module), `\.`, `(\.|%2e)`) + "[./]")
})

// userLine returns the innermost line of the user's code that g executes, or that has started g. It is "" if there is none.
func (g goroutine) userLine() string {
	for _, frame := range stackFrame.FindAllStringSubmatch(g.stack, -1) {
		function, line := frame[1], frame[2]
		if userFunction().MatchString(function) || strings.Contains(line, "_test.go:") {
			return path.Base(line)
		}
	}
	return ""
}

// creator returns the function that has started g.
func (g goroutine) creator() string {
	_, rest, _ := strings.Cut(g.stack, "\ncreated by ")
	function, _, _ := strings.Cut(rest, " ")
	return function
}
