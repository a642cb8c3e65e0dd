-- Written by Postrider 0.6.0. See writeFixtures in internal/test/compat.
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
  claim_alone INTEGER CHECK (claim_alone IN (0, 1)),  -- 1: an isolated retry, or no other step was in flight at the claim
  claim_boot  TEXT,                                   -- meta.boot at the time of the claim
  alone_us    INTEGER,                                -- time of the last claim, if that was an isolated retry; the oldest goes first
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
INSERT INTO meta VALUES(1,'n1',1799460046,1799460046,0,'','',0,'postrider-n1-YRMC3AX75F','1464e912-8112-4ad1-beee-45c97d0042ff',1799460110064748,616527824,1799460110064748,1799460110064748,0,194,'FTOSJZJWRS2CXDPO5DQQHN2LGB',3,0,0,0,0,86400,604800000000,262144,67108864,268435456,0,0,0,0,0,0,0,1,1,0,'',NULL);
INSERT INTO writer VALUES('2ZPOPQK6EADYVA3LOGTYCHBQGX',173,1799460105445677);
INSERT INTO writer VALUES('5L3PPLZMYSU6SV2BU35EPL5C6Q',155,1799460104635423);
INSERT INTO writer VALUES('6JRICXOP2YTKAWZ6OGS35SUIB7',25,1799460047118281);
INSERT INTO writer VALUES('BX4F2T5OF6LAY4WAVF4Z5BWSXK',187,1799460106141381);
INSERT INTO writer VALUES('CYLBJRWM472ADXYQKOGYCFS5IV',113,1799460055504684);
INSERT INTO writer VALUES('ES5MUH3DW4ECTJTVYT33NL7XU3',48,1799460048336128);
INSERT INTO writer VALUES('EWBKA76I4KDYNBTTAZWVJ57XT5',109,1799460055264628);
INSERT INTO writer VALUES('EXGBVYPT5YK4QI4OOZMB2YQYIW',169,1799460105307310);
INSERT INTO writer VALUES('F6QGMNKIH5ZYMORHFPAQHE5UBH',30,1799460047637860);
INSERT INTO writer VALUES('FEDRJT3FIURRV42NBALPYYX4X4',32,1799460047669404);
INSERT INTO writer VALUES('FTKDRXOXN5Q4MY5DZZ5YYLSNYA',177,1799460105708217);
INSERT INTO writer VALUES('GCTCNIITEDKD7WETFU5QRY4IKD',103,1799460055106034);
INSERT INTO writer VALUES('GR4EUN6437T7YSZ65MQV55CMJI',118,1799460055641544);
INSERT INTO writer VALUES('HD2RMKCI4IH5MKMM5U3HCXE7T7',46,1799460048308329);
INSERT INTO writer VALUES('KRPZ2RKSHONZTBKETJPSV7RQMC',95,1799460054945942);
INSERT INTO writer VALUES('L3Q4EBKR3NNKI4B7YXPYUJOOMY',97,1799460054968759);
INSERT INTO writer VALUES('M6DSUGIMQZIJORTKSZHKMD6JKN',181,1799460105848794);
INSERT INTO writer VALUES('ML3F6NMFOIMAXHVOV7OXNWKGN6',55,1799460049458752);
INSERT INTO writer VALUES('NRWGYD2PFEWMCYGRAJKCV7YHKZ',167,1799460105277429);
INSERT INTO writer VALUES('OGD765J4T5JXOUOITEYIT3UZEL',40,1799460048043962);
INSERT INTO writer VALUES('PBHMIHMSMHWOTUKKKCXXVHW24S',122,1799460055877746);
INSERT INTO writer VALUES('PJB5DQWER2R67I7UB3NZA6FR6T',59,1799460049700600);
INSERT INTO writer VALUES('Q74UIV3FWPIY2AC5YDBSQ6GKOA',132,1799460056260765);
INSERT INTO writer VALUES('S4BKBHSMI37NDD6MWOULENXZF7',159,1799460104890291);
INSERT INTO writer VALUES('T7PILZDJQULYDPYE7OEBUOHLW4',185,1799460106102067);
INSERT INTO writer VALUES('WGZAFYJSVQJ3NJ3O5WHND63UMS',127,1799460056119395);
INSERT INTO writer VALUES('WQ5B5ODKDDQKPQ6BK3XYYZR7KM',137,1799460056501221);
INSERT INTO writer VALUES('WSY4FDM623DEHC62VH6E2LGFAV',145,1799460104422058);
INSERT INTO writer VALUES('WV5CZUEOPOU7JHKVFGUPF667P6',192,1799460110031760);
INSERT INTO writer VALUES('XGI2PFLK2U7DTGN7U47HEJKT67',44,1799460048279654);
INSERT INTO writer VALUES('YK4PC3HADNKWWB4T3PX4ZF6MRW',18,1799460046974147);
INSERT INTO writer VALUES('Z7GK637HDWJAYRBJC6TVYZY4PT',36,1799460047911061);
INSERT INTO writer VALUES('ZCUW74Z2HAG4QKIZE257ZM4RJW',163,1799460105143178);
INSERT INTO writer VALUES('ZPGFWYPY6ZHYUJJWF3UKT3ERV2',65,1799460049839917);
INSERT INTO agent VALUES('a','exec',1,1799460045657125,1799460104535839);
INSERT INTO agent VALUES('b','exec',1,1799460045657125,1799460104535839);
INSERT INTO agent VALUES('u','exec',1,1799460045657125,1799460104535839);
INSERT INTO run VALUES(1,'default','rewound','a',2,2,0,'idle',NULL,7,NULL,NULL,1,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,0,0,NULL,1799460046974147,1799460047805207,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(2,'default','timers','a',3,1,0,'waiting',1799463648011231,2,NULL,NULL,1,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,0,0,NULL,1799460047911061,1799460048011231,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(3,'default','done','a',4,1,0,'done',NULL,2,NULL,NULL,1,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,0,0,NULL,1799460048043962,1799460048205200,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(4,'default','failed','a',5,1,0,'failed',NULL,2,NULL,NULL,0,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,0,0,NULL,1799460048279654,1799460048420801,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(5,'default','dead','b',6,1,0,'idle',NULL,2,NULL,NULL,0,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,0,0,NULL,1799460048308329,1799460048424028,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(6,'default','paused','b',7,1,0,'paused',NULL,2,1,10,0,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,1,0,'agent says retryable: unavailable',1799460048336128,1799460048421164,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(7,'default','poison','a',8,1,0,'idle',NULL,6,NULL,NULL,1,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,0,0,NULL,1799460049458752,1799460050003032,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(8,'default','skipped','u',9,1,0,'idle',NULL,4,NULL,NULL,1,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,0,0,NULL,1799460054945942,1799460055010663,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(9,'default','unsure','u',10,1,0,'idle',NULL,4,NULL,NULL,1,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,0,0,NULL,1799460055106034,1799460055216562,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(10,'default','paid','a',11,1,0,'idle',NULL,4,NULL,NULL,1,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,0,0,NULL,1799460055264628,1799460056607295,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(11,'default','approve','a',12,1,0,'idle',NULL,2,NULL,NULL,1,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,0,0,NULL,1799460055504684,1799460055611321,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(12,'default','reject','a',13,1,0,'idle',NULL,2,NULL,NULL,1,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,0,0,NULL,1799460055641544,1799460055812646,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(13,'default','retry','a',14,1,0,'idle',NULL,2,NULL,NULL,1,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,0,0,NULL,1799460055877746,1799460056003965,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(14,'default','resolve','a',15,1,0,'idle',NULL,2,NULL,NULL,1,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,0,0,NULL,1799460056119395,1799460056203813,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(15,'default','fail','a',16,1,0,'idle',NULL,2,NULL,NULL,1,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,0,0,NULL,1799460056260765,1799460056404024,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(16,'default','backlog','a',18,2,0,'idle',NULL,9,NULL,NULL,1,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,0,0,NULL,1799460104635423,1799460105409122,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(17,'default','effects','a',19,1,0,'waiting',1803060105606502,2,NULL,NULL,1,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,0,0,NULL,1799460105445677,1799460105606502,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(18,'default','expired','a',20,1,0,'idle',NULL,2,NULL,NULL,1,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,0,0,NULL,1799460105708217,1799460105802410,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(19,'default','dropped','a',21,1,0,'idle',NULL,2,NULL,NULL,1,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,0,0,NULL,1799460105848794,1799460106004563,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(20,'default','asking','u',22,1,0,'idle',NULL,2,NULL,NULL,1,'1464e912-8112-4ad1-beee-45c97d0042ff',NULL,0,0,NULL,1799460106141381,1799460106208026,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(21,'default','~node','~node',23,1,0,'idle',NULL,0,NULL,NULL,NULL,NULL,NULL,0,0,NULL,1799460110000483,1799460110000483,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(22,'default','pending','b',24,1,0,'ready',1799460110064748,0,NULL,NULL,NULL,NULL,NULL,0,0,NULL,1799460110064748,1799460110064748,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(1,'01MBW2TJ3Z7JFNBGTMEADYBMBS',1,'default',1,1799460046,NULL,0,0,NULL,1799460046974147,2,3,3,3,3,62,2,47,3,62,1799460047205957,2,2,0,0,3,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(2,'01MBW2TJRRH8HYB8PE4K3TVDCT',1,'default',2,1799460046,1,1,2,'test',1799460047637860,2,4,4,4,5,119,4,119,4,119,1799460047805207,3,3,0,0,4,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(3,'01MBW2TK17X8876SSA669SHQXN',2,'default',1,1799460046,NULL,0,0,NULL,1799460047911061,1,1,1,6,6,34,1,34,1,34,1799460047911061,4,4,0,0,6,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(4,'01MBW2TK5DZRRXKTQ7GEDNGY8Q',3,'default',1,1799460046,NULL,0,0,NULL,1799460048043962,1,2,2,8,8,56,2,56,2,56,1799460048205200,5,5,0,0,7,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(5,'01MBW2TKCR0Z2V3NMS93082Z6C',4,'default',1,1799460046,NULL,0,0,NULL,1799460048279654,1,2,2,12,12,58,2,58,2,58,1799460048420801,9,9,0,0,9,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(6,'01MBW2TKDN7FX9J6DT36FM3J0T',5,'default',1,1799460046,NULL,0,0,NULL,1799460048308329,0,1,1,10,10,34,1,34,1,34,1799460048308329,7,7,0,0,10,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(7,'01MBW2TKEHTQXQWZ61WA7P55KH',6,'default',1,1799460046,NULL,0,0,NULL,1799460048336128,0,2,2,11,13,100,2,100,2,100,1799460048421164,10,10,0,0,11,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(8,'01MBW2TMHKK6992C1BSBF7H60T',7,'default',1,1799460046,NULL,0,0,NULL,1799460049458752,3,4,4,16,17,85,4,85,4,85,1799460050003032,12,12,0,0,16,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(9,'01MBW2TSX2NJ0ZJ1FW141NYVY7',8,'default',1,1799460046,NULL,0,0,NULL,1799460054945942,1,2,2,18,19,80,2,80,2,80,1799460055007132,14,14,0,0,18,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(10,'01MBW2TT22M8AECRREXQ4YE9M2',9,'default',1,1799460046,NULL,0,0,NULL,1799460055106034,2,3,3,21,22,238,3,238,3,238,1799460055213742,16,16,0,0,21,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(11,'01MBW2TT71NXH6YNGHS6PNYEYC',10,'default',1,1799460046,NULL,0,0,NULL,1799460055264628,2,4,4,34,36,408,4,408,4,408,1799460056605691,28,28,0,0,35,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(12,'01MBW2TTEH44V1EW2WGA2SR43E',11,'default',1,1799460046,NULL,0,0,NULL,1799460055504684,1,2,2,25,26,169,2,169,2,169,1799460055611321,18,18,0,0,25,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(13,'01MBW2TTJTXCVYMF250F8D941D',12,'default',1,1799460046,NULL,0,0,NULL,1799460055641544,1,2,2,27,28,169,2,169,2,169,1799460055812646,20,20,0,0,28,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(14,'01MBW2TTT6HMM56TGBBXV98HKF',13,'default',1,1799460046,NULL,0,0,NULL,1799460055877746,1,2,2,29,30,154,2,154,2,154,1799460056008502,22,22,0,0,30,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(15,'01MBW2TV1RG06TAZV740D9272E',14,'default',1,1799460046,NULL,0,0,NULL,1799460056119395,1,2,2,31,32,154,2,154,2,154,1799460056207842,24,24,0,0,32,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(16,'01MBW2TV65900ZST1PGCQRT8VE',15,'default',1,1799460046,NULL,0,0,NULL,1799460056260765,1,2,2,33,34,154,2,154,2,154,1799460056408343,26,26,0,0,34,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(17,'01MBW2WADVEK479FBA68DFMZKX',16,'default',1,1799460046,NULL,0,0,NULL,1799460104635423,3,4,4,38,40,75,3,58,0,0,1799460104635423,0,0,0,0,37,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(18,'01MBW2WB1YJJYBXDFHYJH0WWMD',16,'default',2,1799460046,17,2,3,'rewind',1799460105277429,3,5,5,39,42,121,5,121,3,0,1799460105277429,0,0,0,0,41,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(19,'01MBW2WB76F0P6P3V3BXTTSVP8',17,'default',1,1799460046,NULL,0,0,NULL,1799460105445677,1,5,2,41,47,149,5,149,0,0,1799460105445677,0,0,0,0,43,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(20,'01MBW2WBFG6CZ5M0FCYYRE6K08',18,'default',1,1799460046,NULL,0,0,NULL,1799460105708217,1,3,1,43,50,140,3,140,0,0,1799460105708217,0,0,0,0,48,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(21,'01MBW2WBKXG0168NTCWZ30RSTE',19,'default',1,1799460046,NULL,0,0,NULL,1799460105848794,1,2,1,45,52,45,2,45,0,0,1799460105848794,0,0,0,0,51,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(22,'01MBW2WBWXWDNQY26SSCEFVT3H',20,'default',1,1799460046,NULL,0,0,NULL,1799460106141381,1,2,1,47,54,184,2,184,0,0,1799460106141381,0,0,0,0,53,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(23,'01MBW2WFNHTZC4V017ANCAXXXV',21,'default',1,1799460046,NULL,0,0,NULL,1799460110000483,0,2,2,0,56,149,2,149,0,0,1799460110000483,0,0,0,0,55,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(24,'01MBW2WFQNB0H0V6KKYWEGB20S',22,'default',1,1799460046,NULL,0,0,NULL,1799460110064748,0,1,1,48,57,34,1,34,0,0,1799460110064748,0,0,0,0,57,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(1,1,0,NULL,'wait',NULL,1,1,34,1799460046974147,1799460046974147,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(2,1,1,1,'wait',1,2,2,47,1799460047003241,1799460047010654,1,NULL,X'7B226C617374223A226B657074227D',1038,NULL,NULL,NULL,NULL,NULL,30000);
INSERT INTO checkpoint VALUES(3,1,2,2,'wait',2,3,3,62,1799460047204067,1799460047205957,1,NULL,X'7B226C617374223A22756E646F6E65227D',309,NULL,NULL,NULL,NULL,NULL,86000);
INSERT INTO checkpoint VALUES(4,2,2,NULL,'wait',3,4,4,119,1799460047802156,1799460047805207,1,NULL,X'7B226C617374223A226166746572227D',661,NULL,NULL,NULL,NULL,NULL,133000);
INSERT INTO checkpoint VALUES(5,3,0,NULL,'wait',NULL,1,1,34,1799460047911061,1799460047911061,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(6,3,1,5,'wait',4,1,1,34,1799460048008647,1799460048011231,0,5,NULL,408,NULL,NULL,NULL,NULL,NULL,98000);
INSERT INTO checkpoint VALUES(7,4,0,NULL,'wait',NULL,1,1,34,1799460048043962,1799460048043962,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(8,4,1,7,'done',7,2,2,56,1799460048203474,1799460048205200,0,7,NULL,346,NULL,NULL,NULL,NULL,NULL,159000);
INSERT INTO checkpoint VALUES(9,5,0,NULL,'wait',NULL,1,1,34,1799460048279654,1799460048279654,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(10,6,0,NULL,'wait',NULL,1,1,34,1799460048308329,1799460048308329,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(11,7,0,NULL,'wait',NULL,1,1,34,1799460048336128,1799460048336128,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(12,5,1,9,'fail',8,2,2,58,1799460048402035,1799460048420801,0,9,NULL,298,NULL,NULL,NULL,NULL,NULL,122000);
INSERT INTO checkpoint VALUES(13,8,0,NULL,'wait',NULL,1,1,34,1799460049458752,1799460049458752,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(14,8,1,13,'wait',11,2,2,49,1799460049601070,1799460049602411,1,NULL,X'7B226C617374223A226265666F7265227D',231,NULL,NULL,NULL,NULL,NULL,142000);
INSERT INTO checkpoint VALUES(15,8,2,14,'wait',12,3,3,71,1799460049801867,1799460049803812,1,NULL,X'7B226C617374223A22756E64656C6976657261626C65227D',367,NULL,NULL,NULL,NULL,NULL,101000);
INSERT INTO checkpoint VALUES(16,8,3,15,'wait',13,4,4,85,1799460050000915,1799460050003032,1,NULL,X'7B226C617374223A226166746572227D',377,NULL,NULL,NULL,NULL,NULL,161000);
INSERT INTO checkpoint VALUES(17,9,0,NULL,'wait',NULL,1,1,34,1799460054945942,1799460054945942,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(18,9,1,17,'wait',15,2,2,80,1799460055007984,1799460055010663,1,NULL,X'31',111,NULL,NULL,NULL,NULL,NULL,39000);
INSERT INTO checkpoint VALUES(19,10,0,NULL,'wait',NULL,1,1,34,1799460055106034,1799460055106034,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(20,10,1,19,'wait',16,1,1,34,1799460055208513,1799460055210182,0,19,NULL,324,NULL,NULL,NULL,NULL,NULL,102000);
INSERT INTO checkpoint VALUES(21,10,2,20,'wait',17,3,3,238,1799460055213742,1799460055216562,0,19,NULL,1942,NULL,NULL,NULL,NULL,NULL,1000);
INSERT INTO checkpoint VALUES(22,11,0,NULL,'wait',NULL,1,1,34,1799460055264628,1799460055264628,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(23,11,1,22,'wait',18,2,2,169,1799460055409099,1799460055410473,0,22,NULL,335,NULL,NULL,NULL,NULL,NULL,144000);
INSERT INTO checkpoint VALUES(24,12,0,NULL,'wait',NULL,1,1,34,1799460055504684,1799460055504684,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(25,12,1,24,'wait',19,2,2,169,1799460055609767,1799460055611321,0,24,NULL,259,NULL,NULL,NULL,NULL,NULL,105000);
INSERT INTO checkpoint VALUES(26,13,0,NULL,'wait',NULL,1,1,34,1799460055641544,1799460055641544,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(27,13,1,26,'wait',20,2,2,169,1799460055810880,1799460055812646,0,26,NULL,430,NULL,NULL,NULL,NULL,NULL,169000);
INSERT INTO checkpoint VALUES(28,14,0,NULL,'wait',NULL,1,1,34,1799460055877746,1799460055877746,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(29,14,1,28,'wait',21,1,1,34,1799460056001684,1799460056003965,0,28,NULL,891,NULL,NULL,NULL,NULL,NULL,124000);
INSERT INTO checkpoint VALUES(30,15,0,NULL,'wait',NULL,1,1,34,1799460056119395,1799460056119395,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(31,15,1,30,'wait',22,1,1,34,1799460056201561,1799460056203813,0,30,NULL,442,NULL,NULL,NULL,NULL,NULL,82000);
INSERT INTO checkpoint VALUES(32,16,0,NULL,'wait',NULL,1,1,34,1799460056260765,1799460056260765,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(33,16,1,32,'wait',23,1,1,34,1799460056401768,1799460056404024,0,32,NULL,257,NULL,NULL,NULL,NULL,NULL,141000);
INSERT INTO checkpoint VALUES(34,11,2,23,'wait',24,4,4,408,1799460056605691,1799460056607295,0,22,NULL,976,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(35,17,0,NULL,'wait',NULL,1,1,34,1799460104635423,1799460104635423,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(36,17,1,35,'wait',25,2,2,46,1799460104801064,1799460104811680,1,NULL,X'7B226C617374223A226F6E65227D',775,NULL,NULL,NULL,NULL,NULL,166000);
INSERT INTO checkpoint VALUES(37,17,2,36,'wait',26,3,3,58,1799460105001736,1799460105005180,1,NULL,X'7B226C617374223A2274776F227D',144,NULL,NULL,NULL,NULL,NULL,111000);
INSERT INTO checkpoint VALUES(38,17,3,37,'wait',27,4,4,75,1799460105202736,1799460105205083,1,NULL,X'7B226C617374223A227769746868656C64227D',632,NULL,NULL,NULL,NULL,NULL,60000);
INSERT INTO checkpoint VALUES(39,18,3,NULL,'wait',28,5,5,121,1799460105403873,1799460105409122,1,NULL,X'7B226C617374223A227468726565227D',195,NULL,NULL,NULL,NULL,NULL,96000);
INSERT INTO checkpoint VALUES(40,19,0,NULL,'wait',NULL,1,1,34,1799460105445677,1799460105445677,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(41,19,1,40,'wait',29,5,2,149,1799460105604713,1799460105606502,1,NULL,X'7B226E223A317D',319,NULL,NULL,NULL,NULL,NULL,159000);
INSERT INTO checkpoint VALUES(42,20,0,NULL,'wait',NULL,1,1,34,1799460105708217,1799460105708217,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(43,20,1,42,'wait',31,3,1,140,1799460105801434,1799460105802410,0,42,NULL,168,NULL,NULL,NULL,NULL,NULL,93000);
INSERT INTO checkpoint VALUES(44,21,0,NULL,'wait',NULL,1,1,34,1799460105848794,1799460105848794,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(45,21,1,44,'wait',32,2,1,45,1799460106000904,1799460106004563,0,44,NULL,292,NULL,NULL,NULL,NULL,NULL,152000);
INSERT INTO checkpoint VALUES(46,22,0,NULL,'wait',NULL,1,1,34,1799460106141381,1799460106141381,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(47,22,1,46,'wait',33,2,1,184,1799460106203238,1799460106208026,0,46,NULL,347,NULL,NULL,NULL,NULL,'ask:1',62000);
INSERT INTO checkpoint VALUES(48,24,0,NULL,'wait',NULL,1,1,34,1799460110064748,1799460110064748,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO outbox VALUES(1,NULL,1,1,0,1,0,34,1799460046974147,1799460046974147,'postrider.run.started',NULL,'01MBW2TJ3XX75V4WFGG7JJHVE4','01MBW2TJ3XX75V4WFGG7JJHVE4',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',1470585493,NULL,NULL);
INSERT INTO outbox VALUES(2,1,1,2,1,1,1,47,1799460047010564,1799460047010654,'emitted',NULL,'01MBW2TJ3XX75V4WFGG7JJHVE4','01MBW2TJ3XX75V4WFGG7JJHVE4',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'226B65707422',1291672627,NULL,NULL);
INSERT INTO outbox VALUES(3,2,1,3,2,1,2,62,1799460047205906,1799460047205957,'emitted',NULL,'01MBW2TJ8E0S7YQFGC5DKE6R1R','01MBW2TJ8E0S7YQFGC5DKE6R1R',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22756E646F6E6522',2520798123,NULL,NULL);
INSERT INTO outbox VALUES(4,NULL,2,3,1,1,2,105,1799460047637860,1799460047637860,'postrider.branch.opened',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B22706172656E74223A2230314D425732544A335A374A464E4247544D45414459424D4253222C22666F726B5F73746570223A312C22666F726B5F6C736E223A322C22726561736F6E223A2274657374227D',3516235121,NULL,NULL);
INSERT INTO outbox VALUES(5,4,2,4,2,1,3,119,1799460047805147,1799460047805207,'emitted',NULL,'01MBW2TJSNKFM2B7WQ7AS0CQ8X','01MBW2TJSNKFM2B7WQ7AS0CQ8X',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22616674657222',2953006537,NULL,NULL);
INSERT INTO outbox VALUES(6,NULL,3,1,0,1,0,34,1799460047911061,1799460047911061,'postrider.run.started',NULL,'01MBW2TK16VWYV4PS3HFPPXNPR','01MBW2TK16VWYV4PS3HFPPXNPR',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',3619887715,NULL,NULL);
INSERT INTO outbox VALUES(7,NULL,4,1,0,1,0,34,1799460048043962,1799460048043962,'postrider.run.started',NULL,'first','first',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',1261649873,NULL,NULL);
INSERT INTO outbox VALUES(8,7,4,2,1,1,1,56,1799460048205158,1799460048205200,'postrider.run.done',NULL,'first','first',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6E756C6C',2269876461,NULL,NULL);
INSERT INTO outbox VALUES(9,NULL,5,1,0,1,0,34,1799460048279654,1799460048279654,'postrider.run.started',NULL,'01MBW2TKCQBQHMDZ60PHGZ5CT6','01MBW2TKCQBQHMDZ60PHGZ5CT6',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',3501940890,NULL,NULL);
INSERT INTO outbox VALUES(10,NULL,6,1,0,1,0,34,1799460048308329,1799460048308329,'postrider.run.started',NULL,'01MBW2TKDMV2GFMKV22FW9QJ5P','01MBW2TKDMV2GFMKV22FW9QJ5P',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2262227D',2648474788,NULL,NULL);
INSERT INTO outbox VALUES(11,NULL,7,1,0,1,0,34,1799460048336128,1799460048336128,'postrider.run.started',NULL,'01MBW2TKEFBGKX5WZFV402WBZJ','01MBW2TKEFBGKX5WZFV402WBZJ',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2262227D',1951325711,NULL,NULL);
INSERT INTO outbox VALUES(12,9,5,2,1,1,1,58,1799460048420705,1799460048420801,'postrider.run.failed',NULL,'01MBW2TKCQBQHMDZ60PHGZ5CT6','01MBW2TKCQBQHMDZ60PHGZ5CT6',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6E756C6C',2571936721,NULL,NULL);
INSERT INTO outbox VALUES(13,11,7,2,0,1,1,100,1799460048421164,1799460048421164,'postrider.run.paused',NULL,'01MBW2TKEFBGKX5WZFV402WBZJ','01MBW2TKEFBGKX5WZFV402WBZJ',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B22726561736F6E223A226167656E74207361797320726574727961626C653A20756E617661696C61626C65227D',3654470481,NULL,NULL);
INSERT INTO outbox VALUES(14,NULL,8,1,0,1,0,34,1799460049458752,1799460049458752,'postrider.run.started',NULL,'01MBW2TMHJGDF7R2R3XX5XTW9G','01MBW2TMHJGDF7R2R3XX5XTW9G',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',680798170,NULL,NULL);
INSERT INTO outbox VALUES(15,14,8,2,1,1,1,49,1799460049602377,1799460049602411,'emitted',NULL,'01MBW2TMHJGDF7R2R3XX5XTW9G','01MBW2TMHJGDF7R2R3XX5XTW9G',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'226265666F726522',3090734016,NULL,NULL);
INSERT INTO outbox VALUES(16,15,8,3,2,1,2,71,1799460049803694,1799460049803812,'emitted',NULL,'01MBW2TMS419A0M5GY24WX5XV8','01MBW2TMS419A0M5GY24WX5XV8',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22756E64656C6976657261626C6522',3664331397,NULL,NULL);
INSERT INTO outbox VALUES(17,16,8,4,3,1,3,85,1799460050003003,1799460050003032,'emitted',NULL,'01MBW2TMXFJ6HXFGF3SXXMTN7P','01MBW2TMXFJ6HXFGF3SXXMTN7P',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22616674657222',2949221981,NULL,NULL);
INSERT INTO outbox VALUES(18,NULL,9,1,0,1,0,34,1799460054945942,1799460054945942,'postrider.run.started',NULL,'01MBW2TSX1FKY11CSWME4R2EJD','01MBW2TSX1FKY11CSWME4R2EJD',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2275227D',2737223830,NULL,NULL);
INSERT INTO outbox VALUES(19,18,9,2,0,1,1,80,1799460055007132,1799460055007132,'postrider.agent.failure',NULL,'01MBW2TSX1FKY11CSWME4R2EJD','01MBW2TSX1FKY11CSWME4R2EJD',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226361757365223A226D222C22636F756E74223A317D',342084418,NULL,NULL);
INSERT INTO outbox VALUES(20,NULL,10,1,0,1,0,34,1799460055106034,1799460055106034,'postrider.run.started',NULL,'01MBW2TT214ZKWBKHE6CZFZ43B','01MBW2TT214ZKWBKHE6CZFZ43B',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2275227D',9720012,NULL,NULL);
INSERT INTO outbox VALUES(21,20,10,2,1,1,1,166,1799460055213742,1799460055213742,'postrider.call.done','01MBW2TT5AVMQP3EJEWK0ZRMVR','01MBW2TT214ZKWBKHE6CZFZ43B',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D42573254543541564D515033454A45574B305A524D5652222C22746F6F6C223A226C6F7374222C22737461747573223A22646F6E65222C226F7574636F6D65223A22756E6365727461696E227D',2684938418,NULL,NULL);
INSERT INTO outbox VALUES(22,21,10,3,1,1,2,238,1799460055213742,1799460055213742,'postrider.agent.failure',NULL,'01MBW2TT214ZKWBKHE6CZFZ43B','01MBW2TT5AVMQP3EJEWK0ZRMVR',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226361757365223A22612063616C6C206F66206C6F737420697320756E6365727461696E222C22636F756E74223A317D',2340872257,NULL,NULL);
INSERT INTO outbox VALUES(23,NULL,11,1,0,1,0,34,1799460055264628,1799460055264628,'postrider.run.started',NULL,'01MBW2TT703T0NC17MNA6ENE5D','01MBW2TT703T0NC17MNA6ENE5D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',3584144836,NULL,NULL);
INSERT INTO outbox VALUES(24,23,11,2,1,1,1,169,1799460055410473,1799460055410473,'postrider.call.awaiting_approval','01MBW2TTBJE16JTC956NPW5BW4','01MBW2TT703T0NC17MNA6ENE5D','01MBW2TT703T0NC17MNA6ENE5D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D4257325454424A4531364A54433935364E505735425734222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D',4107466405,NULL,NULL);
INSERT INTO outbox VALUES(25,NULL,12,1,0,1,0,34,1799460055504684,1799460055504684,'postrider.run.started',NULL,'01MBW2TTEGGF434R8WB0185QRR','01MBW2TTEGGF434R8WB0185QRR',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',869594926,NULL,NULL);
INSERT INTO outbox VALUES(26,25,12,2,1,1,1,169,1799460055611321,1799460055611321,'postrider.call.awaiting_approval','01MBW2TTHV93H878TQ0NN1JRC2','01MBW2TTEGGF434R8WB0185QRR','01MBW2TTEGGF434R8WB0185QRR',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D425732545448563933483837385451304E4E314A524332222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D',454593022,NULL,NULL);
INSERT INTO outbox VALUES(27,NULL,13,1,0,1,0,34,1799460055641544,1799460055641544,'postrider.run.started',NULL,'01MBW2TTJSY3Q7NC2V44Q80YJW','01MBW2TTJSY3Q7NC2V44Q80YJW',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',4030813378,NULL,NULL);
INSERT INTO outbox VALUES(28,27,13,2,1,1,1,169,1799460055812646,1799460055812646,'postrider.call.awaiting_approval','01MBW2TTR4M6321TNA7N4VZ7WJ','01MBW2TTJSY3Q7NC2V44Q80YJW','01MBW2TTJSY3Q7NC2V44Q80YJW',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D425732545452344D36333231544E41374E34565A37574A222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D',3218153579,NULL,NULL);
INSERT INTO outbox VALUES(29,NULL,14,1,0,1,0,34,1799460055877746,1799460055877746,'postrider.run.started',NULL,'01MBW2TTT5TVRY421S8PR4823H','01MBW2TTT5TVRY421S8PR4823H',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',2549797581,NULL,NULL);
INSERT INTO outbox VALUES(30,29,14,2,1,1,1,154,1799460056008502,1799460056008502,'postrider.call.uncertain','01MBW2TTY4GFJ0K76ZH4HT00VE','01MBW2TTT5TVRY421S8PR4823H',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D4257325454593447464A304B37365A4834485430305645222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D',3049377252,NULL,NULL);
INSERT INTO outbox VALUES(31,NULL,15,1,0,1,0,34,1799460056119395,1799460056119395,'postrider.run.started',NULL,'01MBW2TV1QYMJ2NC2YGJP0X4JC','01MBW2TV1QYMJ2NC2YGJP0X4JC',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',2726457946,NULL,NULL);
INSERT INTO outbox VALUES(32,31,15,2,1,1,1,154,1799460056207842,1799460056207842,'postrider.call.uncertain','01MBW2TV4BK1VSQSQAN7A1SW9C','01MBW2TV1QYMJ2NC2YGJP0X4JC',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D425732545634424B315653515351414E37413153573943222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D',2319596011,NULL,NULL);
INSERT INTO outbox VALUES(33,NULL,16,1,0,1,0,34,1799460056260765,1799460056260765,'postrider.run.started',NULL,'01MBW2TV64JKDHX9MPKWKYCZK0','01MBW2TV64JKDHX9MPKWKYCZK0',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',100410860,NULL,NULL);
INSERT INTO outbox VALUES(34,33,16,2,1,1,1,154,1799460056408343,1799460056408343,'postrider.call.uncertain','01MBW2TVAMF9EJMSWNVE4XSTF5','01MBW2TV64JKDHX9MPKWKYCZK0',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D4257325456414D4639454A4D53574E5645345853544635222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D',1350992557,NULL,NULL);
INSERT INTO outbox VALUES(35,24,11,3,1,1,2,284,1799460056501221,1799460056501221,'postrider.call.pending','01MBW2TTBJE16JTC956NPW5BW4','01MBW2TT703T0NC17MNA6ENE5D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D4257325454424A4531364A54433935364E505735425734222C22746F6F6C223A22706179222C22737461747573223A2270656E64696E67227D',3738377734,NULL,NULL);
INSERT INTO outbox VALUES(36,35,11,4,1,1,3,408,1799460056605691,1799460056605691,'postrider.call.done','01MBW2TTBJE16JTC956NPW5BW4','01MBW2TT703T0NC17MNA6ENE5D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D4257325454424A4531364A54433935364E505735425734222C22746F6F6C223A22706179222C22737461747573223A22646F6E65222C226F7574636F6D65223A226F6B227D',214721374,NULL,NULL);
INSERT INTO outbox VALUES(37,NULL,17,1,0,1,0,34,1799460104635423,1799460104635423,'postrider.run.started',NULL,'01MBW2WADVEK479FBA684GYV9E','01MBW2WADVEK479FBA684GYV9E',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',1162655278,NULL,NULL);
INSERT INTO outbox VALUES(38,37,17,2,1,1,1,46,1799460104811632,1799460104811680,'emitted',NULL,'01MBW2WADVEK479FBA684GYV9E','01MBW2WADVEK479FBA684GYV9E',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'226F6E6522',3256137356,NULL,NULL);
INSERT INTO outbox VALUES(39,38,17,3,2,1,2,58,1799460105005097,1799460105005180,'emitted',NULL,'01MBW2WANTWVZP8N8NK75R9VZP','01MBW2WANTWVZP8N8NK75R9VZP',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'2274776F22',4283606241,NULL,NULL);
INSERT INTO outbox VALUES(40,39,17,4,3,1,3,75,1799460105205053,1799460105205083,'emitted',NULL,'01MBW2WAXQ2Z5VYD18BB5S62QN','01MBW2WAXQ2Z5VYD18BB5S62QN',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'227769746868656C6422',3313370279,NULL,NULL);
INSERT INTO outbox VALUES(41,NULL,18,4,2,1,3,107,1799460105277429,1799460105277429,'postrider.branch.opened',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B22706172656E74223A2230314D42573257414456454B343739464241363844464D5A4B58222C22666F726B5F73746570223A322C22666F726B5F6C736E223A332C22726561736F6E223A22726577696E64227D',1832740463,NULL,NULL);
INSERT INTO outbox VALUES(42,41,18,5,3,1,4,121,1799460105409075,1799460105409122,'emitted',NULL,'01MBW2WB2VXHDQ9G232GQR3QVK','01MBW2WB2VXHDQ9G232GQR3QVK',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22746872656522',3015885397,NULL,NULL);
INSERT INTO outbox VALUES(43,NULL,19,1,0,1,0,34,1799460105445677,1799460105445677,'postrider.run.started',NULL,'01MBW2WB751Q0JAE2NRQNMMVBX','01MBW2WB751Q0JAE2NRQNMMVBX',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',1609333914,NULL,NULL);
INSERT INTO outbox VALUES(44,43,19,2,1,1,1,37,1799460105606440,1799460105606502,'e','s','01MBW2WB751Q0JAE2NRQNMMVBX','01MBW2WB751Q0JAE2NRQNMMVBX',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'31',4213334649,NULL,NULL);
INSERT INTO outbox VALUES(45,44,19,3,1,2,2,130,1799460105606440,1799460105606502,'c',NULL,'01MBW2WB751Q0JAE2NRQNMMVBX','01MBW2WB751Q0JAE2NRQNMMVBX',NULL,NULL,NULL,'n2','a','remote','pr:01MBW2WB76F0P6P3V3BXTTSVP8/1/1',1,NULL,NULL,NULL,NULL,X'31',370960160,'{"from":{"node":"n1","agent":"a","run":"effects","id":"pr:01MBW2WB76F0P6P3V3BXTTSVP8/1/1"}}',NULL);
INSERT INTO outbox VALUES(46,45,19,4,1,3,2,139,1799460105606440,1799460105606502,'',NULL,'01MBW2WB751Q0JAE2NRQNMMVBX','01MBW2WB751Q0JAE2NRQNMMVBX',NULL,'lamp/set',0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'31',3999100590,NULL,0);
INSERT INTO outbox VALUES(47,46,19,5,1,3,2,149,1799460105606440,1799460105606502,'',NULL,'01MBW2WB751Q0JAE2NRQNMMVBX','01MBW2WB751Q0JAE2NRQNMMVBX',NULL,'lamp/set',0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6F6E',2702224843,NULL,0);
INSERT INTO outbox VALUES(48,NULL,20,1,0,1,0,34,1799460105708217,1799460105708217,'postrider.run.started',NULL,'01MBW2WBFC6PXD2X801EFSQSDY','01MBW2WBFC6PXD2X801EFSQSDY',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',1849985982,NULL,NULL);
INSERT INTO outbox VALUES(49,48,20,2,1,2,1,130,1799460105802372,1799460105802410,'t',NULL,'01MBW2WBFC6PXD2X801EFSQSDY','01MBW2WBFC6PXD2X801EFSQSDY',NULL,NULL,NULL,'n2','a','r','pr:01MBW2WBFG6CZ5M0FCYYRE6K08/1/0',1,1799460105803373,NULL,NULL,NULL,X'6E756C6C',939243057,'{"from":{"node":"n1","agent":"a","run":"expired","id":"pr:01MBW2WBFG6CZ5M0FCYYRE6K08/1/0"}}',NULL);
INSERT INTO outbox VALUES(50,49,20,3,1,3,1,140,1799460105802372,1799460105802410,'',NULL,'01MBW2WBFC6PXD2X801EFSQSDY','01MBW2WBFC6PXD2X801EFSQSDY',NULL,'bell/set',0,NULL,NULL,NULL,NULL,NULL,1799460105803373,NULL,NULL,NULL,X'6F6E',2745794261,NULL,0);
INSERT INTO outbox VALUES(51,NULL,21,1,0,1,0,34,1799460105848794,1799460105848794,'postrider.run.started',NULL,'01MBW2WBKRSYGBGP6AREKRBYTE','01MBW2WBKRSYGBGP6AREKRBYTE',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',195369477,NULL,NULL);
INSERT INTO outbox VALUES(52,51,21,2,1,3,1,45,1799460106004504,1799460106004563,'',NULL,'01MBW2WBKRSYGBGP6AREKRBYTE','01MBW2WBKRSYGBGP6AREKRBYTE',NULL,'valve/set',0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6F6E',1330730739,NULL,0);
INSERT INTO outbox VALUES(53,NULL,22,1,0,1,0,34,1799460106141381,1799460106141381,'postrider.run.started',NULL,'01MBW2WBWXWDNQY26SSC867KY8','01MBW2WBWXWDNQY26SSC867KY8',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2275227D',4150574139,NULL,NULL);
INSERT INTO outbox VALUES(54,53,22,2,1,2,1,184,1799460106207833,1799460106208026,'question',NULL,'01MBW2WBWXWDNQY26SSC867KY8','01MBW2WBWXWDNQY26SSC867KY8',NULL,NULL,NULL,'n2','a','asked','pr:n1/default/asking/ask:1',1,NULL,NULL,NULL,NULL,X'7B226572726F72223A7B22636F6465223A227465726D696E616C222C226D657373616765223A226D227D7D',3633766154,'{"from":{"node":"n1","agent":"u","run":"asking","id":"ask:1"},"unattended":true,"types":{"py":"t"}}',NULL);
INSERT INTO outbox VALUES(55,NULL,23,1,0,1,0,71,1799460110000483,1799460110000483,'postrider.command.expired','expired',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B2272756E223A2265787069726564222C22746F223A2261406E32222C22636F756E74223A317D',148987934,NULL,NULL);
INSERT INTO outbox VALUES(56,55,23,2,0,1,1,149,1799460110000483,1799460110000483,'postrider.message.expired','expired',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B2272756E223A2265787069726564222C22746F706963223A2262656C6C2F736574222C22636F756E74223A317D',1272603358,NULL,NULL);
INSERT INTO outbox VALUES(57,NULL,24,1,0,1,0,34,1799460110064748,1799460110064748,'postrider.run.started',NULL,'01MBW2WFQG9T9CMDEY44K4CVC4','01MBW2WFQG9T9CMDEY44K4CVC4',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2262227D',503325099,NULL,NULL);
INSERT INTO dead VALUES(8,3,16,'poison',5,3,'broker closed the connection',1799460049807489,'the broker closes the connection when it gets this record',1799460053764753,NULL,NULL,NULL);
INSERT INTO dead VALUES(21,2,52,'poison',0,0,'dropped while pending',1799460106102067,'dropped while pending',1799460106102067,1799460106102067,NULL,NULL);
INSERT INTO ship_log VALUES(1,1,2,1799460047015738);
INSERT INTO ship_log VALUES(2,1,3,1799460047594597);
INSERT INTO ship_log VALUES(3,2,4,1799460048008064);
INSERT INTO ship_log VALUES(4,3,1,1799460048203474);
INSERT INTO ship_log VALUES(5,4,2,1799460048401793);
INSERT INTO ship_log VALUES(6,5,1,1799460048422610);
INSERT INTO ship_log VALUES(7,6,1,1799460048422610);
INSERT INTO ship_log VALUES(8,7,1,1799460048422610);
INSERT INTO ship_log VALUES(9,5,2,1799460049422106);
INSERT INTO ship_log VALUES(10,7,2,1799460049422106);
INSERT INTO ship_log VALUES(11,8,2,1799460049801867);
INSERT INTO ship_log VALUES(12,8,4,1799460054913985);
INSERT INTO ship_log VALUES(13,10,1,1799460055208513);
INSERT INTO ship_log VALUES(14,9,2,1799460055208513);
INSERT INTO ship_log VALUES(15,11,1,1799460055409099);
INSERT INTO ship_log VALUES(16,10,3,1799460055409099);
INSERT INTO ship_log VALUES(17,11,2,1799460055593778);
INSERT INTO ship_log VALUES(18,12,2,1799460055810880);
INSERT INTO ship_log VALUES(19,13,1,1799460055810880);
INSERT INTO ship_log VALUES(20,13,2,1799460056001684);
INSERT INTO ship_log VALUES(21,14,1,1799460056008502);
INSERT INTO ship_log VALUES(22,14,2,1799460056201561);
INSERT INTO ship_log VALUES(23,15,1,1799460056207842);
INSERT INTO ship_log VALUES(24,15,2,1799460056401768);
INSERT INTO ship_log VALUES(25,16,1,1799460056408343);
INSERT INTO ship_log VALUES(26,16,2,1799460056602353);
INSERT INTO ship_log VALUES(27,11,3,1799460056607295);
INSERT INTO ship_log VALUES(28,11,4,1799460061607399);
INSERT INTO age VALUES(1799460045682066,0,0,0);
INSERT INTO size_sample VALUES(1799460045664365,155648);
INSERT INTO fold VALUES('f1',1799460104001451,1799460104001502,0,28,0,'{"scope":{"":65535},"seqs":{"default":[17,28,17,28,17,2,2,2,28,2,28,17,2,2,2,2]},"declared":true,"round_ns":60000000000}');
INSERT INTO command_order VALUES(19,3,'default','effects','n2','remote',1799460046,45,0,NULL);
INSERT INTO command_order VALUES(20,2,'default','expired','n2','r',1799460046,49,0,1799460105803373);
INSERT INTO command_order VALUES(22,2,'default','asking','n2','asked',1799460046,54,0,NULL);
INSERT INTO relay_lease VALUES(1,6,'15328@vm',1799460054893314,NULL,NULL);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/+/nodes/n1/inbox',1);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/+/nodes/n1/inbox/+',1);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/+/sync/0',0);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/+/sync/1',0);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/+/sync/10',0);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/+/sync/11',0);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/+/sync/12',0);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/+/sync/13',0);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/+/sync/14',0);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/+/sync/15',0);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/+/sync/2',0);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/+/sync/3',0);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/+/sync/4',0);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/+/sync/5',0);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/+/sync/6',0);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/+/sync/7',0);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/+/sync/8',0);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/+/sync/9',0);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/+/sync/to-n1',0);
INSERT INTO subscription VALUES('127.0.0.1:36623','postrider/v1/nodes/n1/state',0);
INSERT INTO inbox VALUES(1,1,'default','rewound','a',NULL,'01MBW2TJ3XX75V4WFGG7JJHVE4','message','cli',0,'01MBW2TJ3XX75V4WFGG7JJHVE4',NULL,NULL,1799460046974147,1799460046974147,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,1,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226B657074227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226B657074227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(2,1,'default','rewound','a',NULL,'01MBW2TJ8E0S7YQFGC5DKE6R1R','message','cli',0,'01MBW2TJ8E0S7YQFGC5DKE6R1R',NULL,NULL,1799460047118281,1799460047118281,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,1,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A22756E646F6E65227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A22756E646F6E65227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(3,1,'default','rewound','a',NULL,'01MBW2TJSNKFM2B7WQ7AS0CQ8X','message','cli',0,'01MBW2TJSNKFM2B7WQ7AS0CQ8X',NULL,NULL,1799460047669404,1799460047669404,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,2,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226166746572227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226166746572227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(4,2,'default','timers','a',NULL,'01MBW2TK16VWYV4PS3HFPPXNPR','message','cli',0,'01MBW2TK16VWYV4PS3HFPPXNPR',NULL,NULL,1799460047911061,1799460047911061,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,3,1,NULL,NULL,NULL,NULL,NULL,X'7B22636F6D6D616E6473223A5B7B226964223A22736F6F6E222C2274797065223A2274222C22696E223A223168222C2264617461223A7B226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226669726564227D5D7D7D2C7B226964223A226C617465222C2274797065223A2274222C22696E223A223130303068222C2264617461223A7B226E657874223A226661696C227D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(5,2,'default','timers','a',NULL,'pr:n1/default/timers/soon','t','timer',0,'01MBW2TK16VWYV4PS3HFPPXNPR','01MBW2TK16VWYV4PS3HFPPXNPR',NULL,1799460048011231,1799463648011231,NULL,NULL,0,NULL,NULL,3,1,'soon',NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226669726564227D5D7D','{"from":{"node":"n1","agent":"a","run":"timers","id":"soon"}}',NULL,NULL,1799460048011231,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(6,2,'default','timers','a',NULL,'pr:n1/default/timers/late','t','timer',0,'01MBW2TK16VWYV4PS3HFPPXNPR','01MBW2TK16VWYV4PS3HFPPXNPR',NULL,1799460048011231,1803060048011231,NULL,NULL,0,NULL,NULL,3,1,'late',NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226E657874223A226661696C227D','{"from":{"node":"n1","agent":"a","run":"timers","id":"late"}}',NULL,NULL,1799460048011231,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(7,3,'default','done','a',NULL,'first','message','cli',0,'first',NULL,NULL,1799460048043962,1799460048043962,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,4,1,NULL,NULL,NULL,NULL,NULL,X'7B226E657874223A22646F6E65227D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(8,4,'default','failed','a',NULL,'01MBW2TKCQBQHMDZ60PHGZ5CT6','message','cli',0,'01MBW2TKCQBQHMDZ60PHGZ5CT6',NULL,NULL,1799460048279654,1799460048279654,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,5,1,NULL,NULL,NULL,NULL,NULL,X'7B226E657874223A226661696C227D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(9,5,'default','dead','b',NULL,'01MBW2TKDMV2GFMKV22FW9QJ5P','message','cli',0,'01MBW2TKDMV2GFMKV22FW9QJ5P',NULL,NULL,1799460048308329,1799460048308329,NULL,NULL,1,NULL,'agent says terminal: rejected',NULL,NULL,NULL,NULL,NULL,NULL,NULL,1799460048422610,'dead','agent says terminal: rejected',X'7B226572726F72223A7B22636F6465223A227465726D696E616C222C226D657373616765223A2272656A6563746564227D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(10,6,'default','paused','b',NULL,'01MBW2TKEFBGKX5WZFV402WBZJ','message','cli',0,'01MBW2TKEFBGKX5WZFV402WBZJ',NULL,NULL,1799460048336128,1799460048336128,NULL,NULL,1,NULL,'agent says retryable: unavailable',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226572726F72223A7B22636F6465223A22726574727961626C65222C226D657373616765223A22756E617661696C61626C65227D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(11,7,'default','poison','a',NULL,'01MBW2TMHJGDF7R2R3XX5XTW9G','message','cli',0,'01MBW2TMHJGDF7R2R3XX5XTW9G',NULL,NULL,1799460049458752,1799460049458752,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,8,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226265666F7265227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226265666F7265227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(12,7,'default','poison','a',NULL,'01MBW2TMS419A0M5GY24WX5XV8','message','cli',0,'01MBW2TMS419A0M5GY24WX5XV8',NULL,NULL,1799460049700600,1799460049700600,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,8,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A22756E64656C6976657261626C65227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A22756E64656C6976657261626C65227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(13,7,'default','poison','a',NULL,'01MBW2TMXFJ6HXFGF3SXXMTN7P','message','cli',0,'01MBW2TMXFJ6HXFGF3SXXMTN7P',NULL,NULL,1799460049839917,1799460049839917,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,8,3,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226166746572227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226166746572227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(14,8,'default','skipped','u',NULL,'01MBW2TSX1FKY11CSWME4R2EJD','message','cli',0,'01MBW2TSX1FKY11CSWME4R2EJD',NULL,NULL,1799460054945942,1799460054945942,NULL,NULL,1,NULL,'agent says pause: m',NULL,NULL,NULL,NULL,NULL,NULL,NULL,1799460055007132,'dead','agent says pause: m',X'7B226572726F72223A7B22636F6465223A227061757365222C226D657373616765223A226D227D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(15,8,'default','skipped','u',NULL,'01MBW2TSXRM0FY26MR4FTGGT5E','message','cli',0,'01MBW2TSXRM0FY26MR4FTGGT5E',NULL,NULL,1799460054968759,1799460054968759,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,9,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A317D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(16,9,'default','unsure','u',NULL,'01MBW2TT214ZKWBKHE6CZFZ43B','message','cli',0,'01MBW2TT214ZKWBKHE6CZFZ43B',NULL,NULL,1799460055106034,1799460055106034,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,10,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A226C6F7374227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(17,9,'default','unsure','u',NULL,'pr:call/01MBW2TT5AVMQP3EJEWK0ZRMVR','postrider.call.result','call',0,'01MBW2TT214ZKWBKHE6CZFZ43B','01MBW2TT5AVMQP3EJEWK0ZRMVR',NULL,1799460055213742,1799460055213742,NULL,NULL,0,NULL,NULL,10,1,NULL,10,2,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2263222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E222C22726573756C74223A6E756C6C2C226572726F72223A227468652070726F6772616D2077617320656E6465642062792061207369676E616C20287369676E616C3A206B696C6C656429227D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(18,10,'default','paid','a',NULL,'01MBW2TT703T0NC17MNA6ENE5D','message','cli',0,'01MBW2TT703T0NC17MNA6ENE5D',NULL,NULL,1799460055264628,1799460055264628,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,11,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A22706179222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(19,11,'default','approve','a',NULL,'01MBW2TTEGGF434R8WB0185QRR','message','cli',0,'01MBW2TTEGGF434R8WB0185QRR',NULL,NULL,1799460055504684,1799460055504684,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,12,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A22706179222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(20,12,'default','reject','a',NULL,'01MBW2TTJSY3Q7NC2V44Q80YJW','message','cli',0,'01MBW2TTJSY3Q7NC2V44Q80YJW',NULL,NULL,1799460055641544,1799460055641544,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,13,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A22706179222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(21,13,'default','retry','a',NULL,'01MBW2TTT5TVRY421S8PR4823H','message','cli',0,'01MBW2TTT5TVRY421S8PR4823H',NULL,NULL,1799460055877746,1799460055877746,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,14,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A226C6F7374222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(22,14,'default','resolve','a',NULL,'01MBW2TV1QYMJ2NC2YGJP0X4JC','message','cli',0,'01MBW2TV1QYMJ2NC2YGJP0X4JC',NULL,NULL,1799460056119395,1799460056119395,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,15,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A226C6F7374222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(23,15,'default','fail','a',NULL,'01MBW2TV64JKDHX9MPKWKYCZK0','message','cli',0,'01MBW2TV64JKDHX9MPKWKYCZK0',NULL,NULL,1799460056260765,1799460056260765,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,16,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A226C6F7374222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(24,10,'default','paid','a',NULL,'pr:call/01MBW2TTBJE16JTC956NPW5BW4','postrider.call.result','call',0,'01MBW2TT703T0NC17MNA6ENE5D','01MBW2TTBJE16JTC956NPW5BW4',NULL,1799460056605691,1799460056605691,NULL,NULL,0,NULL,NULL,11,1,NULL,11,2,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2263222C22746F6F6C223A22706179222C22737461747573223A226F6B222C22726573756C74223A7B22657572223A31322E35307D2C226572726F72223A22227D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(25,16,'default','backlog','a',NULL,'01MBW2WADVEK479FBA684GYV9E','message','cli',0,'01MBW2WADVEK479FBA684GYV9E',NULL,NULL,1799460104635423,1799460104635423,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,17,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226F6E65227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226F6E65227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(26,16,'default','backlog','a',NULL,'01MBW2WANTWVZP8N8NK75R9VZP','message','cli',0,'01MBW2WANTWVZP8N8NK75R9VZP',NULL,NULL,1799460104890291,1799460104890291,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,17,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A2274776F227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A2274776F227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(27,16,'default','backlog','a',NULL,'01MBW2WAXQ2Z5VYD18BB5S62QN','message','cli',0,'01MBW2WAXQ2Z5VYD18BB5S62QN',NULL,NULL,1799460105143178,1799460105143178,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,17,3,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A227769746868656C64227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A227769746868656C64227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(28,16,'default','backlog','a',NULL,'01MBW2WB2VXHDQ9G232GQR3QVK','message','cli',0,'01MBW2WB2VXHDQ9G232GQR3QVK',NULL,NULL,1799460105307310,1799460105307310,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,18,3,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A227468726565227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A227468726565227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(29,17,'default','effects','a',NULL,'01MBW2WB751Q0JAE2NRQNMMVBX','message','cli',0,'01MBW2WB751Q0JAE2NRQNMMVBX',NULL,NULL,1799460105445677,1799460105445677,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,19,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226E223A317D2C226576656E7473223A5B7B2274797065223A2265222C227375626A656374223A2273222C2264617461223A317D5D2C22636F6D6D616E6473223A5B7B2274797065223A2274696D6572222C22696E223A223130303068222C22657870697265735F696E223A223230303068222C2264617461223A317D2C7B226167656E74223A2261406E32222C2272756E223A2272656D6F7465222C2274797065223A2263222C2264617461223A317D5D2C226D65737361676573223A5B7B22746F706963223A226C616D702F736574222C2264617461223A317D2C7B22746F706963223A226C616D702F736574222C2274657874223A226F6E227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(30,17,'default','effects','a',NULL,'pr:01MBW2WB76F0P6P3V3BXTTSVP8/1/0','timer','timer',0,'01MBW2WB751Q0JAE2NRQNMMVBX','01MBW2WB751Q0JAE2NRQNMMVBX',NULL,1799460105606502,1803060105606502,NULL,1806660105606441,0,NULL,NULL,19,1,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'31','{"from":{"node":"n1","agent":"a","run":"effects","id":"pr:01MBW2WB76F0P6P3V3BXTTSVP8/1/0"}}',NULL,NULL,1799460105606502,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(31,18,'default','expired','a',NULL,'01MBW2WBFC6PXD2X801EFSQSDY','message','cli',0,'01MBW2WBFC6PXD2X801EFSQSDY',NULL,NULL,1799460105708217,1799460105708217,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,20,1,NULL,NULL,NULL,NULL,NULL,X'7B226D65737361676573223A5B7B22746F706963223A2262656C6C2F736574222C2274657874223A226F6E222C22657870697265735F696E223A22316D73227D5D2C22636F6D6D616E6473223A5B7B226167656E74223A2261406E32222C2272756E223A2272222C2274797065223A2274222C22657870697265735F696E223A22316D73227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(32,19,'default','dropped','a',NULL,'01MBW2WBKRSYGBGP6AREKRBYTE','message','cli',0,'01MBW2WBKRSYGBGP6AREKRBYTE',NULL,NULL,1799460105848794,1799460105848794,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,21,1,NULL,NULL,NULL,NULL,NULL,X'7B226D65737361676573223A5B7B22746F706963223A2276616C76652F736574222C2274657874223A226F6E227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(33,20,'default','asking','u',NULL,'01MBW2WBWXWDNQY26SSC867KY8','message','cli',0,'01MBW2WBWXWDNQY26SSC867KY8',NULL,NULL,1799460106141381,1799460106141381,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,22,1,NULL,NULL,NULL,NULL,NULL,X'7B22636F6D6D616E6473223A5B7B226964223A2261736B3A31222C226167656E74223A2261406E32222C2272756E223A2261736B6564222C2274797065223A227175657374696F6E222C227479706573223A7B227079223A2274227D2C2264617461223A7B226572726F72223A7B22636F6465223A227465726D696E616C222C226D657373616765223A226D227D7D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(34,22,'default','pending','b',NULL,'01MBW2WFQG9T9CMDEY44K4CVC4','message','cli',0,'01MBW2WFQG9T9CMDEY44K4CVC4',NULL,NULL,1799460110064748,1799460110064748,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO seen VALUES('default','done','first',X'C63B5B62F44EC14A41DFACF654A375CD6D5BEF55AE372783C7BE9E22C2C37152',7,0,NULL,1799460048043962,NULL);
INSERT INTO seen VALUES('default','timers','pr:n1/default/timers/late',X'9E3DF07C5550D9C7EC209D22A92F77145B7DE145CCC56426A9581ABE503F6FFE',6,0,NULL,1799460048011231,NULL);
INSERT INTO seen VALUES('default','timers','pr:n1/default/timers/soon',X'BC6F726CCF8ACEA9E43ABCD7B1E1B78E5AA3F4D45216F58FB6BB7BB0B7403DC6',5,0,NULL,1799460048011231,NULL);
INSERT INTO call VALUES(1,'01MBW2TT5AVMQP3EJEWK0ZRMVR',9,10,1,'c','lost','done',1,1,0,0,0,0,1,1,1799460055213742,0,1,1799460055210182,1799460055213742,'01MBW2TT214ZKWBKHE6CZFZ43B','','uncertain','the program was ended by a signal (signal: killed)',X'7B7D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(2,'01MBW2TTBJE16JTC956NPW5BW4',10,11,1,'c','pay','done',1,1,0,1,1,0,1,0,1799460056501221,0,1,1799460055410473,1799460056605691,'01MBW2TT703T0NC17MNA6ENE5D','','ok','',X'7B22657572223A31322E35307D',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(3,'01MBW2TTHV93H878TQ0NN1JRC2',11,12,1,'c','pay','awaiting_approval',0,1,0,1,0,0,0,0,1799460055611321,0,0,1799460055611321,1799460055611321,'01MBW2TTEGGF434R8WB0185QRR','','','',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(4,'01MBW2TTR4M6321TNA7N4VZ7WJ',12,13,1,'c','pay','awaiting_approval',0,1,0,1,0,0,0,0,1799460055812646,0,0,1799460055812646,1799460055812646,'01MBW2TTJSY3Q7NC2V44Q80YJW','','','',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(5,'01MBW2TTY4GFJ0K76ZH4HT00VE',13,14,1,'c','lost','uncertain',0,1,0,0,0,0,1,1,1799460056003965,0,1,1799460056003965,1799460056008502,'01MBW2TTT5TVRY421S8PR4823H','','','the program was ended by a signal (signal: killed)',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(6,'01MBW2TV4BK1VSQSQAN7A1SW9C',14,15,1,'c','lost','uncertain',0,1,0,0,0,0,1,1,1799460056203813,0,1,1799460056203813,1799460056207842,'01MBW2TV1QYMJ2NC2YGJP0X4JC','','','the program was ended by a signal (signal: killed)',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(7,'01MBW2TVAMF9EJMSWNVE4XSTF5',15,16,1,'c','lost','uncertain',0,1,0,0,0,0,1,1,1799460056404024,0,1,1799460056404024,1799460056408343,'01MBW2TV64JKDHX9MPKWKYCZK0','','','the program was ended by a signal (signal: killed)',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO audit VALUES(1,1799460047637860,'rewind','default/rewound','from step 2 to 1: test');
INSERT INTO audit VALUES(2,1799460056501221,'approve','default/paid call 01MBW2TTBJE16JTC956NPW5BW4','tool pay, arguments sha256:0599f06ab680d131bd84561a6d951a8f7c62f3d0d302b57f2d09a8c078c83bd2: checked');
INSERT INTO audit VALUES(3,1799460105277429,'rewind','default/backlog','from step 3 to 2: rewind');
INSERT INTO audit VALUES(4,1799460106102067,'drop','default/dropped record 52 01MBW2WBKXG0168NTCWZ30RSTE/2','by an operator; the message was pending');
INSERT INTO setup VALUES('node','17599@vm',X'7B226167656E7473223A5B7B226E616D65223A2261222C226B696E64223A2265786563222C22736F75726365223A226167656E742E7368222C226F7574616765223A22227D2C7B226E616D65223A2262222C226B696E64223A2265786563222C22736F75726365223A226167656E742E7368222C226F7574616765223A22227D2C7B226E616D65223A2275222C226B696E64223A2265786563222C22736F75726365223A226167656E742E7368222C226F7574616765223A22227D5D2C22746F6F6C73223A5B7B226E616D65223A226C6F7374222C226B696E64223A2265786563222C22736F75726365223A226C6F73742E7368222C226F7574616765223A22222C2269646C65223A66616C73652C226C6973746564223A66616C73652C22617070726F7665223A66616C73652C226964656D706F74656E74223A66616C73657D2C7B226E616D65223A22706179222C226B696E64223A2265786563222C22736F75726365223A22636174222C226F7574616765223A22222C2269646C65223A66616C73652C226C6973746564223A66616C73652C22617070726F7665223A66616C73652C226964656D706F74656E74223A66616C73657D5D2C22617070726F7665223A5B22706179225D2C226964656D706F74656E74223A6E756C6C2C227363686564756C6573223A6E756C6C2C227A6F6E65223A224574632F555443222C22736B697073223A6E756C6C2C226170705F72756C6573223A6E756C6C2C226170705F6368616E676573223A22222C2272656C65617365223A22302E362E30222C226F726967696E616C5F6E616D6573223A7B7D7D');
INSERT INTO setup VALUES('relay','15328@vm',X'7B2262726F6B657273223A5B7B22726F6C65223A2275706C696E6B222C2261646472657373223A227463703A2F2F3132372E302E302E313A3336363233222C22656D626564646564223A66616C73652C2262617463685F7573223A302C227075626C697368696E67223A747275652C22726563656976696E67223A747275652C2273696E63655F7573223A313739393436303035343930313230302C226572726F72223A2262726F6B657220636C6F7365642074686520636F6E6E656374696F6E222C226572726F725F7573223A313739393436303035333736343538332C2272656675736564223A22222C22737562736372696265645F7573223A313739393436303034363930303330302C226361756768745F7570223A747275657D5D2C2272756C6573223A5B7B226B696E64223A22756E6D617463686564222C2266696C746572223A22222C226167656E74223A22222C2272756E223A22222C22617070223A66616C73657D5D2C227365706172617465223A66616C73657D');
INSERT INTO setup VALUES('budget','',X'7B226279746573223A313030303030303030302C226361706163697479223A3931383035323536382C22686F72697A6F6E223A5B302C302C305D2C2267726163655F6E73223A302C227761726E696E67223A22222C22646561645F6C657474657273223A307D');
INSERT INTO setup VALUES('session 127.0.0.1:36623','',X'7B22736572766564223A5B7B2266696C746572223A22706F737472696465722F76312F2B2F6E6F6465732F6E312F696E626F78222C226167656E74223A22222C2272756E223A22227D2C7B2266696C746572223A22706F737472696465722F76312F2B2F6E6F6465732F6E312F696E626F782F2B222C226167656E74223A22222C2272756E223A22227D5D2C2272656D6F766564223A6E756C6C7D');
INSERT INTO setup VALUES('expiry','',X'7B226C6173745F6964223A35342C22756E74696C5F7573223A313739393436303130373030303339372C227265636F726465645F7573223A313739393436303130333230383032367D');
INSERT INTO rule_count VALUES('unmatched =/',1799460045664365,0,0,0,0,'');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('run',22);
INSERT INTO sqlite_sequence VALUES('branch',24);
INSERT INTO sqlite_sequence VALUES('outbox',57);
INSERT INTO sqlite_sequence VALUES('checkpoint',48);
INSERT INTO sqlite_sequence VALUES('inbox',34);
INSERT INTO sqlite_sequence VALUES('ship_log',28);
INSERT INTO sqlite_sequence VALUES('audit',4);
INSERT INTO sqlite_sequence VALUES('call',7);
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
