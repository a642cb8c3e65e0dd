// Package compat contains only tests and benchmarks. The tests check that programs, scripts, peers and databases that worked
// with a released version still work. The releases are listed in package released and in release_test.go. The benchmarks
// share the tests' helpers, but run only the current binary.
//
// The text files in testdata/compat/VERSION record what that version offers, one fact per line. A later version may offer
// more, but may not remove or change anything. Each test named TestPin collects facts from the current tree, and compares
// them with the files of all releases that have the feature.
//
// Never edit those files. After extending a test or listing a new release, generate them from the git history:
//
//	go test -tags faults ./internal/test/compat -run TestPin -pin 0.5.0
//
// For a new release, add -fixtures to also have it write its node and fold databases.
//
// TestNewExportsHaveAUsersNeed keeps the Go API from growing by accident: a name that the last release lacks must be listed
// in newExports, with the user's need for it. Empty that list when you pin a release.
//
// Package sdktest pins the SDKs and their journals in the same way; testdata/sdk/README.md has its commands.
//
// With the faults tag, the tests run the released binaries together with the current one. Those binaries are kept in
// postrider-releases in the user's cache directory, which is safe to delete.
package compat
