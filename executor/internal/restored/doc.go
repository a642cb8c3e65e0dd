// Package restored decides what a restored or copied database may repeat.
//
// Such a database has lost part of its history, and does not know which calls that part has performed. An input, a step
// or a call has a restore mark if the lost history may have had it too. The calls of a marked step start as uncertain.
//
// The mark is a duration in microseconds: the longest time for which the lost history can have continued afterwards.
// 0 means no mark. Delays are subtracted from it, so a periodic timer does not carry it forever. It is stored in the
// columns and the command attribute named replay_us.
//
// Other packages only carry the mark: from an input to its step, from a step to its commands, timers and calls, from a
// call to its result, and from a question to the node's answer. This package sets, changes and interprets it:
//
//	Case                                                  Result                               Function
//
//	An input
//	  was in the backup                                   marked                               Restore.InputMark
//	  is a remote command or tick from before the restore marked                               MarkInput
//	  has a marked cause                                  that mark, less its delay            MarkInput, Delayed
//	  has a mark in its row and in its attributes         the longer mark                      Merge
//	  answers for a run that is ended by force, and is    marked within the redo period        AbortMark
//	  in the backup or has consumed a marked input
//
//	A step without input
//	  is next in a run of the backup                      marked                               Note
//	  follows a marked step                               the same mark                        AfterStep
//	  follows a rewind of a run of the backup             marked, as is an injected input,     MarkRewind
//	                                                      unless the target is newer than
//	                                                      the redo period
//
//	A step with an unmarked cause                                                              Restore.Decide
//	  cancels a handler's run of the backup               marked
//	  belongs to a restored, attended workflow            marked, unless it follows from a
//	                                                      retried call and is not stopped
//	  belongs to a restored, unattended workflow          marked if it is stopped or its
//	                                                      input may have been resent, until
//	                                                      the workflow has performed a call
//
//	A call
//	  was unfinished in the backup                        marked, uncertain, RiskSameKey       UnfinishedCall
//	  belongs to a marked step                            marked, uncertain, RiskOtherKey      CallRules.NewCall
//	  repeats one that an unattended agent has given up   unmarked and performed, unless its   CallRules.NewCall
//	                                                      step's input was in the backup
//	  is transactional                                    marked as any other, but performed   CallRules.NewCall
//	  commands a device                                   unmarked and performed               CallRules.NewCall
//	  undoes an action of the backup, unattended          uncertain, RiskOtherKey              CallRules.NewCall
//	  has RiskOtherKey, or an attended workflow's risk    no automatic retry                   MayRetry
//	  starts after an operator's retry                    unmarked, as are the run's timers    StartCall
//
//	A run of an agent that declares NoticeType
//	  was in the backup                                   gets that input                      Restore.Notices
//
//	A device
//	  has holds in the backup                             ends them, except for its locks      DeviceRuns
//	  has an unsent message or an unfinished call         that command is withdrawn            DeviceRuns
//
//	A hold that is no lock
//	  was queued in the backup                            void                                 Note
//	  is a remote command from before the restore         void                                 MarkInput
//	  is requested by a void step                         void                                 Void.OfCommand
//
//	A step of any other run
//	  has an input of the backup, or a remote command     void                                 Restore.InputVoid
//	  or tick from before the restore
//	  has no input, and is next in a run of the backup    void                                 Restore.VoidWithoutInput
//	  follows a void step at once, without input or       void, up to maxVoid steps in a row   Void.Following
//	  through a local command
//
//	Retention reaches
//	  a step of an unfinished, restored workflow          kept, up to maxKeptSteps             PruneLimit
//	  a call that was given up                            kept until its mark has run out      RemovableCallSQL
//
// A device drops a void hold, and reports it as missed.
//
// A workflow is restored if its journal began before the restore, or with a marked input. docs/reference/restore.md
// describes these rules for operators.
//
// Most of its tests are in package executor.
package restored
