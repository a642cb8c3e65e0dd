package control

// IsLegacy reports whether db, the database ID in a message or a cursor, is that of version 0.1.0, which sends none.
// It does not apply to Range.DB, which is an optional filter.
func IsLegacy(db string) bool { return db == "" }
