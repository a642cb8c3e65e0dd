-- Written by Postrider 0.4.0. See writeFixtures in internal/test/compat.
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
INSERT INTO meta VALUES(1,'n1',1798837465,1798837465,0,'','',0,'postrider-n1-OWHU4TTSCF','135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',1798837532976255,1044943456,1798837532976254,1798837532976254,0,202,'NRJAE5VW5HYE5NJDUBSFGWKMDH',3,0,0,0,0,86400,604800000000,262144,67108864,268435456,0,0,0,0,0,0,0,1,1,0,'',NULL);
INSERT INTO writer VALUES('2B72IROE6EBON3GNPOAWPQ74K4',39,1798837467621264);
INSERT INTO writer VALUES('3GMDCREZOGLJCBBGLNF2X7UL4X',61,1798837469563689);
INSERT INTO writer VALUES('3MNXK57MXGEZ7KQJAATCYWJSNY',162,1798837526774605);
INSERT INTO writer VALUES('5ERDY4AZKRROOCKHJRPMMKJDJ2',166,1798837527021510);
INSERT INTO writer VALUES('6G3KOIIUCYPHRO7KXSHKXQVNCX',170,1798837527356610);
INSERT INTO writer VALUES('AX2FQH6UNWEJP7PLSV6JG25AOO',181,1798837527992803);
INSERT INTO writer VALUES('BN6ASK4N4C44AQD6LT5V4AZ6V7',120,1798837477548657);
INSERT INTO writer VALUES('BQDNQR7M3QPVDOTZVGMATDPI3A',124,1798837477825000);
INSERT INTO writer VALUES('DG2RUYCGTJ5L3Y7HTNJN5DHJS3',174,1798837527625546);
INSERT INTO writer VALUES('F7WOKQVCQFOYZSDVJZB4UXEUEC',109,1798837476979486);
INSERT INTO writer VALUES('HECDPK6ZV3OY7XEFDKO7FBEE5P',185,1798837528379494);
INSERT INTO writer VALUES('HK6XIBUT2NJDF5BYZLN3Z6CFGE',177,1798837527755434);
INSERT INTO writer VALUES('HOEKABHMEER62MZP7CQQGNL447',200,1798837532817946);
INSERT INTO writer VALUES('JIAWQHX4S3PT5UV4E7AXWXDOAJ',54,1798837468325686);
INSERT INTO writer VALUES('LL4XVESQDDEMLAL2OGO45YFWV2',144,1798837479029932);
INSERT INTO writer VALUES('LLCCODY4KNYQ4HIC5XPCHEMIH4',28,1798837466416889);
INSERT INTO writer VALUES('LR73OL2A3UV7GKKDVVQET7CPZA',43,1798837467963320);
INSERT INTO writer VALUES('LUH7ALTYFZ6WEV4X6KX7YTEQV3',139,1798837478626798);
INSERT INTO writer VALUES('M373BRGVMHSAH3JHFM7Y6DUWFF',33,1798837467220312);
INSERT INTO writer VALUES('O6JVILN2MPPD4TCO5L4CY6323W',48,1798837468165556);
INSERT INTO writer VALUES('OY6UIXL2SBJMPK76C6OGUDVNQQ',134,1798837478380466);
INSERT INTO writer VALUES('PM6L2RS3K7B6SAH3SQ75PH7HJD',103,1798837476742445);
INSERT INTO writer VALUES('Q2UAGOIUJYE6K5YV7L2A53S2UV',193,1798837529153256);
INSERT INTO writer VALUES('QSWVLIR46JKVBA3DRFKPFFAMM2',35,1798837467375544);
INSERT INTO writer VALUES('RJNBJKNJ6NJB7FS5WWI4V7CUEQ',101,1798837476630812);
INSERT INTO writer VALUES('S2WQFCKQSGUOOVBZPAACQYP36V',195,1798837529252009);
INSERT INTO writer VALUES('S7ZACI46DM5HSFS73NGY7JUZQ6',153,1798837526396925);
INSERT INTO writer VALUES('UDIOIIMFRRPIGLWBO7YHVLVTE2',75,1798837470194454);
INSERT INTO writer VALUES('UP52SXCITPFPVVPFXW67GGDMVP',129,1798837478177880);
INSERT INTO writer VALUES('URMJ52AWRAK7MXXPCFHMELJ2N4',189,1798837528806941);
INSERT INTO writer VALUES('UWJ73MTWI6CBUUC7RPFDCGTRQ5',65,1798837469822254);
INSERT INTO writer VALUES('UYZEAQPPF56CECX5MX4YA4YKZH',23,1798837466023470);
INSERT INTO writer VALUES('WQ7XD4GYO6VYPWOLKQAJWLUH7E',52,1798837468246357);
INSERT INTO writer VALUES('YHHGM526IH5SSUO5T24SCMVPGZ',116,1798837477236477);
INSERT INTO agent VALUES('a','exec',1,1798837464406422,1798837526607841);
INSERT INTO agent VALUES('b','exec',1,1798837464406422,1798837526607841);
INSERT INTO agent VALUES('u','exec',1,1798837464406422,1798837526607841);
INSERT INTO run VALUES(1,'default','rewound','a',2,2,0,'idle',NULL,7,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837466023470,1798837467418873,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(2,'default','timers','a',3,1,0,'waiting',1798841067805126,2,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837467621264,1798837467805127,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(3,'default','done','a',4,1,0,'done',NULL,2,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837467963320,1798837468019160,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(4,'default','failed','a',5,1,0,'failed',NULL,2,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837468165556,1798837468229799,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(5,'default','dead','b',6,1,0,'idle',NULL,2,NULL,NULL,0,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837468246357,1798837468434057,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(6,'default','paused','b',7,1,0,'paused',NULL,2,1,10,0,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,1,0,'agent says retryable: unavailable',1798837468325686,1798837468434057,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(7,'default','poison','a',8,1,0,'idle',NULL,6,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837469563689,1798837470219142,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(8,'default','skipped','u',9,1,0,'idle',NULL,4,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837476630812,1798837476833433,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(9,'default','unsure','u',10,1,0,'idle',NULL,4,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837476979486,1798837477060295,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(10,'default','paid','a',11,1,0,'idle',NULL,4,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837477236477,1798837479243699,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(11,'default','approve','a',12,1,0,'idle',NULL,2,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837477548657,1798837477611506,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(12,'default','reject','a',13,1,0,'idle',NULL,2,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837477825000,1798837478012525,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(13,'default','retry','a',14,1,0,'idle',NULL,2,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837478177880,1798837478221312,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(14,'default','resolve','a',15,1,0,'idle',NULL,2,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837478380466,1798837478414454,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(15,'default','fail','a',16,1,0,'idle',NULL,2,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837478626798,1798837478818277,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(16,'default','backlog','a',18,2,0,'idle',NULL,9,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837526774605,1798837527814557,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(17,'default','effects','a',19,1,0,'waiting',1802437528209175,2,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837527992803,1798837528209176,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(18,'default','expired','a',20,1,0,'idle',NULL,2,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837528379494,1798837528613474,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(19,'default','dropped','a',21,1,0,'idle',NULL,2,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837528806941,1798837529009079,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(20,'default','asking','u',22,1,0,'idle',NULL,2,NULL,NULL,1,'135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',NULL,0,0,NULL,1798837529252009,1798837529414219,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(21,'default','~node','~node',23,1,0,'idle',NULL,0,NULL,NULL,NULL,NULL,NULL,0,0,NULL,1798837532804986,1798837532804986,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(22,'default','pending','b',24,1,0,'ready',1798837532976254,0,NULL,NULL,NULL,NULL,NULL,0,0,NULL,1798837532976255,1798837532976255,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(1,'01MB9H2WXEDB668D2GMFF6XYTW',1,'default',1,1798837465,NULL,0,0,NULL,1798837466023470,2,3,3,3,3,62,2,47,3,62,1798837466455231,3,3,0,0,3,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(2,'01MB9H2Y3DPG2JYT59F8YRMEMR',1,'default',2,1798837465,1,1,2,'test',1798837467220312,2,4,4,4,5,119,4,119,4,119,1798837467418873,4,4,0,0,4,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(3,'01MB9H2YF6C8HG13PXBGXWECZX',2,'default',1,1798837465,NULL,0,0,NULL,1798837467621264,1,1,1,6,6,34,1,34,1,34,1798837467621264,5,5,0,0,6,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(4,'01MB9H2YSWFM431XCEQY5ZP3AF',3,'default',1,1798837465,NULL,0,0,NULL,1798837467963320,1,2,2,8,8,56,2,56,2,56,1798837468019160,6,6,0,0,7,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(5,'01MB9H2Z06SAWG885N7H4S3KMZ',4,'default',1,1798837465,NULL,0,0,NULL,1798837468165556,1,2,2,10,10,58,2,58,2,58,1798837468229799,8,8,0,0,10,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(6,'01MB9H2Z2QKQ11JNPJBFGWK5HS',5,'default',1,1798837465,NULL,0,0,NULL,1798837468246357,0,1,1,11,11,34,1,34,1,34,1798837468246357,9,9,0,0,11,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(7,'01MB9H2Z56CRSM27FXXMK7C6AM',6,'default',1,1798837465,NULL,0,0,NULL,1798837468325686,0,2,2,12,13,100,2,100,2,100,1798837468434057,11,11,0,0,13,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(8,'01MB9H30BX237YM0QT9Z3CVF0C',7,'default',1,1798837465,NULL,0,0,NULL,1798837469563689,3,4,4,16,17,85,4,85,4,85,1798837470219142,13,13,0,0,16,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(9,'01MB9H378R30DQ641JYXYZCTV0',8,'default',1,1798837465,NULL,0,0,NULL,1798837476630812,1,2,2,18,19,80,2,80,2,80,1798837476816766,14,14,0,0,18,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(10,'01MB9H37KRVJ355JYYC4JM1RGH',9,'default',1,1798837465,NULL,0,0,NULL,1798837476979486,2,3,3,21,22,238,3,238,3,238,1798837477050023,15,15,0,0,20,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(11,'01MB9H37VTBMEGPRA9D6TNQHQT',10,'default',1,1798837465,NULL,0,0,NULL,1798837477236477,2,4,4,34,36,408,4,408,4,408,1798837479221675,23,23,0,0,35,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(12,'01MB9H385JWYZ4GZ6D2Z5QEZD1',11,'default',1,1798837465,NULL,0,0,NULL,1798837477548657,1,2,2,25,26,169,2,169,2,169,1798837477611506,17,17,0,0,25,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(13,'01MB9H38E29QQQDHERZ0YCZTTK',12,'default',1,1798837465,NULL,0,0,NULL,1798837477825000,1,2,2,27,28,169,2,169,2,169,1798837478012525,18,18,0,0,27,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(14,'01MB9H38S3FW2Z5M8DT22RHEFM',13,'default',1,1798837465,NULL,0,0,NULL,1798837478177880,1,2,2,29,30,154,2,154,2,154,1798837478233899,20,20,0,0,30,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(15,'01MB9H38ZH8BE43XT4MN4ZM8D1',14,'default',1,1798837465,NULL,0,0,NULL,1798837478380466,1,2,2,31,32,154,2,154,2,154,1798837478427321,21,21,0,0,31,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(16,'01MB9H3974AF3RBBMK6CHGKZKP',15,'default',1,1798837465,NULL,0,0,NULL,1798837478626798,1,2,2,33,34,154,2,154,2,154,1798837478826505,22,22,0,0,33,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(17,'01MB9H4R7R1FBT4RP7D3S1E55Q',16,'default',1,1798837465,NULL,0,0,NULL,1798837526774605,3,4,4,38,40,75,3,58,0,0,1798837526774605,0,0,0,0,37,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(18,'01MB9H4S2C6HQE1807EMM4XM5G',16,'default',2,1798837465,17,2,3,'rewind',1798837527625546,3,5,5,39,42,121,5,121,3,0,1798837527625546,0,0,0,0,41,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(19,'01MB9H4SDX991VWJF5THN9HEKM',17,'default',1,1798837465,NULL,0,0,NULL,1798837527992803,1,5,2,41,47,149,5,149,0,0,1798837527992803,0,0,0,0,43,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(20,'01MB9H4ST3XNAJJ58DASMY9CMW',18,'default',1,1798837465,NULL,0,0,NULL,1798837528379494,1,3,1,43,50,140,3,140,0,0,1798837528379494,0,0,0,0,48,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(21,'01MB9H4T78RS6E39F7S91WQBEC',19,'default',1,1798837465,NULL,0,0,NULL,1798837528806941,1,2,1,45,52,45,2,45,0,0,1798837528806941,0,0,0,0,51,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(22,'01MB9H4TN5TVKYB659NKAV5CYC',20,'default',1,1798837465,NULL,0,0,NULL,1798837529252009,1,2,1,47,54,184,2,184,0,0,1798837529252009,0,0,0,0,53,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(23,'01MB9H4Y45FST1FZH8GHP8BTFX',21,'default',1,1798837465,NULL,0,0,NULL,1798837532804986,0,2,2,0,56,149,2,149,0,0,1798837532804986,0,0,0,0,55,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(24,'01MB9H4Y9H7RV2R6K0SVPP51M1',22,'default',1,1798837465,NULL,0,0,NULL,1798837532976255,0,1,1,48,57,34,1,34,0,0,1798837532976255,0,0,0,0,57,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(1,1,0,NULL,'wait',NULL,1,1,34,1798837466023470,1798837466023470,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(2,1,1,1,'wait',1,2,2,47,1798837466205076,1798837466230640,1,NULL,X'7B226C617374223A226B657074227D',11265,NULL,NULL,NULL,NULL,NULL,192000);
INSERT INTO checkpoint VALUES(3,1,2,2,'wait',2,3,3,62,1798837466448535,1798837466455231,1,NULL,X'7B226C617374223A22756E646F6E65227D',1639,NULL,NULL,NULL,NULL,NULL,33000);
INSERT INTO checkpoint VALUES(4,2,2,NULL,'wait',3,4,4,119,1798837467409505,1798837467418873,1,NULL,X'7B226C617374223A226166746572227D',2568,NULL,NULL,NULL,NULL,NULL,36000);
INSERT INTO checkpoint VALUES(5,3,0,NULL,'wait',NULL,1,1,34,1798837467621264,1798837467621264,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(6,3,1,5,'wait',4,1,1,34,1798837467802335,1798837467805127,0,5,NULL,884,NULL,NULL,NULL,NULL,NULL,181000);
INSERT INTO checkpoint VALUES(7,4,0,NULL,'wait',NULL,1,1,34,1798837467963320,1798837467963320,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(8,4,1,7,'done',7,2,2,56,1798837468014586,1798837468019160,0,7,NULL,870,NULL,NULL,NULL,NULL,NULL,52000);
INSERT INTO checkpoint VALUES(9,5,0,NULL,'wait',NULL,1,1,34,1798837468165556,1798837468165556,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(10,5,1,9,'fail',8,2,2,58,1798837468213142,1798837468229799,0,9,NULL,3955,NULL,NULL,NULL,NULL,NULL,51000);
INSERT INTO checkpoint VALUES(11,6,0,NULL,'wait',NULL,1,1,34,1798837468246357,1798837468246357,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(12,7,0,NULL,'wait',NULL,1,1,34,1798837468325686,1798837468325686,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(13,8,0,NULL,'wait',NULL,1,1,34,1798837469563689,1798837469563689,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(14,8,1,13,'wait',11,2,2,49,1798837469607973,1798837469619891,1,NULL,X'7B226C617374223A226265666F7265227D',7397,NULL,NULL,NULL,NULL,NULL,51000);
INSERT INTO checkpoint VALUES(15,8,2,14,'wait',12,3,3,71,1798837470002418,1798837470011345,1,NULL,X'7B226C617374223A22756E64656C6976657261626C65227D',7062,NULL,NULL,NULL,NULL,NULL,187000);
INSERT INTO checkpoint VALUES(16,8,3,15,'wait',13,4,4,85,1798837470203187,1798837470219142,1,NULL,X'7B226C617374223A226166746572227D',9807,NULL,NULL,NULL,NULL,NULL,18000);
INSERT INTO checkpoint VALUES(17,9,0,NULL,'wait',NULL,1,1,34,1798837476630812,1798837476630812,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(18,9,1,17,'wait',15,2,2,80,1798837476819956,1798837476833433,1,NULL,X'31',3497,NULL,NULL,NULL,NULL,NULL,81000);
INSERT INTO checkpoint VALUES(19,10,0,NULL,'wait',NULL,1,1,34,1798837476979486,1798837476979486,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(20,10,1,19,'wait',16,1,1,34,1798837477021234,1798837477032872,0,19,NULL,7794,NULL,NULL,NULL,NULL,NULL,49000);
INSERT INTO checkpoint VALUES(21,10,2,20,'wait',17,3,3,238,1798837477050023,1798837477060295,0,19,NULL,3715,NULL,NULL,NULL,NULL,NULL,3000);
INSERT INTO checkpoint VALUES(22,11,0,NULL,'wait',NULL,1,1,34,1798837477236477,1798837477236477,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(23,11,1,22,'wait',18,2,2,169,1798837477401967,1798837477422795,0,22,NULL,19081,NULL,NULL,NULL,NULL,NULL,184000);
INSERT INTO checkpoint VALUES(24,12,0,NULL,'wait',NULL,1,1,34,1798837477548657,1798837477548657,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(25,12,1,24,'wait',19,2,2,169,1798837477601830,1798837477611506,0,24,NULL,7075,NULL,NULL,NULL,NULL,NULL,60000);
INSERT INTO checkpoint VALUES(26,13,0,NULL,'wait',NULL,1,1,34,1798837477825000,1798837477825000,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(27,13,1,26,'wait',20,2,2,169,1798837478004209,1798837478012525,0,26,NULL,4742,NULL,NULL,NULL,NULL,NULL,184000);
INSERT INTO checkpoint VALUES(28,14,0,NULL,'wait',NULL,1,1,34,1798837478177880,1798837478177880,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(29,14,1,28,'wait',21,1,1,34,1798837478209391,1798837478221312,0,28,NULL,6139,NULL,NULL,NULL,NULL,NULL,37000);
INSERT INTO checkpoint VALUES(30,15,0,NULL,'wait',NULL,1,1,34,1798837478380466,1798837478380466,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(31,15,1,30,'wait',22,1,1,34,1798837478409625,1798837478414454,0,30,NULL,1237,NULL,NULL,NULL,NULL,NULL,30000);
INSERT INTO checkpoint VALUES(32,16,0,NULL,'wait',NULL,1,1,34,1798837478626798,1798837478626798,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(33,16,1,32,'wait',23,1,1,34,1798837478801523,1798837478818277,0,32,NULL,11451,NULL,NULL,NULL,NULL,NULL,186000);
INSERT INTO checkpoint VALUES(34,11,2,23,'wait',24,4,4,408,1798837479221675,1798837479243699,0,22,NULL,9847,NULL,NULL,NULL,NULL,NULL,9000);
INSERT INTO checkpoint VALUES(35,17,0,NULL,'wait',NULL,1,1,34,1798837526774605,1798837526774605,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(36,17,1,35,'wait',25,2,2,46,1798837526802171,1798837526833250,1,NULL,X'7B226C617374223A226F6E65227D',14848,NULL,NULL,NULL,NULL,NULL,42000);
INSERT INTO checkpoint VALUES(37,17,2,36,'wait',26,3,3,58,1798837527205576,1798837527208128,1,NULL,X'7B226C617374223A2274776F227D',820,NULL,NULL,NULL,NULL,NULL,184000);
INSERT INTO checkpoint VALUES(38,17,3,37,'wait',27,4,4,75,1798837527406526,1798837527413196,1,NULL,X'7B226C617374223A227769746868656C64227D',2547,NULL,NULL,NULL,NULL,NULL,52000);
INSERT INTO checkpoint VALUES(39,18,3,NULL,'wait',28,5,5,121,1798837527801732,1798837527814557,1,NULL,X'7B226C617374223A227468726565227D',3697,NULL,NULL,NULL,NULL,NULL,50000);
INSERT INTO checkpoint VALUES(40,19,0,NULL,'wait',NULL,1,1,34,1798837527992803,1798837527992803,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(41,19,1,40,'wait',29,5,2,149,1798837528201296,1798837528209176,1,NULL,X'7B226E223A317D',2134,NULL,NULL,NULL,NULL,NULL,210000);
INSERT INTO checkpoint VALUES(42,20,0,NULL,'wait',NULL,1,1,34,1798837528379494,1798837528379494,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(43,20,1,42,'wait',31,3,1,140,1798837528602479,1798837528613474,0,42,NULL,6527,NULL,NULL,NULL,NULL,NULL,229000);
INSERT INTO checkpoint VALUES(44,21,0,NULL,'wait',NULL,1,1,34,1798837528806941,1798837528806941,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(45,21,1,44,'wait',32,2,1,45,1798837529002134,1798837529009079,0,44,NULL,3436,NULL,NULL,NULL,NULL,NULL,198000);
INSERT INTO checkpoint VALUES(46,22,0,NULL,'wait',NULL,1,1,34,1798837529252009,1798837529252009,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(47,22,1,46,'wait',33,2,1,184,1798837529402555,1798837529414219,0,46,NULL,2884,NULL,NULL,NULL,NULL,'ask:1',153000);
INSERT INTO checkpoint VALUES(48,24,0,NULL,'wait',NULL,1,1,34,1798837532976255,1798837532976255,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO outbox VALUES(1,NULL,1,1,0,1,0,34,1798837466023470,1798837466023470,'postrider.run.started',NULL,'01MB9H2WX3YSS77T6TY02K3CQW','01MB9H2WX3YSS77T6TY02K3CQW',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',697289773,NULL,NULL);
INSERT INTO outbox VALUES(2,1,1,2,1,1,1,47,1798837466230536,1798837466230640,'emitted',NULL,'01MB9H2WX3YSS77T6TY02K3CQW','01MB9H2WX3YSS77T6TY02K3CQW',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'226B65707422',1866326129,NULL,NULL);
INSERT INTO outbox VALUES(3,2,1,3,2,1,2,62,1798837466455155,1798837466455231,'emitted',NULL,'01MB9H2X984BEH3KBNHYF031E3','01MB9H2X984BEH3KBNHYF031E3',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22756E646F6E6522',4277804232,NULL,NULL);
INSERT INTO outbox VALUES(4,NULL,2,3,1,1,2,105,1798837467220312,1798837467220312,'postrider.branch.opened',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B22706172656E74223A2230314D4239483257584544423636384432474D46463658595457222C22666F726B5F73746570223A312C22666F726B5F6C736E223A322C22726561736F6E223A2274657374227D',483897800,NULL,NULL);
INSERT INTO outbox VALUES(5,4,2,4,2,1,3,119,1798837467418761,1798837467418873,'emitted',NULL,'01MB9H2Y7DJA1M158G2KA08XQ8','01MB9H2Y7DJA1M158G2KA08XQ8',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22616674657222',3159217882,NULL,NULL);
INSERT INTO outbox VALUES(6,NULL,3,1,0,1,0,34,1798837467621264,1798837467621264,'postrider.run.started',NULL,'01MB9H2YEYDN0JCTSAMXNWFZPA','01MB9H2YEYDN0JCTSAMXNWFZPA',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',3385051927,NULL,NULL);
INSERT INTO outbox VALUES(7,NULL,4,1,0,1,0,34,1798837467963320,1798837467963320,'postrider.run.started',NULL,'first','first',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',2816155294,NULL,NULL);
INSERT INTO outbox VALUES(8,7,4,2,1,1,1,56,1798837468019104,1798837468019160,'postrider.run.done',NULL,'first','first',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6E756C6C',3176446745,NULL,NULL);
INSERT INTO outbox VALUES(9,NULL,5,1,0,1,0,34,1798837468165556,1798837468165556,'postrider.run.started',NULL,'01MB9H2Z02W1M1G13ZZ8ES97WW','01MB9H2Z02W1M1G13ZZ8ES97WW',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',1936097584,NULL,NULL);
INSERT INTO outbox VALUES(10,9,5,2,1,1,1,58,1798837468229568,1798837468229799,'postrider.run.failed',NULL,'01MB9H2Z02W1M1G13ZZ8ES97WW','01MB9H2Z02W1M1G13ZZ8ES97WW',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6E756C6C',484393634,NULL,NULL);
INSERT INTO outbox VALUES(11,NULL,6,1,0,1,0,34,1798837468246357,1798837468246357,'postrider.run.started',NULL,'01MB9H2Z209Z0Y1PGTF00G6PY1','01MB9H2Z209Z0Y1PGTF00G6PY1',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2262227D',2918272664,NULL,NULL);
INSERT INTO outbox VALUES(12,NULL,7,1,0,1,0,34,1798837468325686,1798837468325686,'postrider.run.started',NULL,'01MB9H2Z4XZG6GPNXY53SKPR0S','01MB9H2Z4XZG6GPNXY53SKPR0S',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2262227D',614002629,NULL,NULL);
INSERT INTO outbox VALUES(13,12,7,2,0,1,1,100,1798837468434057,1798837468434057,'postrider.run.paused',NULL,'01MB9H2Z4XZG6GPNXY53SKPR0S','01MB9H2Z4XZG6GPNXY53SKPR0S',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B22726561736F6E223A226167656E74207361797320726574727961626C653A20756E617661696C61626C65227D',4023875385,NULL,NULL);
INSERT INTO outbox VALUES(14,NULL,8,1,0,1,0,34,1798837469563689,1798837469563689,'postrider.run.started',NULL,'01MB9H30BRT4XCZFC1NWN5YYYS','01MB9H30BRT4XCZFC1NWN5YYYS',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',3162585194,NULL,NULL);
INSERT INTO outbox VALUES(15,14,8,2,1,1,1,49,1798837469619766,1798837469619891,'emitted',NULL,'01MB9H30BRT4XCZFC1NWN5YYYS','01MB9H30BRT4XCZFC1NWN5YYYS',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'226265666F726522',3560673936,NULL,NULL);
INSERT INTO outbox VALUES(16,15,8,3,2,1,2,71,1798837470011265,1798837470011345,'emitted',NULL,'01MB9H30KFMGW5P6G05Q50CB21','01MB9H30KFMGW5P6G05Q50CB21',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22756E64656C6976657261626C6522',1243742276,NULL,NULL);
INSERT INTO outbox VALUES(17,16,8,4,3,1,3,85,1798837470219020,1798837470219142,'emitted',NULL,'01MB9H30Z0R4SVTWQ22RDY4P8F','01MB9H30Z0R4SVTWQ22RDY4P8F',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22616674657222',3758360463,NULL,NULL);
INSERT INTO outbox VALUES(18,NULL,9,1,0,1,0,34,1798837476630812,1798837476630812,'postrider.run.started',NULL,'01MB9H378FZ922VV7J0QACV8J1','01MB9H378FZ922VV7J0QACV8J1',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2275227D',858377456,NULL,NULL);
INSERT INTO outbox VALUES(19,18,9,2,0,1,1,80,1798837476816766,1798837476816766,'postrider.agent.failure',NULL,'01MB9H378FZ922VV7J0QACV8J1','01MB9H378FZ922VV7J0QACV8J1',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226361757365223A226D222C22636F756E74223A317D',93968273,NULL,NULL);
INSERT INTO outbox VALUES(20,NULL,10,1,0,1,0,34,1798837476979486,1798837476979486,'postrider.run.started',NULL,'01MB9H37KC3CFV592ZBXPB4F7T','01MB9H37KC3CFV592ZBXPB4F7T',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2275227D',3910124560,NULL,NULL);
INSERT INTO outbox VALUES(21,20,10,2,1,1,1,166,1798837477050023,1798837477050023,'postrider.call.done','01MB9H37N9PWJ5CCYPV8GWXPXA','01MB9H37KC3CFV592ZBXPB4F7T',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D42394833374E3950574A35434359505638475758505841222C22746F6F6C223A226C6F7374222C22737461747573223A22646F6E65222C226F7574636F6D65223A22756E6365727461696E227D',1659591882,NULL,NULL);
INSERT INTO outbox VALUES(22,21,10,3,1,1,2,238,1798837477050023,1798837477050023,'postrider.agent.failure',NULL,'01MB9H37KC3CFV592ZBXPB4F7T','01MB9H37N9PWJ5CCYPV8GWXPXA',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226361757365223A22612063616C6C206F66206C6F737420697320756E6365727461696E222C22636F756E74223A317D',2728309592,NULL,NULL);
INSERT INTO outbox VALUES(23,NULL,11,1,0,1,0,34,1798837477236477,1798837477236477,'postrider.run.started',NULL,'01MB9H37VBVE3TQBEWVF2FWFG7','01MB9H37VBVE3TQBEWVF2FWFG7',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',1379543895,NULL,NULL);
INSERT INTO outbox VALUES(24,23,11,2,1,1,1,169,1798837477422795,1798837477422795,'postrider.call.awaiting_approval','01MB9H381EMCSXAZ5RTWVYRWEX','01MB9H37VBVE3TQBEWVF2FWFG7','01MB9H37VBVE3TQBEWVF2FWFG7',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D423948333831454D435358415A35525457565952574558222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D',502934599,NULL,NULL);
INSERT INTO outbox VALUES(25,NULL,12,1,0,1,0,34,1798837477548657,1798837477548657,'postrider.run.started',NULL,'01MB9H3859P3YB1XZ608NQD19K','01MB9H3859P3YB1XZ608NQD19K',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',712461014,NULL,NULL);
INSERT INTO outbox VALUES(26,25,12,2,1,1,1,169,1798837477611506,1798837477611506,'postrider.call.awaiting_approval','01MB9H387B54SAP1VVDRR6S7Q9','01MB9H3859P3YB1XZ608NQD19K','01MB9H3859P3YB1XZ608NQD19K',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D4239483338374235345341503156564452523653375139222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D',2354288393,NULL,NULL);
INSERT INTO outbox VALUES(27,NULL,13,1,0,1,0,34,1798837477825000,1798837477825000,'postrider.run.started',NULL,'01MB9H38DHXV6T647RVP0ASPSK','01MB9H38DHXV6T647RVP0ASPSK',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',2738728399,NULL,NULL);
INSERT INTO outbox VALUES(28,27,13,2,1,1,1,169,1798837478012525,1798837478012525,'postrider.call.awaiting_approval','01MB9H38KWR9XGNRETP36NC4DZ','01MB9H38DHXV6T647RVP0ASPSK','01MB9H38DHXV6T647RVP0ASPSK',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D42394833384B57523958474E5245545033364E4334445A222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D',4217663102,NULL,NULL);
INSERT INTO outbox VALUES(29,NULL,14,1,0,1,0,34,1798837478177880,1798837478177880,'postrider.run.started',NULL,'01MB9H38RT1TW7FVXJ6WFWNQ09','01MB9H38RT1TW7FVXJ6WFWNQ09',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',24905845,NULL,NULL);
INSERT INTO outbox VALUES(30,29,14,2,1,1,1,154,1798837478233899,1798837478233899,'postrider.call.uncertain','01MB9H38TDKYHG8CGFX6RNDDDF','01MB9H38RT1TW7FVXJ6WFWNQ09',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D423948333854444B594847384347465836524E44444446222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D',3895514734,NULL,NULL);
INSERT INTO outbox VALUES(31,NULL,15,1,0,1,0,34,1798837478380466,1798837478380466,'postrider.run.started',NULL,'01MB9H38Z7P8TF5488WG6HXACN','01MB9H38Z7P8TF5488WG6HXACN',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',2692443820,NULL,NULL);
INSERT INTO outbox VALUES(32,31,15,2,1,1,1,154,1798837478427321,1798837478427321,'postrider.call.uncertain','01MB9H390EQMMWD9B3XSXDMQJF','01MB9H38Z7P8TF5488WG6HXACN',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D42394833393045514D4D5744394233585358444D514A46222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D',203757802,NULL,NULL);
INSERT INTO outbox VALUES(33,NULL,16,1,0,1,0,34,1798837478626798,1798837478626798,'postrider.run.started',NULL,'01MB9H396T8RN24NSRXN8NM124','01MB9H396T8RN24NSRXN8NM124',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',1416638727,NULL,NULL);
INSERT INTO outbox VALUES(34,33,16,2,1,1,1,154,1798837478826505,1798837478826505,'postrider.call.uncertain','01MB9H39D2A620WJJMZF0DWHJ6','01MB9H396T8RN24NSRXN8NM124',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D4239483339443241363230574A4A4D5A46304457484A36222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D',1348534632,NULL,NULL);
INSERT INTO outbox VALUES(35,24,11,3,1,1,2,284,1798837479029932,1798837479029932,'postrider.call.pending','01MB9H381EMCSXAZ5RTWVYRWEX','01MB9H37VBVE3TQBEWVF2FWFG7',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D423948333831454D435358415A35525457565952574558222C22746F6F6C223A22706179222C22737461747573223A2270656E64696E67227D',3083084982,NULL,NULL);
INSERT INTO outbox VALUES(36,35,11,4,1,1,3,408,1798837479221675,1798837479221675,'postrider.call.done','01MB9H381EMCSXAZ5RTWVYRWEX','01MB9H37VBVE3TQBEWVF2FWFG7',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D423948333831454D435358415A35525457565952574558222C22746F6F6C223A22706179222C22737461747573223A22646F6E65222C226F7574636F6D65223A226F6B227D',4210889840,NULL,NULL);
INSERT INTO outbox VALUES(37,NULL,17,1,0,1,0,34,1798837526774605,1798837526774605,'postrider.run.started',NULL,'01MB9H4R7FQGZPN12P4AAMDEFT','01MB9H4R7FQGZPN12P4AAMDEFT',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',402501238,NULL,NULL);
INSERT INTO outbox VALUES(38,37,17,2,1,1,1,46,1798837526833170,1798837526833250,'emitted',NULL,'01MB9H4R7FQGZPN12P4AAMDEFT','01MB9H4R7FQGZPN12P4AAMDEFT',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'226F6E6522',61141926,NULL,NULL);
INSERT INTO outbox VALUES(39,38,17,3,2,1,2,58,1798837527208049,1798837527208128,'emitted',NULL,'01MB9H4RF2EBQV6BSYKY064HK7','01MB9H4RF2EBQV6BSYKY064HK7',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'2274776F22',3207693958,NULL,NULL);
INSERT INTO outbox VALUES(40,39,17,4,3,1,3,75,1798837527413099,1798837527413196,'emitted',NULL,'01MB9H4RSRH4TDB729PVZNAYF2','01MB9H4RSRH4TDB729PVZNAYF2',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'227769746868656C6422',4135497803,NULL,NULL);
INSERT INTO outbox VALUES(41,NULL,18,4,2,1,3,107,1798837527625546,1798837527625546,'postrider.branch.opened',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B22706172656E74223A2230314D4239483452375231464254345250374433533145353551222C22666F726B5F73746570223A322C22666F726B5F6C736E223A332C22726561736F6E223A22726577696E64227D',3350326152,NULL,NULL);
INSERT INTO outbox VALUES(42,41,18,5,3,1,4,121,1798837527814460,1798837527814557,'emitted',NULL,'01MB9H4S69RS332AHCA49W0JET','01MB9H4S69RS332AHCA49W0JET',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22746872656522',2680933047,NULL,NULL);
INSERT INTO outbox VALUES(43,NULL,19,1,0,1,0,34,1798837527992803,1798837527992803,'postrider.run.started',NULL,'01MB9H4SDN6EYAFNKHZ3ZE1R1G','01MB9H4SDN6EYAFNKHZ3ZE1R1G',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',1110873729,NULL,NULL);
INSERT INTO outbox VALUES(44,43,19,2,1,1,1,37,1798837528209079,1798837528209176,'e','s','01MB9H4SDN6EYAFNKHZ3ZE1R1G','01MB9H4SDN6EYAFNKHZ3ZE1R1G',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'31',3784446809,NULL,NULL);
INSERT INTO outbox VALUES(45,44,19,3,1,2,2,130,1798837528209079,1798837528209176,'c',NULL,'01MB9H4SDN6EYAFNKHZ3ZE1R1G','01MB9H4SDN6EYAFNKHZ3ZE1R1G',NULL,NULL,NULL,'n2','a','remote','pr:01MB9H4SDX991VWJF5THN9HEKM/1/1',1,NULL,NULL,NULL,NULL,X'31',2867289198,'{"from":{"node":"n1","agent":"a","run":"effects","id":"pr:01MB9H4SDX991VWJF5THN9HEKM/1/1"}}',NULL);
INSERT INTO outbox VALUES(46,45,19,4,1,3,2,139,1798837528209079,1798837528209176,'',NULL,'01MB9H4SDN6EYAFNKHZ3ZE1R1G','01MB9H4SDN6EYAFNKHZ3ZE1R1G',NULL,'lamp/set',0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'31',3848043484,NULL,0);
INSERT INTO outbox VALUES(47,46,19,5,1,3,2,149,1798837528209079,1798837528209176,'',NULL,'01MB9H4SDN6EYAFNKHZ3ZE1R1G','01MB9H4SDN6EYAFNKHZ3ZE1R1G',NULL,'lamp/set',0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6F6E',834177060,NULL,0);
INSERT INTO outbox VALUES(48,NULL,20,1,0,1,0,34,1798837528379494,1798837528379494,'postrider.run.started',NULL,'01MB9H4SS9WD7GDSEZX30TVJKG','01MB9H4SS9WD7GDSEZX30TVJKG',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',3122294898,NULL,NULL);
INSERT INTO outbox VALUES(49,48,20,2,1,2,1,130,1798837528613286,1798837528613474,'t',NULL,'01MB9H4SS9WD7GDSEZX30TVJKG','01MB9H4SS9WD7GDSEZX30TVJKG',NULL,NULL,NULL,'n2','a','r','pr:01MB9H4ST3XNAJJ58DASMY9CMW/1/0',1,1798837528614289,NULL,NULL,NULL,X'6E756C6C',1186848890,'{"from":{"node":"n1","agent":"a","run":"expired","id":"pr:01MB9H4ST3XNAJJ58DASMY9CMW/1/0"}}',NULL);
INSERT INTO outbox VALUES(50,49,20,3,1,3,1,140,1798837528613286,1798837528613474,'',NULL,'01MB9H4SS9WD7GDSEZX30TVJKG','01MB9H4SS9WD7GDSEZX30TVJKG',NULL,'bell/set',0,NULL,NULL,NULL,NULL,NULL,1798837528614289,NULL,NULL,NULL,X'6F6E',2861899281,NULL,0);
INSERT INTO outbox VALUES(51,NULL,21,1,0,1,0,34,1798837528806941,1798837528806941,'postrider.run.started',NULL,'01MB9H4T6ZWX34GD1QRJMZEVZG','01MB9H4T6ZWX34GD1QRJMZEVZG',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',656253265,NULL,NULL);
INSERT INTO outbox VALUES(52,51,21,2,1,3,1,45,1798837529008991,1798837529009079,'',NULL,'01MB9H4T6ZWX34GD1QRJMZEVZG','01MB9H4T6ZWX34GD1QRJMZEVZG',NULL,'valve/set',0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6F6E',1797115271,NULL,0);
INSERT INTO outbox VALUES(53,NULL,22,1,0,1,0,34,1798837529252009,1798837529252009,'postrider.run.started',NULL,'01MB9H4TMVJ85RT63EAP062DXM','01MB9H4TMVJ85RT63EAP062DXM',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2275227D',4026266650,NULL,NULL);
INSERT INTO outbox VALUES(54,53,22,2,1,2,1,184,1798837529413817,1798837529414219,'question',NULL,'01MB9H4TMVJ85RT63EAP062DXM','01MB9H4TMVJ85RT63EAP062DXM',NULL,NULL,NULL,'n2','a','asked','pr:n1/default/asking/ask:1',1,NULL,NULL,NULL,NULL,X'7B226572726F72223A7B22636F6465223A227465726D696E616C222C226D657373616765223A226D227D7D',2678424226,'{"from":{"node":"n1","agent":"u","run":"asking","id":"ask:1"},"unattended":true,"types":{"py":"t"}}',NULL);
INSERT INTO outbox VALUES(55,NULL,23,1,0,1,0,71,1798837532804986,1798837532804986,'postrider.command.expired','expired',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B2272756E223A2265787069726564222C22746F223A2261406E32222C22636F756E74223A317D',2569726180,NULL,NULL);
INSERT INTO outbox VALUES(56,55,23,2,0,1,1,149,1798837532804986,1798837532804986,'postrider.message.expired','expired',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B2272756E223A2265787069726564222C22746F706963223A2262656C6C2F736574222C22636F756E74223A317D',889245548,NULL,NULL);
INSERT INTO outbox VALUES(57,NULL,24,1,0,1,0,34,1798837532976255,1798837532976255,'postrider.run.started',NULL,'01MB9H4Y9CFVH4Y1S1BFJFZ3B6','01MB9H4Y9CFVH4Y1S1BFJFZ3B6',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2262227D',2261922638,NULL,NULL);
INSERT INTO dead VALUES(8,3,16,'poison',5,3,'broker closed the connection',1798837470023501,'the broker closes the connection when it gets this record',1798837473987214,NULL,NULL,NULL);
INSERT INTO dead VALUES(21,2,52,'poison',0,0,'dropped while pending',1798837529153256,'dropped while pending',1798837529153256,1798837529153256,NULL,NULL);
INSERT INTO ship_log VALUES(1,1,1,1798837466220136);
INSERT INTO ship_log VALUES(2,1,2,1798837466448535);
INSERT INTO ship_log VALUES(3,1,3,1798837467069352);
INSERT INTO ship_log VALUES(4,2,4,1798837467802335);
INSERT INTO ship_log VALUES(5,3,1,1798837468006011);
INSERT INTO ship_log VALUES(6,4,2,1798837468213142);
INSERT INTO ship_log VALUES(7,5,1,1798837468229799);
INSERT INTO ship_log VALUES(8,5,2,1798837468401305);
INSERT INTO ship_log VALUES(9,6,1,1798837468434057);
INSERT INTO ship_log VALUES(10,7,1,1798837468434057);
INSERT INTO ship_log VALUES(11,7,2,1798837469427901);
INSERT INTO ship_log VALUES(12,8,2,1798837470002418);
INSERT INTO ship_log VALUES(13,8,4,1798837476496322);
INSERT INTO ship_log VALUES(14,9,2,1798837477021234);
INSERT INTO ship_log VALUES(15,10,3,1798837477073193);
INSERT INTO ship_log VALUES(16,11,2,1798837477601830);
INSERT INTO ship_log VALUES(17,12,2,1798837478001499);
INSERT INTO ship_log VALUES(18,13,2,1798837478209391);
INSERT INTO ship_log VALUES(19,14,1,1798837478233899);
INSERT INTO ship_log VALUES(20,14,2,1798837478409625);
INSERT INTO ship_log VALUES(21,15,2,1798837478801523);
INSERT INTO ship_log VALUES(22,16,2,1798837479209256);
INSERT INTO ship_log VALUES(23,11,4,1798837484145632);
INSERT INTO age VALUES(1798837464487598,0,0,0);
INSERT INTO size_sample VALUES(1798837464429182,155648);
INSERT INTO fold VALUES('f1',1798837526001877,1798837526002203,0,23,0,'{"scope":{"":65535},"seqs":{"default":[15,23,15,23,15,3,3,3,23,3,23,15,3,3,3,3]},"declared":true,"round_ns":60000000000}');
INSERT INTO command_order VALUES(19,3,'default','effects','n2','remote',1798837465,45,0,NULL);
INSERT INTO command_order VALUES(20,2,'default','expired','n2','r',1798837465,49,0,1798837528614289);
INSERT INTO command_order VALUES(22,2,'default','asking','n2','asked',1798837465,54,0,NULL);
INSERT INTO relay_lease VALUES(1,6,'18265@vm',1798837476445052,NULL,NULL);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/+/nodes/n1/inbox',1);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/+/nodes/n1/inbox/+',1);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/+/sync/0',0);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/+/sync/1',0);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/+/sync/10',0);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/+/sync/11',0);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/+/sync/12',0);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/+/sync/13',0);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/+/sync/14',0);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/+/sync/15',0);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/+/sync/2',0);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/+/sync/3',0);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/+/sync/4',0);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/+/sync/5',0);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/+/sync/6',0);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/+/sync/7',0);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/+/sync/8',0);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/+/sync/9',0);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/+/sync/to-n1',0);
INSERT INTO subscription VALUES('127.0.0.1:42157','postrider/v1/nodes/n1/state',0);
INSERT INTO inbox VALUES(1,1,'default','rewound','a',NULL,'01MB9H2WX3YSS77T6TY02K3CQW','message','cli',0,'01MB9H2WX3YSS77T6TY02K3CQW',NULL,NULL,1798837466023470,1798837466023469,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,1,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226B657074227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226B657074227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(2,1,'default','rewound','a',NULL,'01MB9H2X984BEH3KBNHYF031E3','message','cli',0,'01MB9H2X984BEH3KBNHYF031E3',NULL,NULL,1798837466416889,1798837466416888,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,1,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A22756E646F6E65227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A22756E646F6E65227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(3,1,'default','rewound','a',NULL,'01MB9H2Y7DJA1M158G2KA08XQ8','message','cli',0,'01MB9H2Y7DJA1M158G2KA08XQ8',NULL,NULL,1798837467375544,1798837467375543,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,2,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226166746572227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226166746572227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(4,2,'default','timers','a',NULL,'01MB9H2YEYDN0JCTSAMXNWFZPA','message','cli',0,'01MB9H2YEYDN0JCTSAMXNWFZPA',NULL,NULL,1798837467621264,1798837467621263,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,3,1,NULL,NULL,NULL,NULL,NULL,X'7B22636F6D6D616E6473223A5B7B226964223A22736F6F6E222C2274797065223A2274222C22696E223A223168222C2264617461223A7B226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226669726564227D5D7D7D2C7B226964223A226C617465222C2274797065223A2274222C22696E223A223130303068222C2264617461223A7B226E657874223A226661696C227D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(5,2,'default','timers','a',NULL,'pr:n1/default/timers/soon','t','timer',0,'01MB9H2YEYDN0JCTSAMXNWFZPA','01MB9H2YEYDN0JCTSAMXNWFZPA',NULL,1798837467805127,1798841067805126,NULL,NULL,0,NULL,NULL,3,1,'soon',NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226669726564227D5D7D','{"from":{"node":"n1","agent":"a","run":"timers","id":"soon"}}',NULL,NULL,1798837467805126,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(6,2,'default','timers','a',NULL,'pr:n1/default/timers/late','t','timer',0,'01MB9H2YEYDN0JCTSAMXNWFZPA','01MB9H2YEYDN0JCTSAMXNWFZPA',NULL,1798837467805127,1802437467805126,NULL,NULL,0,NULL,NULL,3,1,'late',NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226E657874223A226661696C227D','{"from":{"node":"n1","agent":"a","run":"timers","id":"late"}}',NULL,NULL,1798837467805126,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(7,3,'default','done','a',NULL,'first','message','cli',0,'first',NULL,NULL,1798837467963320,1798837467963319,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,4,1,NULL,NULL,NULL,NULL,NULL,X'7B226E657874223A22646F6E65227D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(8,4,'default','failed','a',NULL,'01MB9H2Z02W1M1G13ZZ8ES97WW','message','cli',0,'01MB9H2Z02W1M1G13ZZ8ES97WW',NULL,NULL,1798837468165556,1798837468165555,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,5,1,NULL,NULL,NULL,NULL,NULL,X'7B226E657874223A226661696C227D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(9,5,'default','dead','b',NULL,'01MB9H2Z209Z0Y1PGTF00G6PY1','message','cli',0,'01MB9H2Z209Z0Y1PGTF00G6PY1',NULL,NULL,1798837468246357,1798837468246356,NULL,NULL,1,NULL,'agent says terminal: rejected',NULL,NULL,NULL,NULL,NULL,NULL,NULL,1798837468423535,'dead','agent says terminal: rejected',X'7B226572726F72223A7B22636F6465223A227465726D696E616C222C226D657373616765223A2272656A6563746564227D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(10,6,'default','paused','b',NULL,'01MB9H2Z4XZG6GPNXY53SKPR0S','message','cli',0,'01MB9H2Z4XZG6GPNXY53SKPR0S',NULL,NULL,1798837468325686,1798837468325685,NULL,NULL,1,NULL,'agent says retryable: unavailable',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226572726F72223A7B22636F6465223A22726574727961626C65222C226D657373616765223A22756E617661696C61626C65227D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(11,7,'default','poison','a',NULL,'01MB9H30BRT4XCZFC1NWN5YYYS','message','cli',0,'01MB9H30BRT4XCZFC1NWN5YYYS',NULL,NULL,1798837469563689,1798837469563688,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,8,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226265666F7265227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226265666F7265227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(12,7,'default','poison','a',NULL,'01MB9H30KFMGW5P6G05Q50CB21','message','cli',0,'01MB9H30KFMGW5P6G05Q50CB21',NULL,NULL,1798837469822254,1798837469822253,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,8,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A22756E64656C6976657261626C65227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A22756E64656C6976657261626C65227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(13,7,'default','poison','a',NULL,'01MB9H30Z0R4SVTWQ22RDY4P8F','message','cli',0,'01MB9H30Z0R4SVTWQ22RDY4P8F',NULL,NULL,1798837470194454,1798837470194453,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,8,3,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226166746572227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226166746572227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(14,8,'default','skipped','u',NULL,'01MB9H378FZ922VV7J0QACV8J1','message','cli',0,'01MB9H378FZ922VV7J0QACV8J1',NULL,NULL,1798837476630812,1798837476630811,NULL,NULL,1,NULL,'agent says pause: m',NULL,NULL,NULL,NULL,NULL,NULL,NULL,1798837476816766,'dead','agent says pause: m',X'7B226572726F72223A7B22636F6465223A227061757365222C226D657373616765223A226D227D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(15,8,'default','skipped','u',NULL,'01MB9H37BXBQ52DARYGWK0FEMJ','message','cli',0,'01MB9H37BXBQ52DARYGWK0FEMJ',NULL,NULL,1798837476742445,1798837476742444,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,9,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A317D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(16,9,'default','unsure','u',NULL,'01MB9H37KC3CFV592ZBXPB4F7T','message','cli',0,'01MB9H37KC3CFV592ZBXPB4F7T',NULL,NULL,1798837476979486,1798837476979485,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,10,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A226C6F7374227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(17,9,'default','unsure','u',NULL,'pr:call/01MB9H37N9PWJ5CCYPV8GWXPXA','postrider.call.result','call',0,'01MB9H37KC3CFV592ZBXPB4F7T','01MB9H37N9PWJ5CCYPV8GWXPXA',NULL,1798837477050023,1798837477050022,NULL,NULL,0,NULL,NULL,10,1,NULL,10,2,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2263222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E222C22726573756C74223A6E756C6C2C226572726F72223A227468652070726F6772616D2077617320656E6465642062792061207369676E616C20287369676E616C3A206B696C6C656429227D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(18,10,'default','paid','a',NULL,'01MB9H37VBVE3TQBEWVF2FWFG7','message','cli',0,'01MB9H37VBVE3TQBEWVF2FWFG7',NULL,NULL,1798837477236477,1798837477236476,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,11,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A22706179222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(19,11,'default','approve','a',NULL,'01MB9H3859P3YB1XZ608NQD19K','message','cli',0,'01MB9H3859P3YB1XZ608NQD19K',NULL,NULL,1798837477548657,1798837477548656,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,12,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A22706179222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(20,12,'default','reject','a',NULL,'01MB9H38DHXV6T647RVP0ASPSK','message','cli',0,'01MB9H38DHXV6T647RVP0ASPSK',NULL,NULL,1798837477825000,1798837477824999,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,13,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A22706179222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(21,13,'default','retry','a',NULL,'01MB9H38RT1TW7FVXJ6WFWNQ09','message','cli',0,'01MB9H38RT1TW7FVXJ6WFWNQ09',NULL,NULL,1798837478177880,1798837478177879,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,14,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A226C6F7374222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(22,14,'default','resolve','a',NULL,'01MB9H38Z7P8TF5488WG6HXACN','message','cli',0,'01MB9H38Z7P8TF5488WG6HXACN',NULL,NULL,1798837478380466,1798837478380465,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,15,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A226C6F7374222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(23,15,'default','fail','a',NULL,'01MB9H396T8RN24NSRXN8NM124','message','cli',0,'01MB9H396T8RN24NSRXN8NM124',NULL,NULL,1798837478626798,1798837478626797,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,16,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A226C6F7374222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(24,10,'default','paid','a',NULL,'pr:call/01MB9H381EMCSXAZ5RTWVYRWEX','postrider.call.result','call',0,'01MB9H37VBVE3TQBEWVF2FWFG7','01MB9H381EMCSXAZ5RTWVYRWEX',NULL,1798837479221675,1798837479221674,NULL,NULL,0,NULL,NULL,11,1,NULL,11,2,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2263222C22746F6F6C223A22706179222C22737461747573223A226F6B222C22726573756C74223A7B22657572223A31322E35307D2C226572726F72223A22227D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(25,16,'default','backlog','a',NULL,'01MB9H4R7FQGZPN12P4AAMDEFT','message','cli',0,'01MB9H4R7FQGZPN12P4AAMDEFT',NULL,NULL,1798837526774605,1798837526774604,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,17,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226F6E65227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226F6E65227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(26,16,'default','backlog','a',NULL,'01MB9H4RF2EBQV6BSYKY064HK7','message','cli',0,'01MB9H4RF2EBQV6BSYKY064HK7',NULL,NULL,1798837527021510,1798837527021509,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,17,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A2274776F227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A2274776F227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(27,16,'default','backlog','a',NULL,'01MB9H4RSRH4TDB729PVZNAYF2','message','cli',0,'01MB9H4RSRH4TDB729PVZNAYF2',NULL,NULL,1798837527356610,1798837527356609,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,17,3,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A227769746868656C64227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A227769746868656C64227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(28,16,'default','backlog','a',NULL,'01MB9H4S69RS332AHCA49W0JET','message','cli',0,'01MB9H4S69RS332AHCA49W0JET',NULL,NULL,1798837527755434,1798837527755433,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,18,3,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A227468726565227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A227468726565227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(29,17,'default','effects','a',NULL,'01MB9H4SDN6EYAFNKHZ3ZE1R1G','message','cli',0,'01MB9H4SDN6EYAFNKHZ3ZE1R1G',NULL,NULL,1798837527992803,1798837527992802,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,19,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226E223A317D2C226576656E7473223A5B7B2274797065223A2265222C227375626A656374223A2273222C2264617461223A317D5D2C22636F6D6D616E6473223A5B7B2274797065223A2274696D6572222C22696E223A223130303068222C22657870697265735F696E223A223230303068222C2264617461223A317D2C7B226167656E74223A2261406E32222C2272756E223A2272656D6F7465222C2274797065223A2263222C2264617461223A317D5D2C226D65737361676573223A5B7B22746F706963223A226C616D702F736574222C2264617461223A317D2C7B22746F706963223A226C616D702F736574222C2274657874223A226F6E227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(30,17,'default','effects','a',NULL,'pr:01MB9H4SDX991VWJF5THN9HEKM/1/0','timer','timer',0,'01MB9H4SDN6EYAFNKHZ3ZE1R1G','01MB9H4SDN6EYAFNKHZ3ZE1R1G',NULL,1798837528209176,1802437528209175,NULL,1806037528209080,0,NULL,NULL,19,1,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'31','{"from":{"node":"n1","agent":"a","run":"effects","id":"pr:01MB9H4SDX991VWJF5THN9HEKM/1/0"}}',NULL,NULL,1798837528209175,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(31,18,'default','expired','a',NULL,'01MB9H4SS9WD7GDSEZX30TVJKG','message','cli',0,'01MB9H4SS9WD7GDSEZX30TVJKG',NULL,NULL,1798837528379494,1798837528379493,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,20,1,NULL,NULL,NULL,NULL,NULL,X'7B226D65737361676573223A5B7B22746F706963223A2262656C6C2F736574222C2274657874223A226F6E222C22657870697265735F696E223A22316D73227D5D2C22636F6D6D616E6473223A5B7B226167656E74223A2261406E32222C2272756E223A2272222C2274797065223A2274222C22657870697265735F696E223A22316D73227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(32,19,'default','dropped','a',NULL,'01MB9H4T6ZWX34GD1QRJMZEVZG','message','cli',0,'01MB9H4T6ZWX34GD1QRJMZEVZG',NULL,NULL,1798837528806941,1798837528806940,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,21,1,NULL,NULL,NULL,NULL,NULL,X'7B226D65737361676573223A5B7B22746F706963223A2276616C76652F736574222C2274657874223A226F6E227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(33,20,'default','asking','u',NULL,'01MB9H4TMVJ85RT63EAP062DXM','message','cli',0,'01MB9H4TMVJ85RT63EAP062DXM',NULL,NULL,1798837529252009,1798837529252008,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,22,1,NULL,NULL,NULL,NULL,NULL,X'7B22636F6D6D616E6473223A5B7B226964223A2261736B3A31222C226167656E74223A2261406E32222C2272756E223A2261736B6564222C2274797065223A227175657374696F6E222C227479706573223A7B227079223A2274227D2C2264617461223A7B226572726F72223A7B22636F6465223A227465726D696E616C222C226D657373616765223A226D227D7D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(34,22,'default','pending','b',NULL,'01MB9H4Y9CFVH4Y1S1BFJFZ3B6','message','cli',0,'01MB9H4Y9CFVH4Y1S1BFJFZ3B6',NULL,NULL,1798837532976255,1798837532976254,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO seen VALUES('default','done','first',X'C63B5B62F44EC14A41DFACF654A375CD6D5BEF55AE372783C7BE9E22C2C37152',7,0,NULL,1798837467963319,NULL);
INSERT INTO seen VALUES('default','timers','pr:n1/default/timers/late',X'9E3DF07C5550D9C7EC209D22A92F77145B7DE145CCC56426A9581ABE503F6FFE',6,0,NULL,1798837467805126,NULL);
INSERT INTO seen VALUES('default','timers','pr:n1/default/timers/soon',X'BC6F726CCF8ACEA9E43ABCD7B1E1B78E5AA3F4D45216F58FB6BB7BB0B7403DC6',5,0,NULL,1798837467805126,NULL);
INSERT INTO call VALUES(1,'01MB9H37N9PWJ5CCYPV8GWXPXA',9,10,1,'c','lost','done',1,1,0,0,0,0,1,1,1798837477050022,0,1,1798837477032872,1798837477050023,'01MB9H37KC3CFV592ZBXPB4F7T','','uncertain','the program was ended by a signal (signal: killed)',X'7B7D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(2,'01MB9H381EMCSXAZ5RTWVYRWEX',10,11,1,'c','pay','done',1,1,0,1,1,0,1,0,1798837479029931,0,1,1798837477422795,1798837479221675,'01MB9H37VBVE3TQBEWVF2FWFG7','','ok','',X'7B22657572223A31322E35307D',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(3,'01MB9H387B54SAP1VVDRR6S7Q9',11,12,1,'c','pay','awaiting_approval',0,1,0,1,0,0,0,0,1798837477611505,0,0,1798837477611506,1798837477611506,'01MB9H3859P3YB1XZ608NQD19K','','','',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(4,'01MB9H38KWR9XGNRETP36NC4DZ',12,13,1,'c','pay','awaiting_approval',0,1,0,1,0,0,0,0,1798837478012524,0,0,1798837478012525,1798837478012525,'01MB9H38DHXV6T647RVP0ASPSK','','','',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(5,'01MB9H38TDKYHG8CGFX6RNDDDF',13,14,1,'c','lost','uncertain',0,1,0,0,0,0,1,1,1798837478221311,0,1,1798837478221312,1798837478233899,'01MB9H38RT1TW7FVXJ6WFWNQ09','','','the program was ended by a signal (signal: killed)',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(6,'01MB9H390EQMMWD9B3XSXDMQJF',14,15,1,'c','lost','uncertain',0,1,0,0,0,0,1,1,1798837478414453,0,1,1798837478414454,1798837478427321,'01MB9H38Z7P8TF5488WG6HXACN','','','the program was ended by a signal (signal: killed)',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(7,'01MB9H39D2A620WJJMZF0DWHJ6',15,16,1,'c','lost','uncertain',0,1,0,0,0,0,1,1,1798837478818276,0,1,1798837478818277,1798837478826505,'01MB9H396T8RN24NSRXN8NM124','','','the program was ended by a signal (signal: killed)',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO audit VALUES(1,1798837467220312,'rewind','default/rewound','from step 2 to 1: test');
INSERT INTO audit VALUES(2,1798837479029932,'approve','default/paid call 01MB9H381EMCSXAZ5RTWVYRWEX','tool pay, arguments sha256:0599f06ab680d131bd84561a6d951a8f7c62f3d0d302b57f2d09a8c078c83bd2: checked');
INSERT INTO audit VALUES(3,1798837527625546,'rewind','default/backlog','from step 3 to 2: rewind');
INSERT INTO audit VALUES(4,1798837529153256,'drop','default/dropped record 52 01MB9H4T78RS6E39F7S91WQBEC/2','by an operator; the message was pending');
INSERT INTO setup VALUES('node','19199@vm',X'7B226167656E7473223A5B7B226E616D65223A2261222C226B696E64223A2265786563222C22736F75726365223A226167656E742E7368222C226F7574616765223A22227D2C7B226E616D65223A2262222C226B696E64223A2265786563222C22736F75726365223A226167656E742E7368222C226F7574616765223A22227D2C7B226E616D65223A2275222C226B696E64223A2265786563222C22736F75726365223A226167656E742E7368222C226F7574616765223A22227D5D2C22746F6F6C73223A5B7B226E616D65223A226C6F7374222C226B696E64223A2265786563222C22736F75726365223A226C6F73742E7368222C226F7574616765223A22222C2269646C65223A66616C73652C226C6973746564223A66616C73652C22617070726F7665223A66616C73652C226964656D706F74656E74223A66616C73657D2C7B226E616D65223A22706179222C226B696E64223A2265786563222C22736F75726365223A22636174222C226F7574616765223A22222C2269646C65223A66616C73652C226C6973746564223A66616C73652C22617070726F7665223A66616C73652C226964656D706F74656E74223A66616C73657D5D2C22617070726F7665223A5B22706179225D2C226964656D706F74656E74223A6E756C6C2C227363686564756C6573223A6E756C6C2C227A6F6E65223A224574632F555443222C22736B697073223A6E756C6C2C226170705F72756C6573223A6E756C6C2C226170705F6368616E676573223A22222C226F726967696E616C5F6E616D6573223A7B7D7D');
INSERT INTO setup VALUES('relay','18265@vm',X'7B2262726F6B657273223A5B7B22726F6C65223A2275706C696E6B222C2261646472657373223A227463703A2F2F3132372E302E302E313A3432313537222C22656D626564646564223A66616C73652C2262617463685F7573223A302C227075626C697368696E67223A747275652C22726563656976696E67223A747275652C2273696E63655F7573223A313739383833373437363437353632322C226572726F72223A2262726F6B657220636C6F7365642074686520636F6E6E656374696F6E222C226572726F725F7573223A313739383833373437333938323234322C2272656675736564223A22222C22737562736372696265645F7573223A313739383833373436353734313139372C226361756768745F7570223A747275657D5D2C2272756C6573223A5B7B226B696E64223A22756E6D617463686564222C2266696C746572223A22222C226167656E74223A22222C2272756E223A22222C22617070223A66616C73657D5D2C227365706172617465223A66616C73657D');
INSERT INTO setup VALUES('budget','',X'7B226279746573223A313030303030303030302C226361706163697479223A3931383035323536382C22686F72697A6F6E223A5B302C302C305D2C2267726163655F6E73223A302C227761726E696E67223A22222C22646561645F6C657474657273223A307D');
INSERT INTO setup VALUES('session 127.0.0.1:42157','',X'7B22736572766564223A5B7B2266696C746572223A22706F737472696465722F76312F2B2F6E6F6465732F6E312F696E626F78222C226167656E74223A22222C2272756E223A22227D2C7B2266696C746572223A22706F737472696465722F76312F2B2F6E6F6465732F6E312F696E626F782F2B222C226167656E74223A22222C2272756E223A22227D5D2C2272656D6F766564223A6E756C6C7D');
INSERT INTO setup VALUES('expiry','',X'7B226C6173745F6964223A35342C22756E74696C5F7573223A313739383833373532393830343735372C227265636F726465645F7573223A313739383833373532363431343231397D');
INSERT INTO rule_count VALUES('unmatched =/',1798837464437120,0,0,0,0,'');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('run',22);
INSERT INTO sqlite_sequence VALUES('branch',24);
INSERT INTO sqlite_sequence VALUES('outbox',57);
INSERT INTO sqlite_sequence VALUES('checkpoint',48);
INSERT INTO sqlite_sequence VALUES('inbox',34);
INSERT INTO sqlite_sequence VALUES('ship_log',23);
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
