-- Written by Postrider 0.2.0. See writeFixtures in internal/test/compat.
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
  state         BLOB    CHECK ((state IS NULL) = (codec = 0))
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
  attributes   TEXT,                                  -- handed-over inputs only: as in table inbox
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
  PRIMARY KEY (branch, lsn)
) STRICT, WITHOUT ROWID;
CREATE TABLE retained (
  topic        TEXT    PRIMARY KEY,
  position     INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE moved_message (
  record       INTEGER PRIMARY KEY,                   -- outbox.id
  position     INTEGER NOT NULL                       -- the outbox.id with which the message was committed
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
  db          TEXT    NOT NULL DEFAULT '',            -- the receiver's database ID; '': unknown, as for an earlier version
  instance    TEXT    NOT NULL DEFAULT '',            -- if db is unknown, the instance that announced this epoch; '': unknown
  PRIMARY KEY (branch, lsn)
) STRICT, WITHOUT ROWID;
CREATE TABLE relay_lease (
  id          INTEGER PRIMARY KEY CHECK (id = 1),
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
  source           TEXT    NOT NULL,                  -- origin: a CloudEvents source, cli, http, mqtt:<topic>, timer, schedule or call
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
  attributes       TEXT,                              -- JSON: subject, time and extensions of a CloudEvent; NULL: none
  replay_us        INTEGER,                           -- if replayed, how long the lost history may have continued after it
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
  first         INTEGER NOT NULL DEFAULT 0,           -- 1: the run has no earlier unfinished call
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
  outcome       TEXT    NOT NULL,                     -- ok, error or rejected; '': none
  error         TEXT    NOT NULL,                     -- the error of the result, or why the call is uncertain or delayed
  args          BLOB    NOT NULL,
  result        BLOB                                  -- NULL unless the outcome is ok
) STRICT;
CREATE TABLE audit (
  id          INTEGER PRIMARY KEY AUTOINCREMENT,
  at_us       INTEGER NOT NULL,
  action      TEXT    NOT NULL,                       -- such as rewind, resume, requeue, drop, remove or approve
  subject     TEXT    NOT NULL,                       -- the run, input, record or call that was affected
  detail      TEXT                                    -- the operator's reason, and any further details
) STRICT;
INSERT INTO meta VALUES(1,'n1',1798442096,1798442096,0,'','postrider-n1-A5OBDNVXL3','69eccea3-749b-47b1-b415-dec7b8f20baf',1798442134682570,1879336324,1798442134682569,1798442134682569,0,153,'IGJBNN5JLM3T6XP4LBOHR6ZEGW',2,0,0,0,0,86400,604800000000,262144,67108864,268435456,0,0,0,0,0,0,0,1,1,0,'');
INSERT INTO writer VALUES('2BVC5A44IQHYICM4UXCGD5L775',143,1798442134030430);
INSERT INTO writer VALUES('35SJVE5SAFSLDDQ6ZOQ6BVVCXZ',88,1798442108398486);
INSERT INTO writer VALUES('43J3NKVONUR76EBTN6QTVMIXFA',41,1798442099914919);
INSERT INTO writer VALUES('55JMAN6QSQBLWEIHG42OVAAY25',56,1798442101596262);
INSERT INTO writer VALUES('63R5RNYBOFFQQPLSO2UHQYLTYX',33,1798442099567223);
INSERT INTO writer VALUES('AB3PE5GLPZ4DROU5L7WDQWKYWY',122,1798442132431404);
INSERT INTO writer VALUES('AOJRWWIKOCADNBF4ICZCB55QJB',102,1798442109342785);
INSERT INTO writer VALUES('AXQ3L74HJ5QNZMIVSFVZYDAZXH',23,1798442098768888);
INSERT INTO writer VALUES('BKCK4AQLUNXSYR6TPUXXLFOIXM',96,1798442109007628);
INSERT INTO writer VALUES('CIPHS6NX6OJHOZMJFVRBQJZT6M',114,1798442109733262);
INSERT INTO writer VALUES('CUWON2OLA4L5K73V7VA54LMZMF',25,1798442098880432);
INSERT INTO writer VALUES('GGW5DYDSJJPGCEDL4SXUNPA5S3',128,1798442132843393);
INSERT INTO writer VALUES('HWUZDUCT53XCFFAX46FY4RBVIU',62,1798442101992526);
INSERT INTO writer VALUES('IDJWPUCDJNWCJ6ZGMBX7CY53ZJ',84,1798442108077648);
INSERT INTO writer VALUES('IQPSRD7FJTROLIKHGVAXXXEILY',108,1798442109548567);
INSERT INTO writer VALUES('LOVEQAGRA4KH3PQFRXMBMBZEEY',47,1798442100082141);
INSERT INTO writer VALUES('M23GR7VBOJOP6KKAVWF6BGIETY',151,1798442134556060);
INSERT INTO writer VALUES('MJEN7SRAK4FTWZR42JN6FRNSAL',52,1798442101346570);
INSERT INTO writer VALUES('OGTUJW3EJK7VHLJKQEA3UZGOKK',29,1798442099208283);
INSERT INTO writer VALUES('PJPC5RPSRC3NLGDNR43OQ2X3GY',13,1798442097177370);
INSERT INTO writer VALUES('TRBIG3EHAZEN3WEVGI6ZY2KQJL',136,1798442133593327);
INSERT INTO writer VALUES('TUS6QO4FQCAUK4PTDXVNZWORYA',132,1798442133225751);
INSERT INTO writer VALUES('VMFU2SZBEMISQQT24NLEN2KB2W',140,1798442133863566);
INSERT INTO writer VALUES('WC75POBRDZRFC5CNYZW5JDQD2V',37,1798442099774229);
INSERT INTO writer VALUES('WEA2DKEUSJBV6CMNQ3DAU622C6',92,1798442108701969);
INSERT INTO writer VALUES('XF5Z43FGUYNHAUAOTV7DCLM4HJ',147,1798442134372362);
INSERT INTO writer VALUES('XOE5MC6QE5Q66MUWMZLJSP6VY4',18,1798442097520322);
INSERT INTO agent VALUES('a','exec',1,1798442095538534,1798442132688945);
INSERT INTO agent VALUES('b','exec',1,1798442095538534,1798442132688945);
INSERT INTO run VALUES(1,'default','rewound','a',2,2,0,'idle',NULL,7,NULL,NULL,1,'69eccea3-749b-47b1-b415-dec7b8f20baf',NULL,0,0,NULL,1798442097177370,1798442099015363,NULL);
INSERT INTO run VALUES(2,'default','timers','a',3,1,0,'waiting',1798445699415258,2,NULL,NULL,1,'69eccea3-749b-47b1-b415-dec7b8f20baf',NULL,0,0,NULL,1798442099208283,1798442099415258,NULL);
INSERT INTO run VALUES(3,'default','done','a',4,1,0,'done',NULL,2,NULL,NULL,1,'69eccea3-749b-47b1-b415-dec7b8f20baf',NULL,0,0,NULL,1798442099567223,1798442099626530,NULL);
INSERT INTO run VALUES(4,'default','failed','a',5,1,0,'failed',NULL,2,NULL,NULL,1,'69eccea3-749b-47b1-b415-dec7b8f20baf',NULL,0,0,NULL,1798442099774229,1798442099821671,NULL);
INSERT INTO run VALUES(5,'default','dead','b',6,1,0,'idle',NULL,1,NULL,NULL,1,'69eccea3-749b-47b1-b415-dec7b8f20baf',NULL,0,0,NULL,1798442099914919,1798442100053266,NULL);
INSERT INTO run VALUES(6,'default','paused','b',7,1,0,'paused',NULL,1,1,10,1,'69eccea3-749b-47b1-b415-dec7b8f20baf',NULL,1,0,'agent says retryable: unavailable',1798442100082141,1798442100222358,NULL);
INSERT INTO run VALUES(7,'default','poison','a',8,1,0,'idle',NULL,6,NULL,NULL,1,'69eccea3-749b-47b1-b415-dec7b8f20baf',NULL,0,0,NULL,1798442101346570,1798442102207301,NULL);
INSERT INTO run VALUES(8,'default','paid','a',9,1,0,'idle',NULL,4,NULL,NULL,1,'69eccea3-749b-47b1-b415-dec7b8f20baf',NULL,0,0,NULL,1798442108077648,1798442109826395,NULL);
INSERT INTO run VALUES(9,'default','approve','a',10,1,0,'idle',NULL,2,NULL,NULL,1,'69eccea3-749b-47b1-b415-dec7b8f20baf',NULL,0,0,NULL,1798442108398486,1798442108608461,NULL);
INSERT INTO run VALUES(10,'default','reject','a',11,1,0,'idle',NULL,2,NULL,NULL,1,'69eccea3-749b-47b1-b415-dec7b8f20baf',NULL,0,0,NULL,1798442108701969,1798442108818580,NULL);
INSERT INTO run VALUES(11,'default','retry','a',12,1,0,'idle',NULL,2,NULL,NULL,1,'69eccea3-749b-47b1-b415-dec7b8f20baf',NULL,0,0,NULL,1798442109007628,1798442109209339,NULL);
INSERT INTO run VALUES(12,'default','resolve','a',13,1,0,'idle',NULL,2,NULL,NULL,1,'69eccea3-749b-47b1-b415-dec7b8f20baf',NULL,0,0,NULL,1798442109342785,1798442109410153,NULL);
INSERT INTO run VALUES(13,'default','fail','a',14,1,0,'idle',NULL,2,NULL,NULL,1,'69eccea3-749b-47b1-b415-dec7b8f20baf',NULL,0,0,NULL,1798442109548567,1798442109620441,NULL);
INSERT INTO run VALUES(14,'default','backlog','a',16,2,0,'idle',NULL,9,NULL,NULL,1,'69eccea3-749b-47b1-b415-dec7b8f20baf',NULL,0,0,NULL,1798442132843393,1798442134210349,NULL);
INSERT INTO run VALUES(15,'default','effects','a',17,1,0,'waiting',1802042134426771,2,NULL,NULL,1,'69eccea3-749b-47b1-b415-dec7b8f20baf',NULL,0,0,NULL,1798442134372362,1798442134426772,NULL);
INSERT INTO run VALUES(16,'default','pending','b',18,1,0,'ready',1798442134682569,0,NULL,NULL,NULL,NULL,NULL,0,0,NULL,1798442134682570,1798442134682570,NULL);
INSERT INTO branch VALUES(1,'01MAXR16GVS9183V4KGJZG067H',1,'default',1,1798442096,NULL,0,0,NULL,1798442097177370,2,3,3,3,3,62,2,47,3,62,1798442097614857,3,0,0,3,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(2,'01MAXR1839Q65K0E49SZ5JBSSG',1,'default',2,1798442096,1,1,2,'test',1798442098768888,2,4,4,4,5,119,4,119,4,119,1798442099015363,4,0,0,4,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(3,'01MAXR18GG6NP901CAXJNREA22',2,'default',1,1798442096,NULL,0,0,NULL,1798442099208283,1,1,1,6,6,34,1,34,1,34,1798442099208283,5,0,0,6,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(4,'01MAXR18W2CWGH458G43SGZMZ3',3,'default',1,1798442096,NULL,0,0,NULL,1798442099567223,1,2,2,8,8,56,2,56,2,56,1798442099626530,7,0,0,8,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(5,'01MAXR1923VN65G9HFY4XTBYZC',4,'default',1,1798442096,NULL,0,0,NULL,1798442099774229,1,2,2,10,10,58,2,58,2,58,1798442099821671,8,0,0,9,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(6,'01MAXR196QV55P63Z0DPTDPFS1',5,'default',1,1798442096,NULL,0,0,NULL,1798442099914919,0,1,1,11,11,34,1,34,1,34,1798442099914919,9,0,0,11,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(7,'01MAXR19C3YR7AJ6PVQY0RVBT4',6,'default',1,1798442096,NULL,0,0,NULL,1798442100082141,0,2,2,12,13,100,2,100,2,100,1798442100222358,10,0,0,12,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(8,'01MAXR1AK4B66PAE0JY3D09B3H',7,'default',1,1798442096,NULL,0,0,NULL,1798442101346570,3,4,4,16,17,85,4,85,4,85,1798442102207301,12,0,0,16,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(9,'01MAXR1H5FZBZHG2BM58GJENNF',8,'default',1,1798442096,NULL,0,0,NULL,1798442108077648,2,4,4,29,31,408,4,408,4,408,1798442109817210,23,0,0,30,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(10,'01MAXR1HFF4RMMAX8DQDP1MK6K',9,'default',1,1798442096,NULL,0,0,NULL,1798442108398486,1,2,2,20,21,169,2,169,2,169,1798442108608461,15,0,0,20,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(11,'01MAXR1HS1V6YF13SN3VTGDX8F',10,'default',1,1798442096,NULL,0,0,NULL,1798442108701969,1,2,2,22,23,169,2,169,2,169,1798442108818580,16,0,0,23,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(12,'01MAXR1J2GFBEV8G2RTFJKWQJR',11,'default',1,1798442096,NULL,0,0,NULL,1798442109007628,1,2,2,24,25,154,2,154,2,154,1798442109220734,18,0,0,25,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(13,'01MAXR1JD3K30CXE4NAMZ3275V',12,'default',1,1798442096,NULL,0,0,NULL,1798442109342785,1,2,2,26,27,154,2,154,2,154,1798442109426507,20,0,0,27,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(14,'01MAXR1JKEPRDQP52QM3VJV2PJ',13,'default',1,1798442096,NULL,0,0,NULL,1798442109548567,1,2,2,28,29,154,2,154,2,154,1798442109633937,22,0,0,29,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(15,'01MAXR29BQ7MZPTVG1Y9GVWP6Z',14,'default',1,1798442096,NULL,0,0,NULL,1798442132843393,3,4,4,33,35,75,3,58,0,0,1798442132843393,0,0,0,32,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(16,'01MAXR2ABJHY85ME1XE86XNDVY',14,'default',2,1798442096,15,2,3,'rewind',1798442133863566,3,5,5,34,37,121,5,121,3,0,1798442133863566,0,0,0,36,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(17,'01MAXR2AVABMAB0E0Q69EJNZ57',15,'default',1,1798442096,NULL,0,0,NULL,1798442134372362,1,5,2,36,42,58,5,58,0,0,1798442134372362,0,0,0,38,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO branch VALUES(18,'01MAXR2B53HYD7NCV4PVDABTH9',16,'default',1,1798442096,NULL,0,0,NULL,1798442134682570,0,1,1,37,43,34,1,34,0,0,1798442134682570,0,0,0,43,0,0,NULL,NULL,NULL,NULL,NULL);
INSERT INTO checkpoint VALUES(1,1,0,NULL,'wait',NULL,1,1,34,1798442097177370,1798442097177370,1,NULL,X'6E756C6C');
INSERT INTO checkpoint VALUES(2,1,1,1,'wait',1,2,2,47,1798442097209241,1798442097267675,1,NULL,X'7B226C617374223A226B657074227D');
INSERT INTO checkpoint VALUES(3,1,2,2,'wait',2,3,3,62,1798442097603994,1798442097614857,1,NULL,X'7B226C617374223A22756E646F6E65227D');
INSERT INTO checkpoint VALUES(4,2,2,NULL,'wait',3,4,4,119,1798442099002424,1798442099015363,1,NULL,X'7B226C617374223A226166746572227D');
INSERT INTO checkpoint VALUES(5,3,0,NULL,'wait',NULL,1,1,34,1798442099208283,1798442099208283,1,NULL,X'6E756C6C');
INSERT INTO checkpoint VALUES(6,3,1,5,'wait',4,1,1,34,1798442099402001,1798442099415258,0,5,NULL);
INSERT INTO checkpoint VALUES(7,4,0,NULL,'wait',NULL,1,1,34,1798442099567223,1798442099567223,1,NULL,X'6E756C6C');
INSERT INTO checkpoint VALUES(8,4,1,7,'done',7,2,2,56,1798442099607990,1798442099626530,0,7,NULL);
INSERT INTO checkpoint VALUES(9,5,0,NULL,'wait',NULL,1,1,34,1798442099774229,1798442099774229,1,NULL,X'6E756C6C');
INSERT INTO checkpoint VALUES(10,5,1,9,'fail',8,2,2,58,1798442099804820,1798442099821671,0,9,NULL);
INSERT INTO checkpoint VALUES(11,6,0,NULL,'wait',NULL,1,1,34,1798442099914919,1798442099914919,1,NULL,X'6E756C6C');
INSERT INTO checkpoint VALUES(12,7,0,NULL,'wait',NULL,1,1,34,1798442100082141,1798442100082141,1,NULL,X'6E756C6C');
INSERT INTO checkpoint VALUES(13,8,0,NULL,'wait',NULL,1,1,34,1798442101346570,1798442101346570,1,NULL,X'6E756C6C');
INSERT INTO checkpoint VALUES(14,8,1,13,'wait',11,2,2,49,1798442101411808,1798442101417628,1,NULL,X'7B226C617374223A226265666F7265227D');
INSERT INTO checkpoint VALUES(15,8,2,14,'wait',12,3,3,71,1798442101800973,1798442101808810,1,NULL,X'7B226C617374223A22756E64656C6976657261626C65227D');
INSERT INTO checkpoint VALUES(16,8,3,15,'wait',13,4,4,85,1798442102201586,1798442102207301,1,NULL,X'7B226C617374223A226166746572227D');
INSERT INTO checkpoint VALUES(17,9,0,NULL,'wait',NULL,1,1,34,1798442108077648,1798442108077648,1,NULL,X'6E756C6C');
INSERT INTO checkpoint VALUES(18,9,1,17,'wait',14,2,2,169,1798442108204296,1798442108217083,0,17,NULL);
INSERT INTO checkpoint VALUES(19,10,0,NULL,'wait',NULL,1,1,34,1798442108398486,1798442108398486,1,NULL,X'6E756C6C');
INSERT INTO checkpoint VALUES(20,10,1,19,'wait',15,2,2,169,1798442108602322,1798442108608461,0,19,NULL);
INSERT INTO checkpoint VALUES(21,11,0,NULL,'wait',NULL,1,1,34,1798442108701969,1798442108701969,1,NULL,X'6E756C6C');
INSERT INTO checkpoint VALUES(22,11,1,21,'wait',16,2,2,169,1798442108810814,1798442108818580,0,21,NULL);
INSERT INTO checkpoint VALUES(23,12,0,NULL,'wait',NULL,1,1,34,1798442109007628,1798442109007628,1,NULL,X'6E756C6C');
INSERT INTO checkpoint VALUES(24,12,1,23,'wait',17,1,1,34,1798442109201564,1798442109209339,0,23,NULL);
INSERT INTO checkpoint VALUES(25,13,0,NULL,'wait',NULL,1,1,34,1798442109342785,1798442109342785,1,NULL,X'6E756C6C');
INSERT INTO checkpoint VALUES(26,13,1,25,'wait',18,1,1,34,1798442109401309,1798442109410153,0,25,NULL);
INSERT INTO checkpoint VALUES(27,14,0,NULL,'wait',NULL,1,1,34,1798442109548567,1798442109548567,1,NULL,X'6E756C6C');
INSERT INTO checkpoint VALUES(28,14,1,27,'wait',19,1,1,34,1798442109617638,1798442109620441,0,27,NULL);
INSERT INTO checkpoint VALUES(29,9,2,18,'wait',20,4,4,408,1798442109817210,1798442109826395,0,17,NULL);
INSERT INTO checkpoint VALUES(30,15,0,NULL,'wait',NULL,1,1,34,1798442132843393,1798442132843393,1,NULL,X'6E756C6C');
INSERT INTO checkpoint VALUES(31,15,1,30,'wait',21,2,2,46,1798442133000806,1798442133018506,1,NULL,X'7B226C617374223A226F6E65227D');
INSERT INTO checkpoint VALUES(32,15,2,31,'wait',22,3,3,58,1798442133402920,1798442133413149,1,NULL,X'7B226C617374223A2274776F227D');
INSERT INTO checkpoint VALUES(33,15,3,32,'wait',23,4,4,75,1798442133706676,1798442133718673,1,NULL,X'7B226C617374223A227769746868656C64227D');
INSERT INTO checkpoint VALUES(34,16,3,NULL,'wait',24,5,5,121,1798442134201557,1798442134210349,1,NULL,X'7B226C617374223A227468726565227D');
INSERT INTO checkpoint VALUES(35,17,0,NULL,'wait',NULL,1,1,34,1798442134372362,1798442134372362,1,NULL,X'6E756C6C');
INSERT INTO checkpoint VALUES(36,17,1,35,'wait',25,5,2,58,1798442134403094,1798442134426772,1,NULL,X'7B226E223A317D');
INSERT INTO checkpoint VALUES(37,18,0,NULL,'wait',NULL,1,1,34,1798442134682570,1798442134682570,1,NULL,X'6E756C6C');
INSERT INTO outbox VALUES(1,NULL,1,1,0,1,0,34,1798442097177370,1798442097177370,'postrider.run.started',NULL,'01MAXR16GPEB68V4MAVSJGP915','01MAXR16GPEB68V4MAVSJGP915',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',289765993,NULL);
INSERT INTO outbox VALUES(2,1,1,2,1,1,1,47,1798442097267589,1798442097267675,'emitted',NULL,'01MAXR16GPEB68V4MAVSJGP915','01MAXR16GPEB68V4MAVSJGP915',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'226B65707422',2979632179,NULL);
INSERT INTO outbox VALUES(3,2,1,3,2,1,2,62,1798442097614765,1798442097614857,'emitted',NULL,'01MAXR16V29AMWWKAWPBZFBN36','01MAXR16V29AMWWKAWPBZFBN36',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22756E646F6E6522',2340809065,NULL);
INSERT INTO outbox VALUES(4,NULL,2,3,1,1,2,105,1798442098768888,1798442098768888,'postrider.branch.opened',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B22706172656E74223A2230314D41585231364756533931383356344B474A5A4730363748222C22666F726B5F73746570223A312C22666F726B5F6C736E223A322C22726561736F6E223A2274657374227D',2106428207,NULL);
INSERT INTO outbox VALUES(5,4,2,4,2,1,3,119,1798442099015304,1798442099015363,'emitted',NULL,'01MAXR185Y8J6T9FRMRV0030Y4','01MAXR185Y8J6T9FRMRV0030Y4',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22616674657222',1618000656,NULL);
INSERT INTO outbox VALUES(6,NULL,3,1,0,1,0,34,1798442099208283,1798442099208283,'postrider.run.started',NULL,'01MAXR18FSQZM50MVQ6RXF1X7F','01MAXR18FSQZM50MVQ6RXF1X7F',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',53912054,NULL);
INSERT INTO outbox VALUES(7,NULL,4,1,0,1,0,34,1798442099567223,1798442099567223,'postrider.run.started',NULL,'first','first',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',1931902686,NULL);
INSERT INTO outbox VALUES(8,7,4,2,1,1,1,56,1798442099626445,1798442099626530,'postrider.run.done',NULL,'first','first',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6E756C6C',1166271307,NULL);
INSERT INTO outbox VALUES(9,NULL,5,1,0,1,0,34,1798442099774229,1798442099774229,'postrider.run.started',NULL,'01MAXR191J4PG9V6DC4K2F20M0','01MAXR191J4PG9V6DC4K2F20M0',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',2183428441,NULL);
INSERT INTO outbox VALUES(10,9,5,2,1,1,1,58,1798442099821455,1798442099821671,'postrider.run.failed',NULL,'01MAXR191J4PG9V6DC4K2F20M0','01MAXR191J4PG9V6DC4K2F20M0',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6E756C6C',11969168,NULL);
INSERT INTO outbox VALUES(11,NULL,6,1,0,1,0,34,1798442099914919,1798442099914919,'postrider.run.started',NULL,'01MAXR195VZ7DGM6YFF3MET3DP','01MAXR195VZ7DGM6YFF3MET3DP',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2262227D',880028176,NULL);
INSERT INTO outbox VALUES(12,NULL,7,1,0,1,0,34,1798442100082141,1798442100082141,'postrider.run.started',NULL,'01MAXR19BENP1F73B6JGMG9WT0','01MAXR19BENP1F73B6JGMG9WT0',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2262227D',1056611876,NULL);
INSERT INTO outbox VALUES(13,12,7,2,0,1,1,100,1798442100222358,1798442100222358,'postrider.run.paused',NULL,'01MAXR19BENP1F73B6JGMG9WT0','01MAXR19BENP1F73B6JGMG9WT0',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B22726561736F6E223A226167656E74207361797320726574727961626C653A20756E617661696C61626C65227D',71302408,NULL);
INSERT INTO outbox VALUES(14,NULL,8,1,0,1,0,34,1798442101346570,1798442101346570,'postrider.run.started',NULL,'01MAXR1AJTWG1G47QN9J7NW2E9','01MAXR1AJTWG1G47QN9J7NW2E9',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',4123402932,NULL);
INSERT INTO outbox VALUES(15,14,8,2,1,1,1,49,1798442101417542,1798442101417628,'emitted',NULL,'01MAXR1AJTWG1G47QN9J7NW2E9','01MAXR1AJTWG1G47QN9J7NW2E9',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'226265666F726522',475583214,NULL);
INSERT INTO outbox VALUES(16,15,8,3,2,1,2,71,1798442101808728,1798442101808810,'emitted',NULL,'01MAXR1ATS67CHQBP31B3ZDHW9','01MAXR1ATS67CHQBP31B3ZDHW9',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22756E64656C6976657261626C6522',4275330553,NULL);
INSERT INTO outbox VALUES(17,16,8,4,3,1,3,85,1798442102207230,1798442102207301,'emitted',NULL,'01MAXR1B6VF0WTJFD5M7B1YC39','01MAXR1B6VF0WTJFD5M7B1YC39',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22616674657222',2058324989,NULL);
INSERT INTO outbox VALUES(18,NULL,9,1,0,1,0,34,1798442108077648,1798442108077648,'postrider.run.started',NULL,'01MAXR1H4R56X7RTEAN5M9AN97','01MAXR1H4R56X7RTEAN5M9AN97',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',1548476854,NULL);
INSERT INTO outbox VALUES(19,18,9,2,1,1,1,169,1798442108217083,1798442108217083,'postrider.call.awaiting_approval','01MAXR1H9S3JXSXB7JTHFM4J83','01MAXR1H4R56X7RTEAN5M9AN97','01MAXR1H4R56X7RTEAN5M9AN97',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D41585231483953334A58535842374A5448464D344A3833222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D',3006962792,NULL);
INSERT INTO outbox VALUES(20,NULL,10,1,0,1,0,34,1798442108398486,1798442108398486,'postrider.run.started',NULL,'01MAXR1HF8H1DHR8CKAYE4YWBC','01MAXR1HF8H1DHR8CKAYE4YWBC',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',1258215023,NULL);
INSERT INTO outbox VALUES(21,20,10,2,1,1,1,169,1798442108608461,1798442108608461,'postrider.call.awaiting_approval','01MAXR1HP0519YX5PC7PAZ394Y','01MAXR1HF8H1DHR8CKAYE4YWBC','01MAXR1HF8H1DHR8CKAYE4YWBC',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D4158523148503035313959583550433750415A33393459222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D',2654408445,NULL);
INSERT INTO outbox VALUES(22,NULL,11,1,0,1,0,34,1798442108701969,1798442108701969,'postrider.run.started',NULL,'01MAXR1HRWS2EQ85NW0S5J9WD9','01MAXR1HRWS2EQ85NW0S5J9WD9',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',2407509290,NULL);
INSERT INTO outbox VALUES(23,22,11,2,1,1,1,169,1798442108818580,1798442108818580,'postrider.call.awaiting_approval','01MAXR1HWJTPDNYS78BHM8DKB3','01MAXR1HRWS2EQ85NW0S5J9WD9','01MAXR1HRWS2EQ85NW0S5J9WD9',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D4158523148574A5450444E5953373842484D38444B4233222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D',1919925951,NULL);
INSERT INTO outbox VALUES(24,NULL,12,1,0,1,0,34,1798442109007628,1798442109007628,'postrider.run.started',NULL,'01MAXR1J23CXX5N3GM2ZZC12YD','01MAXR1J23CXX5N3GM2ZZC12YD',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',2415026940,NULL);
INSERT INTO outbox VALUES(25,24,12,2,1,1,1,154,1798442109220734,1798442109220734,'postrider.call.uncertain','01MAXR1J8S2RXN1Y4GSP8X4G0B','01MAXR1J23CXX5N3GM2ZZC12YD',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D415852314A38533252584E315934475350385834473042222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D',308946636,NULL);
INSERT INTO outbox VALUES(26,NULL,13,1,0,1,0,34,1798442109342785,1798442109342785,'postrider.run.started',NULL,'01MAXR1JCTDE440XBS5WY397YE','01MAXR1JCTDE440XBS5WY397YE',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',1769154137,NULL);
INSERT INTO outbox VALUES(27,26,13,2,1,1,1,154,1798442109426507,1798442109426507,'postrider.call.uncertain','01MAXR1JF23EJNE5AK2Z4T8BX3','01MAXR1JCTDE440XBS5WY397YE',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D415852314A463233454A4E4535414B325A345438425833222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D',797344583,NULL);
INSERT INTO outbox VALUES(28,NULL,14,1,0,1,0,34,1798442109548567,1798442109548567,'postrider.run.started',NULL,'01MAXR1JK7G0SBSHPCT678BFDA','01MAXR1JK7G0SBSHPCT678BFDA',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',44292680,NULL);
INSERT INTO outbox VALUES(29,28,14,2,1,1,1,154,1798442109633937,1798442109633937,'postrider.call.uncertain','01MAXR1JNMF1R8S0G1Q6FCTT1G','01MAXR1JK7G0SBSHPCT678BFDA',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D415852314A4E4D46315238533047315136464354543147222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D',2481357898,NULL);
INSERT INTO outbox VALUES(30,19,9,3,1,1,2,284,1798442109733262,1798442109733262,'postrider.call.pending','01MAXR1H9S3JXSXB7JTHFM4J83','01MAXR1H4R56X7RTEAN5M9AN97',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D41585231483953334A58535842374A5448464D344A3833222C22746F6F6C223A22706179222C22737461747573223A2270656E64696E67227D',239970309,NULL);
INSERT INTO outbox VALUES(31,30,9,4,1,1,3,408,1798442109817210,1798442109817210,'postrider.call.done','01MAXR1H9S3JXSXB7JTHFM4J83','01MAXR1H4R56X7RTEAN5M9AN97',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2230314D41585231483953334A58535842374A5448464D344A3833222C22746F6F6C223A22706179222C22737461747573223A22646F6E65222C226F7574636F6D65223A226F6B227D',1108227545,NULL);
INSERT INTO outbox VALUES(32,NULL,15,1,0,1,0,34,1798442132843393,1798442132843393,'postrider.run.started',NULL,'01MAXR29AZ095RNQKDQEG1KVZG','01MAXR29AZ095RNQKDQEG1KVZG',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',1537671422,NULL);
INSERT INTO outbox VALUES(33,32,15,2,1,1,1,46,1798442133018341,1798442133018506,'emitted',NULL,'01MAXR29AZ095RNQKDQEG1KVZG','01MAXR29AZ095RNQKDQEG1KVZG',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'226F6E6522',3469437626,NULL);
INSERT INTO outbox VALUES(34,33,15,3,2,1,2,58,1798442133413064,1798442133413149,'emitted',NULL,'01MAXR29Q7BQESXK20JZCWBX7Z','01MAXR29Q7BQESXK20JZCWBX7Z',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'2274776F22',3652906708,NULL);
INSERT INTO outbox VALUES(35,34,15,4,3,1,3,75,1798442133718597,1798442133718673,'emitted',NULL,'01MAXR2A2PGH7BVAPKD783932B','01MAXR2A2PGH7BVAPKD783932B',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'227769746868656C6422',1238488882,NULL);
INSERT INTO outbox VALUES(36,NULL,16,4,2,1,3,107,1798442133863566,1798442133863566,'postrider.branch.opened',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B22706172656E74223A2230314D41585232394251374D5A5054564731593947565750365A222C22666F726B5F73746570223A322C22666F726B5F6C736E223A332C22726561736F6E223A22726577696E64227D',2253488260,NULL);
INSERT INTO outbox VALUES(37,36,16,5,3,1,4,121,1798442134210275,1798442134210349,'emitted',NULL,'01MAXR2AG2NMDPV8S5V6KWFH9J','01MAXR2AG2NMDPV8S5V6KWFH9J',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'22746872656522',2854871251,NULL);
INSERT INTO outbox VALUES(38,NULL,17,1,0,1,0,34,1798442134372362,1798442134372362,'postrider.run.started',NULL,'01MAXR2ATTCNRYSWWNXXDY5AG2','01MAXR2ATTCNRYSWWNXXDY5AG2',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2261227D',3322258249,NULL);
INSERT INTO outbox VALUES(39,38,17,2,1,1,1,37,1798442134426636,1798442134426772,'e','s','01MAXR2ATTCNRYSWWNXXDY5AG2','01MAXR2ATTCNRYSWWNXXDY5AG2',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'31',243733829,NULL);
INSERT INTO outbox VALUES(40,39,17,3,1,2,2,39,1798442134426636,1798442134426772,'c',NULL,'01MAXR2ATTCNRYSWWNXXDY5AG2','01MAXR2ATTCNRYSWWNXXDY5AG2',NULL,NULL,NULL,'n2','a','remote','pr:01MAXR2AVABMAB0E0Q69EJNZ57/1/1',1,NULL,NULL,NULL,NULL,X'31',2841110174,NULL);
INSERT INTO outbox VALUES(41,40,17,4,1,3,2,48,1798442134426636,1798442134426772,'',NULL,'01MAXR2ATTCNRYSWWNXXDY5AG2','01MAXR2ATTCNRYSWWNXXDY5AG2',NULL,'lamp/set',0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'31',1882129982,NULL);
INSERT INTO outbox VALUES(42,41,17,5,1,3,2,58,1798442134426636,1798442134426772,'',NULL,'01MAXR2ATTCNRYSWWNXXDY5AG2','01MAXR2ATTCNRYSWWNXXDY5AG2',NULL,'lamp/set',0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6F6E',858137524,NULL);
INSERT INTO outbox VALUES(43,NULL,18,1,0,1,0,34,1798442134682570,1798442134682570,'postrider.run.started',NULL,'01MAXR2B4Q8JRDHJJ582J0YEHY','01MAXR2B4Q8JRDHJJ582J0YEHY',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226167656E74223A2262227D',3497166884,NULL);
INSERT INTO dead VALUES(8,3,16,'poison',5,3,'broker closed the connection',1798442101816747,'the broker closes the connection when it gets this record',1798442106679294,NULL,NULL);
INSERT INTO ship_log VALUES(1,1,1,1798442097252550);
INSERT INTO ship_log VALUES(2,1,2,1798442097603994);
INSERT INTO ship_log VALUES(3,1,3,1798442098599983);
INSERT INTO ship_log VALUES(4,2,4,1798442099402001);
INSERT INTO ship_log VALUES(5,3,1,1798442099607990);
INSERT INTO ship_log VALUES(6,4,1,1798442099626530);
INSERT INTO ship_log VALUES(7,4,2,1798442099804820);
INSERT INTO ship_log VALUES(8,5,2,1798442100002172);
INSERT INTO ship_log VALUES(9,6,1,1798442100040069);
INSERT INTO ship_log VALUES(10,7,2,1798442101211986);
INSERT INTO ship_log VALUES(11,8,2,1798442101800973);
INSERT INTO ship_log VALUES(12,8,4,1798442107940042);
INSERT INTO ship_log VALUES(13,9,2,1798442108602322);
INSERT INTO ship_log VALUES(14,11,1,1798442108810814);
INSERT INTO ship_log VALUES(15,10,2,1798442108810814);
INSERT INTO ship_log VALUES(16,11,2,1798442109201564);
INSERT INTO ship_log VALUES(17,12,1,1798442109220734);
INSERT INTO ship_log VALUES(18,12,2,1798442109401309);
INSERT INTO ship_log VALUES(19,13,1,1798442109426507);
INSERT INTO ship_log VALUES(20,13,2,1798442109617638);
INSERT INTO ship_log VALUES(21,14,1,1798442109624608);
INSERT INTO ship_log VALUES(22,14,2,1798442109803594);
INSERT INTO ship_log VALUES(23,9,4,1798442110724876);
INSERT INTO age VALUES(1798442095601685,0,0,0);
INSERT INTO size_sample VALUES(1798442095547269,114688);
INSERT INTO fold VALUES('f1',1798442132001444,1798442132001530,0,23,0,'{"scope":{"":65535},"seqs":{"default":[23,23,23,23,3,3,3,3,23,3,23,23,3,3,3,3]},"declared":true}');
INSERT INTO relay_lease VALUES(1,6,'22910@vm',1798442107899939,NULL,NULL);
INSERT INTO subscription VALUES('127.0.0.1:34629','postrider/v1/+/nodes/n1/inbox',1);
INSERT INTO subscription VALUES('127.0.0.1:34629','postrider/v1/+/nodes/n1/inbox/+',1);
INSERT INTO inbox VALUES(1,1,'default','rewound','a',NULL,'01MAXR16GPEB68V4MAVSJGP915','message','cli',0,'01MAXR16GPEB68V4MAVSJGP915',NULL,NULL,1798442097177370,1798442097177370,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,1,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226B657074227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226B657074227D5D7D',NULL,NULL);
INSERT INTO inbox VALUES(2,1,'default','rewound','a',NULL,'01MAXR16V29AMWWKAWPBZFBN36','message','cli',0,'01MAXR16V29AMWWKAWPBZFBN36',NULL,NULL,1798442097520322,1798442097520322,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,1,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A22756E646F6E65227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A22756E646F6E65227D5D7D',NULL,NULL);
INSERT INTO inbox VALUES(3,1,'default','rewound','a',NULL,'01MAXR185Y8J6T9FRMRV0030Y4','message','cli',0,'01MAXR185Y8J6T9FRMRV0030Y4',NULL,NULL,1798442098880432,1798442098880432,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,2,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226166746572227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226166746572227D5D7D',NULL,NULL);
INSERT INTO inbox VALUES(4,2,'default','timers','a',NULL,'01MAXR18FSQZM50MVQ6RXF1X7F','message','cli',0,'01MAXR18FSQZM50MVQ6RXF1X7F',NULL,NULL,1798442099208283,1798442099208283,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,3,1,NULL,NULL,NULL,NULL,NULL,X'7B22636F6D6D616E6473223A5B7B226964223A22736F6F6E222C2274797065223A2274222C22696E223A223168222C2264617461223A7B226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226669726564227D5D7D7D2C7B226964223A226C617465222C2274797065223A2274222C22696E223A223130303068222C2264617461223A7B226E657874223A226661696C227D7D5D7D',NULL,NULL);
INSERT INTO inbox VALUES(5,2,'default','timers','a',NULL,'pr:n1/default/timers/soon','t','timer',0,'01MAXR18FSQZM50MVQ6RXF1X7F','01MAXR18FSQZM50MVQ6RXF1X7F',NULL,1798442099415258,1798445699415258,NULL,NULL,0,NULL,NULL,3,1,'soon',NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226669726564227D5D7D',NULL,NULL);
INSERT INTO inbox VALUES(6,2,'default','timers','a',NULL,'pr:n1/default/timers/late','t','timer',0,'01MAXR18FSQZM50MVQ6RXF1X7F','01MAXR18FSQZM50MVQ6RXF1X7F',NULL,1798442099415258,1802042099415258,NULL,NULL,0,NULL,NULL,3,1,'late',NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226E657874223A226661696C227D',NULL,NULL);
INSERT INTO inbox VALUES(7,3,'default','done','a',NULL,'first','message','cli',0,'first',NULL,NULL,1798442099567223,1798442099567223,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,4,1,NULL,NULL,NULL,NULL,NULL,X'7B226E657874223A22646F6E65227D',NULL,NULL);
INSERT INTO inbox VALUES(8,4,'default','failed','a',NULL,'01MAXR191J4PG9V6DC4K2F20M0','message','cli',0,'01MAXR191J4PG9V6DC4K2F20M0',NULL,NULL,1798442099774229,1798442099774229,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,5,1,NULL,NULL,NULL,NULL,NULL,X'7B226E657874223A226661696C227D',NULL,NULL);
INSERT INTO inbox VALUES(9,5,'default','dead','b',NULL,'01MAXR195VZ7DGM6YFF3MET3DP','message','cli',0,'01MAXR195VZ7DGM6YFF3MET3DP',NULL,NULL,1798442099914919,1798442099914919,NULL,NULL,1,NULL,'agent says terminal: rejected',NULL,NULL,NULL,NULL,NULL,NULL,NULL,1798442100040069,'dead','agent says terminal: rejected',X'7B226572726F72223A7B22636F6465223A227465726D696E616C222C226D657373616765223A2272656A6563746564227D7D',NULL,NULL);
INSERT INTO inbox VALUES(10,6,'default','paused','b',NULL,'01MAXR19BENP1F73B6JGMG9WT0','message','cli',0,'01MAXR19BENP1F73B6JGMG9WT0',NULL,NULL,1798442100082141,1798442100082141,NULL,NULL,1,NULL,'agent says retryable: unavailable',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'7B226572726F72223A7B22636F6465223A22726574727961626C65222C226D657373616765223A22756E617661696C61626C65227D7D',NULL,NULL);
INSERT INTO inbox VALUES(11,7,'default','poison','a',NULL,'01MAXR1AJTWG1G47QN9J7NW2E9','message','cli',0,'01MAXR1AJTWG1G47QN9J7NW2E9',NULL,NULL,1798442101346570,1798442101346570,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,8,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226265666F7265227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226265666F7265227D5D7D',NULL,NULL);
INSERT INTO inbox VALUES(12,7,'default','poison','a',NULL,'01MAXR1ATS67CHQBP31B3ZDHW9','message','cli',0,'01MAXR1ATS67CHQBP31B3ZDHW9',NULL,NULL,1798442101596262,1798442101596262,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,8,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A22756E64656C6976657261626C65227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A22756E64656C6976657261626C65227D5D7D',NULL,NULL);
INSERT INTO inbox VALUES(13,7,'default','poison','a',NULL,'01MAXR1B6VF0WTJFD5M7B1YC39','message','cli',0,'01MAXR1B6VF0WTJFD5M7B1YC39',NULL,NULL,1798442101992526,1798442101992525,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,8,3,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226166746572227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226166746572227D5D7D',NULL,NULL);
INSERT INTO inbox VALUES(14,8,'default','paid','a',NULL,'01MAXR1H4R56X7RTEAN5M9AN97','message','cli',0,'01MAXR1H4R56X7RTEAN5M9AN97',NULL,NULL,1798442108077648,1798442108077647,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,9,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A22706179222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL);
INSERT INTO inbox VALUES(15,9,'default','approve','a',NULL,'01MAXR1HF8H1DHR8CKAYE4YWBC','message','cli',0,'01MAXR1HF8H1DHR8CKAYE4YWBC',NULL,NULL,1798442108398486,1798442108398485,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,10,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A22706179222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL);
INSERT INTO inbox VALUES(16,10,'default','reject','a',NULL,'01MAXR1HRWS2EQ85NW0S5J9WD9','message','cli',0,'01MAXR1HRWS2EQ85NW0S5J9WD9',NULL,NULL,1798442108701969,1798442108701968,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,11,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A22706179222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL);
INSERT INTO inbox VALUES(17,11,'default','retry','a',NULL,'01MAXR1J23CXX5N3GM2ZZC12YD','message','cli',0,'01MAXR1J23CXX5N3GM2ZZC12YD',NULL,NULL,1798442109007628,1798442109007627,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,12,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A226C6F7374222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL);
INSERT INTO inbox VALUES(18,12,'default','resolve','a',NULL,'01MAXR1JCTDE440XBS5WY397YE','message','cli',0,'01MAXR1JCTDE440XBS5WY397YE',NULL,NULL,1798442109342785,1798442109342784,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,13,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A226C6F7374222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL);
INSERT INTO inbox VALUES(19,13,'default','fail','a',NULL,'01MAXR1JK7G0SBSHPCT678BFDA','message','cli',0,'01MAXR1JK7G0SBSHPCT678BFDA',NULL,NULL,1798442109548567,1798442109548566,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,14,1,NULL,NULL,NULL,NULL,NULL,X'7B2263616C6C73223A5B7B226964223A2263222C22746F6F6C223A226C6F7374222C2261726773223A7B22657572223A31322E35307D7D5D7D',NULL,NULL);
INSERT INTO inbox VALUES(20,8,'default','paid','a',NULL,'pr:call/01MAXR1H9S3JXSXB7JTHFM4J83','postrider.call.result','call',0,'01MAXR1H4R56X7RTEAN5M9AN97','01MAXR1H9S3JXSXB7JTHFM4J83',NULL,1798442109817210,1798442109817209,NULL,NULL,0,NULL,NULL,9,1,NULL,9,2,NULL,NULL,NULL,NULL,NULL,X'7B226964223A2263222C22746F6F6C223A22706179222C22737461747573223A226F6B222C22726573756C74223A7B22657572223A31322E35307D2C226572726F72223A22227D',NULL,NULL);
INSERT INTO inbox VALUES(21,14,'default','backlog','a',NULL,'01MAXR29AZ095RNQKDQEG1KVZG','message','cli',0,'01MAXR29AZ095RNQKDQEG1KVZG',NULL,NULL,1798442132843393,1798442132843392,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,15,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A226F6E65227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A226F6E65227D5D7D',NULL,NULL);
INSERT INTO inbox VALUES(22,14,'default','backlog','a',NULL,'01MAXR29Q7BQESXK20JZCWBX7Z','message','cli',0,'01MAXR29Q7BQESXK20JZCWBX7Z',NULL,NULL,1798442133225751,1798442133225750,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,15,2,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A2274776F227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A2274776F227D5D7D',NULL,NULL);
INSERT INTO inbox VALUES(23,14,'default','backlog','a',NULL,'01MAXR2A2PGH7BVAPKD783932B','message','cli',0,'01MAXR2A2PGH7BVAPKD783932B',NULL,NULL,1798442133593327,1798442133593326,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,15,3,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A227769746868656C64227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A227769746868656C64227D5D7D',NULL,NULL);
INSERT INTO inbox VALUES(24,14,'default','backlog','a',NULL,'01MAXR2AG2NMDPV8S5V6KWFH9J','message','cli',0,'01MAXR2AG2NMDPV8S5V6KWFH9J',NULL,NULL,1798442134030430,1798442134030429,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,16,3,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226C617374223A227468726565227D2C226576656E7473223A5B7B2274797065223A22656D6974746564222C2264617461223A227468726565227D5D7D',NULL,NULL);
INSERT INTO inbox VALUES(25,15,'default','effects','a',NULL,'01MAXR2ATTCNRYSWWNXXDY5AG2','message','cli',0,'01MAXR2ATTCNRYSWWNXXDY5AG2',NULL,NULL,1798442134372362,1798442134372361,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,17,1,NULL,NULL,NULL,NULL,NULL,X'7B227374617465223A7B226E223A317D2C226576656E7473223A5B7B2274797065223A2265222C227375626A656374223A2273222C2264617461223A317D5D2C22636F6D6D616E6473223A5B7B2274797065223A2274696D6572222C22696E223A223130303068222C22657870697265735F696E223A223230303068222C2264617461223A317D2C7B226167656E74223A2261406E32222C2272756E223A2272656D6F7465222C2274797065223A2263222C2264617461223A317D5D2C226D65737361676573223A5B7B22746F706963223A226C616D702F736574222C2264617461223A317D2C7B22746F706963223A226C616D702F736574222C2274657874223A226F6E227D5D7D',NULL,NULL);
INSERT INTO inbox VALUES(26,15,'default','effects','a',NULL,'pr:01MAXR2AVABMAB0E0Q69EJNZ57/1/0','timer','timer',0,'01MAXR2ATTCNRYSWWNXXDY5AG2','01MAXR2ATTCNRYSWWNXXDY5AG2',NULL,1798442134426772,1802042134426771,NULL,1805642134426637,0,NULL,NULL,17,1,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'31',NULL,NULL);
INSERT INTO inbox VALUES(27,16,'default','pending','b',NULL,'01MAXR2B4Q8JRDHJJ582J0YEHY','message','cli',0,'01MAXR2B4Q8JRDHJJ582J0YEHY',NULL,NULL,1798442134682570,1798442134682569,NULL,NULL,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,X'6E756C6C',NULL,NULL);
INSERT INTO seen VALUES('default','done','first',X'C63B5B62F44EC14A41DFACF654A375CD6D5BEF55AE372783C7BE9E22C2C37152',7,0,NULL,1798442099567223,NULL);
INSERT INTO seen VALUES('default','timers','pr:n1/default/timers/late',X'9E3DF07C5550D9C7EC209D22A92F77145B7DE145CCC56426A9581ABE503F6FFE',6,0,NULL,1798442099415258,NULL);
INSERT INTO seen VALUES('default','timers','pr:n1/default/timers/soon',X'BC6F726CCF8ACEA9E43ABCD7B1E1B78E5AA3F4D45216F58FB6BB7BB0B7403DC6',5,0,NULL,1798442099415258,NULL);
INSERT INTO call VALUES(1,'01MAXR1H9S3JXSXB7JTHFM4J83',8,9,1,'c','pay','done',1,1,0,1,1,0,1,0,1798442109733261,0,1,1798442108217083,1798442109817210,'01MAXR1H4R56X7RTEAN5M9AN97','','ok','',X'7B22657572223A31322E35307D',X'7B22657572223A31322E35307D');
INSERT INTO call VALUES(2,'01MAXR1HP0519YX5PC7PAZ394Y',9,10,1,'c','pay','awaiting_approval',0,1,0,1,0,0,0,0,1798442108608460,0,0,1798442108608461,1798442108608461,'01MAXR1HF8H1DHR8CKAYE4YWBC','','','',X'7B22657572223A31322E35307D',NULL);
INSERT INTO call VALUES(3,'01MAXR1HWJTPDNYS78BHM8DKB3',10,11,1,'c','pay','awaiting_approval',0,1,0,1,0,0,0,0,1798442108818579,0,0,1798442108818580,1798442108818580,'01MAXR1HRWS2EQ85NW0S5J9WD9','','','',X'7B22657572223A31322E35307D',NULL);
INSERT INTO call VALUES(4,'01MAXR1J8S2RXN1Y4GSP8X4G0B',11,12,1,'c','lost','uncertain',0,1,0,0,0,0,1,1,1798442109209338,0,1,1798442109209339,1798442109220734,'01MAXR1J23CXX5N3GM2ZZC12YD','','','the program was ended by a signal (signal: killed)',X'7B22657572223A31322E35307D',NULL);
INSERT INTO call VALUES(5,'01MAXR1JF23EJNE5AK2Z4T8BX3',12,13,1,'c','lost','uncertain',0,1,0,0,0,0,1,1,1798442109410152,0,1,1798442109410153,1798442109426507,'01MAXR1JCTDE440XBS5WY397YE','','','the program was ended by a signal (signal: killed)',X'7B22657572223A31322E35307D',NULL);
INSERT INTO call VALUES(6,'01MAXR1JNMF1R8S0G1Q6FCTT1G',13,14,1,'c','lost','uncertain',0,1,0,0,0,0,1,1,1798442109620440,0,1,1798442109620441,1798442109633937,'01MAXR1JK7G0SBSHPCT678BFDA','','','the program was ended by a signal (signal: killed)',X'7B22657572223A31322E35307D',NULL);
INSERT INTO audit VALUES(1,1798442098768888,'rewind','default/rewound','from step 2 to 1: test');
INSERT INTO audit VALUES(2,1798442109733262,'approve','default/paid call 01MAXR1H9S3JXSXB7JTHFM4J83','tool pay, arguments sha256:0599f06ab680d131bd84561a6d951a8f7c62f3d0d302b57f2d09a8c078c83bd2: checked');
INSERT INTO audit VALUES(3,1798442133863566,'rewind','default/backlog','from step 3 to 2: rewind');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('run',16);
INSERT INTO sqlite_sequence VALUES('branch',18);
INSERT INTO sqlite_sequence VALUES('outbox',43);
INSERT INTO sqlite_sequence VALUES('checkpoint',37);
INSERT INTO sqlite_sequence VALUES('inbox',27);
INSERT INTO sqlite_sequence VALUES('ship_log',23);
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
CREATE INDEX resend_branch ON resend (branch, consumer);
CREATE INDEX remains_held ON remains (what) WHERE what = 4;
CREATE INDEX unreceipted_next ON unreceipted (next_us);
CREATE INDEX receipt_receiver ON receipt (receiver, epoch);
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
CREATE VIEW overdue AS
SELECT branch, lsn FROM unreceipted WHERE since_us < (SELECT (unixepoch() - receipt_timeout) * 1000000 FROM meta WHERE id = 1);
CREATE VIEW record_state AS
SELECT o.id, r.tenant, r.name AS run, b.ulid AS branch, b.gen, o.lsn, o.step,
       CASE o.kind WHEN 1 THEN 'event' WHEN 2 THEN 'command' ELSE 'message' END AS kind,
       o.type, COALESCE(o.topic, o.to_agent || '@' || o.to_node, '') AS destination, o.recorded_us,
       CASE WHEN o.withheld_us IS NOT NULL AND d.lsn IS NULL THEN 'withheld'
            WHEN o.lsn > b.shipped THEN iif(o.lsn > b.exportable, 'withheld', 'pending')
            WHEN d.reason = 'expired' OR d.reason = 'superseded' THEN d.reason
            WHEN d.dropped_us IS NOT NULL THEN 'dropped'
            WHEN d.reason = 'poison' THEN 'dead'
            ELSE iif(EXISTS (SELECT 1 FROM overdue u WHERE u.branch = o.branch AND u.lsn = o.lsn), 'unreceipted', 'shipped') END AS state
FROM outbox o
JOIN branch b ON b.id = o.branch
JOIN run r ON r.id = b.run
LEFT JOIN dead d ON d.branch = o.branch AND d.lsn = o.lsn;
PRAGMA application_id = 1347638354;
PRAGMA user_version = 8;
COMMIT;
