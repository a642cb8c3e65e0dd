package sqlite

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

var (
	// ErrHasTables means that an import was refused, because the database already has an app's tables or migrations.
	ErrHasTables = errors.New("the database already has an app's tables")
	// ErrNeedsName means that an import would create the database, but has no name for its node.
	ErrNeedsName = errors.New("a new database needs the node's name")
)

// Import describes the one-time copy of another program's database into that of a stopped node.
type Import struct {
	File      string
	Migration int64  // the number of the last migration that File has, or 0
	Node      string // the node's name; it may be empty if the node's database exists
	Reserve   Reserve
}

// Imported is the result of an import. The counts include the tables in which a virtual table keeps its data.
type Imported struct{ Tables, Rows int64 }

// Run imports the file into the node database at path, which it creates or upgrades if necessary. The import is one
// transaction, and a new database gets its name only afterwards. Of o, only the logger, the clocks and the disk apply.
func (im Import) Run(ctx context.Context, path string, o Options) (Imported, error) {
	o = o.withDefaults()
	configureDriver()
	abs, err := realPath(path)
	if err != nil {
		return Imported{}, err
	}
	if sameFile(im.File, abs) {
		return Imported{}, errors.New("the file is the node's database itself; select another with --db FILE")
	}

	source, err := openImportSource(ctx, im.File)
	if err != nil {
		return Imported{}, err
	}
	defer source.close()

	if err := checkNoRestore(path, abs); err != nil {
		return Imported{}, err
	}
	job := &importJob{Import: im, source: source, schema: NodeSchema(im.Node, abs), o: o}
	found, err := probe(ctx, path, abs, job.schema)
	if err != nil {
		return Imported{}, err
	}

	if found == fileMissing || found == fileEmpty {
		err = job.intoNew(ctx, abs, found)
	} else {
		err = job.intoExisting(ctx, abs, found)
	}
	if changed := source.checkUnchanged(); err != nil && changed != nil { // err is probably a consequence
		return Imported{}, changed
	}
	return job.done, err
}

// importJob is an Import in progress.
type importJob struct {
	Import
	source *importSource
	schema Schema
	o      Options
	done   Imported
}

func (j *importJob) intoExisting(ctx context.Context, abs string, found fileState) error {
	if found == fileOutdated {
		if err := upgrade(ctx, abs, j.schema, j.o); err != nil {
			return err
		}
	}

	unlock, err := takeLocks(abs, []string{".node"}, "importing a database")
	if err != nil {
		return fmt.Errorf("the node is running: %w", err)
	}
	return errors.Join(j.copyInto(ctx, abs), unlock())
}

// intoNew builds the database under a hidden name, so that no node can start on the remains of a killed import.
func (j *importJob) intoNew(ctx context.Context, abs string, found fileState) error {
	if j.Node == "" {
		return ErrNeedsName
	}

	draft, err := createPartialBackup(filepath.Dir(abs), filepath.Base(abs))
	if err != nil {
		return err
	}
	defer draft.remove()

	nameless := j.schema
	nameless.Init = nil // it writes the epoch file, which a failed import must not leave
	if err := initialize(ctx, draft.path, nameless, j.o); err != nil {
		return openError(abs, err)
	}
	if err := j.copyInto(ctx, draft.path); err != nil {
		return err
	}

	if err := reportLoss(abs, found, j.o.Logger); err != nil {
		return err
	}
	unlock, err := takeLocks(abs, []string{".node"}, "importing a database")
	if err != nil {
		return fmt.Errorf("the node is running: %w", err)
	}
	return errors.Join(j.install(ctx, draft.path, abs), unlock())
}

// install gives a finished draft its node's identity, and moves it to abs.
func (j *importJob) install(ctx context.Context, draft, abs string) error {
	found, err := probe(ctx, abs, abs, j.schema)
	if err != nil {
		return err
	}
	if found != fileMissing && found != fileEmpty {
		return fmt.Errorf("another process has created %s during the import", abs)
	}

	change := schemaChange{path: draft, disk: j.o.Disk, reserve: j.Reserve}
	err = change.run(ctx, func() error {
		now := j.o.Clocks.Wall().UnixMicro()
		tx := &Tx{conn: change.conn, stmts: map[string]*sql.Stmt{}, execs: map[string]driver.Stmt{},
			NowUS: now, SteadyUS: now, WallUS: now}
		return errors.Join(j.schema.Init(ctx, tx), tx.close())
	})
	if err != nil {
		return err
	}
	if wal, err := os.Stat(draft + "-wal"); err == nil && wal.Size() > 0 {
		return fmt.Errorf("cannot finish writing %s; check the disk", abs)
	}

	if err := ownerOf(abs).adopt(draft, privateMode); err != nil {
		return err
	}
	for _, suffix := range []string{"-wal", "-shm", "-journal"} { // SQLite would apply those of a deleted database
		if err := os.Remove(abs + suffix); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	if err := os.Rename(draft, abs); err != nil {
		return err
	}
	return syncFile(filepath.Dir(abs))
}

// copyInto is the import's transaction. Its connection accepts double-quoted strings, as the source's program may have.
func (j *importJob) copyInto(ctx context.Context, path string) error {
	c := &schemaChange{path: path, params: "&_dqs=1", disk: j.o.Disk, reserve: j.Reserve}
	return c.run(ctx, func() error {
		if err := j.checkTarget(ctx, c); err != nil {
			return err
		}
		const mark = "INSERT INTO postrider_migration (number, name) VALUES (?, ?)"
		if err := c.exec(ctx, mark, j.Migration, filepath.Base(j.File)); err != nil {
			return err
		}

		if err := j.copyObjects(ctx, c); err != nil {
			return err
		}
		if err := j.o.fault("imported"); err != nil {
			return err
		}
		return j.source.checkUnchanged()
	})
}

// checkTarget refuses the database of another node, and one that has been imported into or migrated.
func (j *importJob) checkTarget(ctx context.Context, c *schemaChange) error {
	var node string
	var isMigrated bool
	const query = "SELECT coalesce((SELECT node FROM meta), ?), EXISTS (SELECT 1 FROM postrider_migration)"
	if err := GetRow(ctx, c.conn, query, []any{j.Node}, &node, &isMigrated); err != nil {
		return err
	}
	if j.Node != "" && j.Node != node {
		return fmt.Errorf("%s is %w: %s, not %s", c.path, ErrOtherNode, node, j.Node)
	}

	objects, err := c.appObjects(ctx)
	if err != nil {
		return err
	}
	if len(objects) > 0 {
		return fmt.Errorf("%w, such as %s", ErrHasTables, objects[0].table)
	}
	if isMigrated {
		return fmt.Errorf("%w, or rows in postrider_migration", ErrHasTables)
	}
	return nil
}
