package postgres

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// connectTimeout applies to each address, unless the URL sets connect_timeout.
	connectTimeout = 10 * time.Second

	closeTimeout = time.Second
)

// The SQLSTATE codes that the sink acts on.
const (
	uniqueViolation  = "23505"
	stackDepthLimit  = "54001"
	lockNotAvailable = "55P03"
	queryCanceled    = "57014"
)

func hasCode(err error, code string) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && e.Code == code
}

var keywordForm = regexp.MustCompile(`^\s*[a-z_]+\s*=`)

// CheckURL returns an error if url, together with the PG* variables, does not describe a connection. The error never
// quotes url.
func CheckURL(url string) error {
	_, err := parseURL(url)
	return err
}

func isURL(url string) bool {
	return strings.HasPrefix(url, "postgres://") || strings.HasPrefix(url, "postgresql://")
}

func parseURL(url string) (*pgx.ConnConfig, error) {
	if !isURL(url) && !keywordForm.MatchString(url) {
		return nil, errors.New("not a postgres:// URL or a list of key=value settings")
	}

	config, err := parseSettings(url)
	if err != nil {
		return nil, err
	}
	// Part of such a password would be taken for a name, and names appear in logs.
	if isURL(url) &&
		(strings.Contains(config.Host, "@") ||
			strings.Contains(config.Database, "@") && !strings.Contains(url, "%40")) {
		return nil, errors.New("the URL has a misplaced @; in a password, write @ as %40 and / as %2F")
	}

	config.ConnectTimeout = cmp.Or(config.ConnectTimeout, connectTimeout)
	config.RuntimeParams["client_encoding"] = "UTF8"

	// A named prepared statement would not survive its transaction behind a connection pooler.
	config.DefaultQueryExecMode = pgx.QueryExecModeExec
	config.StatementCacheCapacity, config.DescriptionCacheCapacity = 0, 0
	return config, nil
}

// withoutURL keeps only the reason of a parse error. pgx quotes the URL and parts of it, and cannot find the password
// in a malformed one.
func withoutURL(err error) error {
	reason := "cannot be parsed"
	if bad, ok := errors.AsType[*pgconn.ParseConfigError](err); ok {
		bad.ConnString = ""
		reason, _, _ = strings.Cut(strings.TrimPrefix(bad.Error(), "cannot parse ``: "), " (")
	}
	if file, ok := errors.AsType[*fs.PathError](err); ok {
		return fmt.Errorf("invalid connection settings: %s: %w", reason, file)
	}
	return fmt.Errorf("invalid connection settings: %s", reason)
}

// address names a database, with all of its hosts and without its credentials.
func address(config *pgx.ConnConfig) string {
	var hosts []string
	for _, a := range attempts(config) {
		hosts = append(hosts, net.JoinHostPort(a.Host, strconv.Itoa(int(a.Port))))
	}
	return strings.Join(slices.Compact(hosts), ",") + "/" + cmp.Or(config.Database, config.User)
}

// conn is a connection that can be closed promptly even if the server hangs.
type conn struct {
	pg           *pgx.Conn
	address      string
	closeSockets context.CancelFunc
	timeout      time.Duration // limits a transaction
}

// requireWritable makes pgx skip a standby and try the next host.
func requireWritable(ctx context.Context, c *pgconn.PgConn) error {
	err := pgconn.ValidateConnectTargetSessionAttrsReadWrite(ctx, c)
	if errors.Is(err, pgconn.ErrReadOnlyConnection) {
		return errors.New("the server is a standby or read-only; add the primary to the hosts")
	}
	return err
}

// connect reads the password file and the certificates again each time, so that they can change while the fold runs.
// validate, unless it is nil, replaces target_session_attrs.
func connect(ctx context.Context, url string, timeout time.Duration, validate pgconn.ValidateConnectFunc) (*conn, error) {
	config, err := parseURL(url)
	if err != nil {
		return nil, err
	}
	if validate != nil {
		config.ValidateConnect = validate
	}

	// After an error, pgx cancels the statement through a second socket and waits for the server on both, in the
	// background.
	open, closeSockets := context.WithCancel(context.WithoutCancel(ctx))
	dial := config.DialFunc
	config.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(open, cancel)()
		socket, err := dial(ctx, network, addr)
		if err == nil {
			context.AfterFunc(open, func() { _ = socket.Close() })
		}
		return socket, err
	}

	ctx, cancel := context.WithTimeout(ctx, max(timeout, config.ConnectTimeout*time.Duration(1+len(config.Fallbacks))))
	defer cancel()
	c, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		closeSockets()
		return nil, connectError{err}
	}
	return &conn{c, address(config), closeSockets, timeout}, nil
}

// connectError puts pgx's list of attempts on one line. By default pgx tries each address with and without TLS, so it
// leaves out repeated causes, and a refusal of TLS that was not the last word.
type connectError struct{ error }

func (e connectError) Error() string {
	lines := strings.Split(e.error.Error(), "\n")
	last := lines[len(lines)-1]
	lines = slices.DeleteFunc(lines, func(line string) bool {
		return line != last && strings.HasSuffix(line, "server refused TLS connection")
	})
	text := strings.Join(strings.Fields(strings.Join(slices.Compact(lines), " ")), " ")

	// libpq falls back to the Common Name, so the same URL works in psql.
	if bad, ok := errors.AsType[x509.HostnameError](e.error); ok && len(bad.Certificate.DNSNames) == 0 {
		kind := "DNS"
		if net.ParseIP(bad.Host) != nil {
			kind = "IP"
		}
		text += fmt.Sprintf("; a Common Name is not enough: reissue the server's certificate with subjectAltName=%s:%s",
			kind, bad.Host)
	}
	return text
}

func (c *conn) close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = c.pg.Close(ctx) // an open transaction is rolled back either way
	select {
	case <-c.pg.PgConn().CleanupDone():
	case <-ctx.Done():
	}
	c.closeSockets()
}

// localSettings overrides the server's defaults in every transaction. pgx can parse only these output formats.
const localSettings = "SET LOCAL jit = off; SET LOCAL datestyle = ISO; SET LOCAL bytea_output = hex"

// transact runs do in a transaction that both sides abort after c.timeout.
//
// The isolation level must let a statement see what was committed while an earlier one waited for a lock. The commit
// must be durable, because the fold then prunes the events.
func (c *conn) transact(ctx context.Context, do func(ctx context.Context, tx pgx.Tx) error) error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	begin := fmt.Sprintf(`BEGIN ISOLATION LEVEL READ COMMITTED;
		SET LOCAL statement_timeout = %[1]d;
		SET LOCAL idle_in_transaction_session_timeout = %[1]d;
		SET LOCAL lock_timeout = %[2]d;
		%[3]s;
		SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'`,
		c.timeout.Milliseconds(), c.lockTimeout().Milliseconds(), localSettings)
	return c.runTransaction(ctx, begin, do)
}

func (c *conn) lockTimeout() time.Duration { return c.timeout / 3 }

// runTransaction runs the statements in begin, then do, and commits unless either fails. If it cannot end the
// transaction, it closes the connection.
func (c *conn) runTransaction(ctx context.Context, begin string, do func(ctx context.Context, tx pgx.Tx) error) error {
	o := pgx.TxOptions{BeginQuery: begin, CommitQuery: "COMMIT"}
	err := pgx.BeginTxFunc(ctx, c.pg, o, func(tx pgx.Tx) error { return do(ctx, tx) })

	// pgx does not roll back if a later statement of begin fails.
	if !c.pg.IsClosed() && c.pg.PgConn().TxStatus() != 'I' {
		if _, err := c.pg.Exec(ctx, "ROLLBACK"); err != nil {
			_ = c.pg.Close(ctx) // the caller gets the first error
		}
	}
	return err
}

// eachRow scans each row of a query into dest, and then calls visit.
func eachRow(ctx context.Context, tx pgx.Tx, sql string, args, dest []any, visit func()) error {
	rows, err := tx.Query(ctx, sql, args...)
	if err != nil {
		return err
	}
	defer rows.Close()

	_, err = pgx.ForEachRow(rows, dest, func() error { visit(); return nil })
	return err
}
