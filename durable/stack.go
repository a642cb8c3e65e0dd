package durable

import (
	"bytes"
	"fmt"
	"path"
	"reflect"
	"runtime"
	"slices"
	"strings"
)

// This file reads stacks, to find misuse and to name the user's lines.

var (
	ownDirectory = path.Dir(thisFile())
	branchName   = reflect.TypeFor[branch]().PkgPath() + ".(*execution).runBranch"
)

func thisFile() string {
	_, file, _, _ := runtime.Caller(0)
	return file
}

func isOwnFile(file string) bool {
	isOwn := path.Dir(file) == ownDirectory || strings.HasPrefix(file, ownDirectory+"/internal/")
	return isOwn && !strings.HasSuffix(file, "_test.go")
}

// site is the top of a stack. Finding its line takes longer, and only an error needs that.
type site [12]uintptr

// onBranch reports whether the calling goroutine is a branch. It is not for a go statement, or a function of Run.
func onBranch() (top site, ok bool) {
	var pcs [32]uintptr
	for skip := 2; ; skip += len(pcs) {
		n := runtime.Callers(skip, pcs[:])
		if skip == 2 {
			copy(top[:], pcs[:n])
		}

		for _, pc := range slices.Backward(pcs[:n]) {
			if f := runtime.FuncForPC(pc - 1); f != nil && f.Name() == branchName {
				return top, true
			}
		}
		if n < len(pcs) {
			return top, false
		}
	}
}

// caller returns the innermost line of the stack that is not in this package or the runtime.
func caller() string {
	var pcs [32]uintptr
	return lineOf(pcs[:runtime.Callers(2, pcs[:])])
}

func lineOf(pcs []uintptr) string {
	frames := runtime.CallersFrames(pcs)
	for f, _ := frames.Next(); f.PC != 0; f, _ = frames.Next() {
		hasPrefix := func(prefix string) bool { return strings.HasPrefix(f.Function, prefix) }
		if !isOwnFile(f.File) && !slices.ContainsFunc([]string{"runtime.", "internal/", "iter."}, hasPrefix) {
			return fmt.Sprintf("%s:%d", path.Base(f.File), f.Line)
		}
	}
	return "the workflow"
}

// goroutineLabel returns the words with which the calling goroutine's stack begins, such as "goroutine 7 ".
func goroutineLabel() string {
	var b [32]byte
	label, _, _ := bytes.Cut(b[:runtime.Stack(b[:], false)], []byte("["))
	return string(label)
}

// stackOf returns the stack of another goroutine, and the line of the user's function that this package has called last.
func stackOf(label string) (stack, line string) {
	all := make([]byte, 1<<20)
	for n := runtime.Stack(all, true); ; n = runtime.Stack(all, true) {
		if n < len(all) || len(all) >= 64<<20 {
			all = all[:n]
			break
		}
		all = make([]byte, 4*len(all))
	}

	for part := range bytes.SplitSeq(all, []byte("\n\n")) {
		if bytes.HasPrefix(part, []byte(label)) {
			stack = string(part)
		}
	}

	line = "an unknown line"
	for text := range strings.Lines(stack) {
		place, isPlace := strings.CutPrefix(text, "\t")
		place, _, _ = strings.Cut(strings.TrimSpace(place), " +0x")
		if colon := strings.LastIndexByte(place, ':'); isPlace && colon > 0 {
			if isOwnFile(place[:colon]) {
				break
			}
			line = path.Base(place)
		}
	}
	return stack, line
}
