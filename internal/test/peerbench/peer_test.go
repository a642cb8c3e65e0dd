package peerbench

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/dbos-inc/dbos-transact-golang/dbos"
	_ "github.com/dbos-inc/dbos-transact-golang/dbos/driver/sqlite"

	"postrider/internal/cli/bench"
	"postrider/internal/sqlite"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/testkit"
)

const stateSize = 1024

// BenchmarkReportPeer compares steps per second with those of DBOS, on the same disk and SQLite driver, with synchronous=FULL. A DBOS
// step stores 1 KiB of state. A Postrider step also consumes a stored input and writes two events. In the case "pure",
// the agent is declared free of side effects, which a DBOS step need not be.
//
// DBOS has one connection, so that its writers never sleep in the busy handler. Postrider's time includes starting the
// executor.
//
// With one run, the commit takes 55% of a step's time, SQL 28%, switching between goroutines and the agent 11%, and WAL
// checkpoints 6%. With 64, the single writer is always busy: 60% SQL, 20% commits and 15% WAL checkpoints. Pages of 4
// KiB would be about 12% faster there, but slower for one run, and would triple the writes at low load.
func BenchmarkReportPeer(b *testing.B) {
	for _, c := range []struct {
		name        string
		runs, steps int
	}{{"1", 1, 1024}, {"pure", 1, 1024}, {"64", 64, 4096}} {
		b.Run(c.name, func(b *testing.B) {
			n, p := benchtest.Node(b, sqlite.Options{}), startPeer(b)
			n.Pure = c.name == "pure"
			benchtest.Compare(b, 11, "steps/s",
				func() float64 { return benchtest.StepRate(b, n, bench.Step, c.runs, c.steps) },
				func() float64 { return p.rate(c.runs, c.steps) })
			var stored int
			benchtest.Must(b, n.Store.Get(b.Context(), "SELECT count(consumed_step) FROM inbox", nil, &stored))
			if stored != p.steps {
				b.Fatalf("Postrider stored %d steps, and DBOS %d", stored, p.steps)
			}
		})
	}
}

// peer is a DBOS application with the workflows of both benchmarks.
type peer struct {
	b     *testing.B
	db    *sql.DB
	ctx   dbos.Context
	steps int // of all rounds
}

func startPeer(b *testing.B) *peer {
	db, err := sql.Open("sqlite", "file:"+filepath.Join(b.TempDir(), "dbos.db")+
		"?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)&_pragma=foreign_keys(ON)")
	benchtest.Must(b, err)
	b.Cleanup(func() { db.Close() })
	db.SetMaxOpenConns(1) // writers queue for the connection instead of sleeping in SQLite's busy handler
	cfg := dbos.Config{AppName: "peer", SQLiteSystemDB: db, Serializer: verbatim{}, Logger: slog.New(slog.DiscardHandler)}
	ctx, err := dbos.NewContext(context.WithoutCancel(b.Context()), cfg)
	benchtest.Must(b, err)
	dbos.RegisterWorkflow(ctx, count)
	dbos.RegisterWorkflow(ctx, addTenInDBOS)
	benchtest.Must(b, dbos.Launch(ctx))
	b.Cleanup(func() { benchtest.Must(b, dbos.Shutdown(ctx, testkit.Timeout)) })
	return &peer{b: b, db: db, ctx: ctx}
}

// verbatim stores strings as they are. It saves DBOS the cost of its default encoding, JSON in base64.
type verbatim struct{}

func (verbatim) Name() string { return "verbatim" }

func (verbatim) Encode(value any) (*string, error) {
	text, ok := value.(string)
	if !ok {
		return nil, fmt.Errorf("encode %T: not a string", value)
	}
	return &text, nil
}

func (verbatim) Decode(text *string) (any, error) {
	if text == nil {
		return "", nil
	}
	return *text, nil
}

// count is a workflow whose input is its number of steps. Each step returns a new state.
func count(ctx dbos.Context, input string) (string, error) {
	steps, err := strconv.Atoi(input)
	for i := 0; i < steps && err == nil; i++ {
		_, err = dbos.RunAsStep(ctx, func(context.Context) (string, error) { return fmt.Sprintf("%0*d", stateSize, i), nil }, dbos.WithStepName("count"))
	}
	return "done", err
}

// rate returns the steps per second of concurrent workflows, and checks that every step was stored durably.
func (p *peer) rate(workflows, steps int) float64 {
	begin := time.Now()
	var running sync.WaitGroup
	for range workflows {
		running.Go(func() {
			h, err := dbos.RunWorkflow(p.ctx, count, strconv.Itoa(steps/workflows))
			if err == nil {
				_, err = h.GetResult(dbos.WithHandleTimeout(testkit.Timeout))
			}
			if err != nil {
				p.b.Error(err)
			}
		})
	}
	running.Wait()
	took := time.Since(begin)

	p.steps += steps
	p.checkStored(p.steps, stateSize)
	return float64(steps) / took.Seconds()
}

// checkStored checks the number of stored results that have at least a size, and that the only connection syncs each commit.
func (p *peer) checkStored(steps, size int) {
	var stored, synchronous int
	var journal string
	benchtest.Must(p.b, p.db.QueryRowContext(p.b.Context(), `SELECT (SELECT count(*) FROM operation_outputs WHERE length(output) >= ?), synchronous, journal_mode
		FROM pragma_synchronous, pragma_journal_mode`, size).Scan(&stored, &synchronous, &journal))
	if stored != steps || synchronous != 2 || journal != "wal" {
		p.b.Fatalf("DBOS stored %d of %d steps with synchronous=%d and journal_mode=%s, want 2 (FULL) and wal", stored, steps, synchronous, journal)
	}
}
