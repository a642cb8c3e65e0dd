// Package repotest contains only tests. They check the repository itself: its documentation, its imports, the owners of its
// storage rules, and the stages of CI.
package repotest
