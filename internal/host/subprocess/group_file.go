package subprocess

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

// GroupSuffix ends the name of a GroupFile.
const GroupSuffix = ".group"

// GroupFile records the process group that works on a call.
type GroupFile struct {
	Group
	Deadline time.Time // when the attempt times out
	Server   bool      // the group's leader serves other calls too
	Function bool      // the leader is an app, and the record exists exactly as long as the call's function is running
}

// GroupPath returns the path of the GroupFile for the call with the key.
func GroupPath(dir, key string) string { return filepath.Join(dir, key+GroupSuffix) }

// ReadRunningGroup returns the recorded group of a call, or nil if it has ended or there is none.
func ReadRunningGroup(dir, key string) (*GroupFile, error) {
	// In this order, because a new node moves records from the slots to files.
	functions, err := ReadRunningFunctions(dir, func(other []byte) bool { return string(other) == key })
	if functions[key] != nil || err != nil {
		return functions[key], err
	}
	return ReadGroupFile(dir, key)
}

// ReadGroupFile is ReadRunningGroup without the records at FunctionsPath.
func ReadGroupFile(dir, key string) (*GroupFile, error) {
	text, err := readRecords(GroupPath(dir, key))
	return runningGroup(text), err
}

func readRecords(path string) ([]byte, error) {
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("look for processes of an earlier attempt: %w", err)
	}
	return text, nil
}

// runningGroup returns nil if the group has ended, or if the record is incomplete: the group then did not get the call.
func runningGroup(record []byte) *GroupFile {
	var f GroupFile
	if len(record) > 0 && json.Unmarshal(record, &f) == nil && f.Running() {
		return &f
	}
	return nil
}

// HasLiveServer reports whether the group belongs to a server that is alive, as those of a running node are.
func (f *GroupFile) HasLiveServer() bool {
	return f.Server && !errors.Is(syscall.Kill(f.ID, 0), syscall.ESRCH)
}

// slotSize divides the size of a page, so that a kill cannot interrupt the write of a slot.
const slotSize = 512

// FunctionsPath returns the path of the file with the records of all apps' running functions. Creating and deleting a file
// for each would cost far more. Each slot has a call's key, a space and a GroupFile, padded with spaces. A free slot starts
// with a space.
func FunctionsPath(dir string) string { return filepath.Join(dir, "functions") }

// WriteFunction stores a record in a slot of the file at FunctionsPath. The key must have no space.
func WriteFunction(f *os.File, slot int, key string, content GroupFile) error {
	text, err := json.Marshal(content)
	if err != nil {
		return err
	}

	padded := bytes.Repeat([]byte(" "), slotSize)
	if record := key + " " + string(text); copy(padded, record) < len(record) {
		return fmt.Errorf("the record has %d bytes; at most %d are allowed", len(record), slotSize)
	}
	_, err = f.WriteAt(padded, int64(slot)*slotSize)
	return err
}

// ClearFunction undoes WriteFunction.
func ClearFunction(f *os.File, slot int) error {
	_, err := f.WriteAt([]byte(" "), int64(slot)*slotSize)
	return err
}

// ReadRunningFunctions returns the selected records at FunctionsPath whose groups have not ended, by key.
func ReadRunningFunctions(dir string, selects func(key []byte) bool) (map[string]*GroupFile, error) {
	text, err := readRecords(FunctionsPath(dir))
	running := map[string]*GroupFile{}
	for slot := range slices.Chunk(text, slotSize) {
		if key, record, _ := bytes.Cut(slot, []byte(" ")); len(key) > 0 && selects(key) {
			if f := runningGroup(record); f != nil {
				running[string(key)] = f
			}
		}
	}
	return running, err
}
