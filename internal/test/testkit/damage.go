package testkit

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
)

// Page selects a page of a table or index, and how to damage it.
type Page struct {
	Of      string // name of the table or index
	Type    string // leaf or overflow
	Percent int    // position among those pages, from 0 for the first to 100 for the last
	Garbage bool   // fill it with pseudo-random bytes instead of zeros
}

// DamagePage overwrites one page in a database that no process has open.
func DamagePage(path string, p Page) error {
	db, err := sql.Open("sqlite", path)
	if err != nil {
		return err
	}
	var offset, size int64
	err = db.QueryRowContext(context.Background(), `WITH page AS (SELECT * FROM dbstat WHERE name = ? AND pagetype = ?)
		SELECT (pageno - 1) * pgsize, pgsize FROM page ORDER BY path LIMIT 1 OFFSET (SELECT (count(*) - 1) * ? / 100 FROM page)`, p.Of, p.Type, p.Percent).Scan(&offset, &size)
	if err := errors.Join(err, db.Close()); err != nil { // closing checkpoints the WAL
		return fmt.Errorf("find page %+v: %w", p, err)
	}
	content := make([]byte, size)
	if p.Garbage {
		if _, err := rand.NewChaCha8([32]byte{}).Read(content); err != nil {
			return err
		}
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(content, offset)
	return errors.Join(err, f.Close())
}
