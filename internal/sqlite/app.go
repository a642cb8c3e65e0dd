package sqlite

import "database/sql"

// appParams makes the driver store a time.Time in a form that SQLite's functions read, and that sorts.
const appParams = "&_time_format=sqlite&_timezone=UTC"

// openAppPools opens no connection yet.
func (s *Store) openAppPools() {
	s.appRead = openPool(dsn(s.path, "ro", "&_busy_timeout=5000&_query_only=on&_dqs=0"+appParams), readConnections)
	s.appRead.SetConnMaxLifetime(readLifetime)
	s.turns = openTurnPool()
}

// AppReader returns a pool of read-only connections for an app, whose slow queries thus delay none of the node's.
func AppReader(s *Store) *sql.DB { return s.appRead }
