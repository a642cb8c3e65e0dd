//go:build faults

package e2e

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/testkit"
)

// feedConsumer returns the command of the example consumer, which finds postrider in dir.
func feedConsumer(dir, foldDB, ownDB string) *exec.Cmd {
	cmd := exec.Command("python3", "-B", "../../../examples/feed/consumer.py", foldDB, ownDB)
	cmd.Env = append(os.Environ(), "PATH="+dir+string(os.PathListSeparator)+os.Getenv("PATH"))
	return cmd
}

// eventRows returns the rows of the table or view events as lines, or the error if it cannot be read yet.
func eventRows(path string) (rows string) {
	db, err := sql.Open("sqlite", "file:"+path+"?mode=ro&_pragma=busy_timeout(5000)")
	if err == nil {
		defer db.Close()
		err = db.QueryRow(`SELECT coalesce(group_concat(concat_ws(' ', tenant, node, run, branch, lsn, type, time, data) || char(10), ''
			ORDER BY tenant, node, run, branch, lsn), '') FROM events`).Scan(&rows)
	}
	if err != nil {
		return fmt.Sprint(path, ": ", err)
	}
	return rows
}

// devWithCounter starts a node with its fold, and returns when the node accepts inputs.
func devWithCounter(t *testing.T, db string) *process {
	t.Helper()
	p := spawn(t, binary(t), "dev", "--db", db, "--node", "n1", "--mqtt", "127.0.0.1:0", "--listen", "off", "--agent", "counter=go:counter")
	testkit.Eventually(t, "the node accepts inputs", func() bool { return succeeds(t, binary(t), "send", "counter", "ready", "--db", db, "--id", "1") })
	return p
}

// The consumer's table has a primary key, so a change that is applied twice would end it with an error.
func TestFeedConsumerIsExactlyOnceAcrossKills(t *testing.T) {
	t.Parallel()
	bin, dir := binary(t), t.TempDir()
	db, foldDB, ownDB := filepath.Join(dir, "n1.db"), filepath.Join(dir, "n1.fold.db"), filepath.Join(dir, "own.db")
	dev := devWithCounter(t, db)
	send := func(n int) {
		for range n {
			output(t, bin, "send", "counter", "run-1", "--db", db, "--wait")
		}
	}
	awaitFold := func(readings int) {
		testkit.Eventually(t, "the fold has the readings", func() bool {
			rows := eventRows(foldDB)
			return strings.Count(rows, " counted ") == readings+1 && strings.Contains(rows, fmt.Sprintf(`{"n":%d}`, readings))
		})
	}
	var consumer *process
	start := func() { consumer = spawnCmd(t, feedConsumer(filepath.Dir(bin), foldDB, ownDB)) }
	await := func(what string, ok func(rows string) bool) {
		testkit.Eventually(t, what, func() bool {
			if consumer.exited() {
				t.Fatalf("the consumer exited: %v", consumer.err)
			}
			return ok(eventRows(ownDB))
		})
	}
	readings := 0
	for round := range 6 {
		if round == 3 { // it undoes readings that the consumer has stored
			output(t, bin, "rewind", "run-1", "--to", "2", "--db", db)
			readings = 2
		}
		send(10)
		readings += 10
		awaitFold(readings)
		before := eventRows(ownDB)
		start()
		send(round % 2)
		readings += round % 2
		await("the consumer has stored part of its backlog", func(rows string) bool { return rows != before && strings.HasPrefix(rows, "default ") })
		consumer.stop(syscall.SIGKILL)
	}

	start()
	for range 2 { // the second time, the follower has outlived a fold
		awaitFold(readings)
		await("the consumer's table equals the view", func(rows string) bool { return rows == eventRows(foldDB) })
		dev.stop(syscall.SIGTERM)
		dev = devWithCounter(t, db)
		send(1)
		readings++
	}
}

func TestFeedConsumerFailsWithItsCommandAndSkipsAPartialLine(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	const line = `{"op":"append","cursor":"c1","tenant":"t","node":"n","run":"r","branch":"b","lsn":1,"type":"x","time":"now","data":{"a":1.00,"data":2}}`
	script := "#!/bin/sh\nprintf '%s\\n%s' '" + line + "' '" + strings.Replace(line[:len(line)-1], `"lsn":1`, `"lsn":2`, 1) + "'\nexit 4\n"
	output(t, "sh", "-c", `printf %s "$1" >"$0" && chmod +x "$0"`, filepath.Join(dir, "postrider"), script) // a file that this process wrote may be busy
	ownDB := filepath.Join(dir, "own.db")
	cmd := feedConsumer(dir, "fold.db", ownDB)
	if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != 4 || len(out) > 0 {
		t.Errorf("%v: %s", cmd.ProcessState, out)
	}
	if got := eventRows(ownDB); got != `t n r b 1 x now {"a":1.00,"data":2}`+"\n" {
		t.Errorf("stored %q", got)
	}
}

func TestFollowersPrintTheFeedUntilASignal(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	devWithCounter(t, filepath.Join(dir, "n1.db"))
	foldDB := filepath.Join(dir, "n1.fold.db")
	testkit.Eventually(t, "the fold has the event", func() bool { return strings.Contains(eventRows(foldDB), " counted ") })
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
		p := spawn(t, binary(t), "fold", "events", "--follow", "--db", foldDB)
		testkit.Eventually(t, "the event is printed", func() bool { return p.stdout.Count(" counted ") == 1 })
		if p.stop(signal); p.err != nil {
			t.Errorf("%v: %v", signal, p.err)
		}
	}

	// The example is a module of its own, so it builds only if reading the feed needs no internal package.
	example := filepath.Join(dir, "follow")
	output(t, "go", "-C", "../../../examples/embed", "build", "-o", example, "./follow")
	p := spawn(t, example, foldDB)
	testkit.Eventually(t, "the Go example prints the event", func() bool { return p.stdout.Count(` counted {"n":1}`) == 1 || p.exited() })
	if p.stop(syscall.SIGINT); p.err != nil || p.stdout.Count("append ready") != 2 {
		t.Errorf("%v: %s", p.err, p.stdout.String())
	}
}
