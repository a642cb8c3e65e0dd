// Package runstate changes the status of runs.
package runstate
