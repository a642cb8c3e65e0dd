package fold

import (
	"context"
	"crypto/rand"
	"database/sql"
	_ "embed"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"postrider/internal/record"
	"postrider/internal/retry"
	"postrider/internal/sqlite"
)

//go:embed schema.sql
var schemaText string

// Options of Open; the zero value opens an existing database for reading and writing.
type Options struct {
	// Name is what nodes know this fold by. "": the one in the database; in a new one the host's name and a random suffix.
	// It is fixed for the life of the database: the broker's kept session belongs to it.
	Name    string
	Store   sqlite.Options
	Logger  *slog.Logger          // nil: Store.Logger, else none
	Metrics prometheus.Registerer // for the fold's own metrics; nil: none
}

// Fold is one open fold database. Its methods are safe for concurrent use.
type Fold struct {
	store    *sqlite.Store
	name     string
	clientID string
	log      *slog.Logger
	metrics  *metrics
	throttle retry.Throttle

	mu     sync.Mutex
	cached map[branchName]branchRow // committed rows
}

// Open opens the fold database at path, or makes one with Options.Store.Create.
func Open(ctx context.Context, path string, o Options) (*Fold, error) {
	if o.Logger == nil {
		o.Logger = o.Store.Logger
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Name != "" {
		if err := record.CheckName(o.Name); err != nil {
			return nil, fmt.Errorf("open fold %s: name %w", path, err)
		}
	}
	store, err := sqlite.Open(ctx, path, schema(o.Name), o.Store)
	if err != nil {
		return nil, err
	}
	f := &Fold{store: store, log: o.Logger.With("component", "fold"), cached: map[branchName]branchRow{}}
	err = store.Reader().QueryRowContext(ctx, "SELECT name, client_id FROM meta WHERE id = 1").Scan(&f.name, &f.clientID)
	if err == nil && o.Name != "" && o.Name != f.name {
		err = fmt.Errorf("%w %s, not %s: a new name needs a new database", ErrOtherName, f.name, o.Name)
	}
	if err == nil {
		f.metrics, err = newMetrics(o.Metrics)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open fold %s: %w", path, err), store.Close())
	}
	return f, nil
}

func schema(name string) sqlite.Schema {
	return sqlite.Schema{
		Name: "Postrider fold", AppID: 0x50534644, Version: 3, Text: schemaText,
		Upgrades: map[int]sqlite.Fill{1: sqlite.FillClocks, 2: {}}, Locks: []string{".fold"},
		Init: func(ctx context.Context, tx *sqlite.Tx) error {
			suffix := strings.ToLower(rand.Text()[:8])
			host := name
			if name == "" {
				host = hostName()
				name = host + "-" + suffix
			}
			// The suffix is in the client id also when the name is given: two databases of one name would otherwise
			// cut each other off for ever.
			_, _, err := tx.Exec(ctx, `INSERT INTO meta (id, name, client_id, boot, clock_us, up_us, wall_us, steady_us, commit_seq)
				VALUES (1, ?, ?, '', ?, 0, ?, ?, 0)`, name, "postrider-fold-"+host+"-"+suffix, tx.NowUS, tx.WallUS, tx.SteadyUS)
			return err
		},
	}
}

// hostName is the machine's name as far as it can be part of a name.
func hostName() string {
	host, err := os.Hostname()
	if err != nil {
		host = ""
	}
	host = strings.Map(func(c rune) rune {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '_', c == '-':
			return c
		}
		return '-'
	}, host)
	if host == "" {
		host = "fold"
	}
	return host[:min(len(host), 48)]
}

// Close ends the store. A Subscriber must have returned before.
func (f *Fold) Close() error { return f.store.Close() }

// Reader is the pool of read-only connections, for queries of one's own; schema.sql is what they can rely on.
func (f *Fold) Reader() *sql.DB { return f.store.Reader() }

// Name is what nodes know this fold by.
func (f *Fold) Name() string { return f.name }

// ClientID is the MQTT client id, the same for the life of the database.
func (f *Fold) ClientID() string { return f.clientID }

// snapshot runs read in one read transaction, so that its queries agree with each other.
func (f *Fold) snapshot(ctx context.Context, read func(tx *sql.Tx) error) error {
	tx, err := f.store.Reader().BeginTx(ctx, &sql.TxOptions{ReadOnly: true})
	if err != nil {
		return err
	}
	return errors.Join(read(tx), tx.Rollback())
}
