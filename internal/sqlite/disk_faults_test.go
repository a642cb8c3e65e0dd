//go:build faults

package sqlite

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// runWithStrace runs a program under strace and returns its output lines and the trace. strace counts when= per thread.
func runWithStrace(t *testing.T, program, path, killAt string, flags ...string) (lines []string, trace string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "trace")
	cmd := command(t, program, path)
	strace, err := exec.LookPath("strace")
	if err != nil {
		t.Fatal(err) // do not skip: nothing else tests these guarantees
	}
	cmd.Env = append(cmd.Env, "POSTRIDER_TEST_KILL_AT="+killAt)
	cmd.Path, cmd.Args = strace, append(append([]string{"strace", "-f", "-y", "-qq", "-o", file}, flags...), cmd.Args...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	b, rerr := os.ReadFile(file)
	if rerr != nil {
		t.Fatal(rerr)
	}

	// If SIGKILL meets a thread that has stopped for a signal, such as Go's SIGURG, strace can take that for a group stop.
	// It then exits with 1, in place of reporting the kill.
	killed := strings.Contains(stderr.String(), "ptrace(PTRACE_LISTEN") &&
		(killAt != "" || strings.Contains(strings.Join(flags, " "), "signal=KILL"))
	if cmd.ProcessState.ExitCode() > 0 && !killed {
		t.Fatalf("%s: %v\n%s\n%s", program, err, stderr.String(), out)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n"), string(b)
}

// joinSplitCalls rejoins system calls that another thread's output split into two lines. The joined line is placed where
// the call returned.
func joinSplitCalls(trace string) string {
	half := regexp.MustCompile(`^(\d+) +(.*) <unfinished \.\.\.>$`)
	rest := regexp.MustCompile(`^(\d+) +<\.\.\. \w+ resumed>(.*)$`)
	begun := map[string]string{}
	var list []string
	for l := range strings.Lines(trace) {
		l = strings.TrimSuffix(l, "\n")
		if m := half.FindStringSubmatch(l); m != nil {
			begun[m[1]] = m[2]
			continue
		}
		if m := rest.FindStringSubmatch(l); m != nil {
			l = m[1] + " " + begun[m[1]] + m[2]
		}
		list = append(list, l)
	}
	return strings.Join(list, "\n")
}

func newDatabaseFile(t *testing.T) string {
	t.Helper()
	path := newPath(t)
	s, err := Open(t.Context(), path, rowsSchema, Options{Create: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return path
}

// checkAnswers compares the write results that a program reported with the rows that the next process finds.
func checkAnswers(t *testing.T, path string, lines []string) (in, not int) {
	t.Helper()
	s := open(t, path, Options{})
	for _, l := range lines {
		var word string
		var n int64
		if _, err := fmt.Sscan(l, &word, &n); err != nil {
			continue
		}
		switch exists := hasRow(t, s, n); word {
		case "in":
			if in++; !exists {
				t.Errorf("row %d was reported as committed but is missing", n)
			}
		case "not":
			if not++; exists {
				t.Errorf("row %d exists, but its write was reported as %q", n, l)
			}
		default:
			t.Errorf("unexpected: %s", l)
		}
	}
	if n := queryInt(t, s, "SELECT count(*) FROM row"); n != int64(in) {
		t.Errorf("got %d rows, want %d, one per successful write", n, in)
	}
	var check string
	if err := s.Reader().QueryRow("PRAGMA integrity_check").Scan(&check); err != nil || check != "ok" {
		t.Errorf("integrity: %s, %v", check, err)
	}
	return in, not
}

func TestWriteResultsAreAccurateWhenTheDiskFails(t *testing.T) {
	for _, c := range []struct{ name, inject string }{
		{"fsync fails", "fdatasync:error=EIO:when=4+7"},
		{"fsync fails three times in a row", "fdatasync:error=EIO:when=6..8"},
		{"fsync fails with ENOSPC", "fdatasync:error=ENOSPC:when=5+9"},
		{"write fails", "pwrite64:error=EIO:when=5+9"},
		{"write fails with ENOSPC", "pwrite64:error=ENOSPC:when=5+9"},
		{"every other write fails with ENOSPC", "pwrite64:error=ENOSPC:when=6+2"},
	} {
		for _, end := range []string{"", "end"} { // a clean Close, or a crash followed by WAL recovery
			t.Run(c.name+", "+end, func(t *testing.T) {
				path := newDatabaseFile(t)
				lines, trace := runWithStrace(t, "group", path, end, "-P", path+"-wal", "-e", "trace=fdatasync,pwrite64", "-e", "inject="+c.inject)
				in, not := checkAnswers(t, path, lines)
				t.Logf("%d committed, %d failed; %d faults", in, not, strings.Count(trace, "(INJECTED)"))
				if in+not != 8*40 || in == 0 || !strings.Contains(trace, "(INJECTED)") {
					t.Errorf("%d committed, %d failed; trace:\n%s", in, not, trace)
				}
			})
		}
	}
}

// A write reported as failed stays uncommitted, even though its frames are in the WAL and the process dies immediately.
// The writer also must not accept those frames when it reopens a file that no other process has open, even while fsync keeps
// failing. Reporting success then would rely on pages that the kernel may have marked clean without writing them.
func TestFailedFsyncIsNotCommitted(t *testing.T) {
	for _, when := range []string{"9", "9..14"} {
		path := newDatabaseFile(t)
		lines, _ := runWithStrace(t, "write", path, "not", "-P", path+"-wal", "-e", "trace=fdatasync", "-e", "inject=fdatasync:error=EIO:when="+when)
		if in, not := checkAnswers(t, path, lines); not != 1 {
			t.Errorf("when=%s: %d committed, %d failed, want 1 failed", when, in, not)
		}
	}
}

// syscalls returns the relevant events of a trace in order: each sync, write or fault on "wal", "db" or "other", and the
// program's output lines.
func syscalls(trace string) (list []string) {
	call := regexp.MustCompile(`^(\d+) +(fdatasync|pwrite64|write)\((\d+)<([^>]*)>(?:, "([^"]*)")?`)
	back := regexp.MustCompile(`^(\d+) +<\.\.\. (fdatasync|pwrite64) resumed>`)
	file := func(path string) string {
		switch {
		case strings.HasSuffix(path, ".db-wal"):
			return "wal"
		case strings.HasSuffix(path, ".db"):
			return "db"
		}
		return "other" // the -shm file or the directory
	}
	pending := map[string]string{}
	for l := range strings.SplitSeq(trace, "\n") {
		var what, path string
		if m := call.FindStringSubmatch(l); m != nil {
			if m[2] == "write" {
				if m[3] == "1" {
					list = append(list, strings.TrimSuffix(m[5], `\n`))
				}
				continue
			}
			what, path = m[2], m[4]
			if strings.Contains(l, "<unfinished") {
				pending[m[1]] = path
				continue
			}
		} else if m := back.FindStringSubmatch(l); m != nil {
			what, path = m[2], pending[m[1]]
		} else {
			continue
		}
		switch {
		case strings.Contains(l, "(INJECTED)"):
			list = append(list, "fault "+file(path))
		case strings.Contains(l, "= -1"):
		case what == "fdatasync":
			list = append(list, "sync "+file(path))
		default:
			list = append(list, "write "+file(path))
		}
	}
	return list
}

// checkOrder checks the trace of a program that writes one row at a time. Between any two results there must be a
// successful fsync of the WAL that is not followed by a failed one.
func checkOrder(t *testing.T, list []string) (answers int) {
	t.Helper()
	synced, written := false, false
	for i, l := range list {
		switch word, _, _ := strings.Cut(l, " "); {
		case l == "write wal":
			written, synced = true, false
		case l == "fault wal":
			synced = false
		case l == "sync wal":
			synced = true
		case word == "in", word == "not", word == "open":
			if !synced || !written {
				t.Errorf("a result was reported before its fsync: %q", list[max(0, i-12):i+1])
			}
			synced, written = false, false
			answers++
		}
	}
	return answers
}

func TestNoWriteReturnsBeforeItsFsync(t *testing.T) {
	for _, inject := range []string{"", "fdatasync:error=EIO:when=9..12", "fdatasync:error=EIO:when=5+6"} {
		path := newDatabaseFile(t)
		flags := []string{"-e", "trace=fdatasync,pwrite64,write"}
		if inject != "" {
			flags = append(flags, "-e", "inject="+inject)
		}
		lines, trace := runWithStrace(t, "write", path, "", flags...)
		list := syscalls(trace)
		if n := checkOrder(t, list); n != 101 || strings.Contains(trace, "(INJECTED)") != (inject != "") {
			t.Errorf("%s: %d results in the trace of %d calls, want 101 and only the requested faults", inject, n, len(list))
		}
		checkAnswers(t, path, lines)
	}
}

// A process dies during an fsync or after a failed fsync, so the next process sees a row that may not be on disk. Open
// checkpoints that row into the main file and fsyncs it before returning.
func TestOpenMakesADeadProcessWALDurable(t *testing.T) {
	for _, c := range []struct{ name, killAt, inject string }{
		{"killed inside an fsync", "", "fdatasync:signal=KILL:when=3"},
		{"killed inside a later fsync", "", "fdatasync:signal=KILL:when=17"},
		{"died after a failed fsync", "reconnect", "fdatasync:error=EIO:when=11"},
	} {
		t.Run(c.name, func(t *testing.T) {
			path := newDatabaseFile(t)
			lines, _ := runWithStrace(t, "write", path, c.killAt, "-P", path+"-wal", "-e", "trace=fdatasync", "-e", "inject="+c.inject)
			in := strings.Count(strings.Join(lines, "\n"), "in ")
			if in == 100 {
				t.Fatal("all 100 writes succeeded, so the fault had no effect")
			}
			lines, trace := runWithStrace(t, "open", path, "", "-e", "trace=fdatasync,pwrite64,write")
			if want := fmt.Sprintf("open %d", in+1); lines[0] != want {
				t.Errorf("the next process printed %q, want %q: one row more than was reported as committed", lines[0], want)
			}
			list := strings.Join(syscalls(trace), "\n")
			before, _, _ := strings.Cut(list, "\nopen ")
			copied := strings.LastIndex(before, "write db")
			if copied < 0 || !strings.Contains(before[copied:], "sync db") {
				t.Errorf("the WAL was not checkpointed and synced before Open returned:\n%s", list)
			}
			committed := strings.LastIndex(before, "write wal")
			if committed < copied || !strings.Contains(before[committed:], "sync wal") {
				t.Errorf("no commit before Open returned:\n%s", list)
			}
		})
	}
}

func TestEpochIsOnDiskBeforeTheDatabase(t *testing.T) {
	path := newPath(t)
	_, trace := runWithStrace(t, "create", path, "", "-e", "trace=fsync,rename,renameat,renameat2,pwrite64")
	rest := joinSplitCalls(trace)
	for _, step := range []string{
		`fsync\(\d+<[^>]*/test\.db\.epoch\.\d+>.* = 0`, // the epoch file's contents
		`rename.*/test\.db\.epoch".* = 0`,
		`fsync\(\d+<[^>]*/\d+>.* = 0`, // the directory
		`pwrite64\(\d+<[^>]*/test\.db-wal>`,
	} {
		at := regexp.MustCompile(step).FindStringIndex(rest)
		if at == nil {
			t.Fatalf("%s is missing or out of order:\n%s", step, trace)
		}
		if strings.Contains(rest[:at[0]], "/test.db-wal>") {
			t.Fatalf("the database was written before %s:\n%s", step, trace)
		}
		rest = rest[at[1]:]
	}
}

// If the disk is too full to checkpoint a dead process's WAL, Open keeps the WAL and succeeds, so that users can free space.
func TestOpenSucceedsOnAFullDisk(t *testing.T) {
	path := newDatabaseFile(t)
	runWithStrace(t, "write", path, "", "-P", path+"-wal", "-e", "trace=fdatasync", "-e", "inject=fdatasync:signal=KILL:when=9")
	lines, trace := runWithStrace(t, "open", path, "", "-P", path, "-e", "trace=pwrite64", "-e", "inject=pwrite64:error=ENOSPC:when=1+")
	if !strings.HasPrefix(lines[0], "open ") || lines[0] == "open 0" || !strings.Contains(trace, "(INJECTED)") {
		t.Errorf("the program printed %q; trace:\n%s", lines, trace)
	}
}
