//go:build browser

package browsertest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
)

// watcher follows the events of a tab, and collects what must never happen on any page.
type watcher struct {
	origin string       // of the console that the tab shows
	loads  atomic.Int64 // documents that have finished loading

	mu       sync.Mutex
	problems []string
}

// failedRequest matches what htmx logs for a lost connection, which tests cause on purpose.
var failedRequest = regexp.MustCompile(`^"htmx: htmx:error: (Failed to fetch|timeout)"`)

// needsTLS starts what Chromium logs for a console that has neither TLS nor a loopback name.
const needsTLS = "The Cross-Origin-Opener-Policy header has been ignored"

func (w *watcher) observe(event any) {
	switch e := event.(type) {
	case *page.EventLoadEventFired:
		w.loads.Add(1)
	case *runtime.EventExceptionThrown:
		w.report("JavaScript exception: %s", describeException(e.ExceptionDetails))
	case *runtime.EventConsoleAPICalled:
		if e.Type == "error" && len(e.Args) > 0 && !failedRequest.Match(e.Args[0].Value) {
			w.report("console.error: %s%s", e.Args[0].Value, e.Args[0].Description)
		}
	case *log.EventEntryAdded:
		if e.Entry.Level == "error" && e.Entry.Source != "network" && !strings.HasPrefix(e.Entry.Text, needsTLS) {
			w.report("%s error: %s", e.Entry.Source, e.Entry.Text)
		}
	case *network.EventRequestWillBeSent:
		// Chromium draws some of its own controls from data URLs.
		if url := e.Request.URL; !strings.HasPrefix(url, w.origin+"/") && !strings.HasPrefix(url, "data:") {
			w.report("request to another origin: %s", url)
		}
	}
}

func describeException(e *runtime.ExceptionDetails) string {
	if e.Exception == nil {
		return e.Text
	}
	return e.Text + " " + e.Exception.Description
}

func (w *watcher) report(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if problem := fmt.Sprintf(format, args...); !slices.Contains(w.problems, problem) {
		w.problems = append(w.problems, problem)
	}
}

func (w *watcher) reported() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.problems)
}
