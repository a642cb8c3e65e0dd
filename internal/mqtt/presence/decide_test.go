package presence

import (
	"errors"
	"testing"

	"postrider/internal/record"
	"postrider/internal/record/control"
)

var ownDB, otherDB = record.DatabaseID("own"), record.DatabaseID("other")

// shipping is a database that was created in epoch 5, restored in epoch 7, and has shipped.
var shipping = Self{Node: "n1", DB: ownDB, Instance: "own", FirstEpoch: 5, BackupEpoch: 5, Epoch: 7, ShipSeq: 100, Origin: "origin"}

func state(db, instance string, epoch, seq int64, online bool) State {
	s := State{Node: "n1", DB: db, Instance: instance, Epoch: epoch, ShipSeq: seq, Online: online}
	if db != "" {
		s.FirstEpoch = epoch
	}
	return s
}

func live(s State) State {
	s.Online, s.Live = true, true
	return s
}

func TestOnlyANewerCopyKeepsANodeFromShipping(t *testing.T) {
	for name, c := range map[string]struct {
		state          State
		refuse, behind bool
	}{
		"own birth, after a clean restart or a killed relay":     {state(ownDB, "own", 7, 100, true), false, false},
		"own earlier birth, because the latest was lost":         {state(ownDB, "own", 7, 10, true), false, false},
		"own will, with a lower ship sequence":                   {state(ownDB, "own", 7, 40, false), false, false},
		"own birth from an earlier epoch":                        {state(ownDB, "own", 6, 500, true), false, false},
		"other instance, earlier epoch":                          {live(state(ownDB, "other", 6, 500, true)), false, false},
		"own instance, higher ship sequence":                     {state(ownDB, "own", 7, 101, false), true, true},
		"own instance, later epoch":                              {state(ownDB, "own", 8, 1, true), true, true},
		"other instance, same epoch, online":                     {state(ownDB, "other", 7, 1, true), true, false},
		"other instance, same epoch, offline":                    {state(ownDB, "other", 7, 1, false), true, false},
		"other instance, later epoch":                            {state(ownDB, "other", 8, 1, false), true, true},
		"origin of this copy is offline: the database was moved": {state(ownDB, "origin", 7, 100, false), false, false},
		"origin of this copy is still online":                    {state(ownDB, "origin", 7, 10, true), true, false},
		"origin of this copy is offline but shipped more":        {state(ownDB, "origin", 7, 101, false), true, true},
		"before the upgrade":                                     {state("", "own", 7, 100, true), false, false},
		"before the upgrade, ahead":                              {state("", "own", 7, 101, false), true, true},
		"before the upgrade, other instance in this epoch":       {state("", "other", 7, 1, false), true, false},
		"before the upgrade and the restore":                     {live(state("", "other", 5, 500, true)), false, false},
		"another database, later epoch":                          {state(otherDB, "other", 9, 500, false), false, false},
		"another database of an earlier version, later epoch":    {state("", "other", 9, 500, false), false, false},
	} {
		v := shipping.Decide(Report{States: []State{c.state}})
		if errors.Is(v.Err, ErrOutdated) != c.refuse || (v.Err != nil) != c.refuse || (v.Behind != "") != c.behind || v.OlderDatabase != nil {
			t.Errorf("%s: %+v", name, v)
		}
	}
	for db, behind := range map[string]bool{ownDB: true, otherDB: false} {
		progress := state(db, "own", 7, 101, false)
		if v := shipping.Decide(Report{Progress: &progress.Birth}); (v.Behind != "") != behind || errors.Is(v.Err, ErrOutdated) != behind {
			t.Errorf("progress of %s: %+v", db, v)
		}
	}
}

func TestWhichOfTwoDatabasesShips(t *testing.T) {
	idle := Self{Birth: state(ownDB, "own", 5, 0, false).Birth}
	fresh := idle
	fresh.New = true
	for name, c := range map[string]struct {
		self          Self
		other         State
		yields, older bool
		firstEpoch    int64
	}{
		"older is live":                          {shipping, live(state(otherDB, "o", 4, 1, true)), true, true, 5},
		"older is offline":                       {shipping, state(otherDB, "o", 4, 1, false), false, true, 5},
		"older does not confirm its state":       {shipping, state(otherDB, "o", 4, 1, true), false, true, 5},
		"older is live, but has never shipped":   {shipping, live(state(otherDB, "o", 4, 0, true)), false, false, 5},
		"older has come and gone, never shipped": {shipping, state(otherDB, "o", 4, 0, false), false, false, 5},
		"newer is live, in a higher epoch":       {shipping, live(state(otherDB, "o", 9, 500, true)), false, false, 5},
		"new with a slow clock, other is live":   {fresh, live(state(otherDB, "o", 9, 0, true)), true, true, 10},
		"new with a slow clock, other is off":    {fresh, state(otherDB, "o", 9, 1, false), false, true, 10},
		"never shipped, newer has":               {idle, live(state(otherDB, "o", 9, 1, true)), true, true, 10},
		"never shipped, newer has come and gone": {idle, state(otherDB, "o", 9, 1, false), false, false, 5},
	} {
		v := c.self.Decide(Report{States: []State{c.other}})
		if errors.Is(v.Err, ErrNameInUse) != c.yields || (v.Err != nil) != c.yields || (v.OlderDatabase != nil) != c.older || v.FirstEpoch != c.firstEpoch {
			t.Errorf("%s: %+v", name, v)
		}
	}
}

// Whatever their ages and ship sequences, exactly one of two databases yields, whether both run or both are starting.
func TestExactlyOneDatabaseYields(t *testing.T) {
	for i := range int64(12) {
		a, b := state(ownDB, "a", 5, i%2, true), state(otherDB, "b", 4+i/4, i/2%2, true)
		for name, report := range map[string]func(State) Report{
			"running":  func(s State) Report { return Report{States: []State{live(s)}} },
			"starting": func(s State) Report { return Report{Claims: []control.Birth{s.Birth}} },
		} {
			errA, errB := Self{Birth: a.Birth}.Decide(report(b)).Err, Self{Birth: b.Birth}.Decide(report(a)).Err
			if (errA == nil) == (errB == nil) {
				t.Errorf("%s %+v and %+v: %v, %v", name, a, b, errA, errB)
			}
		}
	}
}
