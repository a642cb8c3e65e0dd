//go:build faults

package e2e

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/mqtt/devbroker"
	"postrider/internal/test/bintest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// These tests run examples/go/service with a broker, a plain subscriber and a fold, while customers place and pay orders and an
// operator cancels some. shop.disagreement lists what must hold in the end.

// POSTRIDER_TEST_KILLS sets the number of kills, and POSTRIDER_TEST_SEED their schedule.
func TestServiceAgreesAfterKills(t *testing.T) {
	t.Parallel()
	kills, seed := envNumber(t, "POSTRIDER_TEST_KILLS", 20), envNumber(t, "POSTRIDER_TEST_SEED", 1)
	t.Logf("POSTRIDER_TEST_SEED=%d POSTRIDER_TEST_KILLS=%d", seed, kills)

	s := startShop(t, t.TempDir(), seed)
	s.survive(kills, func() {
		stopRunning(t, s.service, syscall.SIGKILL)
		if s.random.IntN(4) == 0 {
			stopRunning(t, s.fold, syscall.SIGKILL)
		}
	})
}

// The backup is made under load and during an outage, so it has unsent records, pending calls and queued payments.
func TestServiceAgreesAfterARestore(t *testing.T) {
	t.Parallel()
	s := startShop(t, t.TempDir(), envNumber(t, "POSTRIDER_TEST_SEED", 1))
	backup := filepath.Join(t.TempDir(), "shop.backup")

	stop := s.customers.start()
	s.work()
	s.broker.Down()
	s.work()
	answered := s.customers.answers()
	output(t, s.bin, "backup", backup, "--db", s.db)
	testkit.Must(t, s.broker.Up())
	s.work()
	stop()
	s.awaitAgreement()

	before := s.rows()
	stopRunning(t, s.service, syscall.SIGKILL)
	output(t, s.bin, "restore", backup, "--db", s.db)
	restored := s.rows()
	if len(restored) >= len(before) || !slices.Equal(restored, before[:len(restored)]) {
		t.Fatalf("the %d restored rows are not the first of the %d earlier ones", len(restored), len(before))
	}
	s.lost = before[len(restored):]
	s.customers.forgetAllBut(answered)

	s.boot()
	s.awaitAgreement()

	// The restored workflows continue without an operator, and so do new ones.
	for _, id := range restored {
		s.customers.pay(t.Context(), id)
	}
	stop = s.customers.start()
	s.work()
	stop()
	s.awaitAgreement()
}

func TestServiceLogsItsPortAndStopsCleanly(t *testing.T) {
	t.Parallel()
	var log testkit.Log
	cmd := exec.Command(bintest.Program(t, servicePackage), "serve", "--node", "shop", "--broker", "off", "--web", "127.0.0.1:0")
	cmd.Dir = t.TempDir()
	cmd.Stderr = &log
	p := spawnCmd(t, cmd)

	var url string
	testkit.Eventually(t, "the service logs its address", func() bool {
		url = loopbackURL.FindString(log.String())
		return url != "" || p.exited()
	})
	if _, body, err := testkit.Fetch(t.Context(), url+"/stock/lamp"); string(body) != "1000000\n" {
		t.Fatalf("got %q, %v; the log has:\n%s", body, err, &log)
	}
	stopRunning(t, p, syscall.SIGTERM)
}

const servicePackage = "./examples/go/service"

var loopbackURL = regexp.MustCompile(`http://127\.0\.0\.1:\d+`)

// shop is the service with its surroundings. Only the goroutine that has created it may use it.
type shop struct {
	t      *testing.T
	random *rand.Rand

	bin, db, foldDB string
	service, fold   *process
	log             testkit.Log // of both processes

	broker     *devbroker.Broker
	subscriber *orderSubscriber
	customers  *customers

	cancelled map[string]bool // the orders that the operator has tried to cancel
	lost      []string        // the orders that a restore has undone
}

// startShop starts everything but the customers. dir gets the databases.
func startShop(t *testing.T, dir string, seed uint64) *shop {
	s := &shop{
		t:         t,
		random:    rand.New(rand.NewPCG(seed, 0)),
		bin:       bintest.Program(t, servicePackage),
		db:        filepath.Join(dir, "shop.db"),
		foldDB:    filepath.Join(dir, "fold.db"),
		broker:    mqtttest.StartBroker(t),
		customers: newCustomers(t),
		cancelled: map[string]bool{},
	}
	t.Cleanup(func() {
		if log := s.log.String(); t.Failed() {
			t.Logf("the log ends with:\n%s", log[max(0, len(log)-8000):])
		}
	})

	s.subscriber = subscribeToOrders(t, s.broker.URL())
	foldAddr := mqtttest.Port(t)
	s.fold = s.spawn("fold", "--db", s.foldDB, "--listen", foldAddr)
	awaitReady(t, foldAddr)
	s.boot()
	return s
}

func (s *shop) spawn(args ...string) *process {
	cmd := exec.Command(s.bin, append(args, "--broker", s.broker.URL())...)
	cmd.Stderr = &s.log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // an orphan would keep a loopDisk mounted
	return spawnCmd(s.t, cmd)
}

// boot starts the processes that are not running.
func (s *shop) boot() {
	if s.fold.exited() {
		s.fold = s.spawn("fold", "--db", s.foldDB)
	}
	if s.service == nil || s.service.exited() {
		s.service = s.spawn("serve", "--db", s.db, "--node", "shop", "--web", s.customers.addr)
	}
}

// survive lets a fault end the service several times under load. The broker is down for the second quarter of them.
func (s *shop) survive(faults uint64, fault func()) {
	stop := s.customers.start()
	for i := range faults {
		if i == faults/4 {
			s.broker.Down()
		}
		if i == faults/2 {
			testkit.Must(s.t, s.broker.Up())
		}

		s.work()
		fault()
		s.checkNothingIsLost()
		s.boot()
	}

	stop()
	s.awaitAgreement()
}

// work cancels an order, whose payment may be under way, and waits for a random number of answers before and after that.
func (s *shop) work() {
	s.awaitAnswers()
	id := s.customers.latestOrder()
	s.cancelled[id] = true
	succeeds(s.t, s.bin, "runs", "cancel", id, "--db", s.db) // it fails if the run has ended or has not begun
	s.awaitAnswers()
}

func (s *shop) awaitAnswers() {
	target := len(s.customers.answers()) + 2*customerCount + s.random.IntN(50)
	testkit.Eventually(s.t, "the customers get more answers", func() bool {
		if s.service.exited() {
			s.t.Fatalf("the service has exited: %v", s.service.err)
		}
		return len(s.customers.answers()) >= target
	})
}

// rows returns the IDs of the orders, in the order of their commits.
func (s *shop) rows() []string {
	return selectStrings(s.t, s.db, "SELECT id FROM orders ORDER BY rowid")
}

// checkNothingIsLost must precede the restart, after which a customer's retry could hide a loss.
func (s *shop) checkNothingIsLost() {
	s.t.Helper()
	published, _ := s.subscriber.received()
	if err := s.checkAnswers(); err != nil {
		s.t.Fatal(err)
	}

	rows := s.rows()
	if err := sameOrders("the subscriber", published, rows[:min(len(rows), len(published))]); err != nil {
		s.t.Fatal(err)
	}
}

// checkAnswers compares the rows with what the customers were told.
func (s *shop) checkAnswers() error {
	answers := s.customers.answers() // before the rows, which may be ahead
	stored := setOf(s.rows())
	paid := setOf(selectStrings(s.t, s.db, "SELECT id FROM orders WHERE paid"))

	for r, status := range answers {
		isDone := stored[r.order]
		if r.isPayment {
			isDone = paid[r.order]
		}

		mayBeClosed := s.cancelled[r.order] || kindOf(r.order) == tooLarge
		if isDone != (status == http.StatusNoContent) || status == http.StatusConflict && !mayBeClosed {
			return fmt.Errorf("%+v got %d; stored: %t, paid: %t", r, status, stored[r.order], paid[r.order])
		}
	}
	return nil
}

func (s *shop) awaitAgreement() {
	s.t.Helper()
	awaitSlowly(s.t, "the rows, the subscriber and the fold agree", s.disagreement)
	output(s.t, s.bin, "fold", "verify", "--db", s.foldDB, "--against", s.db)

	_, repeats := s.subscriber.received()
	runs := selectStrings(s.t, s.db, "SELECT count(*) || ' ' || status FROM run WHERE agent = 'order' GROUP BY status")
	s.t.Logf("%d orders (%s), %d lost in a restore; %d repeated messages",
		len(s.rows()), strings.Join(runs, ", "), len(s.lost), repeats)
}

// disagreement returns the first invariant that does not hold.
func (s *shop) disagreement() error {
	if err := s.checkAnswers(); err != nil {
		return err
	}

	lost := setOf(s.lost)
	messages, _ := s.subscriber.received()
	rows := s.rows()
	for name, orders := range map[string][]string{
		"the subscriber": slices.DeleteFunc(messages, func(id string) bool { return lost[id] }),
		"the fold":       selectStrings(s.t, s.foldDB, "SELECT data ->> 'id' FROM events WHERE type = 'order.placed' ORDER BY lsn"),
		"the table run":  selectStrings(s.t, s.db, "SELECT name FROM run WHERE agent = 'order' ORDER BY id"),
	} {
		if err := sameOrders(name, orders, rows); err != nil {
			return err
		}
	}

	for problem, query := range map[string]string{
		"unfinished calls": "SELECT tool || ' ' || status || ' ' || error FROM call WHERE NOT finished",
		"unsettled runs": `SELECT name || ' ' || status FROM run
			WHERE agent = 'order' AND (status IN ('ready', 'running', 'paused') OR cancel_input IS NOT NULL)`,
		"runs that contradict their rows": `SELECT name || ' ' || status FROM orders JOIN run ON name = orders.id
			WHERE paid <> (status = 'done')`,
		"the stock is off by": `SELECT format('%d', error) FROM (
			SELECT stock.count + sum(orders.count) - 1000000 AS error
			FROM stock, orders JOIN run ON name = orders.id
			WHERE status <> 'failed') WHERE error IS NOT 0`,
	} {
		if found := selectStrings(s.t, s.db, query); len(found) > 0 {
			return fmt.Errorf("%s: %q", problem, found[:min(len(found), 10)])
		}
	}
	return nil
}

// sameOrders describes the first difference between a list of orders and the rows.
func sameOrders(owner string, orders, rows []string) error {
	for i := range min(len(orders), len(rows)) {
		if orders[i] != rows[i] {
			return fmt.Errorf("%s has %s at index %d, where the rows have %s", owner, orders[i], i, rows[i])
		}
	}
	if len(orders) != len(rows) {
		return fmt.Errorf("%s has %d orders for %d rows", owner, len(orders), len(rows))
	}
	return nil
}

func setOf(list []string) map[string]bool {
	set := make(map[string]bool, len(list))
	for _, s := range list {
		set[s] = true
	}
	return set
}
