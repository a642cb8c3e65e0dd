// Package validate has the error sentinels and field checks that the executor's packages share.
//
// Its tests are in package executor.
package validate
