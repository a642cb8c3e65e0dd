package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"postrider/executor/admin"
	"postrider/internal/cli/cmdkit"
	"postrider/internal/cli/doctor"
	"postrider/internal/ops"
	"postrider/internal/sqlite"
)

// salvage is backup --salvage.
func (a *app) salvage(ctx context.Context, file string) error {
	bar := a.progress()
	s, err := admin.Salvage(ctx, a.db, file, func(done, total int64) {
		bar.show(done, total, fmt.Sprintf("of %d MB", total/1e6))
	})
	bar.clear()

	switch {
	case err != nil && ctx.Err() != nil:
		return errors.New("backup interrupted; no backup was written")
	case sqlite.IsDamage(err):
		return cmdkit.WithHint(err, "%s", doctor.RestoreHint)
	case sqlite.IsDiskFull(err): // even reading needs a little space, and the node recreates its spare file
		return cmdkit.WithHint(err, "set DIR to a directory on another disk with 1.5 times the database's size free, "+
			`and run: rm -f %[1]s.spare && %[2]s backup --salvage "${DIR:?}"/salvaged.db --db %[1]s`,
			shellQuote(sqlite.SidePath(a.db, "")), programName())
	case err != nil:
		return err
	case a.output != "table":
		return a.printJSON(ops.Object("file", file, "node", s.Node, "epoch", s.Epoch, "commit_seq", s.CommitSeq,
			"bytes", s.Bytes,
			"lost", append([]admin.Loss{}, s.Lost...), "ended", append([]string{}, s.Ended...)))
	}

	fields := []string{"file", file, "node", s.Node, "epoch", number(s.Epoch), "commits", number(s.CommitSeq), "bytes",
		number(s.Bytes)}
	if len(s.Lost) == 0 {
		fields = append(fields, "lost", "no record and no checkpoint")
	}
	if len(s.Ended) > 0 {
		fields = append(fields, "ended as failed", strings.Join(s.Ended, ", "))
	}
	err = a.fields(append(fields, "next",
		fmt.Sprintf("postrider restore %s --db %s, then postrider doctor", file, a.db))...)
	if err != nil || len(s.Lost) == 0 {
		return err
	}

	var rows [][]string
	for _, l := range s.Lost {
		rows = append(rows,
			[]string{l.Tenant, l.Run, l.Branch, l.What, number(l.From), number(l.To), number(l.Unshipped)})
	}
	if err := a.blank(); err != nil {
		return err
	}
	return a.table([]string{"TENANT", "RUN", "BRANCH", "LOST", "FROM", "TO", "UNSHIPPED"}, rows)
}
