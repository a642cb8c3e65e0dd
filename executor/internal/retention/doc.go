// Package retention deletes expired rows in small batches.
//
//   - Age does not depend on a clock that can be set. Table age holds watermarks: the highest row IDs at times that a
//     process observed. Rows up to a watermark are at least that old.
//   - Rows that can still be requested stay; records.go, steps.go and runs.go say which. One transaction makes rows
//     unreachable and queues them in table remains, and later ones delete them. The process may stop between any two.
//   - A step waits for one short transaction at most. Readers find the work, and each transaction has a limit of rows
//     and bytes.
//
// cleaner.go runs the stages of a pass. watermarks.go measures age. records.go, steps.go, inputs.go (with calls) and
// runs.go (with tombstones) find the expired rows, and sweep.go deletes the queued ones. abandoned.go shortens the
// branches that rewinds have left. heads.go keeps the heads of expired runs for the folds that have not confirmed them.
// workflows.go keeps unfinished workflows from expiring, and pins.go keeps single records that are still needed.
//
// disk.go applies the disk budget, and disk_report.go reports on it. pressure.go turns a low disk into such a budget.
// horizon.go finds the oldest history. dead_letters.go and outcomes.go delete what only a budget may. recovery.go decides
// about the records that others may still need. app_size.go measures an app's own tables, from which nothing is deleted.
//
// Most of its tests are in package executor.
package retention
