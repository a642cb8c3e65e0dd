-- Written by Postrider 0.3.0. See writeFixtures in internal/test/compat.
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
  expired_branch TEXT NOT NULL DEFAULT ''             -- their greatest branch.ulid; '': none has expired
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
  sent          TEXT                                  -- the IDs that the step gave its commands for other runs, one per line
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
  expires_us   INTEGER,                               -- commands and messages only; NULL: never expires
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
INSERT INTO meta VALUES(1,'n1',1798594205,1798594205,0,'','',0,'postrider-n1-PIO2PC35MG','df648944-74bc-4949-a7a6-9d920f0473ef',1798594270373910,1654900520,1798594270373910,1798594270373910,0,169,'JLX3CAXCNCJXQSZGJP4JFN4DFB',2,0,0,0,0,86400,604800000000,262144,67108864,268435456,0,0,0,0,0,0,0,1,1,0,'');
INSERT INTO writer VALUES('24KM7UEQKPYQCFHDZHR5Y35TVS',59,1798594210433903);
INSERT INTO writer VALUES('3YE4AMGYKS2PAMV7LUVGEKLV3Q',25,1798594207700862);
INSERT INTO writer VALUES('4CND4T4L4EGIDNTYDEGXZEZLXN',119,1798594219219435);
INSERT INTO writer VALUES('6KI2NEML76RH4UHFMFWLN3TMS5',28,1798594207806199);
INSERT INTO writer VALUES('747TZSM5AV4PDSEK6VMLIGQFFI',66,1798594210774839);
INSERT INTO writer VALUES('76JEXI25P2RK56OLUEHDD6KKYX',55,1798594210069070);
INSERT INTO writer VALUES('BWYMFISEGE4EDPTNZJLGSKWJ76',107,1798594218424262);
INSERT INTO writer VALUES('BXMZAMR6CVVO7NMTOR2QG5UT3X',156,1798594269587555);
INSERT INTO writer VALUES('CRAUF2ZWHLEBE2XYXOVIGHXTOT',159,1798594269741824);
INSERT INTO writer VALUES('DBNM2CU3B4NYSQU4ICVYLEGF5Q',41,1798594208733657);
INSERT INTO writer VALUES('DIV33UXDRLGFBHCGVQXK4FOMM3',99,1798594217834160);
INSERT INTO writer VALUES('GDK37CFT6PSSLOBY7SOJKAOL64',50,1798594208912086);
INSERT INTO writer VALUES('GWFEJSHF4U7DELVWUNPI733QYJ',43,1798594208808359);
INSERT INTO writer VALUES('H3IT5FR3PFHVFRQ3DPBALBDHFN',95,1798594217484570);
INSERT INTO writer VALUES('H4G3UVQRZWXESCGYQ5QH3BJQPK',152,1798594269390841);
INSERT INTO writer VALUES('HNBN4RBV3KKWW5JJTEWUCYG246',15,1798594206151064);
INSERT INTO writer VALUES('IXH5DJGJLMQHM427I7W4MIFRD2',37,1798594208422985);
INSERT INTO writer VALUES('LDDFONIGWK5ND3QK7FZAEVALZM',126,1798594220329501);
INSERT INTO writer VALUES('MSNIN5UCQ7WPXWK3GEEHF7Y4EK',33,1798594208168970);
INSERT INTO writer VALUES('T6OVIL55FZSTABNA76UU7GZKHN',167,1798594270150610);
INSERT INTO writer VALUES('TFZIP5M7CBW53BDCOMMJS7WDZ7',103,1798594218163413);
INSERT INTO writer VALUES('TIGP4SHHND2GCSM3R2GJ2NLVEE',135,1798594268314760);
INSERT INTO writer VALUES('TTBAZAQDZZUWDBUMDXIENCMADF',113,1798594218798839);
INSERT INTO writer VALUES('VSR7US4MU54LRYFZN62PITUXHI',163,1798594269989642);
INSERT INTO writer VALUES('WCDZGU35DI6NQ4H66HD2NUNX6Q',20,1798594206407722);
INSERT INTO writer VALUES('YK6YQEGALWGUC3SV6LVV3GC6MQ',144,1798594268661858);
INSERT INTO writer VALUES('ZYYCW5CRM7LIAALBMF4AX6SGCK',148,1798594269047819);
INSERT INTO agent VALUES('a','exec',1,1798594204645721,1798594268519666);
INSERT INTO agent VALUES('b','exec',1,1798594204645721,1798594268519666);
INSERT INTO run VALUES(1,'default','rewound','a',2,2,0,'idle',NULL,7,NULL,NULL,1,'df648944-74bc-4949-a7a6-9d920f0473ef',NULL,0,0,NULL,1798594206151064,1798594208016465,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(2,'default','timers','a',3,1,0,'waiting',1798597808221794,2,NULL,NULL,1,'df648944-74bc-4949-a7a6-9d920f0473ef',NULL,0,0,NULL,1798594208168970,1798594208221794,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(3,'default','done','a',4,1,0,'done',NULL,2,NULL,NULL,1,'df648944-74bc-4949-a7a6-9d920f0473ef',NULL,0,0,NULL,1798594208422985,1798594208611009,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(4,'default','failed','a',5,1,0,'failed',NULL,2,NULL,NULL,1,'df648944-74bc-4949-a7a6-9d920f0473ef',NULL,0,0,NULL,1798594208733657,1798594208837865,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(5,'default','dead','b',6,1,0,'idle',NULL,1,NULL,NULL,1,'df648944-74bc-4949-a7a6-9d920f0473ef',NULL,0,0,NULL,1798594208808359,1798594208869681,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(6,'default','paused','b',7,1,0,'paused',NULL,1,1,10,1,'df648944-74bc-4949-a7a6-9d920f0473ef',NULL,1,0,'agent says retryable: unavailable',1798594208912086,1798594209013264,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(7,'default','poison','a',8,1,0,'idle',NULL,6,NULL,NULL,1,'df648944-74bc-4949-a7a6-9d920f0473ef',NULL,0,0,NULL,1798594210069070,1798594210821613,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(8,'default','paid','a',9,1,0,'idle',NULL,4,NULL,NULL,1,'df648944-74bc-4949-a7a6-9d920f0473ef',NULL,0,0,NULL,1798594217484570,1798594220463403,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(9,'default','approve','a',10,1,0,'idle',NULL,2,NULL,NULL,1,'df648944-74bc-4949-a7a6-9d920f0473ef',NULL,0,0,NULL,1798594217834160,1798594218013668,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(10,'default','reject','a',11,1,0,'idle',NULL,2,NULL,NULL,1,'df648944-74bc-4949-a7a6-9d920f0473ef',NULL,0,0,NULL,1798594218163413,1798594218214823,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(11,'default','retry','a',12,1,0,'idle',NULL,2,NULL,NULL,1,'df648944-74bc-4949-a7a6-9d920f0473ef',NULL,0,0,NULL,1798594218424262,1798594218609544,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(12,'default','resolve','a',13,1,0,'idle',NULL,2,NULL,NULL,1,'df648944-74bc-4949-a7a6-9d920f0473ef',NULL,0,0,NULL,1798594218798839,1798594219022647,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(13,'default','fail','a',14,1,0,'idle',NULL,2,NULL,NULL,1,'df648944-74bc-4949-a7a6-9d920f0473ef',NULL,0,0,NULL,1798594219219435,1798594219687013,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(14,'default','backlog','a',16,2,0,'idle',NULL,9,NULL,NULL,1,'df648944-74bc-4949-a7a6-9d920f0473ef',NULL,0,0,NULL,1798594268661858,1798594269813623,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(15,'default','effects','a',17,1,0,'waiting',1802194270021063,2,NULL,NULL,1,'df648944-74bc-4949-a7a6-9d920f0473ef',NULL,0,0,NULL,1798594269989642,1798594270021063,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO run VALUES(16,'default','pending','b',18,1,0,'ready',1798594270373910,0,NULL,NULL,NULL,NULL,NULL,0,0,NULL,1798594270373910,1798594270373910,NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(1,'01MB2936EDQMXM6HPYSMV93E7V',1,'default',1,1798594205,NULL,0,0,NULL,1798594206151064,2,3,3,3,3,62,2,47,3,62,1798594206629710,3,3,0,0,3,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(2,'01MB2937YY7NPQDWFWTN09MJEK',1,'default',2,1798594205,1,1,2,'test',1798594207700862,2,4,4,4,5,119,4,119,4,119,1798594208016465,5,5,0,0,5,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(3,'01MB2938DAP9R5H2Y2BK1C82D3',2,'default',1,1798594205,NULL,0,0,NULL,1798594208168970,1,1,1,6,6,34,1,34,1,34,1798594208168970,6,6,0,0,6,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(4,'01MB2938N81128MZ0P1B6SV3NE',3,'default',1,1798594205,NULL,0,0,NULL,1798594208422985,1,2,2,8,8,56,2,56,2,56,1798594208611009,7,7,0,0,7,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(5,'01MB2938YYRNJ9S1VDMZ9Q25M6',4,'default',1,1798594205,NULL,0,0,NULL,1798594208733657,1,2,2,11,11,58,2,58,2,58,1798594208837865,10,10,0,0,11,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(6,'01MB29391EVC6VYQCMSST800Z4',5,'default',1,1798594205,NULL,0,0,NULL,1798594208808359,0,1,1,10,10,34,1,34,1,34,1798594208808359,9,9,0,0,10,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(7,'01MB29394N2HM996VPH2KY5761',6,'default',1,1798594205,NULL,0,0,NULL,1798594208912086,0,2,2,12,13,100,2,100,2,100,1798594209013264,11,11,0,0,12,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(8,'01MB293A8SSFR7JNVTN5DRJG01',7,'default',1,1798594205,NULL,0,0,NULL,1798594210069070,3,4,4,16,17,85,4,85,4,85,1798594210821613,13,13,0,0,16,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(9,'01MB293HGH1HX2FDGG2N0BWR7E',8,'default',1,1798594205,NULL,0,0,NULL,1798594217484570,2,4,4,29,31,408,4,408,4,408,1798594220442986,25,25,0,0,30,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(10,'01MB293HVBZ6MS9WYMS7V9NJBE',9,'default',1,1798594205,NULL,0,0,NULL,1798594217834160,1,2,2,20,21,169,2,169,2,169,1798594218013668,16,16,0,0,21,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(11,'01MB293J5MW76EJZMD033A40YE',10,'default',1,1798594205,NULL,0,0,NULL,1798594218163413,1,2,2,22,23,169,2,169,2,169,1798594218214823,18,18,0,0,23,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(12,'01MB293JDYEB9C7MDZ3MS1XEJQ',11,'default',1,1798594205,NULL,0,0,NULL,1798594218424262,1,2,2,24,25,154,2,154,2,154,1798594218629557,20,20,0,0,25,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(13,'01MB293JSG90G6ZJS5QZ2S5Z2C',12,'default',1,1798594205,NULL,0,0,NULL,1798594218798839,1,2,2,26,27,154,2,154,2,154,1798594219053888,22,22,0,0,27,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(14,'01MB293K6NZ4VBNCKPPP2HZJ26',13,'default',1,1798594205,NULL,0,0,NULL,1798594219219435,1,2,2,28,29,154,2,154,2,154,1798594220182309,24,24,0,0,29,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(15,'01MB2953FT47CKF57DPRZCT34H',14,'default',1,1798594205,NULL,0,0,NULL,1798594268661858,3,4,4,33,35,75,3,58,0,0,1798594268661858,0,0,0,0,32,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(16,'01MB2954CTPR078667K382MZ4P',14,'default',2,1798594205,15,2,3,'rewind',1798594269587555,3,5,5,34,37,121,5,121,3,0,1798594269587555,0,0,0,0,36,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(17,'01MB2954S688RDNRPKA4XGC6B9',15,'default',1,1798594205,NULL,0,0,NULL,1798594269989642,1,5,2,36,42,149,5,149,0,0,1798594269989642,0,0,0,0,38,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(18,'01MB295557FEWCTMD6RNCHVD45',16,'default',1,1798594205,NULL,0,0,NULL,1798594270373910,0,1,1,37,43,34,1,34,0,0,1798594270373910,0,0,0,0,43,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(1,1,0,NULL,'wait',NULL,1,1,34,1798594206151064,1798594206151064,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(2,1,1,1,'wait',1,2,2,47,1798594206205807,1798594206237454,1,NULL,X'7B226C617374223A226B657074227D',16917,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(3,1,2,2,'wait',2,3,3,62,1798594206602910,1798594206629710,1,NULL,X'7B226C617374223A22756E646F6E65227D',7038,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(4,2,2,NULL,'wait',3,4,4,119,1798594208002391,1798594208016465,1,NULL,X'7B226C617374223A226166746572227D',8641,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(5,3,0,NULL,'wait',NULL,1,1,34,1798594208168970,1798594208168970,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(6,3,1,5,'wait',4,1,1,34,1798594208201820,1798594208221794,0,5,NULL,5624,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(7,4,0,NULL,'wait',NULL,1,1,34,1798594208422985,1798594208422985,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(8,4,1,7,'done',7,2,2,56,1798594208607909,1798594208611009,0,7,NULL,1782,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(9,5,0,NULL,'wait',NULL,1,1,34,1798594208733657,1798594208733657,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(10,6,0,NULL,'wait',NULL,1,1,34,1798594208808359,1798594208808359,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(11,5,1,9,'fail',8,2,2,58,1798594208823238,1798594208837865,0,9,NULL,7713,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(12,7,0,NULL,'wait',NULL,1,1,34,1798594208912086,1798594208912086,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(13,8,0,NULL,'wait',NULL,1,1,34,1798594210069070,1798594210069070,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(14,8,1,13,'wait',11,2,2,49,1798594210203124,1798594210214380,1,NULL,X'7B226C617374223A226265666F7265227D',6566,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(15,8,2,14,'wait',12,3,3,71,1798594210605962,1798594210613466,1,NULL,X'7B226C617374223A22756E64656C6976657261626C65227D',2302,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(16,8,3,15,'wait',13,4,4,85,1798594210801762,1798594210821613,1,NULL,X'7B226C617374223A226166746572227D',3940,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(17,9,0,NULL,'wait',NULL,1,1,34,1798594217484570,1798594217484570,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(18,9,1,17,'wait',14,2,2,169,1798594217607925,1798594217616157,0,17,NULL,2548,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(19,10,0,NULL,'wait',NULL,1,1,34,1798594217834160,1798594217834160,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(20,10,1,19,'wait',15,2,2,169,1798594218007722,1798594218013668,0,19,NULL,1947,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(21,11,0,NULL,'wait',NULL,1,1,34,1798594218163413,1798594218163413,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(22,11,1,21,'wait',16,2,2,169,1798594218202440,1798594218214823,0,21,NULL,6358,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(23,12,0,NULL,'wait',NULL,1,1,34,1798594218424262,1798594218424262,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(24,12,1,23,'wait',17,1,1,34,1798594218601601,1798594218609544,0,23,NULL,3057,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(25,13,0,NULL,'wait',NULL,1,1,34,1798594218798839,1798594218798839,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(26,13,1,25,'wait',18,1,1,34,1798594219003051,1798594219022647,0,25,NULL,12276,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(27,14,0,NULL,'wait',NULL,1,1,34,1798594219219435,1798594219219435,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(28,14,1,27,'wait',19,1,1,34,1798594219401365,1798594219687013,0,27,NULL,283648,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(29,9,2,18,'wait',20,4,4,408,1798594220442986,1798594220463403,0,17,NULL,13401,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(30,15,0,NULL,'wait',NULL,1,1,34,1798594268661858,1798594268661858,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(31,15,1,30,'wait',21,2,2,46,1798594268802249,1798594268816842,1,NULL,X'7B226C617374223A226F6E65227D',3400,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(32,15,2,31,'wait',22,3,3,58,1798594269202645,1798594269211712,1,NULL,X'7B226C617374223A2274776F227D',2363,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(33,15,3,32,'wait',23,4,4,75,1798594269403899,1798594269413644,1,NULL,X'7B226C617374223A227769746868656C64227D',3814,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(34,16,3,NULL,'wait',24,5,5,121,1798594269801543,1798594269813623,1,NULL,X'7B226C617374223A227468726565227D',8035,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(35,17,0,NULL,'wait',NULL,1,1,34,1798594269989642,1798594269989642,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(36,17,1,35,'wait',25,5,2,149,1798594270006971,1798594270021063,1,NULL,X'7B226E223A317D',4260,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(37,18,0,NULL,'wait',NULL,1,1,34,1798594270373910,1798594270373910,1,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO outbox VALUES(1,NULL,1,1,0,1,0,34,1798594206151064,1798594206151064,'postrider.run.started',NULL,'01MB2936DYBMQWSEJKRDTAPD6T','01MB2936DYBMQWSEJKRDTAPD6T',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',3730662367,NULL,NULL);
INSERT INTO outbox VALUES(2,1,1,2,1,1,1,47,1798594206237330,1798594206237454,'emitted',NULL,'01MB2936DYBMQWSEJKRDTAPD6T','01MB2936DYBMQWSEJKRDTAPD6T',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'226B65707422',1586486901,NULL,NULL);
INSERT INTO outbox VALUES(3,2,1,3,2,1,2,62,1798594206629621,1798594206629710,'emitted',NULL,'01MB2936NWFWAJ5EF319T1WG7H','01MB2936NWFWAJ5EF319T1WG7H',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22756E646F6E6522',2666726254,NULL,NULL);
INSERT INTO outbox VALUES(4,NULL,2,3,1,1,2,105,1798594207700862,1798594207700862,'postrider.branch.opened',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B22706172656E74223A2230314D42323933364544514D584D36485059534D563933453756222C22666F726B5F73746570223A312C22666F726B5F6C736E223A322C22726561736F6E223A2274657374227D',3956085464,NULL,NULL);
INSERT INTO outbox VALUES(5,4,2,4,2,1,3,119,1798594208014164,1798594208016465,'emitted',NULL,'01MB29381E84NYV5SNC7XEMPH9','01MB29381E84NYV5SNC7XEMPH9',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22616674657222',2116850183,NULL,NULL);
INSERT INTO outbox VALUES(6,NULL,3,1,0,1,0,34,1798594208168970,1798594208168970,'postrider.run.started',NULL,'01MB2938D2M9EYJDWTHB82GS0E','01MB2938D2M9EYJDWTHB82GS0E',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',2796113352,NULL,NULL);
INSERT INTO outbox VALUES(7,NULL,4,1,0,1,0,34,1798594208422985,1798594208422985,'postrider.run.started',NULL,'first','first',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',2787699843,NULL,NULL);
INSERT INTO outbox VALUES(8,7,4,2,1,1,1,56,1798594208610965,1798594208611009,'postrider.run.done',NULL,'first','first',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6E756C6C',2511008348,NULL,NULL);
INSERT INTO outbox VALUES(9,NULL,5,1,0,1,0,34,1798594208733657,1798594208733657,'postrider.run.started',NULL,'01MB2938YSA40D76D7KEWTKS8R','01MB2938YSA40D76D7KEWTKS8R',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',1453560694,NULL,NULL);
INSERT INTO outbox VALUES(10,NULL,6,1,0,1,0,34,1798594208808359,1798594208808359,'postrider.run.started',NULL,'01MB2939153G0N5F5KRY5HHCQR','01MB2939153G0N5F5KRY5HHCQR',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2262227D',1276606158,NULL,NULL);
INSERT INTO outbox VALUES(11,9,5,2,1,1,1,58,1798594208837783,1798594208837865,'postrider.run.failed',NULL,'01MB2938YSA40D76D7KEWTKS8R','01MB2938YSA40D76D7KEWTKS8R',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6E756C6C',3060912543,NULL,NULL);
INSERT INTO outbox VALUES(12,NULL,7,1,0,1,0,34,1798594208912086,1798594208912086,'postrider.run.started',NULL,'01MB2939486P5J7FP89Q1GT8N5','01MB2939486P5J7FP89Q1GT8N5',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2262227D',2125158150,NULL,NULL);
INSERT INTO outbox VALUES(13,12,7,2,0,1,1,100,1798594209013264,1798594209013264,'postrider.run.paused',NULL,'01MB2939486P5J7FP89Q1GT8N5','01MB2939486P5J7FP89Q1GT8N5',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B22726561736F6E223A226167656E74207361797320726574727961626C653A20756E617661696C61626C65227D',2791553579,NULL,NULL);
INSERT INTO outbox VALUES(14,NULL,8,1,0,1,0,34,1798594210069070,1798594210069070,'postrider.run.started',NULL,'01MB293A8CWPTYH123S316Q2B0','01MB293A8CWPTYH123S316Q2B0',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',645341244,NULL,NULL);
INSERT INTO outbox VALUES(15,14,8,2,1,1,1,49,1798594210214287,1798594210214380,'emitted',NULL,'01MB293A8CWPTYH123S316Q2B0','01MB293A8CWPTYH123S316Q2B0',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'226265666F726522',430945115,NULL,NULL);
INSERT INTO outbox VALUES(16,15,8,3,2,1,2,71,1798594210612003,1798594210613466,'emitted',NULL,'01MB293AKR276637A88N8P21YJ','01MB293AKR276637A88N8P21YJ',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22756E64656C6976657261626C6522',3347912774,NULL,NULL);
INSERT INTO outbox VALUES(17,16,8,4,3,1,3,85,1798594210821539,1798594210821613,'emitted',NULL,'01MB293AYJV6EXKXFGYQR9NA6A','01MB293AYJV6EXKXFGYQR9NA6A',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22616674657222',2885030895,NULL,NULL);
INSERT INTO outbox VALUES(18,NULL,9,1,0,1,0,34,1798594217484570,1798594217484570,'postrider.run.started',NULL,'01MB293HG2Y1C35EE6V50DZ5FE','01MB293HG2Y1C35EE6V50DZ5FE',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',3141182481,NULL,NULL);
INSERT INTO outbox VALUES(19,18,9,2,1,1,1,169,1798594217616157,1798594217616157,'postrider.call.awaiting_approval','01MB293HMGGHJA4XG1BT54V3K2','01MB293HG2Y1C35EE6V50DZ5FE','01MB293HG2Y1C35EE6V50DZ5FE',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D42323933484D4747484A41345847314254353456334B32222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D',4091600144,NULL,NULL);
INSERT INTO outbox VALUES(20,NULL,10,1,0,1,0,34,1798594217834160,1798594217834160,'postrider.run.started',NULL,'01MB293HV2VQ7X6DHVBYTB4JRA','01MB293HV2VQ7X6DHVBYTB4JRA',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',2158410856,NULL,NULL);
INSERT INTO outbox VALUES(21,20,10,2,1,1,1,169,1798594218013668,1798594218013668,'postrider.call.awaiting_approval','01MB293J0X0B11WGZ59X48B6DW','01MB293HV2VQ7X6DHVBYTB4JRA','01MB293HV2VQ7X6DHVBYTB4JRA',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D423239334A30583042313157475A353958343842364457222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D',3371841490,NULL,NULL);
INSERT INTO outbox VALUES(22,NULL,11,1,0,1,0,34,1798594218163413,1798594218163413,'postrider.run.started',NULL,'01MB293J5GVCZ085JS1CBXETG3','01MB293J5GVCZ085JS1CBXETG3',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',4030842296,NULL,NULL);
INSERT INTO outbox VALUES(23,22,11,2,1,1,1,169,1798594218214823,1798594218214823,'postrider.call.awaiting_approval','01MB293J778WR054G9XYZGDFM1','01MB293J5GVCZ085JS1CBXETG3','01MB293J5GVCZ085JS1CBXETG3',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D423239334A3737385752303534473958595A4744464D31222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D',3652185060,NULL,NULL);
INSERT INTO outbox VALUES(24,NULL,12,1,0,1,0,34,1798594218424262,1798594218424262,'postrider.run.started',NULL,'01MB293JDKS2HWJ5G975YF7GX9','01MB293JDKS2HWJ5G975YF7GX9',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',3358722899,NULL,NULL);
INSERT INTO outbox VALUES(25,24,12,2,1,1,1,154,1798594218629557,1798594218629557,'postrider.call.uncertain','01MB293JKH8FSHY884R0B23WXW','01MB293JDKS2HWJ5G975YF7GX9',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D423239334A4B4838465348593838345230423233575857222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D',2351658499,NULL,NULL);
INSERT INTO outbox VALUES(26,NULL,13,1,0,1,0,34,1798594218798839,1798594218798839,'postrider.run.started',NULL,'01MB293JS164AK9MW86984E8MD','01MB293JS164AK9MW86984E8MD',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',808367109,NULL,NULL);
INSERT INTO outbox VALUES(27,26,13,2,1,1,1,154,1798594219053888,1798594219053888,'postrider.call.uncertain','01MB293K0E6W5SSVJ2FSTQETMD','01MB293JS164AK9MW86984E8MD',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D423239334B30453657355353564A324653545145544D44222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D',2754323309,NULL,NULL);
INSERT INTO outbox VALUES(28,NULL,14,1,0,1,0,34,1798594219219435,1798594219219435,'postrider.run.started',NULL,'01MB293K6AY7P64DJQZ93WNFQC','01MB293K6AY7P64DJQZ93WNFQC',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',3332141667,NULL,NULL);
INSERT INTO outbox VALUES(29,28,14,2,1,1,1,154,1798594220182309,1798594220182309,'postrider.call.uncertain','01MB293KN8ECC6FGVP4ZWMZRKF','01MB293K6AY7P64DJQZ93WNFQC',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D423239334B4E384543433646475650345A574D5A524B46222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D',3596619741,NULL,NULL);
INSERT INTO outbox VALUES(30,19,9,3,1,1,2,284,1798594220329501,1798594220329501,'postrider.call.pending','01MB293HMGGHJA4XG1BT54V3K2','01MB293HG2Y1C35EE6V50DZ5FE',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D42323933484D4747484A41345847314254353456334B32222C22746F6F6C223A22706179222C22737461747573223A2270656E64696E67227D',1459569189,NULL,NULL);
INSERT INTO outbox VALUES(31,30,9,4,1,1,3,408,1798594220442986,1798594220442986,'postrider.call.done','01MB293HMGGHJA4XG1BT54V3K2','01MB293HG2Y1C35EE6V50DZ5FE',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D42323933484D4747484A41345847314254353456334B32222C22746F6F6C223A22706179222C22737461747573223A22646F6E65222C226F7574636F6D65223A226F6B227D',3992387933,NULL,NULL);
INSERT INTO outbox VALUES(32,NULL,15,1,0,1,0,34,1798594268661858,1798594268661858,'postrider.run.started',NULL,'01MB2953FFVMZVZQ9R8ZGHRG5J','01MB2953FFVMZVZQ9R8ZGHRG5J',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',1651690107,NULL,NULL);
INSERT INTO outbox VALUES(33,32,15,2,1,1,1,46,1798594268816576,1798594268816842,'emitted',NULL,'01MB2953FFVMZVZQ9R8ZGHRG5J','01MB2953FFVMZVZQ9R8ZGHRG5J',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'226F6E6522',1066548998,NULL,NULL);
INSERT INTO outbox VALUES(34,33,15,3,2,1,2,58,1798594269211628,1798594269211712,'emitted',NULL,'01MB2953VNJJZD3YC61TCERFGH','01MB2953VNJJZD3YC61TCERFGH',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'2274776F22',19565529,NULL,NULL);
INSERT INTO outbox VALUES(35,34,15,4,3,1,3,75,1798594269413574,1798594269413644,'emitted',NULL,'01MB29546CJ2J5VMCKJZSAVAFQ','01MB29546CJ2J5VMCKJZSAVAFQ',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'227769746868656C6422',2361470691,NULL,NULL);
INSERT INTO outbox VALUES(36,NULL,16,4,2,1,3,107,1798594269587555,1798594269587555,'postrider.branch.opened',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B22706172656E74223A2230314D423239353346543437434B4635374450525A4354333448222C22666F726B5F73746570223A322C22666F726B5F6C736E223A332C22726561736F6E223A22726577696E64227D',1929964332,NULL,NULL);
INSERT INTO outbox VALUES(37,36,16,5,3,1,4,121,1798594269813552,1798594269813623,'emitted',NULL,'01MB2954GXA9532JBPGC2EH7CP','01MB2954GXA9532JBPGC2EH7CP',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22746872656522',2339569664,NULL,NULL);
INSERT INTO outbox VALUES(38,NULL,17,1,0,1,0,34,1798594269989642,1798594269989642,'postrider.run.started',NULL,'01MB2954RTZTQFMKV3GPWWQJYJ','01MB2954RTZTQFMKV3GPWWQJYJ',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',4160004241,NULL,NULL);
INSERT INTO outbox VALUES(39,38,17,2,1,1,1,37,1798594270020995,1798594270021063,'e','s','01MB2954RTZTQFMKV3GPWWQJYJ','01MB2954RTZTQFMKV3GPWWQJYJ',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'31',3372701570,NULL,NULL);
INSERT INTO outbox VALUES(40,39,17,3,1,2,2,130,1798594270020995,1798594270021063,'c',NULL,'01MB2954RTZTQFMKV3GPWWQJYJ','01MB2954RTZTQFMKV3GPWWQJYJ',NULL,NULL,NULL,'n2','a','remote','pr:01MB2954S688RDNRPKA4XGC6B9/1/1',1,NULL,NULL,NULL,NULL,X'31',1659684434,'{"from":{"node":"n1","agent":"a","run":"effects","id":"pr:01MB2954S688RDNRPKA4XGC6B9/1/1"}}',NULL);
INSERT INTO outbox VALUES(41,40,17,4,1,3,2,139,1798594270020995,1798594270021063,'',NULL,'01MB2954RTZTQFMKV3GPWWQJYJ','01MB2954RTZTQFMKV3GPWWQJYJ',NULL,'lamp/set',0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'31',386566951,NULL,0);
INSERT INTO outbox VALUES(42,41,17,5,1,3,2,149,1798594270020995,1798594270021063,'',NULL,'01MB2954RTZTQFMKV3GPWWQJYJ','01MB2954RTZTQFMKV3GPWWQJYJ',NULL,'lamp/set',0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6F6E',1538071194,NULL,0);
INSERT INTO outbox VALUES(43,NULL,18,1,0,1,0,34,1798594270373910,1798594270373910,'postrider.run.started',NULL,'01MB295549VMCJA6JVHQWKFCDM','01MB295549VMCJA6JVHQWKFCDM',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2262227D',2168089107,NULL,NULL);
INSERT INTO dead VALUES(8,3,16,'poison',5,3,'broker closed the connection',1798594210619734,'the broker closes the connection when it gets this record',1798594215577690,NULL,NULL,NULL);
INSERT INTO ship_log VALUES(1,1,1,1798594206222187);
INSERT INTO ship_log VALUES(2,1,2,1798594206602910);
INSERT INTO ship_log VALUES(3,1,3,1798594207562400);
INSERT INTO ship_log VALUES(4,2,3,1798594208002391);
INSERT INTO ship_log VALUES(5,2,4,1798594208201820);
INSERT INTO ship_log VALUES(6,3,1,1798594208607909);
INSERT INTO ship_log VALUES(7,4,2,1798594208823238);
INSERT INTO ship_log VALUES(8,5,1,1798594208837865);
INSERT INTO ship_log VALUES(9,6,1,1798594209001648);
INSERT INTO ship_log VALUES(10,5,2,1798594209001648);
INSERT INTO ship_log VALUES(11,7,2,1798594209936755);
INSERT INTO ship_log VALUES(12,8,2,1798594210605962);
INSERT INTO ship_log VALUES(13,8,4,1798594217272287);
INSERT INTO ship_log VALUES(14,9,2,1798594218007722);
INSERT INTO ship_log VALUES(15,10,1,1798594218013668);
INSERT INTO ship_log VALUES(16,10,2,1798594218202440);
INSERT INTO ship_log VALUES(17,11,1,1798594218214823);
INSERT INTO ship_log VALUES(18,11,2,1798594218601601);
INSERT INTO ship_log VALUES(19,12,1,1798594218629557);
INSERT INTO ship_log VALUES(20,12,2,1798594219003051);
INSERT INTO ship_log VALUES(21,13,1,1798594219034853);
INSERT INTO ship_log VALUES(22,13,2,1798594219401365);
INSERT INTO ship_log VALUES(23,14,1,1798594219687013);
INSERT INTO ship_log VALUES(24,14,2,1798594220403020);
INSERT INTO ship_log VALUES(25,9,4,1798594221401035);
INSERT INTO age VALUES(1798594204706546,0,0,0);
INSERT INTO size_sample VALUES(1798594204664138,152576);
INSERT INTO fold VALUES('f1',1798594268000867,1798594268000944,0,25,0,'{"scope":{"":65535},"seqs":{"default":[17,25,17,17,1,1,1,1,25,1,25,17,1,1,1,1]},"declared":true,"round_ns":60000000000}');
INSERT INTO command_order VALUES(17,3,'default','effects','n2','remote',1798594205,40,0,NULL);
INSERT INTO relay_lease VALUES(1,6,'13740@vm',1798594217240683,NULL,NULL);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/+/nodes/n1/inbox',1);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/+/nodes/n1/inbox/+',1);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/+/sync/0',0);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/+/sync/1',0);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/+/sync/10',0);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/+/sync/11',0);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/+/sync/12',0);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/+/sync/13',0);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/+/sync/14',0);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/+/sync/15',0);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/+/sync/2',0);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/+/sync/3',0);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/+/sync/4',0);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/+/sync/5',0);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/+/sync/6',0);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/+/sync/7',0);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/+/sync/8',0);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/+/sync/9',0);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/+/sync/to-n1',0);
INSERT INTO subscription VALUES('127.0.0.1:43641','postrider/v1/nodes/n1/state',0);
INSERT INTO inbox VALUES(1,1,'default','rewound','a',NULL,'01MB2936DYBMQWSEJKRDTAPD6T','message','cli',0,'01MB2936DYBMQWSEJKRDTAPD6T',NULL,NULL,1798594206151064,1798594206151064,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,1,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226B657074227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226B657074227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(2,1,'default','rewound','a',NULL,'01MB2936NWFWAJ5EF319T1WG7H','message','cli',0,'01MB2936NWFWAJ5EF319T1WG7H',NULL,NULL,1798594206407722,1798594206407722,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,1,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A22756E646F6E65227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A22756E646F6E65227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(3,1,'default','rewound','a',NULL,'01MB29381E84NYV5SNC7XEMPH9','message','cli',0,'01MB29381E84NYV5SNC7XEMPH9',NULL,NULL,1798594207806199,1798594207806199,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,2,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226166746572227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226166746572227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(4,2,'default','timers','a',NULL,'01MB2938D2M9EYJDWTHB82GS0E','message','cli',0,'01MB2938D2M9EYJDWTHB82GS0E',NULL,NULL,1798594208168970,1798594208168970,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,3,1,NULL,NULL,NULL,NULL,NULL,X'7B22636F6D6D616E6473223A5B7B226964223A22736F6F6E222C2274797065223A2274222C22696E223A223168222C2264617461223A7B226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226669726564227D5D7D7D2C7B226964223A226C617465222C2274797065223A2274222C22696E223A223130303068222C2264617461223A7B226E657874223A226661696C227D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(5,2,'default','timers','a',NULL,'pr:n1/default/timers/soon','t','timer',0,'01MB2938D2M9EYJDWTHB82GS0E','01MB2938D2M9EYJDWTHB82GS0E',NULL,1798594208221794,1798597808221794,NULL,NULL,0,NULL,NULL,3,1,'soon',NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226669726564227D5D7D','{"from":{"node":"n1","agent":"a","run":"timers","id":"soon"}}',NULL,NULL,1798594208221794,NULL,NULL);
INSERT INTO inbox VALUES(6,2,'default','timers','a',NULL,'pr:n1/default/timers/late','t','timer',0,'01MB2938D2M9EYJDWTHB82GS0E','01MB2938D2M9EYJDWTHB82GS0E',NULL,1798594208221794,1802194208221794,NULL,NULL,0,NULL,NULL,3,1,'late',NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226E657874223A226661696C227D','{"from":{"node":"n1","agent":"a","run":"timers","id":"late"}}',NULL,NULL,1798594208221794,NULL,NULL);
INSERT INTO inbox VALUES(7,3,'default','done','a',NULL,'first','message','cli',0,'first',NULL,NULL,1798594208422985,1798594208422985,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,4,1,NULL,NULL,NULL,NULL,NULL,X'7B226E657874223A22646F6E65227D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(8,4,'default','failed','a',NULL,'01MB2938YSA40D76D7KEWTKS8R','message','cli',0,'01MB2938YSA40D76D7KEWTKS8R',NULL,NULL,1798594208733657,1798594208733657,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,5,1,NULL,NULL,NULL,NULL,NULL,X'7B226E657874223A226661696C227D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(9,5,'default','dead','b',NULL,'01MB2939153G0N5F5KRY5HHCQR','message','cli',0,'01MB2939153G0N5F5KRY5HHCQR',NULL,NULL,1798594208808359,1798594208808359,NULL,NULL,1,NULL,'agent says terminal: rejected',NULL,NULL,NULL,NULL,NULL,NULL,NULL,1798594208857528,'dead','agent says terminal: rejected',X'7B226572726F72223A7B22636F6465223A227465726D696E616C222C226D657373616765223A2272656A6563746564227D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(10,6,'default','paused','b',NULL,'01MB2939486P5J7FP89Q1GT8N5','message','cli',0,'01MB2939486P5J7FP89Q1GT8N5',NULL,NULL,1798594208912086,1798594208912086,NULL,NULL,1,NULL,'agent says retryable: unavailable',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226572726F72223A7B22636F6465223A22726574727961626C65222C226D657373616765223A22756E617661696C61626C65227D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(11,7,'default','poison','a',NULL,'01MB293A8CWPTYH123S316Q2B0','message','cli',0,'01MB293A8CWPTYH123S316Q2B0',NULL,NULL,1798594210069070,1798594210069070,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,8,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226265666F7265227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226265666F7265227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(12,7,'default','poison','a',NULL,'01MB293AKR276637A88N8P21YJ','message','cli',0,'01MB293AKR276637A88N8P21YJ',NULL,NULL,1798594210433903,1798594210433903,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,8,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A22756E64656C6976657261626C65227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A22756E64656C6976657261626C65227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(13,7,'default','poison','a',NULL,'01MB293AYJV6EXKXFGYQR9NA6A','message','cli',0,'01MB293AYJV6EXKXFGYQR9NA6A',NULL,NULL,1798594210774839,1798594210774839,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,8,3,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226166746572227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226166746572227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(14,8,'default','paid','a',NULL,'01MB293HG2Y1C35EE6V50DZ5FE','message','cli',0,'01MB293HG2Y1C35EE6V50DZ5FE',NULL,NULL,1798594217484570,1798594217484570,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,9,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A22706179222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(15,9,'default','approve','a',NULL,'01MB293HV2VQ7X6DHVBYTB4JRA','message','cli',0,'01MB293HV2VQ7X6DHVBYTB4JRA',NULL,NULL,1798594217834160,1798594217834160,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,10,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A22706179222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(16,10,'default','reject','a',NULL,'01MB293J5GVCZ085JS1CBXETG3','message','cli',0,'01MB293J5GVCZ085JS1CBXETG3',NULL,NULL,1798594218163413,1798594218163413,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,11,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A22706179222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(17,11,'default','retry','a',NULL,'01MB293JDKS2HWJ5G975YF7GX9','message','cli',0,'01MB293JDKS2HWJ5G975YF7GX9',NULL,NULL,1798594218424262,1798594218424262,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,12,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A226C6F7374222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(18,12,'default','resolve','a',NULL,'01MB293JS164AK9MW86984E8MD','message','cli',0,'01MB293JS164AK9MW86984E8MD',NULL,NULL,1798594218798839,1798594218798839,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,13,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A226C6F7374222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(19,13,'default','fail','a',NULL,'01MB293K6AY7P64DJQZ93WNFQC','message','cli',0,'01MB293K6AY7P64DJQZ93WNFQC',NULL,NULL,1798594219219435,1798594219219435,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,14,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A226C6F7374222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(20,8,'default','paid','a',NULL,'pr:call/01MB293HMGGHJA4XG1BT54V3K2','postrider.call.result','call',0,'01MB293HG2Y1C35EE6V50DZ5FE','01MB293HMGGHJA4XG1BT54V3K2',NULL,1798594220442986,1798594220442986,NULL,NULL,0,NULL,NULL,9,1,NULL,9,2,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2263222C22746F6F6C223A22706179222C22737461747573223A226F6B222C22726573756C74223A7B22657572223A31322E35307D2C226572726F72223A22227D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(21,14,'default','backlog','a',NULL,'01MB2953FFVMZVZQ9R8ZGHRG5J','message','cli',0,'01MB2953FFVMZVZQ9R8ZGHRG5J',NULL,NULL,1798594268661858,1798594268661858,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,15,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226F6E65227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226F6E65227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(22,14,'default','backlog','a',NULL,'01MB2953VNJJZD3YC61TCERFGH','message','cli',0,'01MB2953VNJJZD3YC61TCERFGH',NULL,NULL,1798594269047819,1798594269047819,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,15,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A2274776F227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A2274776F227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(23,14,'default','backlog','a',NULL,'01MB29546CJ2J5VMCKJZSAVAFQ','message','cli',0,'01MB29546CJ2J5VMCKJZSAVAFQ',NULL,NULL,1798594269390841,1798594269390841,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,15,3,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A227769746868656C64227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A227769746868656C64227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(24,14,'default','backlog','a',NULL,'01MB2954GXA9532JBPGC2EH7CP','message','cli',0,'01MB2954GXA9532JBPGC2EH7CP',NULL,NULL,1798594269741824,1798594269741824,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,16,3,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A227468726565227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A227468726565227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(25,15,'default','effects','a',NULL,'01MB2954RTZTQFMKV3GPWWQJYJ','message','cli',0,'01MB2954RTZTQFMKV3GPWWQJYJ',NULL,NULL,1798594269989642,1798594269989642,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,17,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226E223A317D2C226576656E7473223A5B7B2274797065223A2265222C227375626A656374223A2273222C2264617461223A317D5D2C22636F6D6D616E6473223A5B7B2274797065223A2274696D6572222C22696E223A223130303068222C22657870697265735F696E223A223230303068222C2264617461223A317D2C7B226167656E74223A2261406E32222C2272756E223A2272656D6F7465222C2274797065223A2263222C2264617461223A317D5D2C226D65737361676573223A5B7B22746F706963223A226C616D702F736574222C2264617461223A317D2C7B22746F706963223A226C616D702F736574222C2274657874223A226F6E227D5D7D',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO inbox VALUES(26,15,'default','effects','a',NULL,'pr:01MB2954S688RDNRPKA4XGC6B9/1/0','timer','timer',0,'01MB2954RTZTQFMKV3GPWWQJYJ','01MB2954RTZTQFMKV3GPWWQJYJ',NULL,1798594270021063,1802194270021063,NULL,1805794270020997,0,NULL,NULL,17,1,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'31','{"from":{"node":"n1","agent":"a","run":"effects","id":"pr:01MB2954S688RDNRPKA4XGC6B9/1/0"}}',NULL,NULL,1798594270021063,NULL,NULL);
INSERT INTO inbox VALUES(27,16,'default','pending','b',NULL,'01MB295549VMCJA6JVHQWKFCDM','message','cli',0,'01MB295549VMCJA6JVHQWKFCDM',NULL,NULL,1798594270373910,1798594270373910,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6E756C6C',NULL,NULL,NULL,NULL,NULL,NULL);
INSERT INTO seen VALUES('default','done','first',X'C63B5B62F44EC14A41DFACF654A375CD6D5BEF55AE372783C7BE9E22C2C37152',7,0,NULL,1798594208422985,NULL);
INSERT INTO seen VALUES('default','timers','pr:n1/default/timers/late',X'9E3DF07C5550D9C7EC209D22A92F77145B7DE145CCC56426A9581ABE503F6FFE',6,0,NULL,1798594208221794,NULL);
INSERT INTO seen VALUES('default','timers','pr:n1/default/timers/soon',X'BC6F726CCF8ACEA9E43ABCD7B1E1B78E5AA3F4D45216F58FB6BB7BB0B7403DC6',5,0,NULL,1798594208221794,NULL);
INSERT INTO call VALUES(1,'01MB293HMGGHJA4XG1BT54V3K2',8,9,1,'c','pay','done',1,1,0,1,1,0,1,0,1798594220329501,0,1,1798594217616157,1798594220442986,'01MB293HG2Y1C35EE6V50DZ5FE','','ok','',X'7B22657572223A31322E35307D',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(2,'01MB293J0X0B11WGZ59X48B6DW',9,10,1,'c','pay','awaiting_approval',0,1,0,1,0,0,0,0,1798594218013668,0,0,1798594218013668,1798594218013668,'01MB293HV2VQ7X6DHVBYTB4JRA','','','',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(3,'01MB293J778WR054G9XYZGDFM1',10,11,1,'c','pay','awaiting_approval',0,1,0,1,0,0,0,0,1798594218214823,0,0,1798594218214823,1798594218214823,'01MB293J5GVCZ085JS1CBXETG3','','','',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(4,'01MB293JKH8FSHY884R0B23WXW',11,12,1,'c','lost','uncertain',0,1,0,0,0,0,1,1,1798594218609544,0,1,1798594218609544,1798594218629557,'01MB293JDKS2HWJ5G975YF7GX9','','','the program was ended by a signal (signal: killed)',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(5,'01MB293K0E6W5SSVJ2FSTQETMD',12,13,1,'c','lost','uncertain',0,1,0,0,0,0,1,1,1798594219022647,0,1,1798594219022647,1798594219053888,'01MB293JS164AK9MW86984E8MD','','','the program was ended by a signal (signal: killed)',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO call VALUES(6,'01MB293KN8ECC6FGVP4ZWMZRKF',13,14,1,'c','lost','uncertain',0,1,0,0,0,0,1,1,1798594219687013,0,1,1798594219687013,1798594220182309,'01MB293K6AY7P64DJQZ93WNFQC','','','the program was ended by a signal (signal: killed)',X'7B22657572223A31322E35307D',NULL,NULL,NULL,NULL,NULL);
INSERT INTO audit VALUES(1,1798594207700862,'rewind','default/rewound','from step 2 to 1: test');
INSERT INTO audit VALUES(2,1798594220329501,'approve','default/paid call 01MB293HMGGHJA4XG1BT54V3K2','tool pay, arguments sha256:0599f06ab680d131bd84561a6d951a8f7c62f3d0d302b57f2d09a8c078c83bd2: checked');
INSERT INTO audit VALUES(3,1798594269587555,'rewind','default/backlog','from step 3 to 2: rewind');
INSERT INTO setup VALUES('node','14794@vm',X'7B226167656E7473223A5B7B226E616D65223A2261222C226B696E64223A2265786563222C22736F75726365223A226167656E742E7368222C226F7574616765223A22227D2C7B226E616D65223A2262222C226B696E64223A2265786563222C22736F75726365223A226167656E742E7368222C226F7574616765223A22227D5D2C22746F6F6C73223A5B7B226E616D65223A226C6F7374222C226B696E64223A2265786563222C22736F75726365223A226C6F73742E7368222C226F7574616765223A22222C2269646C65223A66616C73652C226C6973746564223A66616C73652C22617070726F7665223A66616C73652C226964656D706F74656E74223A66616C73657D2C7B226E616D65223A22706179222C226B696E64223A2265786563222C22736F75726365223A22636174222C226F7574616765223A22222C2269646C65223A66616C73652C226C6973746564223A66616C73652C22617070726F7665223A66616C73652C226964656D706F74656E74223A66616C73657D5D2C22617070726F7665223A5B22706179225D2C226964656D706F74656E74223A6E756C6C2C227363686564756C6573223A6E756C6C2C227A6F6E65223A224574632F555443222C22736B697073223A6E756C6C2C226170705F72756C6573223A6E756C6C2C226170705F6368616E676573223A22222C226F726967696E616C5F6E616D6573223A7B7D7D');
INSERT INTO setup VALUES('relay','13740@vm',X'7B2262726F6B657273223A5B7B22726F6C65223A2275706C696E6B222C2261646472657373223A227463703A2F2F3132372E302E302E313A3433363431222C22656D626564646564223A66616C73652C2262617463685F7573223A302C227075626C697368696E67223A747275652C22726563656976696E67223A747275652C2273696E63655F7573223A313739383539343231373235353430362C226572726F72223A2262726F6B657220636C6F7365642074686520636F6E6E656374696F6E222C226572726F725F7573223A313739383539343231353536393834362C2272656675736564223A22227D5D2C2272756C6573223A5B7B226B696E64223A22756E6D617463686564222C2266696C746572223A22222C226167656E74223A22222C2272756E223A22222C22617070223A66616C73657D5D7D');
INSERT INTO rule_count VALUES('unmatched =/',1798594204659319,0,0,0,0,'');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('run',16);
INSERT INTO sqlite_sequence VALUES('branch',18);
INSERT INTO sqlite_sequence VALUES('outbox',43);
INSERT INTO sqlite_sequence VALUES('checkpoint',37);
INSERT INTO sqlite_sequence VALUES('inbox',27);
INSERT INTO sqlite_sequence VALUES('ship_log',25);
INSERT INTO sqlite_sequence VALUES('audit',3);
INSERT INTO sqlite_sequence VALUES('call',6);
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
PRAGMA user_version = 13;
COMMIT;
