package ingress

import (
	"strconv"
	"strings"
)

// A command whose agent gave no ID gets the automatic ID pr:<branch>/<step>/<index>. After a rollback, the lost history
// may have used the same ID for another command. A restore therefore qualifies the ID with the time of the command,
// which gives pr:<branch>/<step>/<index>/<microseconds>. Two commands are the same if they have the same time and
// either form of one ID.

// StepIDPrefix returns the start of the automatic IDs of a step's commands, which the index completes.
func StepIDPrefix(branch string, step int64) string {
	return inputPrefix + branch + "/" + strconv.FormatInt(step, 10) + "/"
}

// AutomaticIDPrefix returns the StepIDPrefix of an automatic command ID. ok is false for any other ID.
func AutomaticIDPrefix(id string) (prefix string, ok bool) {
	return id[:strings.LastIndexByte(id, '/')+1], isAutomaticID(id)
}

// QualifyID returns the qualified form of an automatic command ID. ok is false for any other ID.
func QualifyID(id string, occurred int64) (qualified string, ok bool) {
	if !isAutomaticID(id) {
		return "", false
	}
	return id + "/" + strconv.FormatInt(occurred, 10), true
}

// OtherID returns the other form of an automatic or qualified ID of a command with the given time. ok is false for any
// other ID.
func OtherID(id string, occurred int64) (other string, ok bool) {
	if plain, ok := strings.CutSuffix(id, "/"+strconv.FormatInt(occurred, 10)); ok && isAutomaticID(plain) {
		return plain, true
	}
	return QualifyID(id, occurred)
}

// isAutomaticID relies on the number of slashes: an ID that an agent gave has at least three.
func isAutomaticID(id string) bool {
	return strings.HasPrefix(id, inputPrefix) && strings.Count(id, "/") == 2
}
