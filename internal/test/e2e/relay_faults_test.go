//go:build faults

package e2e

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// stoppedRelay is a database with a backlog, and a relay process that was stopped with records in flight.
type stoppedRelay struct {
	t       *testing.T
	bin, db string
	broker  *mqtttest.Fake
	first   *process
	logged  func(what string) bool // searches the first relay's log
}

func newStoppedRelay(t *testing.T) *stoppedRelay {
	f := &stoppedRelay{t: t, bin: binary(t), db: filepath.Join(t.TempDir(), "n.db"), broker: mqtttest.NewFake(t)}
	node := spawn(t, f.bin, "serve", "--no-relay", "--node", "n", "--agent", "counter=go:counter", "--db", f.db, "--listen", "off")
	testkit.Eventually(t, "an input is accepted", func() bool {
		return exec.Command(f.bin, "send", "counter", "r", "--id", "1", "--db", f.db).Run() == nil
	})
	for i := 2; i <= 5; i++ {
		output(t, f.bin, "send", "counter", "r", "--id", strconv.Itoa(i), "--db", f.db)
	}
	testkit.Eventually(t, "the run is at step 5", func() bool { return showRun(t, f.bin, f.db).Step == 5 })
	node.stop(syscall.SIGTERM)
	f.broker.OnPublish(func(p mqtttest.FakePublish) mqtttest.Response {
		if strings.Contains(p.Topic, "/events/") {
			return mqtttest.Ignore
		}
		return mqtttest.Ack
	})
	f.first, f.logged = f.relay()
	testkit.Eventually(t, "records are in flight", func() bool { return published(f.broker, `"n":5`) > 0 })
	f.stop()
	f.broker.OnPublish(nil)
	return f
}

// stop suspends the first relay between two transactions. If it were suspended inside a transaction, it would keep SQLite's
// write lock and block every other writer.
func (f *stoppedRelay) stop() {
	f.t.Helper()
	db, err := sql.Open("sqlite", "file:"+f.db+"?mode=rw&_txlock=immediate&_busy_timeout=60000")
	if err != nil {
		f.t.Fatal(err)
	}
	defer db.Close()
	tx, err := db.Begin()
	if err != nil {
		f.t.Fatal(err)
	}
	defer tx.Rollback()
	if err := f.first.Process.Signal(syscall.SIGSTOP); err != nil {
		f.t.Fatal(err)
	}
	testkit.Eventually(f.t, "all threads of the relay are stopped", func() bool {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(f.first.Process.Pid, &status, syscall.WUNTRACED|syscall.WNOHANG, nil)
		return err == nil && pid != 0 && status.Stopped()
	})
}

// relay starts a relay. logged reports whether its log contains the text.
func (f *stoppedRelay) relay() (p *process, logged func(what string) bool) {
	log := filepath.Join(f.t.TempDir(), "log")
	p = spawn(f.t, "sh", "-c", `exec "$0" "$@" 2>`+log, f.bin, "relay", "--broker", f.broker.URL(), "--db", f.db, "--listen", "off")
	return p, func(what string) bool {
		b, err := os.ReadFile(log)
		return err == nil && strings.Contains(string(b), what)
	}
}

// A hung relay keeps the lock. A second relay logs the holder and ships nothing until the first is killed.
func TestSecondRelayReportsAndReplacesAHungRelay(t *testing.T) {
	t.Parallel()
	f := newStoppedRelay(t)
	before := published(f.broker, "")
	_, logged := f.relay()
	testkit.Eventually(t, "the second relay logs the lock holder", func() bool {
		return logged(fmt.Sprintf("locked by %d@", f.first.Process.Pid))
	})
	if n := published(f.broker, "") - before; n != 0 {
		t.Errorf("the second relay published %d messages without the lock", n)
	}
	f.first.stop(syscall.SIGKILL)
	awaitShipped(t, f.db)
}

// A hung relay's lock file is removed, and a second relay ships the backlog. When the first relay resumes and receives its
// late PUBACKs, it changes nothing in the store and waits for the lock.
func TestResumedStaleRelayChangesNothing(t *testing.T) {
	t.Parallel()
	f := newStoppedRelay(t)
	late := f.broker.Published()
	if err := os.Remove(f.db + ".relay"); err != nil {
		t.Fatal(err)
	}
	second, _ := f.relay()
	awaitShipped(t, f.db)
	before := f.rows()
	for _, p := range late {
		f.broker.Send(p.Conn, mqtttest.Puback<<4, 2, byte(p.ID>>8), byte(p.ID))
	}
	if err := f.first.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the first relay waits for the second", func() bool {
		return f.logged(fmt.Sprintf("locked by %d@", second.Process.Pid))
	})
	if after := f.rows(); after != before {
		t.Errorf("the stale relay changed the store from\n%s\nto\n%s", before, after)
	}
}

// rows returns the contents of the columns that a relay writes.
func (f *stoppedRelay) rows() string {
	f.t.Helper()
	db, err := sql.Open("sqlite", "file:"+f.db+"?mode=ro&_pragma=busy_timeout(60000)")
	if err != nil {
		f.t.Fatal(err)
	}
	defer db.Close()
	var all []string
	for _, query := range []string{
		"SELECT json_group_array(json_array(id, shipped, exportable, ship_seq, deliveries, attempts, attempt_us, last_error)) FROM branch",
		"SELECT json_group_array(json_array(seq, branch, upto, at_us)) FROM ship_log",
		"SELECT json_group_array(json_array(fence, holder, since_us, last_error, next_us)) FROM relay_lease",
		"SELECT json_group_array(json_array(branch, lsn, reason)) FROM dead",
	} {
		var rows string
		if err := db.QueryRow(query).Scan(&rows); err != nil {
			f.t.Fatal(err)
		}
		all = append(all, rows)
	}
	return strings.Join(all, "\n")
}
