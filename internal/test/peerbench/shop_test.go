//go:build linux

package peerbench

import (
	"context"
	"database/sql"
	"log/slog"
	"strconv"
	"sync"
	"testing"
	"testing/fstest"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang" //nolint:depguard // the peers and the subscriber use it as their users would
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riversqlite"
	"github.com/riverqueue/river/rivermigrate"

	"postrider/durable"
	"postrider/internal/test/benchtest"
	"postrider/internal/test/testkit"
	"postrider/node"
)

// The settings of both peers. A shorter interval lowers their latency, but every poll that finds work adds a commit.
const (
	pollInterval = 10 * time.Millisecond
	maxInFlight  = 1000 // the outbox's batch, and River's workers
)

func openPostriderShop(b *testing.B, broker string, keyPerRow bool) shop {
	app := durable.App{durable.Migrations(fstest.MapFS{"1_orders.sql": {Data: []byte(orderTable)}})}
	options := node.Options{Name: "bench", Broker: node.Broker{URL: broker}, Logger: slog.New(slog.DiscardHandler)}
	n, err := app.Open(b.Context(), orderFile, options)
	benchtest.Must(b, err)

	var running sync.WaitGroup
	running.Go(func() {
		if err := n.Run(b.Context()); err != nil {
			b.Error(err)
		}
	})
	b.Cleanup(func() {
		running.Wait()
		benchtest.Must(b, n.Close())
	})

	place := func(ctx context.Context, id int64, body string) error {
		key := "orders"
		if keyPerRow {
			key = strconv.FormatInt(id, 10)
		}

		return durable.Transact(ctx, n, func(ctx context.Context, tx *durable.Tx) error {
			if _, err := tx.ExecContext(ctx, insertOrder, body); err != nil {
				return err
			}
			tx.Publish(key, durable.Message{Topic: orderTopic, Payload: body})
			return nil
		})
	}

	// The node's relay does not poll, so it keeps running.
	return shop{db: n.DB(), place: place, startPublisher: func() func() { return func() {} }}
}

// openPeerDB opens one connection, so that writers queue for it instead of sleeping in SQLite's busy handler.
func openPeerDB(b *testing.B) *sql.DB {
	db, err := sql.Open("sqlite", "file:"+orderFile+
		"?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)")
	benchtest.Must(b, err)
	b.Cleanup(func() { benchtest.Must(b, db.Close()) })
	db.SetMaxOpenConns(1)

	var synchronous int
	var journal string
	row := db.QueryRowContext(b.Context(), "SELECT synchronous, journal_mode FROM pragma_synchronous, pragma_journal_mode")
	benchtest.Must(b, row.Scan(&synchronous, &journal))
	if synchronous != 2 || journal != "wal" {
		b.Fatalf("the peer has synchronous=%d and journal_mode=%s, want 2 (FULL) and wal", synchronous, journal)
	}
	return db
}

func prepare(b *testing.B, db *sql.DB, query string) *sql.Stmt {
	statement, err := db.PrepareContext(b.Context(), query)
	benchtest.Must(b, err)
	b.Cleanup(func() { benchtest.Must(b, statement.Close()) })
	return statement
}

// newPeerShop creates the table of orders. Enqueue stores an order's message in the transaction of its row.
func newPeerShop(b *testing.B, db *sql.DB, enqueue func(ctx context.Context, tx *sql.Tx, body string) error) shop {
	_, err := db.ExecContext(b.Context(), orderTable)
	benchtest.Must(b, err)
	insert := prepare(b, db, insertOrder)

	place := func(ctx context.Context, _ int64, body string) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()

		if _, err := tx.StmtContext(ctx, insert).ExecContext(ctx, body); err != nil {
			return err
		}
		if err := enqueue(ctx, tx, body); err != nil {
			return err
		}
		return tx.Commit()
	}
	return shop{db: db, place: place}
}

func openOutboxShop(b *testing.B, broker string) shop {
	db := openPeerDB(b)
	_, err := db.ExecContext(b.Context(),
		"CREATE TABLE outbox (id INTEGER PRIMARY KEY, topic TEXT NOT NULL, payload TEXT NOT NULL) STRICT")
	benchtest.Must(b, err)

	insert := prepare(b, db, "INSERT INTO outbox (topic, payload) VALUES (?, ?)")
	s := newPeerShop(b, db, func(ctx context.Context, tx *sql.Tx, body string) error {
		_, err := tx.StmtContext(ctx, insert).ExecContext(ctx, orderTopic, body)
		return err
	})

	p := poller{
		client: connect(b, broker, "publisher"),
		read:   prepare(b, openPeerDB(b), "SELECT id, topic, payload FROM outbox ORDER BY id LIMIT ?"),
		remove: prepare(b, db, "DELETE FROM outbox WHERE id <= ?"),
	}
	s.startPublisher = func() func() {
		stop := make(chan struct{})
		var running sync.WaitGroup
		running.Go(func() {
			if err := p.run(b.Context(), stop); err != nil {
				b.Error(err)
			}
		})
		return func() {
			close(stop)
			running.Wait()
		}
	}
	return s
}

// poller publishes an outbox table. It reads on a connection of its own, so only its DELETE queues with the clients.
type poller struct {
	client       paho.Client
	read, remove *sql.Stmt
}

func (p poller) run(ctx context.Context, stop <-chan struct{}) error {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()

	for {
		published, err := p.publishBatch(ctx)
		if err != nil {
			return err
		}
		if published == maxInFlight {
			continue
		}

		select {
		case <-ticker.C:
		case <-stop:
			return nil
		}
	}
}

// publishBatch sends all messages of a batch before it waits for their acknowledgements, and deletes them in one transaction.
func (p poller) publishBatch(ctx context.Context) (int, error) {
	rows, err := p.read.QueryContext(ctx, maxInFlight)
	if err != nil {
		return 0, err
	}
	defer rows.Close()

	var lastID int64
	var tokens []paho.Token
	for rows.Next() {
		var topic, payload string
		if err := rows.Scan(&lastID, &topic, &payload); err != nil {
			return 0, err
		}
		tokens = append(tokens, p.client.Publish(topic, 1, false, payload))
	}
	if err := rows.Err(); err != nil {
		return 0, err
	}
	if len(tokens) == 0 {
		return 0, nil
	}

	for _, token := range tokens {
		if err := await(ctx, token); err != nil {
			return 0, err
		}
	}
	_, err = p.remove.ExecContext(ctx, lastID)
	return len(tokens), err
}

// publishArgs are the arguments of a River job.
type publishArgs struct {
	Topic   string `json:"topic"`
	Payload string `json:"payload"`
}

func (publishArgs) Kind() string { return "publish" }

func openRiverShop(b *testing.B, broker string) shop {
	db, logger := openPeerDB(b), slog.New(slog.DiscardHandler)
	driver := riversqlite.New(db)

	migrator, err := rivermigrate.New(driver, &rivermigrate.Config{Logger: logger})
	benchtest.Must(b, err)
	_, err = migrator.Migrate(b.Context(), rivermigrate.DirectionUp, nil)
	benchtest.Must(b, err)

	publisher, workers := connect(b, broker, "publisher"), river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(ctx context.Context, job *river.Job[publishArgs]) error {
		return await(ctx, publisher.Publish(job.Args.Topic, 1, false, job.Args.Payload))
	}))

	client, err := river.NewClient(driver, &river.Config{
		FetchCooldown:     pollInterval,
		FetchPollInterval: pollInterval,
		PollOnly:          true, // on SQLite, the listener would also poll, and less often
		Queues:            map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: maxInFlight}},
		Workers:           workers,
		Logger:            logger,
	})
	benchtest.Must(b, err)

	s := newPeerShop(b, db, func(ctx context.Context, tx *sql.Tx, body string) error {
		_, err := client.InsertTx(ctx, tx, publishArgs{Topic: orderTopic, Payload: body}, nil)
		return err
	})
	s.startPublisher = func() func() {
		benchtest.Must(b, client.Start(b.Context()))
		return func() {
			ctx, cancel := context.WithTimeout(b.Context(), testkit.Timeout)
			defer cancel()
			benchtest.Must(b, client.Stop(ctx))
		}
	}
	return s
}
