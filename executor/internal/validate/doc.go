// Package validate has the error sentinels and field checks that the executor's packages share.
package validate
