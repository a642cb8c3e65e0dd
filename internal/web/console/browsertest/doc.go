// Package browsertest contains only tests. They drive Chromium through the console of real nodes and folds, and
// through the manual's site, which make site must have built.
//
// The tests have the build tag browser, and make test-browser runs them. They need chromium in the PATH, and axe-core in
// .ci/js/node_modules. A missing tool fails them; they never skip. Every test also fails on a JavaScript exception, a violation
// of the Content-Security-Policy, or a request to another origin.
package browsertest
