package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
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
	case sqlite.IsDamage(err), // without its header, a database looks like any other file
		errors.Is(err, sqlite.ErrForeign) && !errors.Is(err, sqlite.ErrAccess) && !isFoldDatabase(ctx, a.db):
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
			"lost", append([]admin.Loss{}, s.Lost...), "ended", append([]string{}, s.Ended...),
			"lost_work", append([]admin.LostWork{}, s.LostWork...),
			"damaged_tables", append([]string{}, s.DamagedTables...)))
	}
	return a.printSalvaged(file, s)
}

func (a *app) printSalvaged(file string, s admin.Salvaged) error {
	fields := []string{"file", file, "node", s.Node, "epoch", number(s.Epoch), "commits", number(s.CommitSeq), "bytes",
		number(s.Bytes)}
	if len(s.DamagedTables) > 0 {
		fields = append(fields, "damaged tables", strings.Join(s.DamagedTables, ", "))
	}
	if len(s.Lost)+len(s.LostWork) == 0 {
		fields = append(fields, "lost", "no record, no checkpoint and no pending work")
	}
	if app := slices.DeleteFunc(slices.Clone(s.DamagedTables), sqlite.IsOwnName); len(app) > 0 {
		fields = append(fields, "lost rows", "in the app's tables "+strings.Join(app, ", ")+"; a backup may have them")
	}
	if slices.Contains(s.DamagedTables, "inbox") {
		fields = append(fields, "past inputs", "some may be lost; a rewind cannot deliver those again, and replay skips their steps")
	}
	if slices.Contains(s.DamagedTables, "seen") {
		fields = append(fields, "input IDs", "lost input IDs no longer deduplicate: a repeat of such an input is executed again")
	}
	if len(s.Ended) > 0 {
		fields = append(fields, "ended as failed", strings.Join(s.Ended, ", "))
	}
	fields = append(fields, "next", fmt.Sprintf("%s restore %s --db %s, then %[1]s doctor", a.name(), file, a.db))
	if err := a.fields(fields...); err != nil {
		return err
	}

	var history, work [][]string
	for _, l := range s.Lost {
		history = append(history,
			[]string{l.Tenant, l.Run, l.Branch, l.What, number(l.From), number(l.To), number(l.Unshipped)})
	}
	for _, w := range s.LostWork {
		work = append(work, []string{w.Tenant, w.Run, w.What, number(w.Count), lostWorkAdvice[w.What]})
	}

	if err := a.lossTable([]string{"TENANT", "RUN", "BRANCH", "LOST", "FROM", "TO", "UNSHIPPED"}, history); err != nil {
		return err
	}
	return a.lossTable([]string{"TENANT", "RUN", "LOST PENDING", "COUNT", "WHAT TO DO"}, work)
}

// lostWorkAdvice explains each value of admin.LostWork.What.
var lostWorkAdvice = map[string]string{
	"inputs":       "send them again; if one was a timer or a result, check the run's devices, and rewind or cancel it",
	"timers":       "they never fire, so a device may stay on or a workflow wait forever; check it, and rewind or cancel",
	"cancellation": "the run is paused; cancel it again",
	"calls":        "they may have been performed, and no result will arrive; check the tool, and rewind or cancel the run",
	"state":        "the run is paused; rewind it as doctor says, and check its devices, because that removes later timers",
	"dead letters": "they cannot be requeued; send them again if they are needed",
}

// lossTable prints a table after a blank line, unless it has no rows.
func (a *app) lossTable(header []string, rows [][]string) error {
	if len(rows) == 0 {
		return nil
	}
	if err := a.blank(); err != nil {
		return err
	}
	return a.table(header, rows)
}
