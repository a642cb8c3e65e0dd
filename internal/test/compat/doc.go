// Package compat contains only tests. They check that programs, scripts and databases that worked with a released
// version still work. The files in testdata/compat/VERSION record what it offers, one fact per line. A later
// version may offer more, but may not remove or change anything.
//
// After extending a test, regenerate those files from the git history:
//
//	go test -tags faults ./internal/test/compat -pin 0.2.0
//
// Add -fixtures to also have the release write new version 3 databases to testdata/schema.
//
// With the faults tag, the tests build the release from git history and run it together with the current code.
package compat
