-- Written by Postrider 0.4.0. See writeFixtures in internal/test/compat.
PRAGMA page_size = 4096;
PRAGMA auto_vacuum = 2;
PRAGMA journal_mode = wal;
BEGIN;
CREATE TABLE meta (
  id          INTEGER PRIMARY KEY CHECK (id = 1),
  name        TEXT    NOT NULL,                       -- identifies this fold to the nodes
  client_id   TEXT    NOT NULL,                       -- MQTT client ID; fixed, because it identifies the persistent session
  boot        TEXT    NOT NULL,                       -- ID of the machine boot that clock_us and up_us refer to; '': none yet
  clock_us    INTEGER NOT NULL,                       -- time of the last transaction; does not follow small steps back
  up_us       INTEGER NOT NULL,                       -- machine uptime at the last transaction, including suspend
  wall_us     INTEGER NOT NULL,                       -- wall clock at the last transaction
  steady_us   INTEGER NOT NULL,                       -- steady time: starts at clock_us, ignores wall clock adjustments
  skip_us     INTEGER NOT NULL DEFAULT 0,             -- total time by which pauses between transactions exceeded one day
  commit_seq  INTEGER NOT NULL,                       -- set by every transaction; shows whether a failed COMMIT took effect
  writer      TEXT    NOT NULL DEFAULT '',            -- ID of the store that committed the last transaction
  doubted     INTEGER NOT NULL DEFAULT 0 CHECK (doubted IN (0, 1)), -- 0 after an upgrade, until all runs are queued in doubt
  duplicates  INTEGER NOT NULL DEFAULT 0              -- number of redeliveries; the only value that a duplicate event changes
) STRICT;
CREATE TABLE writer (
  id          TEXT PRIMARY KEY,                       -- random; generated each time the store is opened
  commit_seq  INTEGER NOT NULL,
  at_us       INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE size_sample (
  seen_us     INTEGER PRIMARY KEY,                    -- time of the sample: meta.steady_us minus meta.skip_us
  bytes       INTEGER NOT NULL                        -- size of the pages in use, without free pages
) STRICT;
CREATE TABLE node (
  id          INTEGER PRIMARY KEY AUTOINCREMENT,
  name        TEXT    NOT NULL UNIQUE,
  epoch       INTEGER NOT NULL DEFAULT 0              -- greatest epoch seen under this name, from any database
) STRICT;
CREATE TABLE epoch (
  node        INTEGER NOT NULL REFERENCES node (id),
  db          TEXT    NOT NULL,                       -- the database ID in the message; '': none
  epoch       INTEGER NOT NULL,
  owner       TEXT    NOT NULL,                       -- derived: a database ID, or 'epoch-' and a number
  latest      INTEGER NOT NULL,                       -- derived: the owner's greatest epoch
  PRIMARY KEY (node, db, epoch)
) STRICT, WITHOUT ROWID;
CREATE TABLE restore (
  node         INTEGER NOT NULL REFERENCES node (id),
  epoch        INTEGER NOT NULL,
  backup_epoch INTEGER NOT NULL CHECK (backup_epoch < epoch),
  PRIMARY KEY (node, epoch, backup_epoch)
) STRICT, WITHOUT ROWID;
CREATE TABLE cursor (
  tenant      TEXT    NOT NULL,
  part        INTEGER NOT NULL,
  node        INTEGER NOT NULL REFERENCES node (id),
  epoch       INTEGER NOT NULL,
  seq         INTEGER NOT NULL,
  db          TEXT    NOT NULL DEFAULT '',            -- database ID in those heads; '': none
  partial     INTEGER NOT NULL DEFAULT 0 CHECK (partial IN (0, 1)), -- those heads were not the last message of their reply
  expired     TEXT    NOT NULL DEFAULT '',            -- the greatest expired branch ID in those heads; '': none
  PRIMARY KEY (tenant, part, node)
) STRICT, WITHOUT ROWID;
CREATE TABLE run (
  id          INTEGER PRIMARY KEY AUTOINCREMENT,
  tenant      TEXT    NOT NULL,
  name        TEXT    NOT NULL,
  node        INTEGER NOT NULL REFERENCES node (id),
  UNIQUE (tenant, name, node)                         -- node comes last, because users often look up a run without it
) STRICT;
CREATE TABLE original_name (
  run         INTEGER PRIMARY KEY REFERENCES run (id) ON DELETE CASCADE,
  name        TEXT    NOT NULL
) STRICT;
CREATE TABLE branch (
  id          INTEGER PRIMARY KEY AUTOINCREMENT,
  run         INTEGER NOT NULL REFERENCES run (id),
  ulid        TEXT    NOT NULL,
  epoch       INTEGER NOT NULL DEFAULT 0,             -- epoch and gen are both 0 if the branch was only named as a parent
  gen         INTEGER NOT NULL DEFAULT 0,             -- generation: 1 for a run's first branch, higher for each later one
  known       INTEGER NOT NULL DEFAULT 0 CHECK (known IN (0, 1)), -- set by LSN 1, branch.opened, heads or a hole
  parent      INTEGER REFERENCES branch (id),         -- NULL for a root or unknown branch
  fork_step   INTEGER,                                -- NULL until branch.opened arrives; heads and holes do not carry it
  fork_lsn    INTEGER NOT NULL DEFAULT 0,             -- last LSN inherited from the parent; 0 for a root or unknown branch
  opened_lsn  INTEGER,                                -- LSN and content hash of the branch.opened event that set the parent
  opened_hash BLOB,                                   --   and fork; the smallest pair wins; NULL if none has arrived
  kept_epoch  INTEGER,                                -- greatest epoch whose heads list the branch or show that it expired
  heads_seq   INTEGER,                                -- ship sequence number of that heads message; 0 if the branch expired
  heads_live  INTEGER CHECK (heads_live IN (0, 1)),   -- whether that message reports the branch as live
  heads_lsn   INTEGER,                                -- LSN of the last shipped event, according to that message
  requeue_seq INTEGER NOT NULL DEFAULT 0,             -- ship sequence number of the last requeued event, from heads; 0: none
  db          TEXT    NOT NULL DEFAULT '',            -- database ID, if any message about the branch had one
  gone_us     INTEGER,                                -- meta.steady_us when heads showed that the node no longer has the branch
  UNIQUE (run, ulid),
  CHECK ((opened_lsn IS NULL) = (opened_hash IS NULL))
) STRICT;
CREATE TABLE record (
  id          INTEGER PRIMARY KEY,
  branch      INTEGER NOT NULL,                       -- branch.id
  lsn         INTEGER NOT NULL CHECK (lsn > 0),
  prevlsn     INTEGER NOT NULL CHECK (prevlsn >= 0 AND prevlsn < lsn),
  shown       INTEGER NOT NULL CHECK (shown IN (0, 1)),
  mark        INTEGER NOT NULL CHECK (mark IN (0, 1)),
  step        INTEGER NOT NULL,
  occurred_us INTEGER NOT NULL,
  recorded_us INTEGER NOT NULL,                       -- when the node committed the event
  arrived_us  INTEGER NOT NULL,                       -- when the fold stored the event
  type        TEXT    NOT NULL,
  subject     TEXT    NOT NULL,                       -- '' if absent, as are correlation, causation and trace
  correlation TEXT    NOT NULL,
  causation   TEXT    NOT NULL,
  trace       TEXT    NOT NULL,
  data        BLOB    NOT NULL
) STRICT;
CREATE TABLE visible (
  branch      INTEGER PRIMARY KEY REFERENCES branch (id),
  db          TEXT    NOT NULL,                       -- epoch.owner when the first event became visible
  lo          INTEGER NOT NULL,
  hi          INTEGER NOT NULL CHECK (hi >= lo),
  undone      INTEGER,                                -- a rewind or a restore has undone the events after this LSN; NULL: none
  undone_seq  INTEGER NOT NULL                        -- change.seq of the last 'undo' of this branch; 0: none
) STRICT;
CREATE TABLE undecided (
  node        INTEGER NOT NULL REFERENCES node (id),
  tenant      TEXT    NOT NULL,
  part        INTEGER NOT NULL,
  run         INTEGER NOT NULL REFERENCES run (id),
  PRIMARY KEY (node, tenant, part, run)
) STRICT, WITHOUT ROWID;
CREATE TABLE change (
  seq         INTEGER PRIMARY KEY,                    -- sequence number of the row's last entry
  steady_us   INTEGER NOT NULL,                       -- meta.steady_us of the transaction
  kind        TEXT    NOT NULL CHECK (kind IN ('append', 'undo', 'replace')),
  entries     INTEGER NOT NULL CHECK (entries > 0),
  record      INTEGER,                                -- append: the first record
  branch      INTEGER REFERENCES branch (id),         -- retraction: the LSNs lo to hi, inclusive, of this branch
  lo          INTEGER,
  hi          INTEGER                                 -- NULL for an 'undo' of events that this fold never appended
) STRICT;
CREATE TABLE feed (
  id          INTEGER PRIMARY KEY CHECK (id = 1),
  name        TEXT    NOT NULL,                       -- random; every cursor starts with it
  last_seq    INTEGER NOT NULL,                       -- sequence number of the newest entry
  version     INTEGER NOT NULL,                       -- raised by every change of visible, change or pruned; validates caches
  start_seq   INTEGER NOT NULL,                       -- the last entry that retention has removed; earlier cursors have expired
  start_us    INTEGER NOT NULL,                       -- its change.steady_us
  swept_seq   INTEGER NOT NULL,                       -- retention has examined the entries up to here
  sink_seq    INTEGER,                                -- the sink has the entries up to here; NULL: there is no sink
  forgets     INTEGER NOT NULL DEFAULT 0,             -- raised whenever retention deletes branches; validates caches
  forgotten   INTEGER NOT NULL DEFAULT 0              -- total pruned.events of those branches
) STRICT;
CREATE TABLE pruned (
  branch      INTEGER NOT NULL REFERENCES branch (id),
  hi          INTEGER NOT NULL,
  lo          INTEGER NOT NULL CHECK (lo <= hi),
  events      INTEGER NOT NULL,                       -- how many events the range had, at least
  earliest_us INTEGER,                                -- none of them has a smaller occurred_us; NULL: unknown
  last_us     INTEGER,                                -- occurred_us of the event at hi; NULL: unknown
  PRIMARY KEY (branch, hi)
) STRICT, WITHOUT ROWID;
CREATE TABLE last_forgotten (
  part        INTEGER PRIMARY KEY,
  tenant      TEXT    NOT NULL,
  node        TEXT    NOT NULL,
  run         TEXT    NOT NULL,
  branch      TEXT    NOT NULL,                       -- branch.ulid
  lo          INTEGER NOT NULL,                       -- this column and the following are those of table pruned
  hi          INTEGER NOT NULL,
  events      INTEGER NOT NULL,
  earliest_us INTEGER,
  last_us     INTEGER
) STRICT;
CREATE TABLE wait (
  branch      INTEGER NOT NULL REFERENCES branch (id),
  lsn         INTEGER NOT NULL,
  end_lsn     INTEGER NOT NULL,                       -- of the event that ended the wait; the greatest integer: none
  step        INTEGER NOT NULL,
  since_us    INTEGER NOT NULL,
  kind        TEXT    NOT NULL CHECK (kind IN ('paused', 'awaiting_approval', 'uncertain')),
  call        TEXT    NOT NULL,                       -- ID of the call; '' for a pause
  detail      TEXT    NOT NULL,                       -- the reason for a pause, or the call's tool
  PRIMARY KEY (branch, lsn)
) STRICT;
CREATE TABLE confirmed (
  branch      INTEGER NOT NULL REFERENCES branch (id),
  hi          INTEGER NOT NULL,
  epoch       INTEGER NOT NULL,
  lo          INTEGER NOT NULL CHECK (lo < hi),
  occurred_us INTEGER,                                -- time of the event at hi; NULL: there is none
  hash        BLOB,                                   -- its content hash; NULL: there is none, or the node sent a mark
  PRIMARY KEY (branch, hi, epoch)
) STRICT, WITHOUT ROWID;
CREATE TABLE superseded (
  record      INTEGER PRIMARY KEY REFERENCES record (id)
) STRICT;
CREATE TABLE hole (
  branch      INTEGER NOT NULL REFERENCES branch (id),
  lo          INTEGER NOT NULL CHECK (lo > 0),
  hi          INTEGER NOT NULL CHECK (hi >= lo),
  at_us       INTEGER NOT NULL,
  PRIMARY KEY (branch, lo, hi)
) STRICT, WITHOUT ROWID;
CREATE TABLE joined (
  node        INTEGER NOT NULL REFERENCES node (id),
  tenant      TEXT    NOT NULL,                       -- '': the tenants without a row
  parts       INTEGER NOT NULL,                       -- bit n is set for partition n
  expired     TEXT    NOT NULL DEFAULT '',            -- the greatest cursor.expired so far; a restore does not lower it
  PRIMARY KEY (node, tenant)
) STRICT, WITHOUT ROWID;
CREATE TABLE excused (
  branch      INTEGER PRIMARY KEY REFERENCES branch (id),
  lsn         INTEGER NOT NULL
) STRICT;
CREATE TABLE loss (
  branch      INTEGER NOT NULL REFERENCES branch (id),
  hi          INTEGER NOT NULL,                       -- an event; the other LSNs may be those of commands and messages
  lo          INTEGER NOT NULL CHECK (lo <= hi),
  PRIMARY KEY (branch, hi)
) STRICT, WITHOUT ROWID;
CREATE TABLE doubt (
  run         INTEGER PRIMARY KEY REFERENCES run (id),
  times       INTEGER NOT NULL,                       -- how often the run was queued; a scan deletes the row only if unchanged
  queued      INTEGER NOT NULL DEFAULT 0              -- grows with meta.commit_seq, so that a scan can read only the changed rows
) STRICT;
CREATE TABLE vain (
  branch      INTEGER NOT NULL REFERENCES branch (id),
  lsn         INTEGER NOT NULL,
  times       INTEGER NOT NULL,
  PRIMARY KEY (branch, lsn)
) STRICT, WITHOUT ROWID;
CREATE TABLE scope (
  id          INTEGER PRIMARY KEY CHECK (id = 1),
  tenant      TEXT    NOT NULL,                       -- '': all tenants
  parts       INTEGER NOT NULL                        -- bit n is set for partition n
) STRICT;
CREATE TABLE alarm (
  node        TEXT    NOT NULL,                       -- name
  tenant      TEXT    NOT NULL,
  kind        TEXT    NOT NULL CHECK (kind IN ('silent', 'missing')),
  ship_seq    INTEGER NOT NULL,                       -- silent: the ship sequence number that the node last announced
  accepted    INTEGER NOT NULL CHECK (accepted IN (0, 1)), -- silent: an operator has accepted it, until ship_seq changes
  PRIMARY KEY (node, tenant, kind)
) STRICT, WITHOUT ROWID;
CREATE TABLE presence (
  node        TEXT    PRIMARY KEY,                    -- name
  announced   TEXT    NOT NULL CHECK (announced IN ('', 'online', 'offline')), -- its last birth or will; '': none, or deleted
  fresh       INTEGER NOT NULL CHECK (fresh IN (0, 1)), -- that state arrived on the fold's latest connection
  seen_us     INTEGER,                                -- when the node was last known to be active; NULL: never
  delay_us    INTEGER,                                -- from commit to arrival, for the last event stored; NULL: there is none
  db          TEXT    NOT NULL,                       -- the database ID and epoch to which ship_seq and heads_seq belong
  epoch       INTEGER NOT NULL,
  ship_seq    INTEGER NOT NULL,                       -- the greatest ship sequence number that the node has announced
  heads_seq   INTEGER NOT NULL                        -- the greatest one in its heads
) STRICT, WITHOUT ROWID;
CREATE TABLE retired (
  node        INTEGER PRIMARY KEY REFERENCES node (id),
  at_us       INTEGER NOT NULL
) STRICT;
CREATE TABLE public_url (
  node        INTEGER PRIMARY KEY REFERENCES node (id),
  url         TEXT    NOT NULL                        -- ASCII, without a final slash
) STRICT;
CREATE TABLE health (
  node        INTEGER PRIMARY KEY REFERENCES node (id),
  severity    INTEGER NOT NULL,                       -- of the worst problem: 1 degraded, 2 failing, 3 refusing inputs
  since_us    INTEGER NOT NULL,                       -- when the fold learned of that severity
  problems    TEXT    NOT NULL                        -- JSON array of {check, status, reason}, the most severe first
) STRICT;
CREATE TABLE topic_root (
  id          INTEGER PRIMARY KEY CHECK (id = 1),
  root        TEXT    NOT NULL
) STRICT;
CREATE TABLE subscribed (
  id          INTEGER PRIMARY KEY CHECK (id = 1)
) STRICT;
CREATE TABLE malformed (
  id          INTEGER PRIMARY KEY AUTOINCREMENT,
  topic       TEXT    NOT NULL,
  reason      TEXT    NOT NULL,
  at_us       INTEGER NOT NULL,
  size        INTEGER NOT NULL,                       -- size of the full payload in bytes
  payload     BLOB    NOT NULL
) STRICT;
CREATE TABLE response (
  id          INTEGER PRIMARY KEY AUTOINCREMENT,
  request     BLOB    NOT NULL UNIQUE,                -- SHA-256 of the key, method, path, query and body
  seen_us     INTEGER NOT NULL,                       -- meta.steady_us - meta.skip_us when it was stored
  status      INTEGER NOT NULL,                       -- HTTP status
  body        BLOB    NOT NULL                        -- JSON
) STRICT;
INSERT INTO meta VALUES(1,'f1','postrider-fold-f1-olea32lz','135cf3b5-c54c-4c37-9e70-3a7a9cdeb526',1798837526443676,1038410877,1798837526443675,1798837526443675,0,82,'EG6VSU2KEE5FP3K26NPESX75XA',1,0);
INSERT INTO size_sample VALUES(1798837463053653,282624);
INSERT INTO node VALUES(1,'n1',1798837465);
INSERT INTO node VALUES(2,'gw',1);
INSERT INTO epoch VALUES(1,'a02c021b0259',1798837465,'a02c021b0259',1798837465);
INSERT INTO cursor VALUES('default',0,1,1798837465,15,'a02c021b0259',0,'');
INSERT INTO cursor VALUES('default',1,1,1798837465,23,'a02c021b0259',0,'');
INSERT INTO cursor VALUES('default',2,1,1798837465,15,'a02c021b0259',0,'');
INSERT INTO cursor VALUES('default',3,1,1798837465,23,'a02c021b0259',0,'');
INSERT INTO cursor VALUES('default',4,1,1798837465,15,'a02c021b0259',0,'');
INSERT INTO cursor VALUES('default',5,1,1798837465,3,'a02c021b0259',0,'');
INSERT INTO cursor VALUES('default',6,1,1798837465,3,'a02c021b0259',0,'');
INSERT INTO cursor VALUES('default',7,1,1798837465,3,'a02c021b0259',0,'');
INSERT INTO cursor VALUES('default',8,1,1798837465,23,'a02c021b0259',0,'');
INSERT INTO cursor VALUES('default',9,1,1798837465,3,'a02c021b0259',0,'');
INSERT INTO cursor VALUES('default',10,1,1798837465,23,'a02c021b0259',0,'');
INSERT INTO cursor VALUES('default',11,1,1798837465,15,'a02c021b0259',0,'');
INSERT INTO cursor VALUES('default',12,1,1798837465,3,'a02c021b0259',0,'');
INSERT INTO cursor VALUES('default',13,1,1798837465,3,'a02c021b0259',0,'');
INSERT INTO cursor VALUES('default',14,1,1798837465,3,'a02c021b0259',0,'');
INSERT INTO cursor VALUES('default',15,1,1798837465,3,'a02c021b0259',0,'');
INSERT INTO run VALUES(1,'default','rewound',1);
INSERT INTO run VALUES(2,'default','timers',1);
INSERT INTO run VALUES(3,'default','done',1);
INSERT INTO run VALUES(4,'default','failed',1);
INSERT INTO run VALUES(5,'default','dead',1);
INSERT INTO run VALUES(6,'default','paused',1);
INSERT INTO run VALUES(7,'default','poison',1);
INSERT INTO run VALUES(8,'default','skipped',1);
INSERT INTO run VALUES(9,'default','unsure',1);
INSERT INTO run VALUES(10,'default','paid',1);
INSERT INTO run VALUES(11,'default','approve',1);
INSERT INTO run VALUES(12,'default','reject',1);
INSERT INTO run VALUES(13,'default','retry',1);
INSERT INTO run VALUES(14,'default','resolve',1);
INSERT INTO run VALUES(15,'default','fail',1);
INSERT INTO branch VALUES(1,1,'01MB9H2WXEDB668D2GMFF6XYTW',1798837465,1,1,NULL,NULL,0,NULL,NULL,1798837465,3,1,3,0,'a02c021b0259',NULL);
INSERT INTO branch VALUES(2,1,'01MB9H2Y3DPG2JYT59F8YRMEMR',1798837465,2,1,1,1,2,3,X'14EA1F0CB9C84262325582BC1721669EBFE32B20CD8504C283B4E6CD36B419B6',1798837465,15,1,4,0,'a02c021b0259',NULL);
INSERT INTO branch VALUES(4,2,'01MB9H2YF6C8HG13PXBGXWECZX',1798837465,1,1,NULL,NULL,0,NULL,NULL,1798837465,15,1,1,0,'a02c021b0259',NULL);
INSERT INTO branch VALUES(5,3,'01MB9H2YSWFM431XCEQY5ZP3AF',1798837465,1,1,NULL,NULL,0,NULL,NULL,1798837465,15,1,2,0,'a02c021b0259',NULL);
INSERT INTO branch VALUES(6,4,'01MB9H2Z06SAWG885N7H4S3KMZ',1798837465,1,1,NULL,NULL,0,NULL,NULL,1798837465,15,1,2,0,'a02c021b0259',NULL);
INSERT INTO branch VALUES(7,5,'01MB9H2Z2QKQ11JNPJBFGWK5HS',1798837465,1,1,NULL,NULL,0,NULL,NULL,1798837465,15,1,1,0,'a02c021b0259',NULL);
INSERT INTO branch VALUES(8,6,'01MB9H2Z56CRSM27FXXMK7C6AM',1798837465,1,1,NULL,NULL,0,NULL,NULL,1798837465,15,1,2,0,'a02c021b0259',NULL);
INSERT INTO branch VALUES(9,7,'01MB9H30BX237YM0QT9Z3CVF0C',1798837465,1,1,NULL,NULL,0,NULL,NULL,1798837465,15,1,4,0,'a02c021b0259',NULL);
INSERT INTO branch VALUES(10,8,'01MB9H378R30DQ641JYXYZCTV0',1798837465,1,1,NULL,NULL,0,NULL,NULL,1798837465,15,1,2,0,'a02c021b0259',NULL);
INSERT INTO branch VALUES(11,9,'01MB9H37KRVJ355JYYC4JM1RGH',1798837465,1,1,NULL,NULL,0,NULL,NULL,1798837465,15,1,3,0,'a02c021b0259',NULL);
INSERT INTO branch VALUES(13,10,'01MB9H37VTBMEGPRA9D6TNQHQT',1798837465,1,1,NULL,NULL,0,NULL,NULL,1798837465,23,1,4,0,'a02c021b0259',NULL);
INSERT INTO branch VALUES(14,11,'01MB9H385JWYZ4GZ6D2Z5QEZD1',1798837465,1,1,NULL,NULL,0,NULL,NULL,1798837465,23,1,2,0,'a02c021b0259',NULL);
INSERT INTO branch VALUES(15,12,'01MB9H38E29QQQDHERZ0YCZTTK',1798837465,1,1,NULL,NULL,0,NULL,NULL,1798837465,23,1,2,0,'a02c021b0259',NULL);
INSERT INTO branch VALUES(16,13,'01MB9H38S3FW2Z5M8DT22RHEFM',1798837465,1,1,NULL,NULL,0,NULL,NULL,1798837465,23,1,2,0,'a02c021b0259',NULL);
INSERT INTO branch VALUES(17,14,'01MB9H38ZH8BE43XT4MN4ZM8D1',1798837465,1,1,NULL,NULL,0,NULL,NULL,1798837465,23,1,2,0,'a02c021b0259',NULL);
INSERT INTO branch VALUES(18,15,'01MB9H3974AF3RBBMK6CHGKZKP',1798837465,1,1,NULL,NULL,0,NULL,NULL,1798837465,23,1,2,0,'a02c021b0259',NULL);
INSERT INTO record VALUES(1,1,1,0,1,0,0,1798837466023470,1798837466023470,1798837466209875,'postrider.run.started','','01MB9H2WX3YSS77T6TY02K3CQW','01MB9H2WX3YSS77T6TY02K3CQW','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(2,1,2,1,1,0,1,1798837466230536,1798837466230640,1798837466235637,'emitted','','01MB9H2WX3YSS77T6TY02K3CQW','01MB9H2WX3YSS77T6TY02K3CQW','',X'226B65707422');
INSERT INTO record VALUES(3,1,3,2,1,0,2,1798837466455155,1798837466455231,1798837466464127,'emitted','','01MB9H2X984BEH3KBNHYF031E3','01MB9H2X984BEH3KBNHYF031E3','',X'22756E646F6E6522');
INSERT INTO record VALUES(4,2,3,2,1,0,1,1798837467220312,1798837467220312,1798837467410812,'postrider.branch.opened','','','','',X'7B22706172656E74223A2230314D4239483257584544423636384432474D46463658595457222C22666F726B5F73746570223A312C22666F726B5F6C736E223A322C22726561736F6E223A2274657374227D');
INSERT INTO record VALUES(5,2,4,3,1,0,2,1798837467418761,1798837467418873,1798837467444410,'emitted','','01MB9H2Y7DJA1M158G2KA08XQ8','01MB9H2Y7DJA1M158G2KA08XQ8','',X'22616674657222');
INSERT INTO record VALUES(6,4,1,0,1,0,0,1798837467621264,1798837467621264,1798837467803051,'postrider.run.started','','01MB9H2YEYDN0JCTSAMXNWFZPA','01MB9H2YEYDN0JCTSAMXNWFZPA','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(7,5,1,0,1,0,0,1798837467963320,1798837467963320,1798837468002399,'postrider.run.started','','first','first','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(8,5,2,1,1,0,1,1798837468019104,1798837468019160,1798837468028944,'postrider.run.done','','first','first','',X'6E756C6C');
INSERT INTO record VALUES(9,6,1,0,1,0,0,1798837468165556,1798837468165556,1798837468218820,'postrider.run.started','','01MB9H2Z02W1M1G13ZZ8ES97WW','01MB9H2Z02W1M1G13ZZ8ES97WW','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(10,6,2,1,1,0,1,1798837468229568,1798837468229799,1798837468245006,'postrider.run.failed','','01MB9H2Z02W1M1G13ZZ8ES97WW','01MB9H2Z02W1M1G13ZZ8ES97WW','',X'6E756C6C');
INSERT INTO record VALUES(11,7,1,0,1,0,0,1798837468246357,1798837468246357,1798837468403046,'postrider.run.started','','01MB9H2Z209Z0Y1PGTF00G6PY1','01MB9H2Z209Z0Y1PGTF00G6PY1','',X'7B226167656E74223A2262227D');
INSERT INTO record VALUES(12,8,1,0,1,0,0,1798837468325686,1798837468325686,1798837468403046,'postrider.run.started','','01MB9H2Z4XZG6GPNXY53SKPR0S','01MB9H2Z4XZG6GPNXY53SKPR0S','',X'7B226167656E74223A2262227D');
INSERT INTO record VALUES(13,8,2,1,1,0,0,1798837468434057,1798837468434057,1798837468445024,'postrider.run.paused','','01MB9H2Z4XZG6GPNXY53SKPR0S','01MB9H2Z4XZG6GPNXY53SKPR0S','',X'7B22726561736F6E223A226167656E74207361797320726574727961626C653A20756E617661696C61626C65227D');
INSERT INTO record VALUES(14,9,1,0,1,0,0,1798837469563689,1798837469563689,1798837469615226,'postrider.run.started','','01MB9H30BRT4XCZFC1NWN5YYYS','01MB9H30BRT4XCZFC1NWN5YYYS','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(15,9,2,1,1,0,1,1798837469619766,1798837469619891,1798837469626598,'emitted','','01MB9H30BRT4XCZFC1NWN5YYYS','01MB9H30BRT4XCZFC1NWN5YYYS','',X'226265666F726522');
INSERT INTO record VALUES(16,9,3,2,1,1,2,1798837470011265,1798837470011345,1798837476484897,'postrider.record.dead','','','','',X'7B2274797065223A22656D6974746564222C22617474656D707473223A332C22726561736F6E223A22706F69736F6E222C2266697273745F6572726F72223A2262726F6B657220636C6F7365642074686520636F6E6E656374696F6E222C226C6173745F6572726F72223A227468652062726F6B657220636C6F7365732074686520636F6E6E656374696F6E207768656E20697420676574732074686973207265636F7264227D');
INSERT INTO record VALUES(17,9,4,3,1,0,3,1798837470219020,1798837470219142,1798837476486861,'emitted','','01MB9H30Z0R4SVTWQ22RDY4P8F','01MB9H30Z0R4SVTWQ22RDY4P8F','',X'22616674657222');
INSERT INTO record VALUES(18,10,1,0,1,0,0,1798837476630812,1798837476630812,1798837476803189,'postrider.run.started','','01MB9H378FZ922VV7J0QACV8J1','01MB9H378FZ922VV7J0QACV8J1','',X'7B226167656E74223A2275227D');
INSERT INTO record VALUES(19,10,2,1,1,0,0,1798837476816766,1798837476816766,1798837476828234,'postrider.agent.failure','','01MB9H378FZ922VV7J0QACV8J1','01MB9H378FZ922VV7J0QACV8J1','',X'7B226361757365223A226D222C22636F756E74223A317D');
INSERT INTO record VALUES(20,11,1,0,1,0,0,1798837476979486,1798837476979486,1798837477007531,'postrider.run.started','','01MB9H37KC3CFV592ZBXPB4F7T','01MB9H37KC3CFV592ZBXPB4F7T','',X'7B226167656E74223A2275227D');
INSERT INTO record VALUES(21,11,2,1,1,0,1,1798837477050023,1798837477050023,1798837477062867,'postrider.call.done','01MB9H37N9PWJ5CCYPV8GWXPXA','01MB9H37KC3CFV592ZBXPB4F7T','','',X'7B226964223A2230314D42394833374E3950574A35434359505638475758505841222C22746F6F6C223A226C6F7374222C22737461747573223A22646F6E65222C226F7574636F6D65223A22756E6365727461696E227D');
INSERT INTO record VALUES(22,11,3,2,1,0,1,1798837477050023,1798837477050023,1798837477062867,'postrider.agent.failure','','01MB9H37KC3CFV592ZBXPB4F7T','01MB9H37N9PWJ5CCYPV8GWXPXA','',X'7B226361757365223A22612063616C6C206F66206C6F737420697320756E6365727461696E222C22636F756E74223A317D');
INSERT INTO record VALUES(23,13,1,0,1,0,0,1798837477236477,1798837477236477,1798837477407891,'postrider.run.started','','01MB9H37VBVE3TQBEWVF2FWFG7','01MB9H37VBVE3TQBEWVF2FWFG7','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(24,13,2,1,1,0,1,1798837477422795,1798837477422795,1798837477431545,'postrider.call.awaiting_approval','01MB9H381EMCSXAZ5RTWVYRWEX','01MB9H37VBVE3TQBEWVF2FWFG7','01MB9H37VBVE3TQBEWVF2FWFG7','',X'7B226964223A2230314D423948333831454D435358415A35525457565952574558222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D');
INSERT INTO record VALUES(25,14,1,0,1,0,0,1798837477548657,1798837477548657,1798837477604247,'postrider.run.started','','01MB9H3859P3YB1XZ608NQD19K','01MB9H3859P3YB1XZ608NQD19K','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(26,14,2,1,1,0,1,1798837477611506,1798837477611506,1798837477616059,'postrider.call.awaiting_approval','01MB9H387B54SAP1VVDRR6S7Q9','01MB9H3859P3YB1XZ608NQD19K','01MB9H3859P3YB1XZ608NQD19K','',X'7B226964223A2230314D4239483338374235345341503156564452523653375139222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D');
INSERT INTO record VALUES(27,15,1,0,1,0,0,1798837477825000,1798837477825000,1798837478004934,'postrider.run.started','','01MB9H38DHXV6T647RVP0ASPSK','01MB9H38DHXV6T647RVP0ASPSK','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(28,15,2,1,1,0,1,1798837478012525,1798837478012525,1798837478027823,'postrider.call.awaiting_approval','01MB9H38KWR9XGNRETP36NC4DZ','01MB9H38DHXV6T647RVP0ASPSK','01MB9H38DHXV6T647RVP0ASPSK','',X'7B226964223A2230314D42394833384B57523958474E5245545033364E4334445A222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D');
INSERT INTO record VALUES(29,16,1,0,1,0,0,1798837478177880,1798837478177880,1798837478210526,'postrider.run.started','','01MB9H38RT1TW7FVXJ6WFWNQ09','01MB9H38RT1TW7FVXJ6WFWNQ09','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(30,16,2,1,1,0,1,1798837478233899,1798837478233899,1798837478238445,'postrider.call.uncertain','01MB9H38TDKYHG8CGFX6RNDDDF','01MB9H38RT1TW7FVXJ6WFWNQ09','','',X'7B226964223A2230314D423948333854444B594847384347465836524E44444446222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D');
INSERT INTO record VALUES(31,17,1,0,1,0,0,1798837478380466,1798837478380466,1798837478402681,'postrider.run.started','','01MB9H38Z7P8TF5488WG6HXACN','01MB9H38Z7P8TF5488WG6HXACN','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(32,17,2,1,1,0,1,1798837478427321,1798837478427321,1798837478433111,'postrider.call.uncertain','01MB9H390EQMMWD9B3XSXDMQJF','01MB9H38Z7P8TF5488WG6HXACN','','',X'7B226964223A2230314D42394833393045514D4D5744394233585358444D514A46222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D');
INSERT INTO record VALUES(33,18,1,0,1,0,0,1798837478626798,1798837478626798,1798837478810573,'postrider.run.started','','01MB9H396T8RN24NSRXN8NM124','01MB9H396T8RN24NSRXN8NM124','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(34,18,2,1,1,0,1,1798837478826505,1798837478826505,1798837478831263,'postrider.call.uncertain','01MB9H39D2A620WJJMZF0DWHJ6','01MB9H396T8RN24NSRXN8NM124','','',X'7B226964223A2230314D4239483339443241363230574A4A4D5A46304457484A36222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D');
INSERT INTO record VALUES(35,13,3,2,1,0,1,1798837479029932,1798837479029932,1798837479203273,'postrider.call.pending','01MB9H381EMCSXAZ5RTWVYRWEX','01MB9H37VBVE3TQBEWVF2FWFG7','','',X'7B226964223A2230314D423948333831454D435358415A35525457565952574558222C22746F6F6C223A22706179222C22737461747573223A2270656E64696E67227D');
INSERT INTO record VALUES(36,13,4,3,1,0,1,1798837479221675,1798837479221675,1798837479232533,'postrider.call.done','01MB9H381EMCSXAZ5RTWVYRWEX','01MB9H37VBVE3TQBEWVF2FWFG7','','',X'7B226964223A2230314D423948333831454D435358415A35525457565952574558222C22746F6F6C223A22706179222C22737461747573223A22646F6E65222C226F7574636F6D65223A226F6B227D');
INSERT INTO visible VALUES(1,'a02c021b0259',0,2,2,4);
INSERT INTO visible VALUES(2,'a02c021b0259',2,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(4,'a02c021b0259',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(5,'a02c021b0259',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(6,'a02c021b0259',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(7,'a02c021b0259',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(8,'a02c021b0259',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(9,'a02c021b0259',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(10,'a02c021b0259',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(11,'a02c021b0259',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(13,'a02c021b0259',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(14,'a02c021b0259',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(15,'a02c021b0259',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(16,'a02c021b0259',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(17,'a02c021b0259',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(18,'a02c021b0259',0,9223372036854775807,NULL,0);
INSERT INTO change VALUES(1,1798837466209875,'append',1,1,NULL,NULL,NULL);
INSERT INTO change VALUES(2,1798837466235637,'append',1,2,NULL,NULL,NULL);
INSERT INTO change VALUES(3,1798837466464127,'append',1,3,NULL,NULL,NULL);
INSERT INTO change VALUES(4,1798837467410812,'undo',1,NULL,1,3,3);
INSERT INTO change VALUES(5,1798837467410812,'append',1,4,NULL,NULL,NULL);
INSERT INTO change VALUES(6,1798837467444410,'append',1,5,NULL,NULL,NULL);
INSERT INTO change VALUES(7,1798837467803051,'append',1,6,NULL,NULL,NULL);
INSERT INTO change VALUES(8,1798837468002399,'append',1,7,NULL,NULL,NULL);
INSERT INTO change VALUES(9,1798837468028944,'append',1,8,NULL,NULL,NULL);
INSERT INTO change VALUES(10,1798837468218820,'append',1,9,NULL,NULL,NULL);
INSERT INTO change VALUES(11,1798837468245005,'append',1,10,NULL,NULL,NULL);
INSERT INTO change VALUES(13,1798837468403045,'append',2,11,NULL,NULL,NULL);
INSERT INTO change VALUES(14,1798837468445023,'append',1,13,NULL,NULL,NULL);
INSERT INTO change VALUES(15,1798837469615225,'append',1,14,NULL,NULL,NULL);
INSERT INTO change VALUES(16,1798837469626597,'append',1,15,NULL,NULL,NULL);
INSERT INTO change VALUES(17,1798837476484896,'append',1,16,NULL,NULL,NULL);
INSERT INTO change VALUES(18,1798837476486860,'append',1,17,NULL,NULL,NULL);
INSERT INTO change VALUES(19,1798837476803188,'append',1,18,NULL,NULL,NULL);
INSERT INTO change VALUES(20,1798837476828233,'append',1,19,NULL,NULL,NULL);
INSERT INTO change VALUES(21,1798837477007530,'append',1,20,NULL,NULL,NULL);
INSERT INTO change VALUES(23,1798837477062866,'append',2,21,NULL,NULL,NULL);
INSERT INTO change VALUES(24,1798837477407890,'append',1,23,NULL,NULL,NULL);
INSERT INTO change VALUES(25,1798837477431544,'append',1,24,NULL,NULL,NULL);
INSERT INTO change VALUES(26,1798837477604246,'append',1,25,NULL,NULL,NULL);
INSERT INTO change VALUES(27,1798837477616058,'append',1,26,NULL,NULL,NULL);
INSERT INTO change VALUES(28,1798837478004933,'append',1,27,NULL,NULL,NULL);
INSERT INTO change VALUES(29,1798837478027822,'append',1,28,NULL,NULL,NULL);
INSERT INTO change VALUES(30,1798837478210525,'append',1,29,NULL,NULL,NULL);
INSERT INTO change VALUES(31,1798837478238444,'append',1,30,NULL,NULL,NULL);
INSERT INTO change VALUES(32,1798837478402680,'append',1,31,NULL,NULL,NULL);
INSERT INTO change VALUES(33,1798837478433110,'append',1,32,NULL,NULL,NULL);
INSERT INTO change VALUES(34,1798837478810572,'append',1,33,NULL,NULL,NULL);
INSERT INTO change VALUES(35,1798837478831262,'append',1,34,NULL,NULL,NULL);
INSERT INTO change VALUES(36,1798837479203272,'append',1,35,NULL,NULL,NULL);
INSERT INTO change VALUES(37,1798837479232532,'append',1,36,NULL,NULL,NULL);
INSERT INTO feed VALUES(1,'c83700de82da',37,34,0,0,0,NULL,0,0);
INSERT INTO wait VALUES(8,2,9223372036854775807,0,1798837468434057,'paused','','agent says retryable: unavailable');
INSERT INTO wait VALUES(13,2,3,1,1798837477422795,'awaiting_approval','01MB9H381EMCSXAZ5RTWVYRWEX','pay');
INSERT INTO wait VALUES(14,2,9223372036854775807,1,1798837477611506,'awaiting_approval','01MB9H387B54SAP1VVDRR6S7Q9','pay');
INSERT INTO wait VALUES(15,2,9223372036854775807,1,1798837478012525,'awaiting_approval','01MB9H38KWR9XGNRETP36NC4DZ','pay');
INSERT INTO wait VALUES(16,2,9223372036854775807,1,1798837478233899,'uncertain','01MB9H38TDKYHG8CGFX6RNDDDF','lost');
INSERT INTO wait VALUES(17,2,9223372036854775807,1,1798837478427321,'uncertain','01MB9H390EQMMWD9B3XSXDMQJF','lost');
INSERT INTO wait VALUES(18,2,9223372036854775807,1,1798837478826505,'uncertain','01MB9H39D2A620WJJMZF0DWHJ6','lost');
INSERT INTO joined VALUES(1,'',65535,'');
INSERT INTO joined VALUES(2,'',65535,'');
INSERT INTO presence VALUES('gw','online',1,1798837477108960,NULL,'',1,0,0);
INSERT INTO presence VALUES('n1','offline',1,1798837525097460,21304,'a02c021b0259',1798837465,23,23);
INSERT INTO health VALUES(1,1,1798837484008464,'[{"check":"failures","status":"degraded","reason":"steps or calls of an unattended agent have failed recently (see the log)"}]');
INSERT INTO health VALUES(2,3,1798837477094286,'[{"check":"store","status":"refusing","reason":"the disk is full"}]');
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('node',2);
INSERT INTO sqlite_sequence VALUES('run',15);
INSERT INTO sqlite_sequence VALUES('branch',18);
CREATE INDEX cursor_node ON cursor (node);
CREATE INDEX run_name ON run (name);
CREATE INDEX run_node ON run (node);
CREATE INDEX branch_rank ON branch (run, epoch, gen, ulid) WHERE known = 1;
CREATE INDEX branch_unknown ON branch (run) WHERE known = 0;
CREATE INDEX branch_parent ON branch (parent) WHERE parent IS NOT NULL;
CREATE INDEX branch_present ON branch (db, ulid) WHERE gone_us IS NULL;
CREATE INDEX branch_gone ON branch (gone_us) WHERE gone_us IS NOT NULL;
CREATE UNIQUE INDEX record_key ON record (branch, lsn) WHERE shown = 1;
CREATE INDEX record_beside ON record (branch, lsn) WHERE shown = 0;
CREATE INDEX record_mark ON record (branch, lsn) WHERE mark = 1 AND shown = 1;
CREATE INDEX record_time ON record (
  replace(datetime((occurred_us + 62167219200000000) / 1000000 - 62167219200, 'unixepoch'), ' ', 'T')
    || printf('.%06dZ', (occurred_us + 62167219200000000) % 1000000));
CREATE INDEX undecided_run ON undecided (run);
CREATE INDEX change_record ON change (record) WHERE record IS NOT NULL;
CREATE INDEX change_branch ON change (branch) WHERE branch IS NOT NULL;
CREATE INDEX wait_end ON wait (branch, end_lsn);
CREATE INDEX wait_open ON wait (since_us) WHERE end_lsn = 9223372036854775807;
CREATE INDEX doubt_queued ON doubt (queued);
CREATE VIEW surviving AS
SELECT b.run, b.id AS branch, r.node, e.owner, e.latest, b.epoch, b.gen, b.ulid, b.known, b.parent, b.fork_lsn
FROM branch b CROSS JOIN run r ON r.id = b.run CROSS JOIN epoch e ON e.node = r.node AND e.db = b.db AND e.epoch = b.epoch
WHERE b.epoch = e.latest OR b.kept_epoch = e.latest
   OR EXISTS (SELECT 1 FROM branch k WHERE k.run = b.run AND k.known = 1 AND k.epoch = b.epoch AND k.gen > b.gen
                AND k.parent IS NULL AND k.kept_epoch = e.latest AND k.db IN (b.db, e.owner));
CREATE VIEW head AS
SELECT s.run, s.branch, s.node, s.owner, s.latest, s.known, s.fork_lsn
FROM surviving s
WHERE coalesce((SELECT n.parent IS NULL FROM surviving n
                WHERE n.run = s.run AND n.known = 1 AND n.owner = s.owner AND (n.epoch, n.gen, n.ulid) > (s.epoch, s.gen, s.ulid)
                ORDER BY n.epoch, n.gen, n.ulid LIMIT 1), 1);
CREATE VIEW live AS
SELECT r.id AS run, b.id AS branch
FROM run r LEFT JOIN branch b ON b.run = r.id AND b.known = 1 AND EXISTS (SELECT 1 FROM head h WHERE h.branch = b.id);
CREATE VIEW unplaced AS
SELECT run, branch FROM head WHERE known = 0;
CREATE VIEW lineage AS
WITH RECURSIVE chain (run, head, branch, lo, hi) AS (
  SELECT run, branch, branch, fork_lsn, 9223372036854775807 FROM head
  UNION ALL
  SELECT c.run, c.head, p.id, p.fork_lsn, min(c.lo, c.hi)
  FROM chain c JOIN branch b ON b.id = c.branch JOIN branch p ON p.id = b.parent AND p.gen < b.gen
)
SELECT run, head, branch, lo, hi FROM chain;
CREATE VIEW line AS
SELECT c.run, c.head, r.branch, r.lsn, r.prevlsn,
       lag(r.lsn, 1, h.known - 1) OVER (PARTITION BY c.head ORDER BY r.lsn) AS before
FROM lineage c
JOIN branch h ON h.id = c.head
JOIN record r ON r.branch = c.branch AND r.shown = 1 AND r.lsn > c.lo AND r.lsn <= c.hi;
CREATE VIEW waived AS
SELECT branch, lo, hi FROM hole UNION ALL SELECT branch, lo, hi FROM pruned;
CREATE VIEW gap AS
SELECT l.run, l.head, l.branch, max(l.before, 0) AS after, l.prevlsn AS missing, l.lsn AS next
FROM line l
WHERE l.prevlsn <> l.before
  AND NOT EXISTS (SELECT 1 FROM waived o JOIN lineage c ON c.branch = o.branch AND c.head = l.head
                  WHERE l.prevlsn BETWEEN o.lo AND o.hi AND l.prevlsn > c.lo AND l.prevlsn <= c.hi)
UNION ALL
SELECT b.run, b.id, b.id, coalesce((SELECT max(r.lsn) FROM record r WHERE r.branch = b.id AND r.shown = 1), 0) AS last, b.heads_lsn, NULL
FROM head v JOIN branch b ON b.id = v.branch
WHERE b.heads_lsn > last AND b.heads_lsn > b.fork_lsn
  AND NOT EXISTS (SELECT 1 FROM waived o WHERE o.branch = b.id AND b.heads_lsn BETWEEN o.lo AND o.hi);
CREATE VIEW parked AS
SELECT c.run, c.head, r.branch, r.lsn
FROM (SELECT head, min(next) AS next FROM gap GROUP BY head) g
JOIN lineage c ON c.head = g.head
JOIN record r ON r.branch = c.branch AND r.shown = 1 AND r.lsn > c.lo AND r.lsn <= c.hi AND r.lsn >= g.next;
CREATE VIEW abandoned AS
SELECT b.run, r.branch, r.lsn
FROM record r JOIN branch b ON b.id = r.branch
WHERE r.shown = 1
  AND NOT EXISTS (SELECT 1 FROM lineage c WHERE c.branch = r.branch AND r.lsn > c.lo AND r.lsn <= c.hi);
CREATE VIEW conflict AS
SELECT b.run, r.branch, r.lsn, count(*) + 1 AS contents
FROM record r CROSS JOIN branch b ON b.id = r.branch CROSS JOIN run u ON u.id = b.run
LEFT JOIN epoch e ON e.node = u.node AND e.db = b.db AND e.epoch = b.epoch
WHERE r.shown = 0 AND r.mark = 0 AND r.id NOT IN (SELECT record FROM superseded)
  AND (b.epoch = e.latest OR EXISTS (SELECT 1 FROM lineage c WHERE c.branch = r.branch AND r.lsn > c.lo AND r.lsn <= c.hi))
GROUP BY r.branch, r.lsn;
CREATE VIEW original_names AS
SELECT u.tenant, n.name AS node, u.name AS run, o.name AS original_name
FROM original_name o JOIN run u ON u.id = o.run JOIN node n ON n.id = u.node;
CREATE VIEW events AS
SELECT +u.tenant AS tenant, +n.name AS node, v.db AS database, u.name AS run, b.ulid AS branch, r.lsn, r.step, r.type, r.subject,
       replace(datetime((r.occurred_us + 62167219200000000) / 1000000 - 62167219200, 'unixepoch'), ' ', 'T')
         || printf('.%06dZ', (r.occurred_us + 62167219200000000) % 1000000) AS time,
       r.correlation, CAST(r.data AS TEXT) AS data
FROM run u JOIN node n ON n.id = u.node JOIN branch b ON b.run = u.id JOIN visible v ON v.branch = b.id
JOIN record r ON r.branch = b.id AND r.shown = 1 AND +r.lsn > v.lo AND +r.lsn <= v.hi;
PRAGMA application_id = 1347634756;
PRAGMA user_version = 11;
COMMIT;
