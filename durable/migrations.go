package durable

import (
	"cmp"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"postrider/internal/sqlite"
)

// Migrations declares the app's tables. The files have names such as 1_orders.sql, in any directory. The node applies the
// new ones in the order of their numbers when it opens, all or none.
func Migrations(files fs.FS) Declaration { return migrations{files} }

type migrations struct{ files fs.FS }

// downSection matches the markers of other tools, below which a file drops what it has just created.
var downSection = regexp.MustCompile(`(?im)^\s*--+\s*(\+goose down|\+migrate down|migrate:down)`)

func (m migrations) declare(p *program) error {
	err := fs.WalkDir(m.files, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".sql" {
			return err
		}

		digits, _, _ := strings.Cut(path.Base(name), "_")
		number, err := strconv.ParseInt(digits, 10, 64)
		if err != nil {
			return fmt.Errorf("the migration %s needs a name such as 1_orders.sql", name)
		}
		text, err := fs.ReadFile(m.files, name)
		if strings.HasSuffix(name, ".down.sql") || downSection.Match(text) {
			return fmt.Errorf("the migration %s has statements that undo it; remove them", name)
		}

		p.hosted.Migrations = append(p.hosted.Migrations, sqlite.Migration{Number: number, Name: path.Base(name), SQL: string(text)})
		return err
	})
	slices.SortFunc(p.hosted.Migrations, func(a, b sqlite.Migration) int { return cmp.Compare(a.Number, b.Number) })
	return err
}
