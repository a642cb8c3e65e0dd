package tool

import (
	"context"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"postrider/internal/host/subprocess"
)

// functionTable is the file at subprocess.FunctionsPath, with a copy of its slots. groupFiles.mu guards it.
type functionTable struct {
	file  *os.File // nil until the first call
	slots []functionSlot
}

type functionSlot struct {
	key   string // "": free
	group subprocess.Group
}

func (t *functionTable) find(key string) int {
	return slices.IndexFunc(t.slots, func(s functionSlot) bool { return s.key == key })
}

func (t *functionTable) put(key string, content subprocess.GroupFile) error {
	t.free(t.find(key)) // an earlier attempt may have left its slot
	i := t.find("")
	if i < 0 {
		i, t.slots = len(t.slots), append(t.slots, functionSlot{})
	}

	err := subprocess.WriteFunction(t.file, i, key, content)
	if err == nil {
		t.slots[i] = functionSlot{key, content.Group}
	}
	return err
}

// free does nothing if i is negative.
func (t *functionTable) free(i int) {
	if i >= 0 {
		t.slots[i] = functionSlot{}
		_ = subprocess.ClearFunction(t.file, i) // otherwise a later call overwrites it
	}
}

// recordFunction is record for the process of an app.
func (g *groupFiles) recordFunction(ctx context.Context, key string, group subprocess.Group) error {
	return g.recordWith(ctx, key, subprocess.GroupFile{Group: group, Server: true, Function: true}, g.writeFunction)
}

func (g *groupFiles) writeFunction(key string, content subprocess.GroupFile) error {
	if f := g.functions.file; f == nil || unix.Access(f.Name(), unix.F_OK) != nil { // someone may have deleted it
		if err := g.replaceFunctions(); err != nil {
			return err
		}
	}
	return g.functions.put(key, content)
}

// replaceFunctions creates the table. First, each function that has survived an earlier node gets a file of its own.
func (g *groupFiles) replaceFunctions() error {
	earlier, err := subprocess.ReadRunningFunctions(g.dir, func([]byte) bool { return true })
	if err != nil {
		return err
	}
	for key, content := range earlier {
		if err := g.writeFile(key, *content); err != nil {
			return fmt.Errorf("keep the record of an earlier call: %w", err)
		}
	}
	g.ownsFunctions.Store(true)

	_ = g.functions.file.Close() // it may be nil
	g.functions.file, err = g.create(subprocess.FunctionsPath(g.dir))
	return err
}

// forgetFunction is forget for the process of an app.
func (g *groupFiles) forgetFunction(key string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.functions.free(g.functions.find(key))
}

// CloseApps releases what the processes of apps share, after they have ended. o must come from Share.
func (o Options) CloseApps() {
	o.groups.mu.Lock()
	defer o.groups.mu.Unlock()
	_ = o.groups.functions.file.Close() // it may be nil
}
