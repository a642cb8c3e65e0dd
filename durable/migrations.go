package durable

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"

	"postrider/internal/charset"
	"postrider/internal/sqlite"
)

// Migrations declares the app's tables. The files have names such as 1_orders.sql, in any directory. When the node opens, it
// applies the new ones in the order of their numbers, all or none. It refuses to open if the statements of an applied file
// have changed.
//
// Files named *.down.sql and the down sections of goose, sql-migrate, dbmate and tern are never executed.
func Migrations(files fs.FS) Declaration { return migrations{files} }

type migrations struct{ files fs.FS }

var (
	migrationName = regexp.MustCompile(`(?i)^(\d{1,18})(?:[_-].*|\.up|\.down)?\.sql$`)
	numberedName  = regexp.MustCompile(`(?i)^(\d{1,18})(?:[_-]|\.sql|\.down\.sql)`)

	upMarker   = regexp.MustCompile(`(?im)^[ \t]*--+[ \t]*(\+goose[ \t]+|\+migrate[ \t]+|migrate:)up\b`)
	downMarker = regexp.MustCompile(
		`(?im)^[ \t]*--+[ \t]*((\+goose[ \t]+|\+migrate[ \t]+|migrate:)down\b|create above / drop below)`)

	// unclearMarker starts the down section for some tools, but may also be an ordinary comment.
	unclearMarker = regexp.MustCompile(
		`(?im)^[ \t]*--[^\w\n]*(goose )?(downs?|undo)( migration)?[^\w\n]*$|(\+goose|\+migrate|migrate:)[ \t]*down\b`)

	lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")
)

func (m migrations) declare(p *program) error {
	if p.hosted.Migrations != nil {
		return errors.New("the app declares Migrations twice; put all files into one file system")
	}
	if m.files == nil {
		return errors.New("the file system of Migrations is nil")
	}

	names, err := listFiles(m.files)
	if err != nil {
		return fmt.Errorf("list the migrations: %w", err)
	}
	byNumber, err := numberMigrations(names)
	if err != nil {
		return err
	}

	for _, number := range slices.Sorted(maps.Keys(byNumber)) {
		name := byNumber[number]
		text, err := readMigration(m.files, name)
		if err != nil {
			return fmt.Errorf("migration %s: %w", name, err)
		}
		p.hosted.Migrations = append(p.hosted.Migrations, sqlite.Migration{Number: number, Name: path.Base(name), SQL: text})
	}
	return nil
}

// listFiles returns the paths of all files that are not hidden.
func listFiles(files fs.FS) (names []string, err error) {
	err = fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		isHidden := name != "." && strings.HasPrefix(entry.Name(), ".")
		if isHidden && entry.IsDir() {
			return fs.SkipDir
		}
		if !isHidden && !entry.IsDir() {
			names = append(names, name)
		}
		return nil
	})
	return names, err
}

// numberMigrations selects the migrations among the files.
func numberMigrations(names []string) (map[int64]string, error) {
	byNumber := map[int64]string{}
	for _, name := range names {
		lower := strings.ToLower(name)
		if !strings.HasSuffix(lower, ".sql") || strings.HasSuffix(lower, ".down.sql") {
			continue
		}

		number, ok := numberOf(migrationName, name)
		if !ok {
			return nil, fmt.Errorf("migration %s needs a name such as 1_orders.sql", name)
		}
		if other, taken := byNumber[number]; taken {
			return nil, fmt.Errorf("the migrations %s and %s have the same number", other, name)
		}
		byNumber[number] = name
	}

	// Backups and down files have the number of a migration. Any other numbered file was probably meant to be applied.
	for _, name := range names {
		if number, ok := numberOf(numberedName, name); ok && byNumber[number] == "" {
			return nil, fmt.Errorf("%s is numbered like a migration, but would not be applied; "+
				"give it a name such as %d_orders.sql, or remove it", name, number)
		}
	}

	if len(byNumber) == 0 {
		return nil, errors.New("the file system of Migrations has no file such as 1_orders.sql; check its go:embed line")
	}
	return byNumber, nil
}

func numberOf(pattern *regexp.Regexp, name string) (number int64, ok bool) {
	match := pattern.FindStringSubmatch(path.Base(name))
	if match == nil {
		return 0, false
	}
	number, err := strconv.ParseInt(match[1], 10, 64)
	return number, err == nil
}

// readMigration returns the text of a file without its down section, in UTF-8 and with LF line ends.
func readMigration(files fs.FS, name string) (string, error) {
	content, err := fs.ReadFile(files, name)
	if err != nil {
		return "", err
	}
	content, err = charset.Decode(content, encoding.Nop)
	if err != nil {
		return "", fmt.Errorf("%w; save it as UTF-8", err)
	}
	if bytes.IndexByte(content, 0) >= 0 { // SQLite would ignore the rest
		return "", errors.New("the file has a NUL byte; save it as UTF-8")
	}
	if !utf8.Valid(content) {
		return "", errors.New("the file is not valid UTF-8; save it as UTF-8")
	}

	text := lineEnds.Replace(string(content))
	if down := downMarker.FindStringIndex(text); down != nil {
		if upMarker.MatchString(text[down[1]:]) {
			return "", errors.New("an up section follows the down section; move the down section to the end")
		}
		text = text[:down[0]]
	}
	if marker := unclearMarker.FindString(text); marker != "" {
		return "", fmt.Errorf("the comment %q may start a down section; remove that section, or reword the comment", marker)
	}
	return text, nil
}
