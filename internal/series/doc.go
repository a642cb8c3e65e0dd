// Package series turns stored JSON into the lines of a chart, with a bounded amount of work.
//
// field.go names and finds the numbers in a JSON value. sample.go chooses which records of a history to read, and
// lines.go collects their values. The packages that own the databases supply the records.
package series
