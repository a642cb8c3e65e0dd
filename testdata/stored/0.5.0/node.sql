-- Written by Postrider 0.5.0. See writeFixtures in internal/test/compat.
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
INSERT INTO meta VALUES(1,'n1',1799082242,1799082242,0,'','',0,'postrider-n1-GXMWGKJMGD','f80ca88b-50be-44d0-afce-afc872ed6c05',1799082304456290,348420462,1799082304456289,1799082304456289,0,197,'J322EZGXWD66J7XWH3JBRTTLKE',3,0,0,0,0,86400,604800000000,262144,67108864,268435456,0,0,0,0,0,0,0,1,1,0,'',NULL);
INSERT INTO writer VALUES('2SYYR7DLYOMK7AZS2TEQOGTZQS',136,1799082252124119);
INSERT INTO writer VALUES('6SQ6BQUESCRPP26Y4YJA7CT7EV',26,1799082243255728);
INSERT INTO writer VALUES('7ACPY74BGBEIBKKWUACEXBGYZR',141,1799082252259927);
INSERT INTO writer VALUES('7ZMWKVDBTXIQNWSHX2WLRIQIZH',195,1799082304428036);
INSERT INTO writer VALUES('A7CKBPBE737SBTK7EMRIGS33MG',172,1799082300895727);
INSERT INTO writer VALUES('B53OF6GIBABRFZPTYB3PEG34NG',190,1799082301747668);
INSERT INTO writer VALUES('DFYFKMBRZH6JC7KW2IRW3TQHHL',130,1799082251889069);
INSERT INTO writer VALUES('DULXD6TH3VUHTI6KTFKGYSSVCO',121,1799082251521402);
INSERT INTO writer VALUES('EK6QUQNULNHNBGBTINEN3W227I',62,1799082245692168);
INSERT INTO writer VALUES('HKIT2YYJMUXGFFLTSJPYQEF2HV',37,1799082243864404);
INSERT INTO writer VALUES('JJ6AHHETMEZY53P3QVNNTOYZLT',158,1799082300368482);
INSERT INTO writer VALUES('L32TBSDTKRJU7I36SJGUDXE4PF',125,1799082251656611);
INSERT INTO writer VALUES('OJ7DCSIGMGE57NCHM7BJ7NDVYF',42,1799082244093133);
INSERT INTO writer VALUES('Q22SUFJF4ENW4ZE3IRJ7LCWUWK',188,1799082301723526);
INSERT INTO writer VALUES('Q4SXQ6SMO7CFSSFTUKPH6HXGRC',180,1799082301260762);
INSERT INTO writer VALUES('QC5XQ4YQR5CFKBJUKOMFHMTHTW',50,1799082244367475);
INSERT INTO writer VALUES('RCRMMA4BOLGV6P6U3DCMV4CSMN',162,1799082300507482);
INSERT INTO writer VALUES('RUN3YQDHDJPKIQMUSY6EWBGBOL',99,1799082250648012);
INSERT INTO writer VALUES('RXKAF4HBPZSRNYFKPZ6MQVXOEG',68,1799082245922197);
INSERT INTO writer VALUES('S2WXKGNRDXFDBXTWVYJRDQ7CDN',19,1799082243026416);
INSERT INTO writer VALUES('S5UHRFYUETNP4PZFQVVIGVAFTP',166,1799082300640282);
INSERT INTO writer VALUES('T7NI4XMQOIBORV4KFWN72JQTQZ',48,1799082244344527);
INSERT INTO writer VALUES('TO7DKBIR777LZNNPREGJPDDWU3',31,1799082243712981);
INSERT INTO writer VALUES('U6SC6JDDIDE6RCMN3VQ2VZWGGD',33,1799082243736716);
INSERT INTO writer VALUES('V7MEUVN7GYM5XLGSGPJKP6TLL5',101,1799082250670571);
INSERT INTO writer VALUES('VGZNZLUPPJ4QM3XB3FW3RL5BAE',113,1799082251052748);
INSERT INTO writer VALUES('VHDKXTD5NZFRRO4ZLCI6FXCNGI',176,1799082301127392);
INSERT INTO writer VALUES('VHG2XQGQ7JSQ4XJMG2UNBZYZAZ',184,1799082301491984);
INSERT INTO writer VALUES('Y6GBNGCFO6W3SVGKW7ZH6DWGRO',149,1799082300259987);
INSERT INTO writer VALUES('YZHP3N65RDQCNAMUZP4EYLN77J',117,1799082251290196);
INSERT INTO writer VALUES('Z3CJSCHFK6OY6FN7MPKG5RCEED',170,1799082300869251);
INSERT INTO writer VALUES('ZWPMHFMD4ZEPOH3WNBUJBHRUPT',107,1799082250906918);
INSERT INTO writer VALUES('ZXV2OIZRKPBBQXHYWGQ42RSLBX',58,1799082245461257);
INSERT INTO writer VALUES('ZZGGTXQMWB5M76WERHKN4RNQXC',46,1799082244321876);
INSERT INTO agent VALUES('a','exec',1,1799082241756524,1799082300316751);
INSERT INTO agent VALUES('b','exec',1,1799082241756524,1799082300316751);
INSERT INTO agent VALUES('u','exec',1,1799082241756524,1799082300316751);
INSERT INTO run VALUES(1,'default','rewound','a',2,2,0,'idle',NULL,7,NULL,NULL,1,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,0,0,NULL,1799082243026416,1799082243803742,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(2,'default','timers','a',3,1,0,'waiting',1799085844006843,2,NULL,NULL,1,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,0,0,NULL,1799082243864404,1799082244006844,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(3,'default','done','a',4,1,0,'done',NULL,2,NULL,NULL,1,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,0,0,NULL,1799082244093133,1799082244203534,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(4,'default','failed','a',5,1,0,'failed',NULL,2,NULL,NULL,0,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,0,0,NULL,1799082244321876,1799082244421074,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(5,'default','dead','b',6,1,0,'idle',NULL,2,NULL,NULL,0,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,0,0,NULL,1799082244344527,1799082244423502,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(6,'default','paused','b',7,1,0,'paused',NULL,2,1,10,0,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,1,0,'agent says retryable: unavailable',1799082244367475,1799082244420477,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(7,'default','poison','a',8,1,0,'idle',NULL,6,NULL,NULL,1,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,0,0,NULL,1799082245461257,1799082246002462,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(8,'default','skipped','u',9,1,0,'idle',NULL,4,NULL,NULL,1,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,0,0,NULL,1799082250648012,1799082250808112,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(9,'default','unsure','u',10,1,0,'idle',NULL,4,NULL,NULL,1,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,0,0,NULL,1799082250906918,1799082251010673,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(10,'default','paid','a',11,1,0,'idle',NULL,4,NULL,NULL,1,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,0,0,NULL,1799082251052748,1799082252406727,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(11,'default','approve','a',12,1,0,'idle',NULL,2,NULL,NULL,1,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,0,0,NULL,1799082251290196,1799082251406323,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(12,'default','reject','a',13,1,0,'idle',NULL,2,NULL,NULL,1,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,0,0,NULL,1799082251521402,1799082251607540,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(13,'default','retry','a',14,1,0,'idle',NULL,2,NULL,NULL,1,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,0,0,NULL,1799082251656611,1799082251808399,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(14,'default','resolve','a',15,1,0,'idle',NULL,2,NULL,NULL,1,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,0,0,NULL,1799082251889069,1799082252007485,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(15,'default','fail','a',16,1,0,'idle',NULL,2,NULL,NULL,1,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,0,0,NULL,1799082252124119,1799082252204969,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(16,'default','backlog','a',18,2,0,'idle',NULL,9,NULL,NULL,1,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,0,0,NULL,1799082300368482,1799082301004440,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(17,'default','effects','a',19,1,0,'waiting',1802682301205650,2,NULL,NULL,1,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,0,0,NULL,1799082301127392,1799082301205651,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(18,'default','expired','a',20,1,0,'idle',NULL,2,NULL,NULL,1,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,0,0,NULL,1799082301260762,1799082301405081,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(19,'default','dropped','a',21,1,0,'idle',NULL,2,NULL,NULL,1,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,0,0,NULL,1799082301491984,1799082301605907,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(20,'default','asking','u',22,1,0,'idle',NULL,2,NULL,NULL,1,'f80ca88b-50be-44d0-afce-afc872ed6c05',NULL,0,0,NULL,1799082301747668,1799082301808561,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(21,'default','~node','~node',23,1,0,'idle',NULL,0,NULL,NULL,NULL,NULL,NULL,0,0,NULL,1799082304407660,1799082304407660,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(22,'default','pending','b',24,1,0,'ready',1799082304456289,0,NULL,NULL,NULL,NULL,NULL,0,0,NULL,1799082304456290,1799082304456290,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(1,'01MBGTGWYKS1SAXEWFBYKJ5DJH',1,'default',1,1799082242,NULL,0,0,NULL,1799082243026416,2,3,3,3,3,62,2,47,3,62,1799082243403687,2,2,0,0,3,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(2,'01MBGTGXM35NW5D3MM8GPH0DYY',1,'default',2,1799082242,1,1,2,'test',1799082243712981,2,4,4,4,5,119,4,119,4,119,1799082243803742,3,3,0,0,4,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(3,'01MBGTGXRSK3PTS3R41ATZ0ABD',2,'default',1,1799082242,NULL,0,0,NULL,1799082243864404,1,1,1,6,6,34,1,34,1,34,1799082243864404,4,4,0,0,6,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(4,'01MBGTGXZXR2KWD9M8NW2RNT5F',3,'default',1,1799082242,NULL,0,0,NULL,1799082244093133,1,2,2,8,8,56,2,56,2,56,1799082244203534,5,5,0,0,7,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(5,'01MBGTGY721TN69TW94808AGT6',4,'default',1,1799082242,NULL,0,0,NULL,1799082244321876,1,2,2,12,13,58,2,58,2,58,1799082244421074,6,6,0,0,9,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(6,'01MBGTGY7SJVYF1K0BACZR9M49',5,'default',1,1799082242,NULL,0,0,NULL,1799082244344527,0,1,1,10,10,34,1,34,1,34,1799082244344527,7,7,0,0,10,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(7,'01MBGTGY8GHQE1W4JREJZ5NY3T',6,'default',1,1799082242,NULL,0,0,NULL,1799082244367475,0,2,2,11,12,100,2,100,2,100,1799082244420477,8,8,0,0,11,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(8,'01MBGTGZAN9V7Y7BSQ2TDA8V68',7,'default',1,1799082242,NULL,0,0,NULL,1799082245461257,3,4,4,16,17,85,4,85,4,85,1799082246002462,10,10,0,0,16,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(9,'01MBGTH4CR76PDC64J6B2Z3293',8,'default',1,1799082242,NULL,0,0,NULL,1799082250648012,1,2,2,18,19,80,2,80,2,80,1799082250804783,11,11,0,0,18,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(10,'01MBGTH4MVP7WQ09Q2C3WEGN58',9,'default',1,1799082242,NULL,0,0,NULL,1799082250906918,2,3,3,21,22,238,3,238,3,238,1799082251008088,13,13,0,0,21,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(11,'01MBGTH4SD1KMT2ZRN2WPE2F60',10,'default',1,1799082242,NULL,0,0,NULL,1799082251052748,2,4,4,34,36,408,4,408,4,408,1799082252404862,25,25,0,0,35,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(12,'01MBGTH50T6SWFH6CYCCRRKJMV',11,'default',1,1799082242,NULL,0,0,NULL,1799082251290196,1,2,2,25,26,169,2,169,2,169,1799082251406323,17,17,0,0,26,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(13,'01MBGTH582Y84SK3ZDBM6WXVNC',12,'default',1,1799082242,NULL,0,0,NULL,1799082251521402,1,2,2,27,28,169,2,169,2,169,1799082251607540,19,19,0,0,28,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(14,'01MBGTH5C9148JA231NPQNS8A1',13,'default',1,1799082242,NULL,0,0,NULL,1799082251656611,1,2,2,29,30,154,2,154,2,154,1799082251813385,21,21,0,0,30,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(15,'01MBGTH5KH3Y10VW27APWXC5EV',14,'default',1,1799082242,NULL,0,0,NULL,1799082251889069,1,2,2,31,32,154,2,154,2,154,1799082252010711,23,23,0,0,32,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(16,'01MBGTH5TW1534PEXM6P0DE18V',15,'default',1,1799082242,NULL,0,0,NULL,1799082252124119,1,2,2,33,34,154,2,154,2,154,1799082252207716,24,24,0,0,33,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(17,'01MBGTJMYHEQY2YG0TH7Q05A4B',16,'default',1,1799082242,NULL,0,0,NULL,1799082300368482,3,4,4,38,40,75,3,58,0,0,1799082300368482,0,0,0,0,37,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(18,'01MBGTJNE7J08RVQTD3WFP1ATH',16,'default',2,1799082242,17,2,3,'rewind',1799082300869251,3,5,5,39,42,121,5,121,3,0,1799082300869251,0,0,0,0,41,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(19,'01MBGTJNP8M78P45MSNCCFYGWY',17,'default',1,1799082242,NULL,0,0,NULL,1799082301127392,1,5,2,41,47,149,5,149,0,0,1799082301127392,0,0,0,0,43,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(20,'01MBGTJNTDNKR8YNWA5KHXKRHX',18,'default',1,1799082242,NULL,0,0,NULL,1799082301260762,1,3,1,43,50,140,3,140,0,0,1799082301260762,0,0,0,0,48,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(21,'01MBGTJP1M26N9NZSN69TYAHT8',19,'default',1,1799082242,NULL,0,0,NULL,1799082301491984,1,2,1,45,52,45,2,45,0,0,1799082301491984,0,0,0,0,51,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(22,'01MBGTJP9MNHVPPPHMQGF179D7',20,'default',1,1799082242,NULL,0,0,NULL,1799082301747668,1,2,1,47,54,184,2,184,0,0,1799082301747668,0,0,0,0,53,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(23,'01MBGTJRWRMAA3C0GTTG3V3BW1',21,'default',1,1799082242,NULL,0,0,NULL,1799082304407660,0,2,2,0,56,149,2,149,0,0,1799082304407660,0,0,0,0,55,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(24,'01MBGTJRY8J7GV22JVCY3BK69H',22,'default',1,1799082242,NULL,0,0,NULL,1799082304456290,0,1,1,48,57,34,1,34,0,0,1799082304456290,0,0,0,0,57,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(1,1,0,NULL,'wait',NULL,1,1,34,1799082243026416,1799082243026416,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(2,1,1,1,'wait',1,2,2,47,1799082243201488,1799082243206700,1,NULL,X'7B226C617374223A226B657074227D',1251,NULL,NULL,NULL,NULL,NULL,176000);
INSERT INTO checkpoint VALUES(3,1,2,2,'wait',2,3,3,62,1799082243401781,1799082243403687,1,NULL,X'7B226C617374223A22756E646F6E65227D',699,NULL,NULL,NULL,NULL,NULL,146000);
INSERT INTO checkpoint VALUES(4,2,2,NULL,'wait',3,4,4,119,1799082243800836,1799082243803742,1,NULL,X'7B226C617374223A226166746572227D',734,NULL,NULL,NULL,NULL,NULL,64000);
INSERT INTO checkpoint VALUES(5,3,0,NULL,'wait',NULL,1,1,34,1799082243864404,1799082243864404,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(6,3,1,5,'wait',4,1,1,34,1799082244003388,1799082244006844,0,5,NULL,1868,NULL,NULL,NULL,NULL,NULL,140000);
INSERT INTO checkpoint VALUES(7,4,0,NULL,'wait',NULL,1,1,34,1799082244093133,1799082244093133,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(8,4,1,7,'done',7,2,2,56,1799082244200853,1799082244203534,0,7,NULL,1651,NULL,NULL,NULL,NULL,NULL,109000);
INSERT INTO checkpoint VALUES(9,5,0,NULL,'wait',NULL,1,1,34,1799082244321876,1799082244321876,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(10,6,0,NULL,'wait',NULL,1,1,34,1799082244344527,1799082244344527,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(11,7,0,NULL,'wait',NULL,1,1,34,1799082244367475,1799082244367475,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(12,5,1,9,'fail',8,2,2,58,1799082244402462,1799082244421074,0,9,NULL,1026,NULL,NULL,NULL,NULL,NULL,81000);
INSERT INTO checkpoint VALUES(13,8,0,NULL,'wait',NULL,1,1,34,1799082245461257,1799082245461257,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(14,8,1,13,'wait',11,2,2,49,1799082245600913,1799082245604019,1,NULL,X'7B226C617374223A226265666F7265227D',1808,NULL,NULL,NULL,NULL,NULL,141000);
INSERT INTO checkpoint VALUES(15,8,2,14,'wait',12,3,3,71,1799082245801594,1799082245804003,1,NULL,X'7B226C617374223A22756E64656C6976657261626C65227D',1001,NULL,NULL,NULL,NULL,NULL,110000);
INSERT INTO checkpoint VALUES(16,8,3,15,'wait',13,4,4,85,1799082246000338,1799082246002462,1,NULL,X'7B226C617374223A226166746572227D',654,NULL,NULL,NULL,NULL,NULL,78000);
INSERT INTO checkpoint VALUES(17,9,0,NULL,'wait',NULL,1,1,34,1799082250648012,1799082250648012,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(18,9,1,17,'wait',15,2,2,80,1799082250805707,1799082250808112,1,NULL,X'31',698,NULL,NULL,NULL,NULL,NULL,135000);
INSERT INTO checkpoint VALUES(19,10,0,NULL,'wait',NULL,1,1,34,1799082250906918,1799082250906918,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(20,10,1,19,'wait',16,1,1,34,1799082251001815,1799082251004442,0,19,NULL,734,NULL,NULL,NULL,NULL,NULL,95000);
INSERT INTO checkpoint VALUES(21,10,2,20,'wait',17,3,3,238,1799082251008088,1799082251010673,0,19,NULL,1514,NULL,NULL,NULL,NULL,NULL,1000);
INSERT INTO checkpoint VALUES(22,11,0,NULL,'wait',NULL,1,1,34,1799082251052748,1799082251052748,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(23,11,1,22,'wait',18,2,2,169,1799082251202929,1799082251205407,0,22,NULL,1334,NULL,NULL,NULL,NULL,NULL,151000);
INSERT INTO checkpoint VALUES(24,12,0,NULL,'wait',NULL,1,1,34,1799082251290196,1799082251290196,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(25,12,1,24,'wait',19,2,2,169,1799082251403781,1799082251406323,0,24,NULL,847,NULL,NULL,NULL,NULL,NULL,114000);
INSERT INTO checkpoint VALUES(26,13,0,NULL,'wait',NULL,1,1,34,1799082251521402,1799082251521402,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(27,13,1,26,'wait',20,2,2,169,1799082251604840,1799082251607540,0,26,NULL,1061,NULL,NULL,NULL,NULL,NULL,84000);
INSERT INTO checkpoint VALUES(28,14,0,NULL,'wait',NULL,1,1,34,1799082251656611,1799082251656611,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(29,14,1,28,'wait',21,1,1,34,1799082251806019,1799082251808399,0,28,NULL,1125,NULL,NULL,NULL,NULL,NULL,150000);
INSERT INTO checkpoint VALUES(30,15,0,NULL,'wait',NULL,1,1,34,1799082251889069,1799082251889069,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(31,15,1,30,'wait',22,1,1,34,1799082252001375,1799082252007485,0,30,NULL,3237,NULL,NULL,NULL,NULL,NULL,115000);
INSERT INTO checkpoint VALUES(32,16,0,NULL,'wait',NULL,1,1,34,1799082252124119,1799082252124119,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(33,16,1,32,'wait',23,1,1,34,1799082252202248,1799082252204969,0,32,NULL,1378,NULL,NULL,NULL,NULL,NULL,79000);
INSERT INTO checkpoint VALUES(34,11,2,23,'wait',24,4,4,408,1799082252404862,1799082252406727,0,22,NULL,1200,NULL,NULL,NULL,NULL,NULL,1000);
INSERT INTO checkpoint VALUES(35,17,0,NULL,'wait',NULL,1,1,34,1799082300368482,1799082300368482,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(36,17,1,35,'wait',25,2,2,46,1799082300401390,1799082300406804,1,NULL,X'7B226C617374223A226F6E65227D',1541,NULL,NULL,NULL,NULL,NULL,34000);
INSERT INTO checkpoint VALUES(37,17,2,36,'wait',26,3,3,58,1799082300602500,1799082300604522,1,NULL,X'7B226C617374223A2274776F227D',757,NULL,NULL,NULL,NULL,NULL,95000);
INSERT INTO checkpoint VALUES(38,17,3,37,'wait',27,4,4,75,1799082300803183,1799082300805264,1,NULL,X'7B226C617374223A227769746868656C64227D',739,NULL,NULL,NULL,NULL,NULL,163000);
INSERT INTO checkpoint VALUES(39,18,3,NULL,'wait',28,5,5,121,1799082301002389,1799082301004440,1,NULL,X'7B226C617374223A227468726565227D',735,NULL,NULL,NULL,NULL,NULL,107000);
INSERT INTO checkpoint VALUES(40,19,0,NULL,'wait',NULL,1,1,34,1799082301127392,1799082301127392,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(41,19,1,40,'wait',29,5,2,149,1799082301203374,1799082301205651,1,NULL,X'7B226E223A317D',765,NULL,NULL,NULL,NULL,NULL,76000);
INSERT INTO checkpoint VALUES(42,20,0,NULL,'wait',NULL,1,1,34,1799082301260762,1799082301260762,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(43,20,1,42,'wait',31,3,1,140,1799082301402949,1799082301405081,0,42,NULL,855,NULL,NULL,NULL,NULL,NULL,143000);
INSERT INTO checkpoint VALUES(44,21,0,NULL,'wait',NULL,1,1,34,1799082301491984,1799082301491984,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(45,21,1,44,'wait',32,2,1,45,1799082301603717,1799082301605907,0,44,NULL,868,NULL,NULL,NULL,NULL,NULL,112000);
INSERT INTO checkpoint VALUES(46,22,0,NULL,'wait',NULL,1,1,34,1799082301747668,1799082301747668,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(47,22,1,46,'wait',33,2,1,184,1799082301804079,1799082301808561,0,46,NULL,1350,NULL,NULL,NULL,NULL,'ask:1',57000);
INSERT INTO checkpoint VALUES(48,24,0,NULL,'wait',NULL,1,1,34,1799082304456290,1799082304456290,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO outbox VALUES(1,NULL,1,1,0,1,0,34,1799082243026416,1799082243026416,'postrider.run.started',NULL,'01MBGTGWYJ1SW4DFWX89798WGA','01MBGTGWYJ1SW4DFWX89798WGA',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',3827780855,NULL,NULL);
INSERT INTO outbox VALUES(2,1,1,2,1,1,1,47,1799082243206674,1799082243206700,'emitted',NULL,'01MBGTGWYJ1SW4DFWX89798WGA','01MBGTGWYJ1SW4DFWX89798WGA',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'226B65707422',3722629670,NULL,NULL);
INSERT INTO outbox VALUES(3,2,1,3,2,1,2,62,1799082243403648,1799082243403687,'emitted',NULL,'01MBGTGX5QTDNSQ2SDYT1BT1DC','01MBGTGX5QTDNSQ2SDYT1BT1DC',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22756E646F6E6522',2857621093,NULL,NULL);
INSERT INTO outbox VALUES(4,NULL,2,3,1,1,2,105,1799082243712981,1799082243712981,'postrider.branch.opened',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B22706172656E74223A2230314D4247544757594B533153415845574642594B4A35444A48222C22666F726B5F73746570223A312C22666F726B5F6C736E223A322C22726561736F6E223A2274657374227D',897889624,NULL,NULL);
INSERT INTO outbox VALUES(5,4,2,4,2,1,3,119,1799082243803713,1799082243803742,'emitted',NULL,'01MBGTGXMRKS5Q72N7EANM8645','01MBGTGXMRKS5Q72N7EANM8645',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22616674657222',239092702,NULL,NULL);
INSERT INTO outbox VALUES(6,NULL,3,1,0,1,0,34,1799082243864404,1799082243864404,'postrider.run.started',NULL,'01MBGTGXRR2NXS5FZCYHFHH8KA','01MBGTGXRR2NXS5FZCYHFHH8KA',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',3074253621,NULL,NULL);
INSERT INTO outbox VALUES(7,NULL,4,1,0,1,0,34,1799082244093133,1799082244093133,'postrider.run.started',NULL,'first','first',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',772279876,NULL,NULL);
INSERT INTO outbox VALUES(8,7,4,2,1,1,1,56,1799082244203499,1799082244203534,'postrider.run.done',NULL,'first','first',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6E756C6C',533394894,NULL,NULL);
INSERT INTO outbox VALUES(9,NULL,5,1,0,1,0,34,1799082244321876,1799082244321876,'postrider.run.started',NULL,'01MBGTGY7197PQ05SQPA2TXPNS','01MBGTGY7197PQ05SQPA2TXPNS',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',3306015730,NULL,NULL);
INSERT INTO outbox VALUES(10,NULL,6,1,0,1,0,34,1799082244344527,1799082244344527,'postrider.run.started',NULL,'01MBGTGY7RT76QSZ93MQ87G8AM','01MBGTGY7RT76QSZ93MQ87G8AM',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2262227D',1261576809,NULL,NULL);
INSERT INTO outbox VALUES(11,NULL,7,1,0,1,0,34,1799082244367475,1799082244367475,'postrider.run.started',NULL,'01MBGTGY8FPKYAPGXFVMW9EPP4','01MBGTGY8FPKYAPGXFVMW9EPP4',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2262227D',677027822,NULL,NULL);
INSERT INTO outbox VALUES(12,11,7,2,0,1,1,100,1799082244420477,1799082244420477,'postrider.run.paused',NULL,'01MBGTGY8FPKYAPGXFVMW9EPP4','01MBGTGY8FPKYAPGXFVMW9EPP4',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B22726561736F6E223A226167656E74207361797320726574727961626C653A20756E617661696C61626C65227D',2381556252,NULL,NULL);
INSERT INTO outbox VALUES(13,9,5,2,1,1,1,58,1799082244420466,1799082244421074,'postrider.run.failed',NULL,'01MBGTGY7197PQ05SQPA2TXPNS','01MBGTGY7197PQ05SQPA2TXPNS',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6E756C6C',931925066,NULL,NULL);
INSERT INTO outbox VALUES(14,NULL,8,1,0,1,0,34,1799082245461257,1799082245461257,'postrider.run.started',NULL,'01MBGTGZAN9V7Y7BSQ2SR5MXQZ','01MBGTGZAN9V7Y7BSQ2SR5MXQZ',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',4124421578,NULL,NULL);
INSERT INTO outbox VALUES(15,14,8,2,1,1,1,49,1799082245603970,1799082245604019,'emitted',NULL,'01MBGTGZAN9V7Y7BSQ2SR5MXQZ','01MBGTGZAN9V7Y7BSQ2SR5MXQZ',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'226265666F726522',1751464944,NULL,NULL);
INSERT INTO outbox VALUES(16,15,8,3,2,1,2,71,1799082245803958,1799082245804003,'emitted',NULL,'01MBGTGZHWFC2Q80QYCSN0CHM9','01MBGTGZHWFC2Q80QYCSN0CHM9',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22756E64656C6976657261626C6522',148658076,NULL,NULL);
INSERT INTO outbox VALUES(17,16,8,4,3,1,3,85,1799082246002431,1799082246002462,'emitted',NULL,'01MBGTGZS2647M979ZSMNTW795','01MBGTGZS2647M979ZSMNTW795',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22616674657222',2066284432,NULL,NULL);
INSERT INTO outbox VALUES(18,NULL,9,1,0,1,0,34,1799082250648012,1799082250648012,'postrider.run.started',NULL,'01MBGTH4CQFEASWYA69ZMFS06X','01MBGTH4CQFEASWYA69ZMFS06X',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2275227D',1092477318,NULL,NULL);
INSERT INTO outbox VALUES(19,18,9,2,0,1,1,80,1799082250804783,1799082250804783,'postrider.agent.failure',NULL,'01MBGTH4CQFEASWYA69ZMFS06X','01MBGTH4CQFEASWYA69ZMFS06X',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226361757365223A226D222C22636F756E74223A317D',2569469866,NULL,NULL);
INSERT INTO outbox VALUES(20,NULL,10,1,0,1,0,34,1799082250906918,1799082250906918,'postrider.run.started',NULL,'01MBGTH4MT48REFMRBZ81PR491','01MBGTH4MT48REFMRBZ81PR491',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2275227D',2996764759,NULL,NULL);
INSERT INTO outbox VALUES(21,20,10,2,1,1,1,166,1799082251008088,1799082251008088,'postrider.call.done','01MBGTH4QWEXMZ1PREW9ZEH9P9','01MBGTH4MT48REFMRBZ81PR491',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D4247544834515745584D5A3150524557395A4548395039222C22746F6F6C223A226C6F7374222C22737461747573223A22646F6E65222C226F7574636F6D65223A22756E6365727461696E227D',2606370216,NULL,NULL);
INSERT INTO outbox VALUES(22,21,10,3,1,1,2,238,1799082251008088,1799082251008088,'postrider.agent.failure',NULL,'01MBGTH4MT48REFMRBZ81PR491','01MBGTH4QWEXMZ1PREW9ZEH9P9',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226361757365223A22612063616C6C206F66206C6F737420697320756E6365727461696E222C22636F756E74223A317D',1794870358,NULL,NULL);
INSERT INTO outbox VALUES(23,NULL,11,1,0,1,0,34,1799082251052748,1799082251052748,'postrider.run.started',NULL,'01MBGTH4SC7G48GTT08NZ3D57B','01MBGTH4SC7G48GTT08NZ3D57B',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',3650254536,NULL,NULL);
INSERT INTO outbox VALUES(24,23,11,2,1,1,1,169,1799082251205407,1799082251205407,'postrider.call.awaiting_approval','01MBGTH4Y5X77G8X0B7BADTRSC','01MBGTH4SC7G48GTT08NZ3D57B','01MBGTH4SC7G48GTT08NZ3D57B',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D4247544834593558373747385830423742414454525343222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D',4023679153,NULL,NULL);
INSERT INTO outbox VALUES(25,NULL,12,1,0,1,0,34,1799082251290196,1799082251290196,'postrider.run.started',NULL,'01MBGTH50T6SWFH6CYCA2BPYHR','01MBGTH50T6SWFH6CYCA2BPYHR',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',2955061290,NULL,NULL);
INSERT INTO outbox VALUES(26,25,12,2,1,1,1,169,1799082251406323,1799082251406323,'postrider.call.awaiting_approval','01MBGTH54E2P07Z7S9QJZT8N4T','01MBGTH50T6SWFH6CYCA2BPYHR','01MBGTH50T6SWFH6CYCA2BPYHR',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D42475448353445325030375A375339514A5A54384E3454222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D',4027976405,NULL,NULL);
INSERT INTO outbox VALUES(27,NULL,13,1,0,1,0,34,1799082251521402,1799082251521402,'postrider.run.started',NULL,'01MBGTH581PR8XKBSAB666RTGW','01MBGTH581PR8XKBSAB666RTGW',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',54648592,NULL,NULL);
INSERT INTO outbox VALUES(28,27,13,2,1,1,1,169,1799082251607540,1799082251607540,'postrider.call.awaiting_approval','01MBGTH5AQEY77AWM4X3YVENP4','01MBGTH581PR8XKBSAB666RTGW','01MBGTH581PR8XKBSAB666RTGW',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D424754483541514559373741574D3458335956454E5034222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D',1338106967,NULL,NULL);
INSERT INTO outbox VALUES(29,NULL,14,1,0,1,0,34,1799082251656611,1799082251656611,'postrider.run.started',NULL,'01MBGTH5C8JA06D2WEFQQ8C5ES','01MBGTH5C8JA06D2WEFQQ8C5ES',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',779350918,NULL,NULL);
INSERT INTO outbox VALUES(30,29,14,2,1,1,1,154,1799082251813385,1799082251813385,'postrider.call.uncertain','01MBGTH5H0YT7WNW87JNQP3G6M','01MBGTH5C8JA06D2WEFQQ8C5ES',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D42475448354830595437574E5738374A4E51503347364D222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D',4241075519,NULL,NULL);
INSERT INTO outbox VALUES(31,NULL,15,1,0,1,0,34,1799082251889069,1799082251889069,'postrider.run.started',NULL,'01MBGTH5KG1F7GQ64YSMTPZ9NR','01MBGTH5KG1F7GQ64YSMTPZ9NR',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',1668926746,NULL,NULL);
INSERT INTO outbox VALUES(32,31,15,2,1,1,1,154,1799082252010711,1799082252010711,'postrider.call.uncertain','01MBGTH5Q7SC2802WJBKCRKA02','01MBGTH5KG1F7GQ64YSMTPZ9NR',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D42475448355137534332383032574A424B43524B413032222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D',397717025,NULL,NULL);
INSERT INTO outbox VALUES(33,NULL,16,1,0,1,0,34,1799082252124119,1799082252124119,'postrider.run.started',NULL,'01MBGTH5TW1534PEXM6KVKC6B5','01MBGTH5TW1534PEXM6KVKC6B5',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',3826603138,NULL,NULL);
INSERT INTO outbox VALUES(34,33,16,2,1,1,1,154,1799082252207716,1799082252207716,'postrider.call.uncertain','01MBGTH5XDCFBJV96W67R352Z0','01MBGTH5TW1534PEXM6KVKC6B5',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D424754483558444346424A563936573637523335325A30222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D',1147626892,NULL,NULL);
INSERT INTO outbox VALUES(35,24,11,3,1,1,2,284,1799082252259927,1799082252259927,'postrider.call.pending','01MBGTH4Y5X77G8X0B7BADTRSC','01MBGTH4SC7G48GTT08NZ3D57B',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D4247544834593558373747385830423742414454525343222C22746F6F6C223A22706179222C22737461747573223A2270656E64696E67227D',886337023,NULL,NULL);
INSERT INTO outbox VALUES(36,35,11,4,1,1,3,408,1799082252404862,1799082252404862,'postrider.call.done','01MBGTH4Y5X77G8X0B7BADTRSC','01MBGTH4SC7G48GTT08NZ3D57B',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D4247544834593558373747385830423742414454525343222C22746F6F6C223A22706179222C22737461747573223A22646F6E65222C226F7574636F6D65223A226F6B227D',3354986705,NULL,NULL);
INSERT INTO outbox VALUES(37,NULL,17,1,0,1,0,34,1799082300368482,1799082300368482,'postrider.run.started',NULL,'01MBGTJMYG6AT23H32135YYGN9','01MBGTJMYG6AT23H32135YYGN9',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',1029670071,NULL,NULL);
INSERT INTO outbox VALUES(38,37,17,2,1,1,1,46,1799082300406754,1799082300406804,'emitted',NULL,'01MBGTJMYG6AT23H32135YYGN9','01MBGTJMYG6AT23H32135YYGN9',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'226F6E6522',3287203389,NULL,NULL);
INSERT INTO outbox VALUES(39,38,17,3,2,1,2,58,1799082300604474,1799082300604522,'emitted',NULL,'01MBGTJN2V73XMJMXQ9M0JG8XD','01MBGTJN2V73XMJMXQ9M0JG8XD',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'2274776F22',2658859507,NULL,NULL);
INSERT INTO outbox VALUES(40,39,17,4,3,1,3,75,1799082300805203,1799082300805264,'emitted',NULL,'01MBGTJN70XNTBZY0WT955F60V','01MBGTJN70XNTBZY0WT955F60V',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'227769746868656C6422',3710055240,NULL,NULL);
INSERT INTO outbox VALUES(41,NULL,18,4,2,1,3,107,1799082300869251,1799082300869251,'postrider.branch.opened',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B22706172656E74223A2230314D4247544A4D594845515932594730544837513035413442222C22666F726B5F73746570223A322C22666F726B5F6C736E223A332C22726561736F6E223A22726577696E64227D',1158893723,NULL,NULL);
INSERT INTO outbox VALUES(42,41,18,5,3,1,4,121,1799082301004389,1799082301004440,'emitted',NULL,'01MBGTJNEZQ3KBFQNGA6WYR7N8','01MBGTJNEZQ3KBFQNGA6WYR7N8',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22746872656522',3653995532,NULL,NULL);
INSERT INTO outbox VALUES(43,NULL,19,1,0,1,0,34,1799082301127392,1799082301127392,'postrider.run.started',NULL,'01MBGTJNP7KJCDQVY18BR743SH','01MBGTJNP7KJCDQVY18BR743SH',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',2119851018,NULL,NULL);
INSERT INTO outbox VALUES(44,43,19,2,1,1,1,37,1799082301205592,1799082301205651,'e','s','01MBGTJNP7KJCDQVY18BR743SH','01MBGTJNP7KJCDQVY18BR743SH',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'31',3332969865,NULL,NULL);
INSERT INTO outbox VALUES(45,44,19,3,1,2,2,130,1799082301205592,1799082301205651,'c',NULL,'01MBGTJNP7KJCDQVY18BR743SH','01MBGTJNP7KJCDQVY18BR743SH',NULL,NULL,NULL,'n2','a','remote','pr:01MBGTJNP8M78P45MSNCCFYGWY/1/1',1,NULL,NULL,NULL,NULL,X'31',2264413434,'{"from":{"node":"n1","agent":"a","run":"effects","id":"pr:01MBGTJNP8M78P45MSNCCFYGWY/1/1"}}',NULL);
INSERT INTO outbox VALUES(46,45,19,4,1,3,2,139,1799082301205592,1799082301205651,'',NULL,'01MBGTJNP7KJCDQVY18BR743SH','01MBGTJNP7KJCDQVY18BR743SH',NULL,'lamp/set',0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'31',1583977789,NULL,0);
INSERT INTO outbox VALUES(47,46,19,5,1,3,2,149,1799082301205592,1799082301205651,'',NULL,'01MBGTJNP7KJCDQVY18BR743SH','01MBGTJNP7KJCDQVY18BR743SH',NULL,'lamp/set',0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6F6E',542676691,NULL,0);
INSERT INTO outbox VALUES(48,NULL,20,1,0,1,0,34,1799082301260762,1799082301260762,'postrider.run.started',NULL,'01MBGTJNTCY4XYA9C2DQ2HVXCD','01MBGTJNTCY4XYA9C2DQ2HVXCD',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',3949633903,NULL,NULL);
INSERT INTO outbox VALUES(49,48,20,2,1,2,1,130,1799082301405027,1799082301405081,'t',NULL,'01MBGTJNTCY4XYA9C2DQ2HVXCD','01MBGTJNTCY4XYA9C2DQ2HVXCD',NULL,NULL,NULL,'n2','a','r','pr:01MBGTJNTDNKR8YNWA5KHXKRHX/1/0',1,1799082301406028,NULL,NULL,NULL,X'6E756C6C',2811514220,'{"from":{"node":"n1","agent":"a","run":"expired","id":"pr:01MBGTJNTDNKR8YNWA5KHXKRHX/1/0"}}',NULL);
INSERT INTO outbox VALUES(50,49,20,3,1,3,1,140,1799082301405027,1799082301405081,'',NULL,'01MBGTJNTCY4XYA9C2DQ2HVXCD','01MBGTJNTCY4XYA9C2DQ2HVXCD',NULL,'bell/set',0,NULL,NULL,NULL,NULL,NULL,1799082301406028,NULL,NULL,NULL,X'6F6E',3735556637,NULL,0);
INSERT INTO outbox VALUES(51,NULL,21,1,0,1,0,34,1799082301491984,1799082301491984,'postrider.run.started',NULL,'01MBGTJP1KW00NRNE42EBSNZR2','01MBGTJP1KW00NRNE42EBSNZR2',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',1387291531,NULL,NULL);
INSERT INTO outbox VALUES(52,51,21,2,1,3,1,45,1799082301605833,1799082301605907,'',NULL,'01MBGTJP1KW00NRNE42EBSNZR2','01MBGTJP1KW00NRNE42EBSNZR2',NULL,'valve/set',0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6F6E',1324532475,NULL,0);
INSERT INTO outbox VALUES(53,NULL,22,1,0,1,0,34,1799082301747668,1799082301747668,'postrider.run.started',NULL,'01MBGTJP9K92MJ6PDEEFSQ0MSK','01MBGTJP9K92MJ6PDEEFSQ0MSK',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2275227D',3524968908,NULL,NULL);
INSERT INTO outbox VALUES(54,53,22,2,1,2,1,184,1799082301808396,1799082301808561,'question',NULL,'01MBGTJP9K92MJ6PDEEFSQ0MSK','01MBGTJP9K92MJ6PDEEFSQ0MSK',NULL,NULL,NULL,'n2','a','asked','pr:n1/default/asking/ask:1',1,NULL,NULL,NULL,NULL,X'7B226572726F72223A7B22636F6465223A227465726D696E616C222C226D657373616765223A226D227D7D',3306397104,'{"from":{"node":"n1","agent":"u","run":"asking","id":"ask:1"},"unattended":true,"types":{"py":"t"}}',NULL);
INSERT INTO outbox VALUES(55,NULL,23,1,0,1,0,71,1799082304407660,1799082304407660,'postrider.command.expired','expired',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B2272756E223A2265787069726564222C22746F223A2261406E32222C22636F756E74223A317D',479475303,NULL,NULL);
INSERT INTO outbox VALUES(56,55,23,2,0,1,1,149,1799082304407660,1799082304407660,'postrider.message.expired','expired',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B2272756E223A2265787069726564222C22746F706963223A2262656C6C2F736574222C22636F756E74223A317D',4177256125,NULL,NULL);
INSERT INTO outbox VALUES(57,NULL,24,1,0,1,0,34,1799082304456290,1799082304456290,'postrider.run.started',NULL,'01MBGTJRY8J7GV22JVCT7SYGND','01MBGTJRY8J7GV22JVCT7SYGND',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2262227D',2309378131,NULL,NULL);
INSERT INTO dead VALUES(8,3,16,'poison',5,3,'broker closed the connection',1799082245806681,'the broker closes the connection when it gets this record',1799082249806778,NULL,NULL,NULL);
INSERT INTO dead VALUES(21,2,52,'poison',0,0,'dropped while pending',1799082301723526,'dropped while pending',1799082301723526,1799082301723526,NULL,NULL);
INSERT INTO ship_log VALUES(1,1,2,1799082243214084);
INSERT INTO ship_log VALUES(2,1,3,1799082243675260);
INSERT INTO ship_log VALUES(3,2,4,1799082244002141);
INSERT INTO ship_log VALUES(4,3,1,1799082244200853);
INSERT INTO ship_log VALUES(5,4,2,1799082244401439);
INSERT INTO ship_log VALUES(6,5,2,1799082245421696);
INSERT INTO ship_log VALUES(7,6,1,1799082245421696);
INSERT INTO ship_log VALUES(8,7,2,1799082245421696);
INSERT INTO ship_log VALUES(9,8,2,1799082245801594);
INSERT INTO ship_log VALUES(10,8,4,1799082250617455);
INSERT INTO ship_log VALUES(11,9,2,1799082251001815);
INSERT INTO ship_log VALUES(12,10,1,1799082251004442);
INSERT INTO ship_log VALUES(13,10,3,1799082251202929);
INSERT INTO ship_log VALUES(14,11,1,1799082251205407);
INSERT INTO ship_log VALUES(15,11,2,1799082251403781);
INSERT INTO ship_log VALUES(16,12,1,1799082251406323);
INSERT INTO ship_log VALUES(17,12,2,1799082251604840);
INSERT INTO ship_log VALUES(18,13,1,1799082251607540);
INSERT INTO ship_log VALUES(19,13,2,1799082251806019);
INSERT INTO ship_log VALUES(20,14,1,1799082251808399);
INSERT INTO ship_log VALUES(21,14,2,1799082252001375);
INSERT INTO ship_log VALUES(22,15,1,1799082252010711);
INSERT INTO ship_log VALUES(23,15,2,1799082252202248);
INSERT INTO ship_log VALUES(24,16,2,1799082252401835);
INSERT INTO ship_log VALUES(25,11,4,1799082257310222);
INSERT INTO age VALUES(1799082241776650,0,0,0);
INSERT INTO size_sample VALUES(1799082241761836,155648);
INSERT INTO fold VALUES('f1',1799082300001133,1799082300001178,0,25,0,'{"scope":{"":65535},"seqs":{"default":[10,25,25,25,25,2,2,2,25,2,25,10,2,2,2,2]},"declared":true,"round_ns":60000000000}');
INSERT INTO command_order VALUES(19,3,'default','effects','n2','remote',1799082242,45,0,NULL);
INSERT INTO command_order VALUES(20,2,'default','expired','n2','r',1799082242,49,0,1799082301406028);
INSERT INTO command_order VALUES(22,2,'default','asking','n2','asked',1799082242,54,0,NULL);
INSERT INTO relay_lease VALUES(1,6,'13007@vm',1799082250178558,NULL,NULL);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/+/nodes/n1/inbox',1);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/+/nodes/n1/inbox/+',1);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/+/sync/0',0);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/+/sync/1',0);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/+/sync/10',0);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/+/sync/11',0);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/+/sync/12',0);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/+/sync/13',0);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/+/sync/14',0);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/+/sync/15',0);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/+/sync/2',0);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/+/sync/3',0);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/+/sync/4',0);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/+/sync/5',0);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/+/sync/6',0);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/+/sync/7',0);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/+/sync/8',0);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/+/sync/9',0);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/+/sync/to-n1',0);
INSERT INTO subscription VALUES('127.0.0.1:41049','postrider/v1/nodes/n1/state',0);
INSERT INTO inbox VALUES(1,1,'default','rewound','a',NULL,'01MBGTGWYJ1SW4DFWX89798WGA','message','cli',0,'01MBGTGWYJ1SW4DFWX89798WGA',NULL,NULL,1799082243026416,1799082243026415,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,1,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226B657074227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226B657074227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(2,1,'default','rewound','a',NULL,'01MBGTGX5QTDNSQ2SDYT1BT1DC','message','cli',0,'01MBGTGX5QTDNSQ2SDYT1BT1DC',NULL,NULL,1799082243255728,1799082243255727,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,1,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A22756E646F6E65227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A22756E646F6E65227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(3,1,'default','rewound','a',NULL,'01MBGTGXMRKS5Q72N7EANM8645','message','cli',0,'01MBGTGXMRKS5Q72N7EANM8645',NULL,NULL,1799082243736716,1799082243736715,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,2,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226166746572227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226166746572227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(4,2,'default','timers','a',NULL,'01MBGTGXRR2NXS5FZCYHFHH8KA','message','cli',0,'01MBGTGXRR2NXS5FZCYHFHH8KA',NULL,NULL,1799082243864404,1799082243864403,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,3,1,NULL,NULL,NULL,NULL,NULL,X'7B22636F6D6D616E6473223A5B7B226964223A22736F6F6E222C2274797065223A2274222C22696E223A223168222C2264617461223A7B226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226669726564227D5D7D7D2C7B226964223A226C617465222C2274797065223A2274222C22696E223A223130303068222C2264617461223A7B226E657874223A226661696C227D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(5,2,'default','timers','a',NULL,'pr:n1/default/timers/soon','t','timer',0,'01MBGTGXRR2NXS5FZCYHFHH8KA','01MBGTGXRR2NXS5FZCYHFHH8KA',NULL,1799082244006844,1799085844006843,NULL,NULL,0,NULL,NULL,3,1,'soon',NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226669726564227D5D7D','{"from":{"node":"n1","agent":"a","run":"timers","id":"soon"}}',NULL,NULL,1799082244006843,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(6,2,'default','timers','a',NULL,'pr:n1/default/timers/late','t','timer',0,'01MBGTGXRR2NXS5FZCYHFHH8KA','01MBGTGXRR2NXS5FZCYHFHH8KA',NULL,1799082244006844,1802682244006843,NULL,NULL,0,NULL,NULL,3,1,'late',NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226E657874223A226661696C227D','{"from":{"node":"n1","agent":"a","run":"timers","id":"late"}}',NULL,NULL,1799082244006843,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(7,3,'default','done','a',NULL,'first','message','cli',0,'first',NULL,NULL,1799082244093133,1799082244093132,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,4,1,NULL,NULL,NULL,NULL,NULL,X'7B226E657874223A22646F6E65227D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(8,4,'default','failed','a',NULL,'01MBGTGY7197PQ05SQPA2TXPNS','message','cli',0,'01MBGTGY7197PQ05SQPA2TXPNS',NULL,NULL,1799082244321876,1799082244321875,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,5,1,NULL,NULL,NULL,NULL,NULL,X'7B226E657874223A226661696C227D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(9,5,'default','dead','b',NULL,'01MBGTGY7RT76QSZ93MQ87G8AM','message','cli',0,'01MBGTGY7RT76QSZ93MQ87G8AM',NULL,NULL,1799082244344527,1799082244344526,NULL,NULL,1,NULL,'agent says terminal: rejected',NULL,NULL,NULL,NULL,NULL,NULL,NULL,1799082244422118,'dead','agent says terminal: rejected',X'7B226572726F72223A7B22636F6465223A227465726D696E616C222C226D657373616765223A2272656A6563746564227D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(10,6,'default','paused','b',NULL,'01MBGTGY8FPKYAPGXFVMW9EPP4','message','cli',0,'01MBGTGY8FPKYAPGXFVMW9EPP4',NULL,NULL,1799082244367475,1799082244367474,NULL,NULL,1,NULL,'agent says retryable: unavailable',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226572726F72223A7B22636F6465223A22726574727961626C65222C226D657373616765223A22756E617661696C61626C65227D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(11,7,'default','poison','a',NULL,'01MBGTGZAN9V7Y7BSQ2SR5MXQZ','message','cli',0,'01MBGTGZAN9V7Y7BSQ2SR5MXQZ',NULL,NULL,1799082245461257,1799082245461256,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,8,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226265666F7265227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226265666F7265227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(12,7,'default','poison','a',NULL,'01MBGTGZHWFC2Q80QYCSN0CHM9','message','cli',0,'01MBGTGZHWFC2Q80QYCSN0CHM9',NULL,NULL,1799082245692168,1799082245692167,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,8,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A22756E64656C6976657261626C65227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A22756E64656C6976657261626C65227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(13,7,'default','poison','a',NULL,'01MBGTGZS2647M979ZSMNTW795','message','cli',0,'01MBGTGZS2647M979ZSMNTW795',NULL,NULL,1799082245922197,1799082245922196,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,8,3,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226166746572227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226166746572227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(14,8,'default','skipped','u',NULL,'01MBGTH4CQFEASWYA69ZMFS06X','message','cli',0,'01MBGTH4CQFEASWYA69ZMFS06X',NULL,NULL,1799082250648012,1799082250648011,NULL,NULL,1,NULL,'agent says pause: m',NULL,NULL,NULL,NULL,NULL,NULL,NULL,1799082250804783,'dead','agent says pause: m',X'7B226572726F72223A7B22636F6465223A227061757365222C226D657373616765223A226D227D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(15,8,'default','skipped','u',NULL,'01MBGTH4DEDB3GHATWX1A98KDE','message','cli',0,'01MBGTH4DEDB3GHATWX1A98KDE',NULL,NULL,1799082250670571,1799082250670570,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,9,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A317D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(16,9,'default','unsure','u',NULL,'01MBGTH4MT48REFMRBZ81PR491','message','cli',0,'01MBGTH4MT48REFMRBZ81PR491',NULL,NULL,1799082250906918,1799082250906917,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,10,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A226C6F7374227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(17,9,'default','unsure','u',NULL,'pr:call/01MBGTH4QWEXMZ1PREW9ZEH9P9','postrider.call.result','call',0,'01MBGTH4MT48REFMRBZ81PR491','01MBGTH4QWEXMZ1PREW9ZEH9P9',NULL,1799082251008088,1799082251008087,NULL,NULL,0,NULL,NULL,10,1,NULL,10,2,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2263222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E222C22726573756C74223A6E756C6C2C226572726F72223A227468652070726F6772616D2077617320656E6465642062792061207369676E616C20287369676E616C3A206B696C6C656429227D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(18,10,'default','paid','a',NULL,'01MBGTH4SC7G48GTT08NZ3D57B','message','cli',0,'01MBGTH4SC7G48GTT08NZ3D57B',NULL,NULL,1799082251052748,1799082251052747,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,11,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A22706179222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(19,11,'default','approve','a',NULL,'01MBGTH50T6SWFH6CYCA2BPYHR','message','cli',0,'01MBGTH50T6SWFH6CYCA2BPYHR',NULL,NULL,1799082251290196,1799082251290195,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,12,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A22706179222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(20,12,'default','reject','a',NULL,'01MBGTH581PR8XKBSAB666RTGW','message','cli',0,'01MBGTH581PR8XKBSAB666RTGW',NULL,NULL,1799082251521402,1799082251521401,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,13,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A22706179222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(21,13,'default','retry','a',NULL,'01MBGTH5C8JA06D2WEFQQ8C5ES','message','cli',0,'01MBGTH5C8JA06D2WEFQQ8C5ES',NULL,NULL,1799082251656611,1799082251656610,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,14,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A226C6F7374222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(22,14,'default','resolve','a',NULL,'01MBGTH5KG1F7GQ64YSMTPZ9NR','message','cli',0,'01MBGTH5KG1F7GQ64YSMTPZ9NR',NULL,NULL,1799082251889069,1799082251889068,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,15,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A226C6F7374222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(23,15,'default','fail','a',NULL,'01MBGTH5TW1534PEXM6KVKC6B5','message','cli',0,'01MBGTH5TW1534PEXM6KVKC6B5',NULL,NULL,1799082252124119,1799082252124118,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,16,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A226C6F7374222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(24,10,'default','paid','a',NULL,'pr:call/01MBGTH4Y5X77G8X0B7BADTRSC','postrider.call.result','call',0,'01MBGTH4SC7G48GTT08NZ3D57B','01MBGTH4Y5X77G8X0B7BADTRSC',NULL,1799082252404862,1799082252404861,NULL,NULL,0,NULL,NULL,11,1,NULL,11,2,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2263222C22746F6F6C223A22706179222C22737461747573223A226F6B222C22726573756C74223A7B22657572223A31322E35307D2C226572726F72223A22227D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(25,16,'default','backlog','a',NULL,'01MBGTJMYG6AT23H32135YYGN9','message','cli',0,'01MBGTJMYG6AT23H32135YYGN9',NULL,NULL,1799082300368482,1799082300368481,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,17,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226F6E65227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226F6E65227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(26,16,'default','backlog','a',NULL,'01MBGTJN2V73XMJMXQ9M0JG8XD','message','cli',0,'01MBGTJN2V73XMJMXQ9M0JG8XD',NULL,NULL,1799082300507482,1799082300507481,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,17,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A2274776F227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A2274776F227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(27,16,'default','backlog','a',NULL,'01MBGTJN70XNTBZY0WT955F60V','message','cli',0,'01MBGTJN70XNTBZY0WT955F60V',NULL,NULL,1799082300640282,1799082300640281,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,17,3,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A227769746868656C64227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A227769746868656C64227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(28,16,'default','backlog','a',NULL,'01MBGTJNEZQ3KBFQNGA6WYR7N8','message','cli',0,'01MBGTJNEZQ3KBFQNGA6WYR7N8',NULL,NULL,1799082300895727,1799082300895726,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,18,3,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A227468726565227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A227468726565227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(29,17,'default','effects','a',NULL,'01MBGTJNP7KJCDQVY18BR743SH','message','cli',0,'01MBGTJNP7KJCDQVY18BR743SH',NULL,NULL,1799082301127392,1799082301127391,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,19,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226E223A317D2C226576656E7473223A5B7B2274797065223A2265222C227375626A656374223A2273222C2264617461223A317D5D2C22636F6D6D616E6473223A5B7B2274797065223A2274696D6572222C22696E223A223130303068222C22657870697265735F696E223A223230303068222C2264617461223A317D2C7B226167656E74223A2261406E32222C2272756E223A2272656D6F7465222C2274797065223A2263222C2264617461223A317D5D2C226D65737361676573223A5B7B22746F706963223A226C616D702F736574222C2264617461223A317D2C7B22746F706963223A226C616D702F736574222C2274657874223A226F6E227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(30,17,'default','effects','a',NULL,'pr:01MBGTJNP8M78P45MSNCCFYGWY/1/0','timer','timer',0,'01MBGTJNP7KJCDQVY18BR743SH','01MBGTJNP7KJCDQVY18BR743SH',NULL,1799082301205651,1802682301205650,NULL,1806282301205592,0,NULL,NULL,19,1,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'31','{"from":{"node":"n1","agent":"a","run":"effects","id":"pr:01MBGTJNP8M78P45MSNCCFYGWY/1/0"}}',NULL,NULL,1799082301205650,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(31,18,'default','expired','a',NULL,'01MBGTJNTCY4XYA9C2DQ2HVXCD','message','cli',0,'01MBGTJNTCY4XYA9C2DQ2HVXCD',NULL,NULL,1799082301260762,1799082301260761,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,20,1,NULL,NULL,NULL,NULL,NULL,X'7B226D65737361676573223A5B7B22746F706963223A2262656C6C2F736574222C2274657874223A226F6E222C22657870697265735F696E223A22316D73227D5D2C22636F6D6D616E6473223A5B7B226167656E74223A2261406E32222C2272756E223A2272222C2274797065223A2274222C22657870697265735F696E223A22316D73227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(32,19,'default','dropped','a',NULL,'01MBGTJP1KW00NRNE42EBSNZR2','message','cli',0,'01MBGTJP1KW00NRNE42EBSNZR2',NULL,NULL,1799082301491984,1799082301491983,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,21,1,NULL,NULL,NULL,NULL,NULL,X'7B226D65737361676573223A5B7B22746F706963223A2276616C76652F736574222C2274657874223A226F6E227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(33,20,'default','asking','u',NULL,'01MBGTJP9K92MJ6PDEEFSQ0MSK','message','cli',0,'01MBGTJP9K92MJ6PDEEFSQ0MSK',NULL,NULL,1799082301747668,1799082301747667,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,22,1,NULL,NULL,NULL,NULL,NULL,X'7B22636F6D6D616E6473223A5B7B226964223A2261736B3A31222C226167656E74223A2261406E32222C2272756E223A2261736B6564222C2274797065223A227175657374696F6E222C227479706573223A7B227079223A2274227D2C2264617461223A7B226572726F72223A7B22636F6465223A227465726D696E616C222C226D657373616765223A226D227D7D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(34,22,'default','pending','b',NULL,'01MBGTJRY8J7GV22JVCT7SYGND','message','cli',0,'01MBGTJRY8J7GV22JVCT7SYGND',NULL,NULL,1799082304456290,1799082304456289,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO seen VALUES('default','done','first',X'C63B5B62F44EC14A41DFACF654A375CD6D5BEF55AE372783C7BE9E22C2C37152',7,0,NULL,1799082244093132,NULL);
INSERT INTO seen VALUES('default','timers','pr:n1/default/timers/late',X'9E3DF07C5550D9C7EC209D22A92F77145B7DE145CCC56426A9581ABE503F6FFE',6,0,NULL,1799082244006843,NULL);
INSERT INTO seen VALUES('default','timers','pr:n1/default/timers/soon',X'BC6F726CCF8ACEA9E43ABCD7B1E1B78E5AA3F4D45216F58FB6BB7BB0B7403DC6',5,0,NULL,1799082244006843,NULL);
INSERT INTO call VALUES(1,'01MBGTH4QWEXMZ1PREW9ZEH9P9',9,10,1,'c','lost','done',1,1,0,0,0,0,1,1,1799082251008087,0,1,1799082251004442,1799082251008088,'01MBGTH4MT48REFMRBZ81PR491','','uncertain','the program was ended by a signal (signal: killed)',X'7B7D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(2,'01MBGTH4Y5X77G8X0B7BADTRSC',10,11,1,'c','pay','done',1,1,0,1,1,0,1,0,1799082252259926,0,1,1799082251205407,1799082252404862,'01MBGTH4SC7G48GTT08NZ3D57B','','ok','',X'7B22657572223A31322E35307D',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(3,'01MBGTH54E2P07Z7S9QJZT8N4T',11,12,1,'c','pay','awaiting_approval',0,1,0,1,0,0,0,0,1799082251406322,0,0,1799082251406323,1799082251406323,'01MBGTH50T6SWFH6CYCA2BPYHR','','','',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(4,'01MBGTH5AQEY77AWM4X3YVENP4',12,13,1,'c','pay','awaiting_approval',0,1,0,1,0,0,0,0,1799082251607539,0,0,1799082251607540,1799082251607540,'01MBGTH581PR8XKBSAB666RTGW','','','',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(5,'01MBGTH5H0YT7WNW87JNQP3G6M',13,14,1,'c','lost','uncertain',0,1,0,0,0,0,1,1,1799082251808398,0,1,1799082251808399,1799082251813385,'01MBGTH5C8JA06D2WEFQQ8C5ES','','','the program was ended by a signal (signal: killed)',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(6,'01MBGTH5Q7SC2802WJBKCRKA02',14,15,1,'c','lost','uncertain',0,1,0,0,0,0,1,1,1799082252007484,0,1,1799082252007485,1799082252010711,'01MBGTH5KG1F7GQ64YSMTPZ9NR','','','the program was ended by a signal (signal: killed)',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(7,'01MBGTH5XDCFBJV96W67R352Z0',15,16,1,'c','lost','uncertain',0,1,0,0,0,0,1,1,1799082252204968,0,1,1799082252204969,1799082252207716,'01MBGTH5TW1534PEXM6KVKC6B5','','','the program was ended by a signal (signal: killed)',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO audit VALUES(1,1799082243712981,'rewind','default/rewound','from step 2 to 1: test');
INSERT INTO audit VALUES(2,1799082252259927,'approve','default/paid call 01MBGTH4Y5X77G8X0B7BADTRSC','tool pay, arguments sha256:0599f06ab680d131bd84561a6d951a8f7c62f3d0d302b57f2d09a8c078c83bd2: checked');
INSERT INTO audit VALUES(3,1799082300869251,'rewind','default/backlog','from step 3 to 2: rewind');
INSERT INTO audit VALUES(4,1799082301723526,'drop','default/dropped record 52 01MBGTJP1M26N9NZSN69TYAHT8/2','by an operator; the message was pending');
INSERT INTO setup VALUES('node','14524@vm',X'7B226167656E7473223A5B7B226E616D65223A2261222C226B696E64223A2265786563222C22736F75726365223A226167656E742E7368222C226F7574616765223A22227D2C7B226E616D65223A2262222C226B696E64223A2265786563222C22736F75726365223A226167656E742E7368222C226F7574616765223A22227D2C7B226E616D65223A2275222C226B696E64223A2265786563222C22736F75726365223A226167656E742E7368222C226F7574616765223A22227D5D2C22746F6F6C73223A5B7B226E616D65223A226C6F7374222C226B696E64223A2265786563222C22736F75726365223A226C6F73742E7368222C226F7574616765223A22222C2269646C65223A66616C73652C226C6973746564223A66616C73652C22617070726F7665223A66616C73652C226964656D706F74656E74223A66616C73657D2C7B226E616D65223A22706179222C226B696E64223A2265786563222C22736F75726365223A22636174222C226F7574616765223A22222C2269646C65223A66616C73652C226C6973746564223A66616C73652C22617070726F7665223A66616C73652C226964656D706F74656E74223A66616C73657D5D2C22617070726F7665223A5B22706179225D2C226964656D706F74656E74223A6E756C6C2C227363686564756C6573223A6E756C6C2C227A6F6E65223A224574632F555443222C22736B697073223A6E756C6C2C226170705F72756C6573223A6E756C6C2C226170705F6368616E676573223A22222C226F726967696E616C5F6E616D6573223A7B7D7D');
INSERT INTO setup VALUES('relay','13007@vm',X'7B2262726F6B657273223A5B7B22726F6C65223A2275706C696E6B222C2261646472657373223A227463703A2F2F3132372E302E302E313A3431303439222C22656D626564646564223A66616C73652C2262617463685F7573223A302C227075626C697368696E67223A747275652C22726563656976696E67223A747275652C2273696E63655F7573223A313739393038323235303630353831362C226572726F72223A2262726F6B657220636C6F7365642074686520636F6E6E656374696F6E222C226572726F725F7573223A313739393038323234393830353935392C2272656675736564223A22222C22737562736372696265645F7573223A313739393038323234323938373033312C226361756768745F7570223A747275657D5D2C2272756C6573223A5B7B226B696E64223A22756E6D617463686564222C2266696C746572223A22222C226167656E74223A22222C2272756E223A22222C22617070223A66616C73657D5D2C227365706172617465223A66616C73657D');
INSERT INTO setup VALUES('budget','',X'7B226279746573223A313030303030303030302C226361706163697479223A3931383035323536382C22686F72697A6F6E223A5B302C302C305D2C2267726163655F6E73223A302C227761726E696E67223A22222C22646561645F6C657474657273223A307D');
INSERT INTO setup VALUES('session 127.0.0.1:41049','',X'7B22736572766564223A5B7B2266696C746572223A22706F737472696465722F76312F2B2F6E6F6465732F6E312F696E626F78222C226167656E74223A22222C2272756E223A22227D2C7B2266696C746572223A22706F737472696465722F76312F2B2F6E6F6465732F6E312F696E626F782F2B222C226167656E74223A22222C2272756E223A22227D5D2C2272656D6F766564223A6E756C6C7D');
INSERT INTO setup VALUES('expiry','',X'7B226C6173745F6964223A35342C22756E74696C5F7573223A313739393038323330313430373136342C227265636F726465645F7573223A313739393038323239383830383536317D');
INSERT INTO rule_count VALUES('unmatched =/',1799082241777591,0,0,0,0,'');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('run',22);
INSERT INTO sqlite_sequence VALUES('branch',24);
INSERT INTO sqlite_sequence VALUES('outbox',57);
INSERT INTO sqlite_sequence VALUES('checkpoint',48);
INSERT INTO sqlite_sequence VALUES('inbox',34);
INSERT INTO sqlite_sequence VALUES('ship_log',25);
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
