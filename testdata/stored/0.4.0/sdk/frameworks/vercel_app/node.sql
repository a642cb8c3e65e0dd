-- Written by Postrider 0.4.0. See saveRecording in internal/test/sdktest.
PRAGMA page_size = 1024;
PRAGMA auto_vacuum = 2;
PRAGMA journal_mode = wal;
BEGIN;
CREATE TABLE meta (
  id          INTEGER PRIMARY KEY CHECK (id = 1),
  node        TEXT    NOT NULL,                       -- node name; unique in the fleet, and fixed for the life of the file
  epoch       INTEGER NOT NULL CHECK (epoch > 0),     -- a restore starts a higher epoch
  first_epoch INTEGER NOT NULL DEFAULT 0,             -- epoch at creation; of two databases with one node name, the lower is older
  backup_epoch INTEGER NOT NULL DEFAULT 0,            -- epoch of the backup that was last restored; 0: none or unknown
  outdated    TEXT    NOT NULL DEFAULT '',            -- evidence from the broker that this is an older copy; a restore clears it
  displaced   TEXT    NOT NULL DEFAULT '',            -- why another database or copy had the node's name at the last check; '': none; see also outbox.NameRegained
  device_broker INTEGER NOT NULL DEFAULT 0,           -- 1: the relay was last started with a device broker; see device_message
  client_id   TEXT    NOT NULL,                       -- the relay's default MQTT client ID; fixed, and its hash is the database ID
  boot        TEXT    NOT NULL,                       -- ID of the machine boot that clock_us and up_us belong to; '': none yet
  clock_us    INTEGER NOT NULL,                       -- recorded time of the last transaction
  up_us       INTEGER NOT NULL,                       -- the machine's uptime at that transaction, including time suspended
  wall_us     INTEGER NOT NULL,                       -- the wall clock at that transaction
  steady_us   INTEGER NOT NULL,                       -- steady time of that transaction; initially equal to clock_us
  skip_us     INTEGER NOT NULL DEFAULT 0,             -- total steady time beyond the first day of each gap between transactions
  commit_seq  INTEGER NOT NULL,                       -- number of the last transaction; shows whether a COMMIT in doubt succeeded
  writer      TEXT    NOT NULL DEFAULT '',            -- ID of the process that wrote the last transaction, as in writer.id
  rewinds     INTEGER NOT NULL DEFAULT 0,             -- change counter; see above
  unchecked_id INTEGER NOT NULL DEFAULT 0,            -- highest outbox.id from before schema version 4; those have no checksum
  untracked_id INTEGER NOT NULL DEFAULT 0,            -- shipped messages up to this outbox.id may be missing from table retained
  restored_us INTEGER NOT NULL DEFAULT 0,             -- when the database was last restored or found to be a copy; 0: never
  restored_input INTEGER NOT NULL DEFAULT 0,          -- highest inbox.id at that time; inputs up to it are replayed (see inbox)
  receipt_timeout INTEGER NOT NULL DEFAULT 86400,     -- seconds, as last configured for the relay; see view overdue
  -- Limits as last configured for the node. They are stored here so that every process that accepts inputs applies them.
  keep_shipped_us INTEGER NOT NULL DEFAULT 0,         -- retention period of shipped records, as last configured; 0: forever
  max_record  INTEGER NOT NULL DEFAULT 262144,        -- maximum bytes of data in one record
  min_free    INTEGER NOT NULL DEFAULT 0,             -- free disk bytes below which new inputs are rejected
  max_wal     INTEGER NOT NULL DEFAULT 0,             -- WAL size in bytes at which new inputs are rejected; 0: no limit
  max_backlog INTEGER NOT NULL DEFAULT 0,             -- number of pending records at which new inputs are rejected; 0: no limit
  max_tenant_backlog INTEGER NOT NULL DEFAULT 0,      -- like max_backlog, per tenant; does not apply to inputs over MQTT
  keep_finished_us INTEGER NOT NULL DEFAULT 0,        -- time after which a finished run expires; 0: never
  keep_idle_us INTEGER NOT NULL DEFAULT 0,            -- time after which an idle run expires; 0: never
  keep_steps  INTEGER NOT NULL DEFAULT 0,             -- number of each run's latest steps that are kept; 0: no limit by number
  keep_for_us INTEGER NOT NULL DEFAULT 0,             -- retention period of steps; 0: no limit by age
  -- Counters of runs; see trigger run_removed. They are in this row because every transaction writes its page anyway.
  removed_runs INTEGER NOT NULL DEFAULT 0,            -- assigned run IDs that are no longer in use
  done_runs   INTEGER NOT NULL DEFAULT 0,             -- runs with status done
  failed_runs INTEGER NOT NULL DEFAULT 0,             -- runs with status failed
  -- All that remains of the runs and tombstones that have expired.
  expired_gen INTEGER NOT NULL DEFAULT 0,             -- their highest generation; the generations of new runs start above it
  expired_branch TEXT NOT NULL DEFAULT '',            -- their greatest branch.ulid; '': none has expired
  downtime    TEXT                                    -- JSON: the estimate of the downtime before this boot; NULL: none
) STRICT;
CREATE TABLE revision (
  id          INTEGER PRIMARY KEY,                    -- counts from 1 without gaps
  shift_us    INTEGER NOT NULL,                       -- how much longer the downtime was than estimated; negative: shorter
  start_us    INTEGER NOT NULL,                       -- steady time of the first transaction after the downtime
  input       INTEGER NOT NULL,                       -- highest inbox.id before the downtime
  record      INTEGER NOT NULL,                       -- highest outbox.id before the downtime
  woken       INTEGER NOT NULL DEFAULT 0              -- 1: the executor has recomputed run.wake_us
) STRICT;
CREATE TABLE writer (
  id          TEXT PRIMARY KEY,                       -- random; chosen each time the database is opened
  commit_seq  INTEGER NOT NULL,                       -- meta.commit_seq of the process's last transaction
  at_us       INTEGER NOT NULL                        -- time of that transaction
) STRICT, WITHOUT ROWID;
CREATE TABLE agent (
  name        TEXT PRIMARY KEY,
  kind        TEXT    NOT NULL,                       -- how the agent is hosted, such as go or exec
  hosted      INTEGER NOT NULL CHECK (hosted IN (0, 1)), -- 1: the node's most recent process hosts it
  first_us    INTEGER NOT NULL,                       -- when it was first registered
  last_us     INTEGER NOT NULL                        -- when it was last registered
) STRICT, WITHOUT ROWID;
CREATE TABLE route (
  agent       TEXT PRIMARY KEY,
  node        TEXT    NOT NULL,
  best_effort INTEGER NOT NULL CHECK (best_effort IN (0, 1)) -- 0: durable route; 1: best-effort route
) STRICT, WITHOUT ROWID;
CREATE TABLE run (
  id          INTEGER PRIMARY KEY AUTOINCREMENT,
  tenant      TEXT    NOT NULL,
  name        TEXT    NOT NULL,
  agent       TEXT    NOT NULL,
  live        INTEGER NOT NULL,                       -- branch.id of the live branch; 0 only while the run is being created
  gens        INTEGER NOT NULL,                       -- highest branch.gen assigned
  oldest      INTEGER NOT NULL DEFAULT 0,             -- earliest step that a rewind can reach; retention removed earlier steps
  status      TEXT    NOT NULL CHECK (status = 'idle' OR status = 'ready' OR status = 'running' OR status = 'waiting'
                                   OR status = 'paused' OR status = 'done' OR status = 'failed' OR status = 'unhosted'),
  wake_us     INTEGER,                                -- earliest time of the next step; NULL: nothing scheduled
  claim       INTEGER NOT NULL DEFAULT 0,             -- claim number; see above
  claim_step  INTEGER,                                -- step that is claimed and not yet committed; NULL: none
  claim_input INTEGER,                                -- inbox.id of that step's input; NULL: none
  claim_alone INTEGER CHECK (claim_alone IN (0, 1)),  -- 1: no other step was in flight in the process at the time of the claim
  claim_boot  TEXT,                                   -- meta.boot at the time of the claim
  alone_us    INTEGER,                                -- last isolated retry; the least recently isolated run goes first
  attempts    INTEGER NOT NULL DEFAULT 0,             -- failed attempts of the current step
  continues   INTEGER NOT NULL DEFAULT 0,             -- consecutive steps that requested another step without input
  last_error  TEXT,                                   -- why the last attempt failed, or why the run is paused
  created_us  INTEGER NOT NULL,
  updated_us  INTEGER NOT NULL,
  replay_us   INTEGER,                                -- like inbox.replay_us, for the next step if it has no input
  hold        TEXT,                                   -- an operator's reason to pause the run; NULL: not paused by an operator
  cancellable INTEGER,                                -- 1: a step has declared that the agent handles a cancellation
  cancel_input INTEGER,                               -- inbox.id of the pending cancellation, which is the next step's input
  error_detail TEXT,                                  -- the traceback or stderr that belongs to last_error; never published
  original_name TEXT,                                 -- the text from which name was derived; NULL: none or unknown
  UNIQUE (tenant, name)
) STRICT;
CREATE TABLE tombstone (
  tenant      TEXT    NOT NULL,
  name        TEXT    NOT NULL,
  gens        INTEGER NOT NULL,                       -- run.gens at removal
  removed_us  INTEGER NOT NULL,
  run         INTEGER UNIQUE,                         -- the former run.id; NULL: removed before schema version 3
  input       INTEGER NOT NULL DEFAULT 0,             -- highest inbox.id at removal
  seen_us     INTEGER NOT NULL DEFAULT 0,             -- observed time of the removal, or of the upgrade to schema version 8
  PRIMARY KEY (tenant, name)
) STRICT, WITHOUT ROWID;
CREATE TABLE removed_branch (
  tenant      TEXT    NOT NULL,
  run_name    TEXT    NOT NULL,
  ulid        TEXT    NOT NULL,
  gen         INTEGER NOT NULL,
  epoch       INTEGER NOT NULL,
  parent      TEXT    NOT NULL,                       -- ULID of the parent branch; '': root branch
  fork_lsn    INTEGER NOT NULL,
  shipped     INTEGER NOT NULL CHECK (shipped > fork_lsn), -- the branch's last LSN in the lineage
  event_lsn   INTEGER NOT NULL,                       -- LSN of the last event if this was the live branch, otherwise 0
  ship_seq    INTEGER NOT NULL,
  PRIMARY KEY (tenant, run_name, ulid)
) STRICT, WITHOUT ROWID;
CREATE TABLE branch (
  id             INTEGER PRIMARY KEY AUTOINCREMENT,
  ulid           TEXT    NOT NULL UNIQUE,             -- the branch's public ID, as in the BranchKey; later ones are greater
  run            INTEGER NOT NULL REFERENCES run (id),
  tenant         TEXT    NOT NULL,                    -- copy of run.tenant; the relay serves tenants in turn
  gen            INTEGER NOT NULL,                    -- generation: counts up within the run; see tombstone and meta.expired_gen
  epoch          INTEGER NOT NULL,                    -- meta.epoch when the branch was opened
  parent         INTEGER REFERENCES branch (id),      -- NULL: root branch
  fork_step      INTEGER NOT NULL,                    -- last step shared with the parent; 0 on a root branch
  fork_lsn       INTEGER NOT NULL,                    -- last LSN shared with the parent; 0 on a root branch
  reason         TEXT,                                -- why the branch was opened: a rewind's reason, "restore" or "copy"
  opened_us      INTEGER NOT NULL,
  head_step      INTEGER NOT NULL,                    -- last committed step
  head_lsn       INTEGER NOT NULL,                    -- last LSN assigned
  event_lsn      INTEGER NOT NULL,                    -- LSN of the lineage's last event; the next event's prevlsn
  head_id        INTEGER NOT NULL,                    -- checkpoint.id of head_step; an ancestor's row until the first step here
  tail_id        INTEGER NOT NULL,                    -- outbox.id of the newest record; 0: none
  head_bytes     INTEGER NOT NULL,                    -- outbox.bytes at head_lsn
  exportable     INTEGER NOT NULL,                    -- last LSN that may be shipped
  export_bytes   INTEGER NOT NULL,                    -- outbox.bytes at exportable
  shipped        INTEGER NOT NULL,                    -- last LSN that was acknowledged or skipped
  shipped_bytes  INTEGER NOT NULL,                    -- outbox.bytes at shipped
  shipped_us     INTEGER NOT NULL,                    -- outbox.recorded_us at shipped; no pending record is older
  ship_seq       INTEGER NOT NULL DEFAULT 0,          -- ship_log.seq of the last shipment; 0: none yet
  event_seq      INTEGER NOT NULL DEFAULT 0,          -- ship_log.seq of the last shipment that had or preceded an event; 0: none
  requeue_seq    INTEGER NOT NULL DEFAULT 0,          -- ship_log.seq of the last requeued event, which replaces its mark; 0: none
  gone_lsn       INTEGER NOT NULL DEFAULT 0,          -- retention removed records up to this LSN, except those in table remains
  backlog_id     INTEGER NOT NULL,                    -- outbox.id of the record that began the backlog; new backlogs go first
  deliveries     INTEGER NOT NULL DEFAULT 0,          -- sends without a PUBACK, for any reason
  attempts       INTEGER NOT NULL DEFAULT 0,          -- failed deliveries among those sends
  attempt_us     INTEGER,                             -- time of the last send without a PUBACK
  hold_us        INTEGER,                             -- earliest time of the next send on probation; NULL: not on probation
  first_us       INTEGER,                             -- time of the first send without a PUBACK
  first_error    TEXT,
  last_error     TEXT,
  UNIQUE (run, gen)
) STRICT;
CREATE TABLE checkpoint (
  id            INTEGER PRIMARY KEY AUTOINCREMENT,
  branch        INTEGER NOT NULL,
  step          INTEGER NOT NULL,
  prev_id       INTEGER,                              -- the branch's previous checkpoint; NULL: this is its first
  next          TEXT    NOT NULL CHECK (next = 'wait' OR next = 'continue' OR next = 'done' OR next = 'fail'),
  input         INTEGER,                              -- inbox.id of the input that the step consumed; NULL: none
  lsn           INTEGER NOT NULL,                     -- branch.head_lsn after the step
  event_lsn     INTEGER NOT NULL,                     -- branch.event_lsn after the step
  bytes         INTEGER NOT NULL,                     -- outbox.bytes at lsn
  started_us    INTEGER NOT NULL,
  committed_us  INTEGER NOT NULL,
  codec         INTEGER NOT NULL CHECK (codec BETWEEN 0 AND 3),
  base_id       INTEGER CHECK (iif(codec = 1, base_id IS NULL, codec = 3 OR base_id IS NOT NULL)),
  state         BLOB    CHECK ((state IS NULL) = (codec = 0)),
  now_delta_us  INTEGER,                              -- the request's now minus started_us
  cancelled     INTEGER,                              -- 1: the request had cancelled; NULL: it did not
  attempt       INTEGER,                              -- the request's attempt; NULL: 1
  last_error    TEXT,                                 -- the request's last_error; NULL: none
  request_branch TEXT,                                -- the request's branch if a restore has moved the step; NULL: branch.ulid
  sent          TEXT,                                 -- the IDs that the step gave its commands for other runs, one per line
  late_us       INTEGER                               -- the request's lateness; NULL: 0
) STRICT;
CREATE TABLE outbox (
  id           INTEGER PRIMARY KEY AUTOINCREMENT,
  prev_id      INTEGER,                               -- the branch's previous record; NULL: this is its first
  branch       INTEGER NOT NULL,
  lsn          INTEGER NOT NULL,
  step         INTEGER NOT NULL,                      -- step that the record belongs to
  kind         INTEGER NOT NULL CHECK (kind BETWEEN 1 AND 3), -- see above
  prevlsn      INTEGER NOT NULL,                      -- LSN of the previous event in the lineage; 0: none
  bytes        INTEGER NOT NULL,                      -- running total of the branch's record sizes; a backlog's size needs no scan
  occurred_us  INTEGER NOT NULL,                      -- time of occurrence; the CloudEvents attribute time
  recorded_us  INTEGER NOT NULL,                      -- when the record was stored
  type         TEXT    NOT NULL,
  subject      TEXT,
  correlation  TEXT,                                  -- ID shared by a whole chain of inputs and records
  causation    TEXT,                                  -- ID of the input that directly caused the record
  trace        TEXT,                                  -- W3C traceparent
  topic        TEXT,                                  -- messages only: MQTT topic
  retain       INTEGER CHECK (retain IN (0, 1)),      -- messages only: MQTT retain flag
  to_node      TEXT,                                  -- commands only: the receiving node, agent and run
  to_agent     TEXT,
  to_run       TEXT,
  input_id     TEXT,                                  -- commands only: the ID that the input has at the receiver
  hops         INTEGER,                               -- commands only: number of hand-overs, including this one
  expires_us   INTEGER,                               -- commands and messages only; NULL: never expires; see table revision
  creator_branch INTEGER,                             -- handed-over inputs only; see above
  creator_step   INTEGER,
  withheld_us  INTEGER,                               -- when a rewind withheld this handed-over input
  data         BLOB    NOT NULL,
  checksum     INTEGER,                               -- see outbox.Checksum; after data, so that the upgrade copies no rows
  attributes   TEXT,                                  -- commands only: as in table inbox
  uplink       INTEGER,                               -- messages only; 1: never sent to a device broker
  CHECK (kind <> 2 OR (to_node IS NOT NULL AND to_agent IS NOT NULL AND to_run IS NOT NULL AND input_id IS NOT NULL AND hops IS NOT NULL)),
  CHECK (kind <> 3 OR (topic IS NOT NULL AND retain IS NOT NULL))
) STRICT;
CREATE TABLE dead (
  branch       INTEGER NOT NULL,
  lsn          INTEGER NOT NULL,
  record       INTEGER,                               -- outbox.id; NULL if the record was skipped without becoming a dead letter
  reason       TEXT    NOT NULL CHECK (reason IN ('poison', 'expired', 'superseded')),
  deliveries   INTEGER NOT NULL DEFAULT 0,            -- sends without a PUBACK, for any reason
  attempts     INTEGER NOT NULL,                      -- failed deliveries among those sends; see branch
  first_error  TEXT,
  first_us     INTEGER NOT NULL,                      -- time of first_error; if none, when it was skipped, or unreceipted.since_us
  last_error   TEXT,
  last_us      INTEGER NOT NULL,                      -- time of last_error; if none, when the record was skipped
  dropped_us   INTEGER,                               -- when an operator dropped the record; NULL: not dropped
  requeued_us  INTEGER,                               -- earliest time to resend the record, alone; NULL: not requeued
  for_device   INTEGER,                               -- set by a requeue; 1: a message for the device broker, if there is one
  PRIMARY KEY (branch, lsn)
) STRICT, WITHOUT ROWID;
CREATE TABLE retained (
  topic        TEXT    NOT NULL,
  position     INTEGER NOT NULL,
  broker       INTEGER NOT NULL DEFAULT 0,            -- 0: the only broker; with two, 1: the uplink's, 2: the device broker
  PRIMARY KEY (topic, broker)
) STRICT, WITHOUT ROWID;
CREATE TABLE moved_message (
  record       INTEGER PRIMARY KEY,                   -- outbox.id
  position     INTEGER NOT NULL                       -- the outbox.id with which the message was committed
) STRICT;
CREATE TABLE device_message (
  branch       INTEGER NOT NULL,
  lsn          INTEGER NOT NULL,
  record       INTEGER NOT NULL,                      -- outbox.id
  size         INTEGER NOT NULL,                      -- the record's share of outbox.bytes
  total        INTEGER NOT NULL,                      -- running count of the branch's rows; a backlog's length needs no scan
  total_bytes  INTEGER NOT NULL,                      -- running total of size
  PRIMARY KEY (branch, lsn)
) STRICT, WITHOUT ROWID;
CREATE TABLE device_queue (
  id           INTEGER PRIMARY KEY REFERENCES branch (id) ON DELETE CASCADE,
  run          INTEGER NOT NULL,
  tenant       TEXT    NOT NULL,
  shipped      INTEGER NOT NULL,
  exportable   INTEGER NOT NULL,                      -- at most branch.exportable
  backlog_id   INTEGER NOT NULL,
  deliveries   INTEGER NOT NULL DEFAULT 0,
  attempts     INTEGER NOT NULL DEFAULT 0,
  attempt_us   INTEGER,
  hold_us      INTEGER,
  first_us     INTEGER,
  first_error  TEXT,
  last_error   TEXT
) STRICT;
CREATE TABLE damage (
  branch       INTEGER NOT NULL,
  lsn          INTEGER NOT NULL,                      -- the record; 0: the run's next step
  cause        TEXT    NOT NULL,
  found_us     INTEGER NOT NULL,
  PRIMARY KEY (branch, lsn)
) STRICT, WITHOUT ROWID;
CREATE TABLE resend (
  id           INTEGER PRIMARY KEY AUTOINCREMENT,
  branch       INTEGER NOT NULL,
  lo           INTEGER NOT NULL,                      -- next LSN to send
  hi           INTEGER NOT NULL CHECK (lo <= hi),
  consumer     TEXT,                                  -- name of a fold; NULL: all consumers
  reason       TEXT    NOT NULL,
  asked_us     INTEGER NOT NULL,
  next_us      INTEGER                                -- earliest time to send; NULL: now
) STRICT;
CREATE TABLE resend_vain (
  branch       INTEGER NOT NULL,
  lsn          INTEGER NOT NULL,
  consumer     TEXT    NOT NULL,
  times        INTEGER NOT NULL,
  last_us      INTEGER NOT NULL,
  PRIMARY KEY (branch, lsn, consumer)
) STRICT, WITHOUT ROWID;
CREATE TABLE ship_log (
  seq         INTEGER PRIMARY KEY AUTOINCREMENT,
  branch      INTEGER NOT NULL,
  upto        INTEGER NOT NULL,                       -- LSN
  at_us       INTEGER NOT NULL
) STRICT;
CREATE TABLE age (
  seen_us     INTEGER PRIMARY KEY,                    -- observed time of the sample
  checkpoint  INTEGER NOT NULL,                       -- highest checkpoint.id
  input       INTEGER NOT NULL,                       -- highest inbox.id
  ship_seq    INTEGER NOT NULL                        -- highest ship_log.seq
) STRICT;
CREATE TABLE size_sample (
  seen_us     INTEGER PRIMARY KEY,                    -- observed time of the sample
  bytes       INTEGER NOT NULL                        -- size of the pages in use, without free pages
) STRICT;
CREATE TABLE fold (
  name            TEXT    PRIMARY KEY,
  seen_us         INTEGER NOT NULL,                   -- observed time of a recent request; written at least hourly
  heard_us        INTEGER NOT NULL,                   -- recorded time of that request
  lost_us         INTEGER NOT NULL,                   -- when retention began to delete unconfirmed records; 0 once caught up
  confirmed_seq   INTEGER NOT NULL,                   -- no row of ship_log up to this one is unconfirmed
  unconfirmed_seq INTEGER NOT NULL,                   -- ship_log.seq of the oldest unconfirmed shipment; 0: none
  positions       TEXT    NOT NULL                    -- JSON: the fold's tenants and partitions, and its position in each
) STRICT, WITHOUT ROWID;
CREATE TABLE remains (
  run         INTEGER NOT NULL,                       -- run.id; the run may already be deleted
  what        INTEGER NOT NULL CHECK (what BETWEEN 1 AND 6),
  row         INTEGER NOT NULL,                       -- checkpoint.id for 1, 2 and 6; outbox.id for 3 and 4; run.id for 5
  low         INTEGER NOT NULL,                       -- step or LSN at which to stop, exclusive
  PRIMARY KEY (run, what, row)
) STRICT, WITHOUT ROWID;
CREATE TABLE unreceipted (
  branch      INTEGER NOT NULL,
  lsn         INTEGER NOT NULL,
  receiver    TEXT    NOT NULL,                       -- name of the receiving node
  since_us    INTEGER NOT NULL,                       -- when the wait began, normally at the first shipment
  sends       INTEGER NOT NULL,                       -- number of sends since then
  next_us     INTEGER NOT NULL,                       -- time of the next resend
  PRIMARY KEY (branch, lsn)
) STRICT, WITHOUT ROWID;
CREATE TABLE receipt (
  branch      INTEGER NOT NULL,
  lsn         INTEGER NOT NULL,                       -- first LSN of the range
  hi          INTEGER NOT NULL CHECK (lsn <= hi),     -- last LSN of the range
  receiver    TEXT    NOT NULL,                       -- name of the receiving node
  outcome     TEXT    NOT NULL CHECK (outcome IN ('stored','duplicate','conflict','dead')),
  epoch       INTEGER NOT NULL,                       -- the receiver's epoch when it sent the receipt
  at_us       INTEGER NOT NULL,
  db          TEXT    NOT NULL DEFAULT '',            -- the receiver's database ID; '': unknown, as for 0.1.0
  instance    TEXT    NOT NULL DEFAULT '',            -- if db is unknown, the instance that announced this epoch; '': unknown
  PRIMARY KEY (branch, lsn)
) STRICT, WITHOUT ROWID;
CREATE TABLE command_order (
  branch      INTEGER NOT NULL,
  lsn         INTEGER NOT NULL,
  tenant      TEXT    NOT NULL,
  from_run    TEXT    NOT NULL,                       -- the run that created the command; ~node: none on this node
  to_node     TEXT    NOT NULL,
  to_run      TEXT    NOT NULL,
  epoch       INTEGER NOT NULL,                       -- meta.epoch and outbox.id with which the command was committed
  n           INTEGER NOT NULL,
  receipted   INTEGER NOT NULL DEFAULT 0,             -- 1: the command has a row in table receipt
  expires_us  INTEGER,                                -- as in table outbox
  PRIMARY KEY (branch, lsn)
) STRICT, WITHOUT ROWID;
CREATE TABLE waiting_command (
  id            INTEGER PRIMARY KEY,
  node          TEXT    NOT NULL,                     -- sending node
  tenant        TEXT    NOT NULL,                     -- tenant to n are as in the sender's table command_order
  from_run      TEXT    NOT NULL,
  to_run        TEXT    NOT NULL,
  epoch         INTEGER NOT NULL,
  n             INTEGER NOT NULL,
  ref           TEXT    NOT NULL,
  after_ref     TEXT    NOT NULL,                     -- the predecessors in the last transmission; see record.Order
  receipted_ref TEXT    NOT NULL,
  receipt_epoch INTEGER NOT NULL,
  ready         INTEGER NOT NULL,                     -- 1: the stream is to be released up to this command
  named         INTEGER NOT NULL,                     -- 1: the last transmission arrived on the named topic
  input         INTEGER UNIQUE,                       -- inbox.id; NULL: invalid, expired or released
  occurred_us   INTEGER NOT NULL,                     -- the command's time attribute
  expires_us    INTEGER,                              -- NULL: nothing to expire
  outcome       TEXT,                                 -- for the receipt; NULL: not released
  UNIQUE (node, tenant, ref)
) STRICT;
CREATE TABLE relay_lease (
  id          INTEGER PRIMARY KEY CHECK (id IN (1, 2)), -- 1: the uplink; 2: the device broker
  fence       INTEGER NOT NULL,
  holder      TEXT    NOT NULL,                       -- pid@host; informational
  since_us    INTEGER NOT NULL,                       -- when the session took the lease
  last_error  TEXT,                                   -- why the last session ended; NULL once a session is connected
  next_us     INTEGER                                 -- when the next session starts; NULL once a session is connected
) STRICT;
CREATE TABLE subscription (
  broker      TEXT    NOT NULL,                       -- host:port, then a space and the session name if there is one
  filter      TEXT    NOT NULL,
  granted     INTEGER NOT NULL DEFAULT 0 CHECK (granted IN (0, 1)), -- 1: the session is known to have the filter
  PRIMARY KEY (broker, filter)
) STRICT, WITHOUT ROWID;
CREATE TABLE inbox (
  id               INTEGER PRIMARY KEY AUTOINCREMENT,
  run              INTEGER,                           -- NULL: unassigned, e.g. malformed or for another node
  tenant           TEXT    NOT NULL,
  run_name         TEXT    NOT NULL,
  agent            TEXT    NOT NULL,
  node             TEXT,                              -- node from an explicit agent@node address; NULL: none
  input_id         TEXT    NOT NULL,                  -- the input's public ID; see table seen
  type             TEXT    NOT NULL,
  source           TEXT    NOT NULL,                  -- origin: a CloudEvents source, cli, http, mqtt:<topic>, timer, schedule, call or cancel
  hops             INTEGER NOT NULL DEFAULT 0,        -- number of hand-overs between nodes so far
  correlation      TEXT,                              -- correlation, causation and trace are as in table outbox
  causation        TEXT,
  trace            TEXT,
  arrived_us       INTEGER NOT NULL,
  due_us           INTEGER NOT NULL,                  -- the later of the arrival time and the requested due time
  at_us            INTEGER,                           -- requested due time by the wall clock; NULL: none was given
  expires_us       INTEGER,                           -- NULL: never expires
  attempts         INTEGER NOT NULL DEFAULT 0,        -- failed attempts to process or forward the input
  next_us          INTEGER,                           -- earliest time of the next attempt
  last_error       TEXT,
  created_branch   INTEGER,                           -- branch and step that created the input; NULL: it came from outside
  created_step     INTEGER,
  command_id       TEXT,                              -- the ID that the creating step gave the command, for cancelling it
  consumed_branch  INTEGER,                           -- branch and step that consumed the input
  consumed_step    INTEGER,
  cancelled_branch INTEGER,                           -- branch and step that cancelled the input
  cancelled_step   INTEGER,
  ended_us         INTEGER,                           -- when the input got its outcome
  outcome          TEXT CHECK (outcome = 'dead' OR outcome = 'withdrawn' OR outcome = 'handed-over' OR outcome = 'dropped'),
  reason           TEXT,                              -- explanation of the outcome
  data             BLOB    NOT NULL,
  attributes       TEXT,                              -- JSON: a CloudEvent's subject, time and extensions, or a command's from and reply_to
  replay_us        INTEGER,                           -- if replayed, how long the lost history may have continued after it
  topic            TEXT,                              -- MQTT topic, if a subscription rule matched it; '': never skip the input
  received_us      INTEGER,                           -- steady time of arrival, if that is not due_us; see above
  error_detail     TEXT,                              -- run.error_detail of the attempt that made the input a dead letter
  original_name    TEXT,                              -- run.original_name, if the input was stored without a run
  revision         INTEGER,                           -- the last revision.id that was applied to its times; NULL: none
  waited_us        INTEGER,                           -- how long the inputs that it replaced had waited before due_us
  CHECK ((ended_us IS NULL) = (outcome IS NULL))
) STRICT;
CREATE TABLE seen (
  tenant      TEXT    NOT NULL,
  run_name    TEXT    NOT NULL,
  input_id    TEXT    NOT NULL,
  hash        BLOB    NOT NULL,                       -- SHA-256 of agent, type and data
  input       INTEGER,                                -- inbox.id of the input; NULL: stored before schema version 2
  hops        INTEGER NOT NULL DEFAULT 0,             -- inbox.hops of the input
  outcome     TEXT    CHECK (outcome IN ('handed-over')), -- if set, the ID is accepted again with more hops
  at_us       INTEGER NOT NULL,                       -- observed time at which the window began
  created_us  INTEGER,                                -- time attribute of a command with an automatic ID; see record.QualifyID
  PRIMARY KEY (tenant, run_name, input_id)
) STRICT, WITHOUT ROWID;
CREATE TABLE seen_lsn (
  node        TEXT    NOT NULL,                       -- sending node
  tenant      TEXT    NOT NULL,                       -- tenant, run_name and branch are the sender's BranchKey
  run_name    TEXT    NOT NULL,
  branch      TEXT    NOT NULL,                       -- ULID
  lo          INTEGER NOT NULL,                       -- first LSN of the range
  hi          INTEGER NOT NULL CHECK (lo <= hi),      -- last LSN of the range
  PRIMARY KEY (node, tenant, run_name, branch, lo)
) STRICT, WITHOUT ROWID;
CREATE TABLE schedule (
  run_name    TEXT    NOT NULL,                       -- a run of the tenant default
  agent       TEXT    NOT NULL,
  spec        TEXT    NOT NULL,                       -- a cron expression, or @every and an interval
  last_us     INTEGER NOT NULL,                       -- the last tick, or the start; wall clock for cron, steady time for @every
  input       INTEGER,                                -- inbox.id of the last tick; the next tick waits while it is pending
  PRIMARY KEY (run_name, agent, spec)
) STRICT, WITHOUT ROWID;
CREATE TABLE call (
  id            INTEGER PRIMARY KEY AUTOINCREMENT,
  ulid          TEXT    NOT NULL UNIQUE,              -- the ID for operators, and the idempotency key
  run           INTEGER NOT NULL,
  branch        INTEGER NOT NULL,                     -- branch and step that requested the call
  step          INTEGER NOT NULL,
  call_id       TEXT    NOT NULL,                     -- the ID that the step gave it
  tool          TEXT    NOT NULL,
  status        TEXT    NOT NULL CHECK (status = 'pending' OR status = 'awaiting_approval' OR status = 'started' OR status = 'uncertain'
                                     OR status = 'done' OR status = 'rejected' OR status = 'cancelled'),
  finished      INTEGER NOT NULL CHECK (finished = (status = 'done' OR status = 'rejected' OR status = 'cancelled')),
  first         INTEGER NOT NULL DEFAULT 0,           -- 1: neither another call nor an operator keeps it from starting
  undone        INTEGER NOT NULL DEFAULT 0,           -- 1: a rewind has undone the step
  needs_approval INTEGER NOT NULL,                    -- 1: its tool required approval at the step or later
  approved      INTEGER NOT NULL DEFAULT 0,
  repeat_risk   INTEGER NOT NULL,                     -- a lost history may have performed it: 1 under this key, 2 under another
  attempts      INTEGER NOT NULL DEFAULT 0,           -- invocations that may have reached the tool
  failures      INTEGER NOT NULL DEFAULT 0,           -- attempts that timed out or lost their connection since the last calls retry
  next_us       INTEGER NOT NULL,                     -- earliest time of the next attempt; its position in the tool's queue
  replay_us     INTEGER NOT NULL,                     -- inbox.replay_us of the result; 0: none
  reported_step INTEGER NOT NULL,                     -- the step that the call's last event follows; -1: no event yet
  created_us    INTEGER NOT NULL,
  updated_us    INTEGER NOT NULL,
  correlation   TEXT    NOT NULL,                     -- as in table outbox; '': none
  trace         TEXT    NOT NULL,
  outcome       TEXT    NOT NULL,                     -- ok, error, rejected, cancelled or expired; '': none
  error         TEXT    NOT NULL,                     -- the error of the result, or why the call is uncertain or delayed
  args          BLOB    NOT NULL,
  result        BLOB,                                 -- NULL unless the outcome is ok
  parallel      INTEGER,                              -- 1: it is not ordered with the run's other calls
  expires_us    INTEGER,                              -- no attempt starts from this time on; NULL: never expires
  stopped       TEXT,                                 -- cancelled or expired: it gets no further attempt; NULL: neither
  idempotent    INTEGER                               -- 1: the app that got the last attempt declared the tool idempotent
) STRICT;
CREATE TABLE audit (
  id          INTEGER PRIMARY KEY AUTOINCREMENT,
  at_us       INTEGER NOT NULL,
  action      TEXT    NOT NULL,                       -- such as rewind, resume, requeue, drop, remove or approve
  subject     TEXT    NOT NULL,                       -- the run, input, record or call that was affected
  detail      TEXT                                    -- the operator's reason, and any further details
) STRICT;
CREATE TABLE setup (
  process     TEXT PRIMARY KEY,                       -- node or relay
  holder      TEXT    NOT NULL,                       -- pid@host, as in the lock file
  report      BLOB    NOT NULL                        -- JSON
) STRICT;
CREATE TABLE rule_count (
  rule        TEXT PRIMARY KEY,                       -- KIND FILTER=AGENT/RUN
  since_us    INTEGER NOT NULL,                       -- when the count began
  messages    INTEGER NOT NULL DEFAULT 0,
  duplicates  INTEGER NOT NULL DEFAULT 0,             -- the part of messages that had a known input ID
  dead        INTEGER NOT NULL DEFAULT 0,             -- the part of messages that became dead letters on arrival
  last_us     INTEGER NOT NULL DEFAULT 0,             -- 0: never
  last_topic  TEXT    NOT NULL DEFAULT ''
) STRICT, WITHOUT ROWID;
CREATE TABLE reload (
  id          INTEGER PRIMARY KEY AUTOINCREMENT,
  reason      TEXT    NOT NULL,                       -- for the audit log; may be empty
  expires_us  INTEGER NOT NULL,                       -- steady time after which nobody waits, so the node ignores the request
  outcome     TEXT                                    -- JSON; NULL: not answered yet
) STRICT;
CREATE TABLE response (
  id          INTEGER PRIMARY KEY AUTOINCREMENT,
  request     BLOB    NOT NULL UNIQUE,                -- SHA-256 of the key, method, path, query and body
  seen_us     INTEGER NOT NULL,                       -- meta.steady_us - meta.skip_us when it was stored
  status      INTEGER NOT NULL,                       -- HTTP status
  body        BLOB    NOT NULL                        -- JSON; for a form of the console, the next URL or a message
) STRICT;
INSERT INTO meta VALUES(1,'javascript',1798837778,1798837778,0,'','',0,'postrider-javascript-RPMWREXSNG','135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',1798837803294722,1315261923,1798837803294721,1798837803294721,0,52,'GR6TATKBWS2PSBGIXK3NJ7Y36T',0,0,0,0,0,86400,604800000000,262144,67108864,268435456,0,0,0,0,0,0,0,0,0,0,'',NULL);
INSERT INTO agent VALUES('support','exec',1,1798837777222646,1798837777246455);
INSERT INTO agent VALUES('unattended','exec',1,1798837777222646,1798837777246455);
INSERT INTO run VALUES(1,'default','between-turns','support',1,1,0,'paused',NULL,11,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,'paused by an operator',1798837777813931,1798837794383669,NULL,'paused by an operator',1,NULL,NULL,NULL);
INSERT INTO run VALUES(2,'default','approved','support',2,1,0,'idle',NULL,14,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837794449296,1798837802825300,NULL,NULL,1,NULL,NULL,NULL);
INSERT INTO run VALUES(3,'default','rejected','unattended',3,1,0,'idle',NULL,8,NULL,NULL,0,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837794455750,1798837795951739,NULL,NULL,1,NULL,NULL,NULL);
INSERT INTO run VALUES(4,'default','unanswered','support',4,1,0,'running',NULL,6,5,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,1,NULL,1798837802957360,1798837803294722,NULL,NULL,1,NULL,NULL,NULL);
INSERT INTO branch VALUES(1,'01MB9HCDCQDH5QDKRJ1V15PVTZ',1,'default',1,1798837778,NULL,0,0,NULL,1798837777813931,7,6,6,8,6,587,6,587,0,0,1798837777813931,0,0,0,0,1,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(2,'01MB9HCXMHETZ78JKR9CJQZ03Y',2,'default',1,1798837778,NULL,0,0,NULL,1798837794449296,10,5,5,26,14,467,5,467,0,0,1798837794449296,0,0,0,0,7,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(3,'01MB9HCXMQC60DMMXJJGCXTHVC',3,'default',1,1798837778,NULL,0,0,NULL,1798837794455750,6,3,3,17,10,306,3,306,0,0,1798837794455750,0,0,0,0,8,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(4,'01MB9HD5YDCRK39XGSHSJHACRS',4,'default',1,1798837778,NULL,0,0,NULL,1798837802957360,4,2,2,31,16,164,2,164,0,0,1798837802957360,0,0,0,0,15,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(1,1,0,NULL,'wait',NULL,1,1,40,1798837777813931,1798837777813931,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(2,1,1,1,'continue',1,1,1,40,1798837777813931,1798837785528685,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2272756E206D6F64656C52657175657374225D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2234363830616534643465222C226E6F77223A22323032372D30312D30315432313A30393A33372E3834313332375A222C226B696E64223A227374617274222C2264617461223A226265747765656E2D7475726E733B6C6F6F6B2061206C6F6F6B20623B706179206C6F73743B7061792063222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D5D7D',27396,NULL,NULL,NULL,NULL,NULL,27000);
INSERT INTO checkpoint VALUES(3,1,2,2,'continue',NULL,1,1,40,1798837785528685,1798837793490715,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2272756E206D6F64656C52657175657374225D2C226E657874223A7B226B696E64223A22726573756C74222C226F70223A22343638306165346434652E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D2C7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F31222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22625C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D7D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2234363830616534643465222C226E6F77223A22323032372D30312D30315432313A30393A33372E3834313332375A222C226B696E64223A227374617274222C2264617461223A226265747765656E2D7475726E733B6C6F6F6B2061206C6F6F6B20623B706179206C6F73743B7061792063222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D5D7D',3535,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(4,1,3,3,'wait',NULL,1,1,40,1798837793490715,1798837793663780,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2263616C6C206C6F6F6B225D2C226F70656E223A5B7B226964223A22373563303264376463652E30222C226B696E64223A2263616C6C222C226E616D65223A226C6F6F6B227D5D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2234363830616534643465222C226E6F77223A22323032372D30312D30315432313A30393A33372E3834313332375A222C226B696E64223A227374617274222C2264617461223A226265747765656E2D7475726E733B6C6F6F6B2061206C6F6F6B20623B706179206C6F73743B7061792063222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A332C22746167223A2237356330326437646365222C226E6F77223A22323032372D30312D30315432313A30393A35332E3439363438355A222C226B696E64223A22726573756C74222C226F70223A22343638306165346434652E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D2C7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F31222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22625C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C206C6F6F6B20376635623336313561663839225D7D5D7D',5770,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(5,1,4,4,'wait',2,2,2,165,1798837793730388,1798837793858337,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2263616C6C206C6F6F6B225D2C226F70656E223A5B7B226964223A22353131303434393334382E30222C226B696E64223A2263616C6C222C226E616D65223A226C6F6F6B227D5D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2234363830616534643465222C226E6F77223A22323032372D30312D30315432313A30393A33372E3834313332375A222C226B696E64223A227374617274222C2264617461223A226265747765656E2D7475726E733B6C6F6F6B2061206C6F6F6B20623B706179206C6F73743B7061792063222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A332C22746167223A2237356330326437646365222C226E6F77223A22323032372D30312D30315432313A30393A35332E3439363438355A222C226B696E64223A22726573756C74222C226F70223A22343638306165346434652E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D2C7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F31222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22625C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C206C6F6F6B20376635623336313561663839225D7D2C7B2273746570223A342C22746167223A2235313130343439333438222C226E6F77223A22323032372D30312D30315432313A30393A35332E3735333038335A222C226B696E64223A22726573756C74222C226F70223A22373563303264376463652E30222C22737461747573223A226F6B222C2264617461223A7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D2C226F7073223A5B2263616C6C206C6F6F6B20646466333132303133363737225D7D5D7D',22695,NULL,NULL,NULL,NULL,NULL,22000);
INSERT INTO checkpoint VALUES(6,1,5,5,'continue',3,3,3,290,1798837793870159,1798837794005132,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2272756E206D6F64656C52657175657374225D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2234363830616534643465222C226E6F77223A22323032372D30312D30315432313A30393A33372E3834313332375A222C226B696E64223A227374617274222C2264617461223A226265747765656E2D7475726E733B6C6F6F6B2061206C6F6F6B20623B706179206C6F73743B7061792063222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A332C22746167223A2237356330326437646365222C226E6F77223A22323032372D30312D30315432313A30393A35332E3439363438355A222C226B696E64223A22726573756C74222C226F70223A22343638306165346434652E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D2C7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F31222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22625C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C206C6F6F6B20376635623336313561663839225D7D2C7B2273746570223A342C22746167223A2235313130343439333438222C226E6F77223A22323032372D30312D30315432313A30393A35332E3735333038335A222C226B696E64223A22726573756C74222C226F70223A22373563303264376463652E30222C22737461747573223A226F6B222C2264617461223A7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D2C226F7073223A5B2263616C6C206C6F6F6B20646466333132303133363737225D7D2C7B2273746570223A352C22746167223A2263653035383231376236222C226E6F77223A22323032372D30312D30315432313A30393A35332E3837383333375A222C226B696E64223A22726573756C74222C226F70223A22353131303434393334382E30222C22737461747573223A226F6B222C2264617461223A7B22726573756C74223A226C6F6F6B2062206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2231223A2262227D2C2272656D6F766564223A5B5D7D5D7D2C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D5D7D',8178,NULL,NULL,NULL,NULL,NULL,8000);
INSERT INTO checkpoint VALUES(7,1,6,6,'continue',NULL,3,3,290,1798837794005132,1798837794226131,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2272756E206D6F64656C52657175657374225D2C226E657874223A7B226B696E64223A22726573756C74222C226F70223A22636530353832313762362E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F325F30222C22746F6F6C4E616D65223A22706179222C22696E707574223A227B5C226F726465725C223A5C226C6F73745C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D7D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2234363830616534643465222C226E6F77223A22323032372D30312D30315432313A30393A33372E3834313332375A222C226B696E64223A227374617274222C2264617461223A226265747765656E2D7475726E733B6C6F6F6B2061206C6F6F6B20623B706179206C6F73743B7061792063222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A332C22746167223A2237356330326437646365222C226E6F77223A22323032372D30312D30315432313A30393A35332E3439363438355A222C226B696E64223A22726573756C74222C226F70223A22343638306165346434652E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D2C7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F31222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22625C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C206C6F6F6B20376635623336313561663839225D7D2C7B2273746570223A342C22746167223A2235313130343439333438222C226E6F77223A22323032372D30312D30315432313A30393A35332E3735333038335A222C226B696E64223A22726573756C74222C226F70223A22373563303264376463652E30222C22737461747573223A226F6B222C2264617461223A7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D2C226F7073223A5B2263616C6C206C6F6F6B20646466333132303133363737225D7D2C7B2273746570223A352C22746167223A2263653035383231376236222C226E6F77223A22323032372D30312D30315432313A30393A35332E3837383333375A222C226B696E64223A22726573756C74222C226F70223A22353131303434393334382E30222C22737461747573223A226F6B222C2264617461223A7B22726573756C74223A226C6F6F6B2062206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2231223A2262227D2C2272656D6F766564223A5B5D7D5D7D2C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D5D7D',30359,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(8,1,7,7,'wait',NULL,3,3,290,1798837794226131,1798837794346738,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2263616C6C20706179225D2C226F70656E223A5B7B226964223A22326265366632653262342E30222C226B696E64223A2263616C6C222C226E616D65223A22706179227D5D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2234363830616534643465222C226E6F77223A22323032372D30312D30315432313A30393A33372E3834313332375A222C226B696E64223A227374617274222C2264617461223A226265747765656E2D7475726E733B6C6F6F6B2061206C6F6F6B20623B706179206C6F73743B7061792063222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A332C22746167223A2237356330326437646365222C226E6F77223A22323032372D30312D30315432313A30393A35332E3439363438355A222C226B696E64223A22726573756C74222C226F70223A22343638306165346434652E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D2C7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F31222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22625C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C206C6F6F6B20376635623336313561663839225D7D2C7B2273746570223A342C22746167223A2235313130343439333438222C226E6F77223A22323032372D30312D30315432313A30393A35332E3735333038335A222C226B696E64223A22726573756C74222C226F70223A22373563303264376463652E30222C22737461747573223A226F6B222C2264617461223A7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D2C226F7073223A5B2263616C6C206C6F6F6B20646466333132303133363737225D7D2C7B2273746570223A352C22746167223A2263653035383231376236222C226E6F77223A22323032372D30312D30315432313A30393A35332E3837383333375A222C226B696E64223A22726573756C74222C226F70223A22353131303434393334382E30222C22737461747573223A226F6B222C2264617461223A7B22726573756C74223A226C6F6F6B2062206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2231223A2262227D2C2272656D6F766564223A5B5D7D5D7D2C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A372C22746167223A2232626536663265326234222C226E6F77223A22323032372D30312D30315432313A30393A35342E3234333432325A222C226B696E64223A22726573756C74222C226F70223A22636530353832313762362E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F325F30222C22746F6F6C4E616D65223A22706179222C22696E707574223A227B5C226F726465725C223A5C226C6F73745C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C2070617920323030386638306366356432225D7D5D7D',17291,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(9,2,0,NULL,'wait',NULL,1,1,40,1798837794449296,1798837794449296,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(10,3,0,NULL,'wait',NULL,1,1,43,1798837794455750,1798837794455750,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(11,2,1,9,'continue',5,1,1,40,1798837794449296,1798837794509883,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2272756E206D6F64656C52657175657374225D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2263316235666636643238222C226E6F77223A22323032372D30312D30315432313A30393A35342E3435333836325A222C226B696E64223A227374617274222C2264617461223A22617070726F7665643B6C6F6F6B20613B706179206220726566756E642063222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D5D7D',4566,NULL,NULL,NULL,NULL,NULL,4000);
INSERT INTO checkpoint VALUES(12,3,1,10,'continue',6,1,1,43,1798837794455750,1798837794567315,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2272756E206D6F64656C52657175657374225D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2265343139383033323961222C226E6F77223A22323032372D30312D30315432313A30393A35342E3438353230365A222C226B696E64223A227374617274222C2264617461223A2272656A65637465643B6C6F6F6B20613B726566756E642062222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D5D7D',29456,NULL,NULL,NULL,NULL,NULL,29000);
INSERT INTO checkpoint VALUES(13,3,2,12,'continue',NULL,1,1,43,1798837794567315,1798837795181346,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2272756E206D6F64656C52657175657374225D2C226E657874223A7B226B696E64223A22726573756C74222C226F70223A22653431393830333239612E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D7D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2265343139383033323961222C226E6F77223A22323032372D30312D30315432313A30393A35342E3438353230365A222C226B696E64223A227374617274222C2264617461223A2272656A65637465643B6C6F6F6B20613B726566756E642062222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D5D7D',3610,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(14,3,3,13,'wait',NULL,1,1,43,1798837795181346,1798837795348773,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2263616C6C206C6F6F6B225D2C226F70656E223A5B7B226964223A22303234363161653039342E30222C226B696E64223A2263616C6C222C226E616D65223A226C6F6F6B227D5D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2265343139383033323961222C226E6F77223A22323032372D30312D30315432313A30393A35342E3438353230365A222C226B696E64223A227374617274222C2264617461223A2272656A65637465643B6C6F6F6B20613B726566756E642062222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A332C22746167223A2230323436316165303934222C226E6F77223A22323032372D30312D30315432313A30393A35352E3138353536395A222C226B696E64223A22726573756C74222C226F70223A22653431393830333239612E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C206C6F6F6B20376635623336313561663839225D7D5D7D',4223,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(15,3,4,14,'continue',7,2,2,168,1798837795359657,1798837795571417,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2272756E206D6F64656C52657175657374225D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2265343139383033323961222C226E6F77223A22323032372D30312D30315432313A30393A35342E3438353230365A222C226B696E64223A227374617274222C2264617461223A2272656A65637465643B6C6F6F6B20613B726566756E642062222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A332C22746167223A2230323436316165303934222C226E6F77223A22323032372D30312D30315432313A30393A35352E3138353536395A222C226B696E64223A22726573756C74222C226F70223A22653431393830333239612E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C206C6F6F6B20376635623336313561663839225D7D2C7B2273746570223A342C22746167223A2232613862623339363464222C226E6F77223A22323032372D30312D30315432313A30393A35352E3336353232315A222C226B696E64223A22726573756C74222C226F70223A22303234363161653039342E30222C22737461747573223A226F6B222C2264617461223A7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D2C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D5D7D',5564,NULL,NULL,NULL,NULL,NULL,5000);
INSERT INTO checkpoint VALUES(16,3,5,15,'continue',NULL,2,2,168,1798837795571417,1798837795873131,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2272756E206D6F64656C52657175657374225D2C226E657874223A7B226B696E64223A22726573756C74222C226F70223A22326138626233393634642E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F325F30222C22746F6F6C4E616D65223A22726566756E64222C22696E707574223A227B5C226F726465725C223A5C22625C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D7D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2265343139383033323961222C226E6F77223A22323032372D30312D30315432313A30393A35342E3438353230365A222C226B696E64223A227374617274222C2264617461223A2272656A65637465643B6C6F6F6B20613B726566756E642062222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A332C22746167223A2230323436316165303934222C226E6F77223A22323032372D30312D30315432313A30393A35352E3138353536395A222C226B696E64223A22726573756C74222C226F70223A22653431393830333239612E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C206C6F6F6B20376635623336313561663839225D7D2C7B2273746570223A342C22746167223A2232613862623339363464222C226E6F77223A22323032372D30312D30315432313A30393A35352E3336353232315A222C226B696E64223A22726573756C74222C226F70223A22303234363161653039342E30222C22737461747573223A226F6B222C2264617461223A7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D2C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D5D7D',40565,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(17,3,6,16,'wait',NULL,3,3,306,1798837795873131,1798837795951739,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2263616C6C20726566756E64225D2C226F70656E223A5B7B226964223A22313931346239396431342E30222C226B696E64223A2263616C6C222C226E616D65223A22726566756E64227D5D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2265343139383033323961222C226E6F77223A22323032372D30312D30315432313A30393A35342E3438353230365A222C226B696E64223A227374617274222C2264617461223A2272656A65637465643B6C6F6F6B20613B726566756E642062222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A332C22746167223A2230323436316165303934222C226E6F77223A22323032372D30312D30315432313A30393A35352E3138353536395A222C226B696E64223A22726573756C74222C226F70223A22653431393830333239612E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C206C6F6F6B20376635623336313561663839225D7D2C7B2273746570223A342C22746167223A2232613862623339363464222C226E6F77223A22323032372D30312D30315432313A30393A35352E3336353232315A222C226B696E64223A22726573756C74222C226F70223A22303234363161653039342E30222C22737461747573223A226F6B222C2264617461223A7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D2C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A362C22746167223A2231393134623939643134222C226E6F77223A22323032372D30312D30315432313A30393A35352E3837373439305A222C226B696E64223A22726573756C74222C226F70223A22326138626233393634642E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F325F30222C22746F6F6C4E616D65223A22726566756E64222C22696E707574223A227B5C226F726465725C223A5C22625C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C20726566756E6420646466333132303133363737225D7D5D7D',4359,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(18,2,2,11,'continue',NULL,1,1,40,1798837794509883,1798837800569358,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2272756E206D6F64656C52657175657374225D2C226E657874223A7B226B696E64223A22726573756C74222C226F70223A22633162356666366432382E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D7D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2263316235666636643238222C226E6F77223A22323032372D30312D30315432313A30393A35342E3435333836325A222C226B696E64223A227374617274222C2264617461223A22617070726F7665643B6C6F6F6B20613B706179206220726566756E642063222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D5D7D',14886,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(19,2,3,18,'wait',NULL,1,1,40,1798837800569358,1798837800693087,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2263616C6C206C6F6F6B225D2C226F70656E223A5B7B226964223A22386465356132356434352E30222C226B696E64223A2263616C6C222C226E616D65223A226C6F6F6B227D5D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2263316235666636643238222C226E6F77223A22323032372D30312D30315432313A30393A35342E3435333836325A222C226B696E64223A227374617274222C2264617461223A22617070726F7665643B6C6F6F6B20613B706179206220726566756E642063222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A332C22746167223A2238646535613235643435222C226E6F77223A22323032372D30312D30315432313A31303A30302E3537303930345A222C226B696E64223A22726573756C74222C226F70223A22633162356666366432382E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C206C6F6F6B20376635623336313561663839225D7D5D7D',1546,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(20,2,4,19,'continue',8,2,2,165,1798837800726420,1798837800932125,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2272756E206D6F64656C52657175657374225D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2263316235666636643238222C226E6F77223A22323032372D30312D30315432313A30393A35342E3435333836325A222C226B696E64223A227374617274222C2264617461223A22617070726F7665643B6C6F6F6B20613B706179206220726566756E642063222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A332C22746167223A2238646535613235643435222C226E6F77223A22323032372D30312D30315432313A31303A30302E3537303930345A222C226B696E64223A22726573756C74222C226F70223A22633162356666366432382E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C206C6F6F6B20376635623336313561663839225D7D2C7B2273746570223A342C22746167223A2261663061303062663265222C226E6F77223A22323032372D30312D30315432313A31303A30302E3733363334365A222C226B696E64223A22726573756C74222C226F70223A22386465356132356434352E30222C22737461747573223A226F6B222C2264617461223A7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D2C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D5D7D',9926,NULL,NULL,NULL,NULL,NULL,9000);
INSERT INTO checkpoint VALUES(21,2,5,20,'continue',NULL,2,2,165,1798837800932125,1798837801178224,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2272756E206D6F64656C52657175657374225D2C226E657874223A7B226B696E64223A22726573756C74222C226F70223A22616630613030626632652E30222C22737461747573223A226572726F72222C226572726F72223A22746865206D6F64656C2072657175657374206661696C65643A204854545020343239222C226661696C757265223A7B22636F6465223A226D6F64656C5F756E617661696C61626C65222C2264617461223A7B22737461747573223A3432392C22706F737472696465722F6F726967696E223A7B226D61726B657273223A5B2276657263656C2E61692E6572726F72222C2276657263656C2E61692E6572726F722E41495F41504943616C6C4572726F72225D2C226669656C6473223A7B226E616D65223A2241495F41504943616C6C4572726F72222C22737461747573436F6465223A3432392C226973526574727961626C65223A747275657D7D7D7D7D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2263316235666636643238222C226E6F77223A22323032372D30312D30315432313A30393A35342E3435333836325A222C226B696E64223A227374617274222C2264617461223A22617070726F7665643B6C6F6F6B20613B706179206220726566756E642063222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A332C22746167223A2238646535613235643435222C226E6F77223A22323032372D30312D30315432313A31303A30302E3537303930345A222C226B696E64223A22726573756C74222C226F70223A22633162356666366432382E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C206C6F6F6B20376635623336313561663839225D7D2C7B2273746570223A342C22746167223A2261663061303062663265222C226E6F77223A22323032372D30312D30315432313A31303A30302E3733363334365A222C226B696E64223A22726573756C74222C226F70223A22386465356132356434352E30222C22737461747573223A226F6B222C2264617461223A7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D2C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D5D7D',3512,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(22,2,6,21,'wait',NULL,3,3,205,1798837801178224,1798837801303045,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B22736C656570225D2C226F70656E223A5B7B226964223A22616266323031643164302E30222C226B696E64223A22736C656570222C226E616D65223A22222C2274696D6572223A747275657D5D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2263316235666636643238222C226E6F77223A22323032372D30312D30315432313A30393A35342E3435333836325A222C226B696E64223A227374617274222C2264617461223A22617070726F7665643B6C6F6F6B20613B706179206220726566756E642063222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A332C22746167223A2238646535613235643435222C226E6F77223A22323032372D30312D30315432313A31303A30302E3537303930345A222C226B696E64223A22726573756C74222C226F70223A22633162356666366432382E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C206C6F6F6B20376635623336313561663839225D7D2C7B2273746570223A342C22746167223A2261663061303062663265222C226E6F77223A22323032372D30312D30315432313A31303A30302E3733363334365A222C226B696E64223A22726573756C74222C226F70223A22386465356132356434352E30222C22737461747573223A226F6B222C2264617461223A7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D2C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A362C22746167223A2261626632303164316430222C226E6F77223A22323032372D30312D30315432313A31303A30312E3230323438325A222C226B696E64223A22726573756C74222C226F70223A22616630613030626632652E30222C22737461747573223A226572726F72222C226572726F72223A22746865206D6F64656C2072657175657374206661696C65643A204854545020343239222C226661696C757265223A7B22636F6465223A226D6F64656C5F756E617661696C61626C65222C2264617461223A7B22737461747573223A3432392C22706F737472696465722F6F726967696E223A7B226D61726B657273223A5B2276657263656C2E61692E6572726F72222C2276657263656C2E61692E6572726F722E41495F41504943616C6C4572726F72225D2C226669656C6473223A7B226E616D65223A2241495F41504943616C6C4572726F72222C22737461747573436F6465223A3432392C226973526574727961626C65223A747275657D7D7D7D2C226F7073223A5B22736C656570225D7D5D7D',24258,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(23,2,7,22,'continue',9,3,3,205,1798837802305143,1798837802432397,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2272756E206D6F64656C52657175657374225D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2263316235666636643238222C226E6F77223A22323032372D30312D30315432313A30393A35342E3435333836325A222C226B696E64223A227374617274222C2264617461223A22617070726F7665643B6C6F6F6B20613B706179206220726566756E642063222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A332C22746167223A2238646535613235643435222C226E6F77223A22323032372D30312D30315432313A31303A30302E3537303930345A222C226B696E64223A22726573756C74222C226F70223A22633162356666366432382E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C206C6F6F6B20376635623336313561663839225D7D2C7B2273746570223A342C22746167223A2261663061303062663265222C226E6F77223A22323032372D30312D30315432313A31303A30302E3733363334365A222C226B696E64223A22726573756C74222C226F70223A22386465356132356434352E30222C22737461747573223A226F6B222C2264617461223A7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D2C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A362C22746167223A2261626632303164316430222C226E6F77223A22323032372D30312D30315432313A31303A30312E3230323438325A222C226B696E64223A22726573756C74222C226F70223A22616630613030626632652E30222C22737461747573223A226572726F72222C226572726F72223A22746865206D6F64656C2072657175657374206661696C65643A204854545020343239222C226661696C757265223A7B22636F6465223A226D6F64656C5F756E617661696C61626C65222C2264617461223A7B22737461747573223A3432392C22706F737472696465722F6F726967696E223A7B226D61726B657273223A5B2276657263656C2E61692E6572726F72222C2276657263656C2E61692E6572726F722E41495F41504943616C6C4572726F72225D2C226669656C6473223A7B226E616D65223A2241495F41504943616C6C4572726F72222C22737461747573436F6465223A3432392C226973526574727961626C65223A747275657D7D7D7D2C226F7073223A5B22736C656570225D7D2C7B2273746570223A372C22746167223A2239393038333034343732222C226E6F77223A22323032372D30312D30315432313A31303A30322E3331353232345A222C226B696E64223A2274696D6572222C226F70223A22616266323031643164302E30222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D5D7D',10081,NULL,NULL,NULL,NULL,NULL,12000);
INSERT INTO checkpoint VALUES(24,2,8,23,'continue',NULL,3,3,205,1798837802432397,1798837802546589,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2272756E206D6F64656C52657175657374225D2C226E657874223A7B226B696E64223A22726573756C74222C226F70223A22393930383330343437322E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F325F30222C22746F6F6C4E616D65223A22706179222C22696E707574223A227B5C226F726465725C223A5C22625C227D227D2C7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F325F31222C22746F6F6C4E616D65223A22726566756E64222C22696E707574223A227B5C226F726465725C223A5C22635C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D7D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2263316235666636643238222C226E6F77223A22323032372D30312D30315432313A30393A35342E3435333836325A222C226B696E64223A227374617274222C2264617461223A22617070726F7665643B6C6F6F6B20613B706179206220726566756E642063222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A332C22746167223A2238646535613235643435222C226E6F77223A22323032372D30312D30315432313A31303A30302E3537303930345A222C226B696E64223A22726573756C74222C226F70223A22633162356666366432382E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C206C6F6F6B20376635623336313561663839225D7D2C7B2273746570223A342C22746167223A2261663061303062663265222C226E6F77223A22323032372D30312D30315432313A31303A30302E3733363334365A222C226B696E64223A22726573756C74222C226F70223A22386465356132356434352E30222C22737461747573223A226F6B222C2264617461223A7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D2C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A362C22746167223A2261626632303164316430222C226E6F77223A22323032372D30312D30315432313A31303A30312E3230323438325A222C226B696E64223A22726573756C74222C226F70223A22616630613030626632652E30222C22737461747573223A226572726F72222C226572726F72223A22746865206D6F64656C2072657175657374206661696C65643A204854545020343239222C226661696C757265223A7B22636F6465223A226D6F64656C5F756E617661696C61626C65222C2264617461223A7B22737461747573223A3432392C22706F737472696465722F6F726967696E223A7B226D61726B657273223A5B2276657263656C2E61692E6572726F72222C2276657263656C2E61692E6572726F722E41495F41504943616C6C4572726F72225D2C226669656C6473223A7B226E616D65223A2241495F41504943616C6C4572726F72222C22737461747573436F6465223A3432392C226973526574727961626C65223A747275657D7D7D7D2C226F7073223A5B22736C656570225D7D2C7B2273746570223A372C22746167223A2239393038333034343732222C226E6F77223A22323032372D30312D30315432313A31303A30322E3331353232345A222C226B696E64223A2274696D6572222C226F70223A22616266323031643164302E30222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D5D7D',4641,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(25,2,9,24,'wait',NULL,4,4,343,1798837802546589,1798837802673575,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2263616C6C20706179222C2263616C6C20726566756E64225D2C226F70656E223A5B7B226964223A22313433393531373065642E30222C226B696E64223A2263616C6C222C226E616D65223A22706179227D2C7B226964223A22313433393531373065642E31222C226B696E64223A2263616C6C222C226E616D65223A22726566756E64227D5D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2263316235666636643238222C226E6F77223A22323032372D30312D30315432313A30393A35342E3435333836325A222C226B696E64223A227374617274222C2264617461223A22617070726F7665643B6C6F6F6B20613B706179206220726566756E642063222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A332C22746167223A2238646535613235643435222C226E6F77223A22323032372D30312D30315432313A31303A30302E3537303930345A222C226B696E64223A22726573756C74222C226F70223A22633162356666366432382E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C206C6F6F6B20376635623336313561663839225D7D2C7B2273746570223A342C22746167223A2261663061303062663265222C226E6F77223A22323032372D30312D30315432313A31303A30302E3733363334365A222C226B696E64223A22726573756C74222C226F70223A22386465356132356434352E30222C22737461747573223A226F6B222C2264617461223A7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D2C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A362C22746167223A2261626632303164316430222C226E6F77223A22323032372D30312D30315432313A31303A30312E3230323438325A222C226B696E64223A22726573756C74222C226F70223A22616630613030626632652E30222C22737461747573223A226572726F72222C226572726F72223A22746865206D6F64656C2072657175657374206661696C65643A204854545020343239222C226661696C757265223A7B22636F6465223A226D6F64656C5F756E617661696C61626C65222C2264617461223A7B22737461747573223A3432392C22706F737472696465722F6F726967696E223A7B226D61726B657273223A5B2276657263656C2E61692E6572726F72222C2276657263656C2E61692E6572726F722E41495F41504943616C6C4572726F72225D2C226669656C6473223A7B226E616D65223A2241495F41504943616C6C4572726F72222C22737461747573436F6465223A3432392C226973526574727961626C65223A747275657D7D7D7D2C226F7073223A5B22736C656570225D7D2C7B2273746570223A372C22746167223A2239393038333034343732222C226E6F77223A22323032372D30312D30315432313A31303A30322E3331353232345A222C226B696E64223A2274696D6572222C226F70223A22616266323031643164302E30222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A392C22746167223A2231343339353137306564222C226E6F77223A22323032372D30312D30315432313A31303A30322E3535303337325A222C226B696E64223A22726573756C74222C226F70223A22393930383330343437322E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F325F30222C22746F6F6C4E616D65223A22706179222C22696E707574223A227B5C226F726465725C223A5C22625C227D227D2C7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F325F31222C22746F6F6C4E616D65223A22726566756E64222C22696E707574223A227B5C226F726465725C223A5C22635C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C2070617920653732346337366333316531222C2263616C6C20726566756E6420303666393336386661333662225D7D5D7D',3783,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(26,2,10,25,'wait',10,5,5,467,1798837802708699,1798837802825300,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2263616C6C20726566756E64225D2C226F70656E223A5B7B226964223A22313433393531373065642E31222C226B696E64223A2263616C6C222C226E616D65223A22726566756E64227D5D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2263316235666636643238222C226E6F77223A22323032372D30312D30315432313A30393A35342E3435333836325A222C226B696E64223A227374617274222C2264617461223A22617070726F7665643B6C6F6F6B20613B706179206220726566756E642063222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A332C22746167223A2238646535613235643435222C226E6F77223A22323032372D30312D30315432313A31303A30302E3537303930345A222C226B696E64223A22726573756C74222C226F70223A22633162356666366432382E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A226C6F6F6B222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C206C6F6F6B20376635623336313561663839225D7D2C7B2273746570223A342C22746167223A2261663061303062663265222C226E6F77223A22323032372D30312D30315432313A31303A30302E3733363334365A222C226B696E64223A22726573756C74222C226F70223A22386465356132356434352E30222C22737461747573223A226F6B222C2264617461223A7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D2C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A362C22746167223A2261626632303164316430222C226E6F77223A22323032372D30312D30315432313A31303A30312E3230323438325A222C226B696E64223A22726573756C74222C226F70223A22616630613030626632652E30222C22737461747573223A226572726F72222C226572726F72223A22746865206D6F64656C2072657175657374206661696C65643A204854545020343239222C226661696C757265223A7B22636F6465223A226D6F64656C5F756E617661696C61626C65222C2264617461223A7B22737461747573223A3432392C22706F737472696465722F6F726967696E223A7B226D61726B657273223A5B2276657263656C2E61692E6572726F72222C2276657263656C2E61692E6572726F722E41495F41504943616C6C4572726F72225D2C226669656C6473223A7B226E616D65223A2241495F41504943616C6C4572726F72222C22737461747573436F6465223A3432392C226973526574727961626C65223A747275657D7D7D7D2C226F7073223A5B22736C656570225D7D2C7B2273746570223A372C22746167223A2239393038333034343732222C226E6F77223A22323032372D30312D30315432313A31303A30322E3331353232345A222C226B696E64223A2274696D6572222C226F70223A22616266323031643164302E30222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A392C22746167223A2231343339353137306564222C226E6F77223A22323032372D30312D30315432313A31303A30322E3535303337325A222C226B696E64223A22726573756C74222C226F70223A22393930383330343437322E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F325F30222C22746F6F6C4E616D65223A22706179222C22696E707574223A227B5C226F726465725C223A5C22625C227D227D2C7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F325F31222C22746F6F6C4E616D65223A22726566756E64222C22696E707574223A227B5C226F726465725C223A5C22635C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C2070617920653732346337366333316531222C2263616C6C20726566756E6420303666393336386661333662225D7D2C7B2273746570223A31302C22746167223A2238326561386438643565222C226E6F77223A22323032372D30312D30315432313A31303A30322E3730393833335A222C226B696E64223A22726573756C74222C226F70223A22313433393531373065642E30222C22737461747573223A226F6B222C2264617461223A227061792062206F6B227D5D7D',1134,NULL,NULL,NULL,NULL,NULL,1000);
INSERT INTO checkpoint VALUES(27,4,0,NULL,'wait',NULL,1,1,40,1798837802957360,1798837802957360,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(28,4,1,27,'continue',11,1,1,40,1798837802957360,1798837803025379,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2272756E206D6F64656C52657175657374225D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2233346464643163353161222C226E6F77223A22323032372D30312D30315432313A31303A30322E3937303733325A222C226B696E64223A227374617274222C2264617461223A22756E616E7377657265643B70617920613B7061792062222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D5D7D',13372,NULL,NULL,NULL,NULL,NULL,13000);
INSERT INTO checkpoint VALUES(29,4,2,28,'continue',NULL,1,1,40,1798837803025379,1798837803097810,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2272756E206D6F64656C52657175657374225D2C226E657874223A7B226B696E64223A22726573756C74222C226F70223A22333464646431633531612E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A22706179222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D7D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2233346464643163353161222C226E6F77223A22323032372D30312D30315432313A31303A30322E3937303733325A222C226B696E64223A227374617274222C2264617461223A22756E616E7377657265643B70617920613B7061792062222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D5D7D',3643,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(30,4,3,29,'wait',NULL,1,1,40,1798837803097810,1798837803168101,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2263616C6C20706179225D2C226F70656E223A5B7B226964223A22336462616633653533372E30222C226B696E64223A2263616C6C222C226E616D65223A22706179227D5D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2233346464643163353161222C226E6F77223A22323032372D30312D30315432313A31303A30322E3937303733325A222C226B696E64223A227374617274222C2264617461223A22756E616E7377657265643B70617920613B7061792062222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A332C22746167223A2233646261663365353337222C226E6F77223A22323032372D30312D30315432313A31303A30332E3131353436315A222C226B696E64223A22726573756C74222C226F70223A22333464646431633531612E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A22706179222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C2070617920343237316438383839623333225D7D5D7D',17651,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(31,4,4,30,'continue',12,2,2,164,1798837803205096,1798837803294722,1,NULL,X'7B22706F737472696465725F6A6F75726E616C223A342C2277616974696E67223A5B2272756E206D6F64656C52657175657374225D2C226A6F75726E616C223A5B7B2273746570223A312C22746167223A2233346464643163353161222C226E6F77223A22323032372D30312D30315432313A31303A30322E3937303733325A222C226B696E64223A227374617274222C2264617461223A22756E616E7377657265643B70617920613B7061792062222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D2C7B2273746570223A332C22746167223A2233646261663365353337222C226E6F77223A22323032372D30312D30315432313A31303A30332E3131353436315A222C226B696E64223A22726573756C74222C226F70223A22333464646431633531612E30222C22737461747573223A226F6B222C2264617461223A7B22636F6E74656E74223A5B7B2274797065223A22746F6F6C2D63616C6C222C22746F6F6C43616C6C4964223A2263616C6C5F315F30222C22746F6F6C4E616D65223A22706179222C22696E707574223A227B5C226F726465725C223A5C22615C227D227D5D2C2266696E697368526561736F6E223A7B22756E6966696564223A22746F6F6C2D63616C6C73222C22726177223A22746F6F6C5F63616C6C73227D2C227573616765223A7B22696E707574546F6B656E73223A7B22746F74616C223A3130302C226E6F4361636865223A3130302C22636163686552656164223A307D2C226F7574707574546F6B656E73223A7B22746F74616C223A31302C2274657874223A31302C22726561736F6E696E67223A307D2C22726177223A7B2270726F6D70745F746F6B656E73223A3130302C22636F6D706C6574696F6E5F746F6B656E73223A31302C22746F74616C5F746F6B656E73223A3131307D7D2C2270726F76696465724D65746164617461223A7B226C6F63616C223A7B7D7D2C22726573706F6E7365223A7B226964223A227265706C79222C2274696D657374616D70223A22313937302D30312D30315430303A30303A30312E3030305A222C226D6F64656C4964223A2274657374227D2C227761726E696E6773223A5B5D7D2C226F7073223A5B2263616C6C2070617920343237316438383839623333225D7D2C7B2273746570223A342C22746167223A2234326166663132373439222C226E6F77223A22323032372D30312D30315432313A31303A30332E3231373533375A222C226B696E64223A22726573756C74222C226F70223A22336462616633653533372E30222C22737461747573223A226F6B222C2264617461223A227061792061206F6B222C226A73223A7B2266756E6374696F6E73223A7B2230223A5B226D6F64656C526571756573743A38376238353762383A6632623637333435225D7D7D2C226F7073223A5B2272756E206D6F64656C52657175657374225D7D5D7D',12441,NULL,NULL,NULL,NULL,NULL,12000);
INSERT INTO outbox VALUES(1,NULL,1,1,0,1,0,40,1798837777813931,1798837777813931,'postrider.run.started',NULL,'01MB9HCDCNV0Q40B88XH16QE3X','01MB9HCDCNV0Q40B88XH16QE3X',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A22737570706F7274227D',1516732994,NULL,NULL);
INSERT INTO outbox VALUES(2,1,1,2,3,1,1,165,1798837793730388,1798837793730388,'postrider.call.done','01MB9HCWW0BPN9R1VZ75EJGJY6','01MB9HCDCNV0Q40B88XH16QE3X',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D4239484357573042504E395231565A3735454A474A5936222C22746F6F6C223A226C6F6F6B222C22737461747573223A22646F6E65222C226F7574636F6D65223A226F6B227D',3004207357,NULL,NULL);
INSERT INTO outbox VALUES(3,2,1,3,4,1,2,290,1798837793870159,1798837793870159,'postrider.call.done','01MB9HCX22GP0AAJP55GQVVPVH','01MB9HCDCNV0Q40B88XH16QE3X',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D4239484358323247503041414A50353547515656505648222C22746F6F6C223A226C6F6F6B222C22737461747573223A22646F6E65222C226F7574636F6D65223A226F6B227D',2319957192,NULL,NULL);
INSERT INTO outbox VALUES(4,3,1,4,7,1,3,409,1798837794365158,1798837794365158,'postrider.call.uncertain','01MB9HCXHAGX94WXAVH1VWNJ66','01MB9HCDCNV0Q40B88XH16QE3X',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D423948435848414758393457584156483156574E4A3636222C22746F6F6C223A22706179222C22737461747573223A22756E6365727461696E227D',3086870631,NULL,NULL);
INSERT INTO outbox VALUES(5,4,1,5,7,1,4,463,1798837794383669,1798837794383669,'postrider.run.paused',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B22726561736F6E223A2270617573656420627920616E206F70657261746F72227D',347142913,NULL,NULL);
INSERT INTO outbox VALUES(6,5,1,6,7,1,5,587,1798837794440930,1798837794440930,'postrider.call.done','01MB9HCXHAGX94WXAVH1VWNJ66','01MB9HCDCNV0Q40B88XH16QE3X',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D423948435848414758393457584156483156574E4A3636222C22746F6F6C223A22706179222C22737461747573223A22646F6E65222C226F7574636F6D65223A226F6B227D',1634518838,NULL,NULL);
INSERT INTO outbox VALUES(7,NULL,2,1,0,1,0,40,1798837794449296,1798837794449296,'postrider.run.started',NULL,'01MB9HCXMHETZ78JKR9B31R0WX','01MB9HCXMHETZ78JKR9B31R0WX',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A22737570706F7274227D',178381061,NULL,NULL);
INSERT INTO outbox VALUES(8,NULL,3,1,0,1,0,43,1798837794455750,1798837794455750,'postrider.run.started',NULL,'01MB9HCXMQC60DMMXJJCR4QE7R','01MB9HCXMQC60DMMXJJCR4QE7R',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A22756E617474656E646564227D',969309791,NULL,NULL);
INSERT INTO outbox VALUES(9,8,3,2,3,1,1,168,1798837795359657,1798837795359657,'postrider.call.done','01MB9HCYGM9E44P0QEV2XEDCW7','01MB9HCXMQC60DMMXJJCR4QE7R',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D4239484359474D39453434503051455632584544435737222C22746F6F6C223A226C6F6F6B222C22737461747573223A22646F6E65222C226F7574636F6D65223A226F6B227D',3564111431,NULL,NULL);
INSERT INTO outbox VALUES(10,9,3,3,6,1,2,306,1798837795951739,1798837795951739,'postrider.call.awaiting_approval','01MB9HCZ3FSMRM2BDNNJ40090C','01MB9HCXMQC60DMMXJJCR4QE7R','pr:call/01MB9HCYGM9E44P0QEV2XEDCW7',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D423948435A3346534D524D3242444E4E4A343030393043222C22746F6F6C223A22726566756E64222C22737461747573223A226177616974696E675F617070726F76616C227D',3064453185,NULL,NULL);
INSERT INTO outbox VALUES(11,7,2,2,3,1,1,165,1798837800726420,1798837800726420,'postrider.call.done','01MB9HD3QN7ZRWEFDZBK217H7H','01MB9HCXMHETZ78JKR9B31R0WX',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D4239484433514E375A52574546445A424B323137483748222C22746F6F6C223A226C6F6F6B222C22737461747573223A22646F6E65222C226F7574636F6D65223A226F6B227D',3242361075,NULL,NULL);
INSERT INTO outbox VALUES(12,11,2,3,6,1,2,205,1798837801302952,1798837801303045,'workflow.model_unavailable',NULL,'01MB9HCXMHETZ78JKR9B31R0WX','pr:call/01MB9HD3QN7ZRWEFDZBK217H7H',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B22737461747573223A3432397D',1057196889,NULL,NULL);
INSERT INTO outbox VALUES(13,12,2,4,9,1,3,343,1798837802673575,1798837802673575,'postrider.call.awaiting_approval','01MB9HD5NH8XQCND38S32GRW07','01MB9HCXMHETZ78JKR9B31R0WX','pr:javascript/default/approved/abf201d1d0.0',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D42394844354E48385851434E4433385333324752573037222C22746F6F6C223A22726566756E64222C22737461747573223A226177616974696E675F617070726F76616C227D',3103581671,NULL,NULL);
INSERT INTO outbox VALUES(14,13,2,5,9,1,4,467,1798837802708699,1798837802708699,'postrider.call.done','01MB9HD5NH8XQCND38S2783Q43','01MB9HCXMHETZ78JKR9B31R0WX',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D42394844354E48385851434E4433385332373833513433222C22746F6F6C223A22706179222C22737461747573223A22646F6E65222C226F7574636F6D65223A226F6B227D',3921091758,NULL,NULL);
INSERT INTO outbox VALUES(15,NULL,4,1,0,1,0,40,1798837802957360,1798837802957360,'postrider.run.started',NULL,'01MB9HD5YDCRK39XGSHSC8V90F','01MB9HD5YDCRK39XGSHSC8V90F',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A22737570706F7274227D',449686113,NULL,NULL);
INSERT INTO outbox VALUES(16,15,4,2,3,1,1,164,1798837803205096,1798837803205096,'postrider.call.done','01MB9HD6501JPJ2WDG7JMJNZST','01MB9HD5YDCRK39XGSHSC8V90F',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D42394844363530314A504A32574447374A4D4A4E5A5354222C22746F6F6C223A22706179222C22737461747573223A22646F6E65222C226F7574636F6D65223A226F6B227D',3193902701,NULL,NULL);
INSERT INTO age VALUES(1798837777327701,0,0,0);
INSERT INTO size_sample VALUES(1798837777297014,155648);
INSERT INTO inbox VALUES(1,1,'default','between-turns','support',NULL,'01MB9HCDCNV0Q40B88XH16QE3X','start','http',0,'01MB9HCDCNV0Q40B88XH16QE3X',NULL,NULL,1798837777813931,1798837777813931,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,1,1,NULL,NULL,NULL,NULL,NULL,X'226265747765656E2D7475726E733B6C6F6F6B2061206C6F6F6B20623B706179206C6F73743B706179206322',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(2,1,'default','between-turns','support',NULL,'pr:call/01MB9HCWW0BPN9R1VZ75EJGJY6','postrider.call.result','call',0,'01MB9HCDCNV0Q40B88XH16QE3X','01MB9HCWW0BPN9R1VZ75EJGJY6',NULL,1798837793730388,1798837793730388,NULL,NULL,0,NULL,NULL,1,3,NULL,1,4,NULL,NULL,NULL,NULL,NULL,X'7B226964223A22373563303264376463652E30222C22746F6F6C223A226C6F6F6B222C22737461747573223A226F6B222C22726573756C74223A7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D2C226572726F72223A22227D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(3,1,'default','between-turns','support',NULL,'pr:call/01MB9HCX22GP0AAJP55GQVVPVH','postrider.call.result','call',0,'01MB9HCDCNV0Q40B88XH16QE3X','01MB9HCX22GP0AAJP55GQVVPVH',NULL,1798837793870159,1798837793870158,NULL,NULL,0,NULL,NULL,1,4,NULL,1,5,NULL,NULL,NULL,NULL,NULL,X'7B226964223A22353131303434393334382E30222C22746F6F6C223A226C6F6F6B222C22737461747573223A226F6B222C22726573756C74223A7B22726573756C74223A226C6F6F6B2062206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2231223A2262227D2C2272656D6F766564223A5B5D7D5D7D2C226572726F72223A22227D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(4,1,'default','between-turns','support',NULL,'pr:call/01MB9HCXHAGX94WXAVH1VWNJ66','postrider.call.result','call',0,'01MB9HCDCNV0Q40B88XH16QE3X','01MB9HCXHAGX94WXAVH1VWNJ66',NULL,1798837794440930,1798837794440929,NULL,NULL,0,NULL,NULL,1,7,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A22326265366632653262342E30222C22746F6F6C223A22706179222C22737461747573223A226F6B222C22726573756C74223A2270616964222C226572726F72223A22227D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(5,2,'default','approved','support',NULL,'01MB9HCXMHETZ78JKR9B31R0WX','start','http',0,'01MB9HCXMHETZ78JKR9B31R0WX',NULL,NULL,1798837794449296,1798837794449295,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,2,1,NULL,NULL,NULL,NULL,NULL,X'22617070726F7665643B6C6F6F6B20613B706179206220726566756E64206322',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(6,3,'default','rejected','unattended',NULL,'01MB9HCXMQC60DMMXJJCR4QE7R','start','http',0,'01MB9HCXMQC60DMMXJJCR4QE7R',NULL,NULL,1798837794455750,1798837794455749,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,3,1,NULL,NULL,NULL,NULL,NULL,X'2272656A65637465643B6C6F6F6B20613B726566756E64206222',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(7,3,'default','rejected','unattended',NULL,'pr:call/01MB9HCYGM9E44P0QEV2XEDCW7','postrider.call.result','call',0,'01MB9HCXMQC60DMMXJJCR4QE7R','01MB9HCYGM9E44P0QEV2XEDCW7',NULL,1798837795359657,1798837795359656,NULL,NULL,0,NULL,NULL,3,3,NULL,3,4,NULL,NULL,NULL,NULL,NULL,X'7B226964223A22303234363161653039342E30222C22746F6F6C223A226C6F6F6B222C22737461747573223A226F6B222C22726573756C74223A7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D2C226572726F72223A22227D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(8,2,'default','approved','support',NULL,'pr:call/01MB9HD3QN7ZRWEFDZBK217H7H','postrider.call.result','call',0,'01MB9HCXMHETZ78JKR9B31R0WX','01MB9HD3QN7ZRWEFDZBK217H7H',NULL,1798837800726420,1798837800726419,NULL,NULL,0,NULL,NULL,2,3,NULL,2,4,NULL,NULL,NULL,NULL,NULL,X'7B226964223A22386465356132356434352E30222C22746F6F6C223A226C6F6F6B222C22737461747573223A226F6B222C22726573756C74223A7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D2C226572726F72223A22227D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(9,2,'default','approved','support',NULL,'pr:javascript/default/approved/abf201d1d0.0','workflow.timer','timer',0,'01MB9HCXMHETZ78JKR9B31R0WX','pr:call/01MB9HD3QN7ZRWEFDZBK217H7H',NULL,1798837801303045,1798837802303044,NULL,NULL,0,NULL,NULL,2,6,'abf201d1d0.0',2,7,NULL,NULL,NULL,NULL,NULL,X'22616266323031643164302E3022','{"from":{"node":"javascript","agent":"support","run":"approved","id":"abf201d1d0.0"}}',NULL,NULL,1798837801303044,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(10,2,'default','approved','support',NULL,'pr:call/01MB9HD5NH8XQCND38S2783Q43','postrider.call.result','call',0,'01MB9HCXMHETZ78JKR9B31R0WX','01MB9HD5NH8XQCND38S2783Q43',NULL,1798837802708699,1798837802708698,NULL,NULL,0,NULL,NULL,2,9,NULL,2,10,NULL,NULL,NULL,NULL,NULL,X'7B226964223A22313433393531373065642E30222C22746F6F6C223A22706179222C22737461747573223A226F6B222C22726573756C74223A227061792062206F6B222C226572726F72223A22227D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(11,4,'default','unanswered','support',NULL,'01MB9HD5YDCRK39XGSHSC8V90F','start','http',0,'01MB9HD5YDCRK39XGSHSC8V90F',NULL,NULL,1798837802957360,1798837802957359,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,4,1,NULL,NULL,NULL,NULL,NULL,X'22756E616E7377657265643B70617920613B706179206222',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(12,4,'default','unanswered','support',NULL,'pr:call/01MB9HD6501JPJ2WDG7JMJNZST','postrider.call.result','call',0,'01MB9HD5YDCRK39XGSHSC8V90F','01MB9HD6501JPJ2WDG7JMJNZST',NULL,1798837803205096,1798837803205095,NULL,NULL,0,NULL,NULL,4,3,NULL,4,4,NULL,NULL,NULL,NULL,NULL,X'7B226964223A22336462616633653533372E30222C22746F6F6C223A22706179222C22737461747573223A226F6B222C22726573756C74223A227061792061206F6B222C226572726F72223A22227D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO seen VALUES('default','approved','pr:javascript/default/approved/abf201d1d0.0',X'0BDFBB32434DB20ED530981467C03937A291B8741FA37470D18F4117CAEA4876',9,0,NULL,1798837801303044,NULL);
INSERT INTO call VALUES(1,'01MB9HCWW0BPN9R1VZ75EJGJY6',1,1,3,'75c02d7dce.0','look','done',1,1,0,0,0,0,1,0,1798837793663780,0,3,1798837793663780,1798837793730388,'01MB9HCDCNV0Q40B88XH16QE3X','','ok','',X'7B226F72646572223A2261222C22706F737472696465722F636F6E74657874223A7B226F7264657273223A5B5D7D7D',X'7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D',1,NULL,NULL,NULL);
INSERT INTO call VALUES(2,'01MB9HCX22GP0AAJP55GQVVPVH',1,1,4,'5110449348.0','look','done',1,1,0,0,0,0,1,0,1798837793858336,0,4,1798837793858337,1798837793870159,'01MB9HCDCNV0Q40B88XH16QE3X','','ok','',X'7B226F72646572223A2262222C22706F737472696465722F636F6E74657874223A7B226F7264657273223A5B2261225D7D7D',X'7B22726573756C74223A226C6F6F6B2062206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2231223A2262227D2C2272656D6F766564223A5B5D7D5D7D',1,NULL,NULL,NULL);
INSERT INTO call VALUES(3,'01MB9HCXHAGX94WXAVH1VWNJ66',1,1,7,'2be6f2e2b4.0','pay','done',1,0,0,0,0,0,1,1,1798837794346737,0,7,1798837794346738,1798837794440930,'01MB9HCDCNV0Q40B88XH16QE3X','','ok','',X'7B226F72646572223A226C6F7374227D',X'227061696422',1,NULL,NULL,NULL);
INSERT INTO call VALUES(4,'01MB9HCYGM9E44P0QEV2XEDCW7',3,3,3,'02461ae094.0','look','done',1,1,0,0,0,0,1,0,1798837795348772,0,3,1798837795348773,1798837795359657,'01MB9HCXMQC60DMMXJJCR4QE7R','','ok','',X'7B226F72646572223A2261222C22706F737472696465722F636F6E74657874223A7B226F7264657273223A5B5D7D7D',X'7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D',1,NULL,NULL,NULL);
INSERT INTO call VALUES(5,'01MB9HCZ3FSMRM2BDNNJ40090C',3,3,6,'1914b99d14.0','refund','awaiting_approval',0,1,0,1,0,0,0,0,1798837795951738,0,5,1798837795951739,1798837795951739,'01MB9HCXMQC60DMMXJJCR4QE7R','','','',X'7B226F72646572223A2262222C22706F737472696465722F636F6E74657874223A7B226F7264657273223A5B2261225D7D7D',NULL,1,1802437795951652,NULL,NULL);
INSERT INTO call VALUES(6,'01MB9HD3QN7ZRWEFDZBK217H7H',2,2,3,'8de5a25d45.0','look','done',1,1,0,0,0,0,1,0,1798837800693086,0,3,1798837800693087,1798837800726420,'01MB9HCXMHETZ78JKR9B31R0WX','','ok','',X'7B226F72646572223A2261222C22706F737472696465722F636F6E74657874223A7B226F7264657273223A5B5D7D7D',X'7B22726573756C74223A226C6F6F6B2061206F6B222C226461746573223A5B5D2C22706F737472696465722F636F6E74657874223A5B7B2270617274223A312C22736574223A7B2230223A2261227D2C2272656D6F766564223A5B5D7D5D7D',1,NULL,NULL,NULL);
INSERT INTO call VALUES(7,'01MB9HD5NH8XQCND38S2783Q43',2,2,9,'14395170ed.0','pay','done',1,1,0,0,0,0,1,0,1798837802673574,0,9,1798837802673575,1798837802708699,'01MB9HCXMHETZ78JKR9B31R0WX','','ok','',X'7B226F72646572223A2262227D',X'227061792062206F6B22',1,NULL,NULL,NULL);
INSERT INTO call VALUES(8,'01MB9HD5NH8XQCND38S32GRW07',2,2,9,'14395170ed.1','refund','awaiting_approval',0,1,0,1,0,0,0,0,1798837802673574,0,8,1798837802673575,1798837802673575,'01MB9HCXMHETZ78JKR9B31R0WX','','','',X'7B226F72646572223A2263222C22706F737472696465722F636F6E74657874223A7B226F7264657273223A5B2261225D7D7D',NULL,1,1802437802673425,NULL,NULL);
INSERT INTO call VALUES(9,'01MB9HD6501JPJ2WDG7JMJNZST',4,4,3,'3dbaf3e537.0','pay','done',1,1,0,0,0,0,1,0,1798837803168100,0,3,1798837803168101,1798837803205096,'01MB9HD5YDCRK39XGSHSC8V90F','','ok','',X'7B226F72646572223A2261227D',X'227061792061206F6B22',1,NULL,NULL,NULL);
INSERT INTO audit VALUES(1,1798837794383669,'pause','default/between-turns',NULL);
INSERT INTO audit VALUES(2,1798837794440930,'resolve','default/between-turns call 01MB9HCXHAGX94WXAVH1VWNJ66','tool pay, arguments sha256:2008f80cf5d20da3b1e54912778869d91a8d8f9f3ea544dab21c513bf035f8d3, outcome ok');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('run',4);
INSERT INTO sqlite_sequence VALUES('branch',4);
INSERT INTO sqlite_sequence VALUES('outbox',16);
INSERT INTO sqlite_sequence VALUES('checkpoint',31);
INSERT INTO sqlite_sequence VALUES('inbox',12);
INSERT INTO sqlite_sequence VALUES('call',9);
INSERT INTO sqlite_sequence VALUES('audit',2);
CREATE INDEX run_wake ON run (agent, wake_us, id, status) WHERE status IN ('ready', 'waiting');
CREATE INDEX run_running ON run (id) WHERE status = 'running';
CREATE INDEX run_unhosted ON run (id) WHERE status = 'unhosted';
CREATE INDEX run_stopped ON run (status, tenant, name) WHERE status = 'paused' OR status = 'failed';
CREATE TRIGGER run_removed AFTER DELETE ON run BEGIN
  UPDATE meta SET removed_runs = removed_runs + 1, done_runs = done_runs - (old.status = 'done'),
    failed_runs = failed_runs - (old.status = 'failed') WHERE id = 1;
END;
CREATE INDEX tombstone_age ON tombstone (seen_us);
CREATE INDEX removed_branch_ship ON removed_branch (tenant, ship_seq);
CREATE INDEX branch_backlog ON branch (tenant, backlog_id) WHERE shipped < exportable;
CREATE INDEX branch_ship ON branch (tenant, ship_seq) WHERE ship_seq > 0;
CREATE INDEX branch_held ON branch (hold_us) WHERE hold_us IS NOT NULL AND shipped < exportable;
CREATE INDEX branch_withheld ON branch (id) WHERE exportable < head_lsn;
CREATE INDEX branch_parent ON branch (parent) WHERE parent IS NOT NULL;
CREATE UNIQUE INDEX checkpoint_mark ON checkpoint (branch, step) WHERE step % 16 = 0;
CREATE UNIQUE INDEX outbox_mark ON outbox (branch, lsn) WHERE lsn % 16 = 0;
CREATE INDEX outbox_creator ON outbox (creator_branch, creator_step) WHERE creator_branch IS NOT NULL;
CREATE INDEX dead_letter ON dead (record) WHERE reason = 'poison' AND dropped_us IS NULL;
CREATE INDEX dead_requeued ON dead (requeued_us) WHERE requeued_us IS NOT NULL;
CREATE INDEX retained_position ON retained (position);
CREATE INDEX moved_position ON moved_message (position);
CREATE INDEX device_backlog ON device_queue (tenant, backlog_id) WHERE shipped < exportable;
CREATE INDEX device_run ON device_queue (run) WHERE shipped < exportable;
CREATE INDEX device_held ON device_queue (hold_us) WHERE hold_us IS NOT NULL AND shipped < exportable;
CREATE INDEX resend_branch ON resend (branch, consumer);
CREATE INDEX remains_held ON remains (what) WHERE what = 4;
CREATE INDEX unreceipted_next ON unreceipted (next_us);
CREATE INDEX receipt_receiver ON receipt (receiver, epoch);
CREATE INDEX command_stream ON command_order (tenant, from_run, to_node, to_run, receipted, epoch, n);
CREATE INDEX command_expiry ON command_order (expires_us) WHERE expires_us IS NOT NULL;
CREATE TRIGGER command_dead AFTER INSERT ON dead BEGIN
  DELETE FROM command_order WHERE branch = new.branch AND lsn = new.lsn;
END;
CREATE TRIGGER command_withheld AFTER UPDATE OF withheld_us ON outbox BEGIN
  DELETE FROM command_order WHERE branch = new.branch AND lsn = new.lsn;
END;
CREATE INDEX waiting_stream ON waiting_command (node, tenant, from_run, to_run, epoch, n) WHERE outcome IS NULL;
CREATE INDEX waiting_ready ON waiting_command (node, tenant, from_run, to_run) WHERE ready = 1;
CREATE INDEX waiting_expiry ON waiting_command (expires_us) WHERE expires_us IS NOT NULL;
CREATE INDEX waiting_released ON waiting_command (outcome) WHERE outcome IS NOT NULL;
CREATE INDEX inbox_pending ON inbox (run, due_us, id) WHERE consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL;
CREATE INDEX inbox_created ON inbox (created_branch, created_step) WHERE created_branch IS NOT NULL;
CREATE INDEX inbox_cancelled ON inbox (cancelled_branch, cancelled_step) WHERE cancelled_branch IS NOT NULL;
CREATE INDEX inbox_command ON inbox (command_id, created_branch) WHERE command_id IS NOT NULL AND consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL;
CREATE INDEX inbox_ended ON inbox (run, outcome, id) WHERE outcome IS NOT NULL;
CREATE INDEX inbox_dead ON inbox (tenant, id) WHERE outcome = 'dead';
CREATE INDEX inbox_over ON inbox (id) WHERE outcome <> 'dead';
CREATE INDEX inbox_stray ON inbox (tenant, run_name, due_us, id) WHERE run IS NULL AND consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL;
CREATE INDEX inbox_at ON inbox (id) WHERE at_us IS NOT NULL AND consumed_branch IS NULL AND cancelled_branch IS NULL AND ended_us IS NULL;
CREATE INDEX seen_age ON seen (at_us);
CREATE INDEX call_step ON call (run, step);
CREATE INDEX call_unfinished ON call (run, id) WHERE finished = 0;
CREATE INDEX call_ready ON call (tool, next_us) WHERE status = 'pending' AND first = 1;
CREATE INDEX call_undone ON call (run) WHERE finished = 0 AND undone = 1;
CREATE INDEX call_expiry ON call (expires_us) WHERE expires_us IS NOT NULL AND (status = 'pending' OR status = 'awaiting_approval');
CREATE VIEW overdue AS
SELECT branch, lsn FROM unreceipted WHERE since_us < (SELECT (unixepoch() - receipt_timeout) * 1000000 FROM meta WHERE id = 1);
CREATE VIEW record_state AS
SELECT o.id, r.tenant, r.name AS run, b.ulid AS branch, b.gen, o.lsn, o.step,
       CASE o.kind WHEN 1 THEN 'event' WHEN 2 THEN 'command' ELSE 'message' END AS kind,
       o.type, COALESCE(o.topic, o.to_agent || '@' || o.to_node, '') AS destination, o.recorded_us,
       CASE WHEN o.withheld_us IS NOT NULL AND d.lsn IS NULL THEN 'withheld'
            WHEN o.kind = 3 AND d.dropped_us IS NOT NULL AND o.lsn <= b.exportable THEN 'dropped'
            WHEN o.lsn > COALESCE(q.shipped, b.shipped) THEN iif(o.lsn > b.exportable, 'withheld', 'pending')
            WHEN d.reason = 'expired' OR d.reason = 'superseded' THEN d.reason
            WHEN d.dropped_us IS NOT NULL THEN 'dropped'
            WHEN d.reason = 'poison' THEN 'dead'
            ELSE iif(EXISTS (SELECT 1 FROM overdue u WHERE u.branch = o.branch AND u.lsn = o.lsn), 'unreceipted', 'shipped') END AS state
FROM outbox o
JOIN branch b ON b.id = o.branch
JOIN run r ON r.id = b.run
LEFT JOIN device_queue q ON q.id = o.branch AND EXISTS (SELECT 1 FROM device_message m WHERE m.branch = o.branch AND m.lsn = o.lsn)
LEFT JOIN dead d ON d.branch = o.branch AND d.lsn = o.lsn;
PRAGMA application_id = 1347638354;
PRAGMA user_version = 14;
COMMIT;
