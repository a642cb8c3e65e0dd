-- Written by Postrider 0.6.0. See writeFixtures in internal/test/compat.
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
  kind        TEXT    NOT NULL CHECK (kind IN ('paused', 'awaiting_approval', 'uncertain', 'pending_failure')),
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
CREATE TABLE inventory (
  node         INTEGER PRIMARY KEY REFERENCES node (id),
  release      TEXT    NOT NULL,                      -- of Postrider; '': unknown
  app_versions TEXT    NOT NULL,                      -- the versions that its apps declare, one per line
  dead_letters INTEGER NOT NULL
) STRICT;
CREATE TABLE failure (
  run         INTEGER PRIMARY KEY REFERENCES run (id) ON DELETE CASCADE,
  node        INTEGER NOT NULL,                       -- run.node
  branch      INTEGER NOT NULL,                       -- with lsn, the last event that has changed this row
  lsn         INTEGER NOT NULL,
  occurred_us INTEGER NOT NULL,                       -- of the failure, by the node's clock
  arrived_us  INTEGER NOT NULL,
  cause       TEXT    NOT NULL,                       -- '': only the end of a failure has arrived
  ended       INTEGER NOT NULL CHECK (ended IN (0, 1)) -- the device has confirmed since, or the node has recovered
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
INSERT INTO meta VALUES(1,'f1','postrider-fold-f1-vsdqbl3j','1464e912-8112-4ad1-beee-45c97d0042ff',1799460104436550,610899626,1799460104436550,1799460104436550,0,86,'2S7QO3YDX3CVJD6YFFBQXHZDSQ',1,0);
INSERT INTO size_sample VALUES(1799460044585625,294912);
INSERT INTO node VALUES(1,'n1',1799460046);
INSERT INTO node VALUES(2,'gw',1);
INSERT INTO epoch VALUES(1,'1dc2539c6294',1799460046,'1dc2539c6294',1799460046);
INSERT INTO cursor VALUES('default',0,1,1799460046,17,'1dc2539c6294',0,'');
INSERT INTO cursor VALUES('default',1,1,1799460046,28,'1dc2539c6294',0,'');
INSERT INTO cursor VALUES('default',2,1,1799460046,17,'1dc2539c6294',0,'');
INSERT INTO cursor VALUES('default',3,1,1799460046,28,'1dc2539c6294',0,'');
INSERT INTO cursor VALUES('default',4,1,1799460046,17,'1dc2539c6294',0,'');
INSERT INTO cursor VALUES('default',5,1,1799460046,2,'1dc2539c6294',0,'');
INSERT INTO cursor VALUES('default',6,1,1799460046,2,'1dc2539c6294',0,'');
INSERT INTO cursor VALUES('default',7,1,1799460046,2,'1dc2539c6294',0,'');
INSERT INTO cursor VALUES('default',8,1,1799460046,28,'1dc2539c6294',0,'');
INSERT INTO cursor VALUES('default',9,1,1799460046,2,'1dc2539c6294',0,'');
INSERT INTO cursor VALUES('default',10,1,1799460046,28,'1dc2539c6294',0,'');
INSERT INTO cursor VALUES('default',11,1,1799460046,17,'1dc2539c6294',0,'');
INSERT INTO cursor VALUES('default',12,1,1799460046,2,'1dc2539c6294',0,'');
INSERT INTO cursor VALUES('default',13,1,1799460046,2,'1dc2539c6294',0,'');
INSERT INTO cursor VALUES('default',14,1,1799460046,2,'1dc2539c6294',0,'');
INSERT INTO cursor VALUES('default',15,1,1799460046,2,'1dc2539c6294',0,'');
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
INSERT INTO branch VALUES(1,1,'01MBW2TJ3Z7JFNBGTMEADYBMBS',1799460046,1,1,NULL,NULL,0,NULL,NULL,1799460046,11,0,2,0,'1dc2539c6294',NULL);
INSERT INTO branch VALUES(2,1,'01MBW2TJRRH8HYB8PE4K3TVDCT',1799460046,2,1,1,1,2,3,X'2FFC85E4C6164BE9E6396045792E7052163C7A467C2C48889BD29F62754E7B19',1799460046,17,1,4,0,'1dc2539c6294',NULL);
INSERT INTO branch VALUES(4,2,'01MBW2TK17X8876SSA669SHQXN',1799460046,1,1,NULL,NULL,0,NULL,NULL,1799460046,17,1,1,0,'1dc2539c6294',NULL);
INSERT INTO branch VALUES(5,3,'01MBW2TK5DZRRXKTQ7GEDNGY8Q',1799460046,1,1,NULL,NULL,0,NULL,NULL,1799460046,17,1,2,0,'1dc2539c6294',NULL);
INSERT INTO branch VALUES(6,4,'01MBW2TKCR0Z2V3NMS93082Z6C',1799460046,1,1,NULL,NULL,0,NULL,NULL,1799460046,17,1,2,0,'1dc2539c6294',NULL);
INSERT INTO branch VALUES(7,5,'01MBW2TKDN7FX9J6DT36FM3J0T',1799460046,1,1,NULL,NULL,0,NULL,NULL,1799460046,17,1,1,0,'1dc2539c6294',NULL);
INSERT INTO branch VALUES(8,6,'01MBW2TKEHTQXQWZ61WA7P55KH',1799460046,1,1,NULL,NULL,0,NULL,NULL,1799460046,17,1,2,0,'1dc2539c6294',NULL);
INSERT INTO branch VALUES(9,7,'01MBW2TMHKK6992C1BSBF7H60T',1799460046,1,1,NULL,NULL,0,NULL,NULL,1799460046,17,1,4,0,'1dc2539c6294',NULL);
INSERT INTO branch VALUES(11,8,'01MBW2TSX2NJ0ZJ1FW141NYVY7',1799460046,1,1,NULL,NULL,0,NULL,NULL,1799460046,17,1,2,0,'1dc2539c6294',NULL);
INSERT INTO branch VALUES(12,9,'01MBW2TT22M8AECRREXQ4YE9M2',1799460046,1,1,NULL,NULL,0,NULL,NULL,1799460046,17,1,3,0,'1dc2539c6294',NULL);
INSERT INTO branch VALUES(13,10,'01MBW2TT71NXH6YNGHS6PNYEYC',1799460046,1,1,NULL,NULL,0,NULL,NULL,1799460046,28,1,4,0,'1dc2539c6294',NULL);
INSERT INTO branch VALUES(15,11,'01MBW2TTEH44V1EW2WGA2SR43E',1799460046,1,1,NULL,NULL,0,NULL,NULL,1799460046,28,1,2,0,'1dc2539c6294',NULL);
INSERT INTO branch VALUES(16,12,'01MBW2TTJTXCVYMF250F8D941D',1799460046,1,1,NULL,NULL,0,NULL,NULL,1799460046,28,1,2,0,'1dc2539c6294',NULL);
INSERT INTO branch VALUES(17,13,'01MBW2TTT6HMM56TGBBXV98HKF',1799460046,1,1,NULL,NULL,0,NULL,NULL,1799460046,28,1,2,0,'1dc2539c6294',NULL);
INSERT INTO branch VALUES(18,14,'01MBW2TV1RG06TAZV740D9272E',1799460046,1,1,NULL,NULL,0,NULL,NULL,1799460046,28,1,2,0,'1dc2539c6294',NULL);
INSERT INTO branch VALUES(19,15,'01MBW2TV65900ZST1PGCQRT8VE',1799460046,1,1,NULL,NULL,0,NULL,NULL,1799460046,28,1,2,0,'1dc2539c6294',NULL);
INSERT INTO record VALUES(1,1,1,0,1,0,0,1799460046974147,1799460046974147,1799460047005067,'postrider.run.started','','01MBW2TJ3XX75V4WFGG7JJHVE4','01MBW2TJ3XX75V4WFGG7JJHVE4','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(2,1,2,1,1,0,1,1799460047010564,1799460047010654,1799460047013583,'emitted','','01MBW2TJ3XX75V4WFGG7JJHVE4','01MBW2TJ3XX75V4WFGG7JJHVE4','',X'226B65707422');
INSERT INTO record VALUES(3,1,3,2,1,0,2,1799460047205906,1799460047205957,1799460047207654,'emitted','','01MBW2TJ8E0S7YQFGC5DKE6R1R','01MBW2TJ8E0S7YQFGC5DKE6R1R','',X'22756E646F6E6522');
INSERT INTO record VALUES(4,2,3,2,1,0,1,1799460047637860,1799460047637860,1799460047803731,'postrider.branch.opened','','','','',X'7B22706172656E74223A2230314D425732544A335A374A464E4247544D45414459424D4253222C22666F726B5F73746570223A312C22666F726B5F6C736E223A322C22726561736F6E223A2274657374227D');
INSERT INTO record VALUES(5,2,4,3,1,0,2,1799460047805147,1799460047805207,1799460047808909,'emitted','','01MBW2TJSNKFM2B7WQ7AS0CQ8X','01MBW2TJSNKFM2B7WQ7AS0CQ8X','',X'22616674657222');
INSERT INTO record VALUES(6,4,1,0,1,0,0,1799460047911061,1799460047911061,1799460048011276,'postrider.run.started','','01MBW2TK16VWYV4PS3HFPPXNPR','01MBW2TK16VWYV4PS3HFPPXNPR','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(7,5,1,0,1,0,0,1799460048043962,1799460048043962,1799460048205187,'postrider.run.started','','first','first','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(8,5,2,1,1,0,1,1799460048205158,1799460048205200,1799460048207802,'postrider.run.done','','first','first','',X'6E756C6C');
INSERT INTO record VALUES(9,6,1,0,1,0,0,1799460048279654,1799460048279654,1799460048403707,'postrider.run.started','','01MBW2TKCQBQHMDZ60PHGZ5CT6','01MBW2TKCQBQHMDZ60PHGZ5CT6','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(10,7,1,0,1,0,0,1799460048308329,1799460048308329,1799460048407656,'postrider.run.started','','01MBW2TKDMV2GFMKV22FW9QJ5P','01MBW2TKDMV2GFMKV22FW9QJ5P','',X'7B226167656E74223A2262227D');
INSERT INTO record VALUES(11,8,1,0,1,0,0,1799460048336128,1799460048336128,1799460048407656,'postrider.run.started','','01MBW2TKEFBGKX5WZFV402WBZJ','01MBW2TKEFBGKX5WZFV402WBZJ','',X'7B226167656E74223A2262227D');
INSERT INTO record VALUES(12,6,2,1,1,0,1,1799460048420705,1799460048420801,1799460048429095,'postrider.run.failed','','01MBW2TKCQBQHMDZ60PHGZ5CT6','01MBW2TKCQBQHMDZ60PHGZ5CT6','',X'6E756C6C');
INSERT INTO record VALUES(13,8,2,1,1,0,0,1799460048421164,1799460048421164,1799460048429095,'postrider.run.paused','','01MBW2TKEFBGKX5WZFV402WBZJ','01MBW2TKEFBGKX5WZFV402WBZJ','',X'7B22726561736F6E223A226167656E74207361797320726574727961626C653A20756E617661696C61626C65227D');
INSERT INTO record VALUES(14,9,1,0,1,0,0,1799460049458752,1799460049458752,1799460049601858,'postrider.run.started','','01MBW2TMHJGDF7R2R3XX5XTW9G','01MBW2TMHJGDF7R2R3XX5XTW9G','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(15,9,2,1,1,0,1,1799460049602377,1799460049602411,1799460049606876,'emitted','','01MBW2TMHJGDF7R2R3XX5XTW9G','01MBW2TMHJGDF7R2R3XX5XTW9G','',X'226265666F726522');
INSERT INTO record VALUES(16,9,3,2,1,1,2,1799460049803694,1799460049803812,1799460054902923,'postrider.record.dead','','','','',X'7B2274797065223A22656D6974746564222C22617474656D707473223A332C22726561736F6E223A22706F69736F6E222C2266697273745F6572726F72223A2262726F6B657220636C6F7365642074686520636F6E6E656374696F6E222C226C6173745F6572726F72223A227468652062726F6B657220636C6F7365732074686520636F6E6E656374696F6E207768656E20697420676574732074686973207265636F7264227D');
INSERT INTO record VALUES(17,9,4,3,1,0,3,1799460050003003,1799460050003032,1799460054902923,'emitted','','01MBW2TMXFJ6HXFGF3SXXMTN7P','01MBW2TMXFJ6HXFGF3SXXMTN7P','',X'22616674657222');
INSERT INTO record VALUES(18,11,1,0,1,0,0,1799460054945942,1799460054945942,1799460055002354,'postrider.run.started','','01MBW2TSX1FKY11CSWME4R2EJD','01MBW2TSX1FKY11CSWME4R2EJD','',X'7B226167656E74223A2275227D');
INSERT INTO record VALUES(19,11,2,1,1,0,0,1799460055007132,1799460055007132,1799460055011080,'postrider.agent.failure','','01MBW2TSX1FKY11CSWME4R2EJD','01MBW2TSX1FKY11CSWME4R2EJD','',X'7B226361757365223A226D222C22636F756E74223A317D');
INSERT INTO record VALUES(20,12,1,0,1,0,0,1799460055106034,1799460055106034,1799460055202602,'postrider.run.started','','01MBW2TT214ZKWBKHE6CZFZ43B','01MBW2TT214ZKWBKHE6CZFZ43B','',X'7B226167656E74223A2275227D');
INSERT INTO record VALUES(21,12,2,1,1,0,1,1799460055213742,1799460055213742,1799460055215980,'postrider.call.done','01MBW2TT5AVMQP3EJEWK0ZRMVR','01MBW2TT214ZKWBKHE6CZFZ43B','','',X'7B226964223A2230314D42573254543541564D515033454A45574B305A524D5652222C22746F6F6C223A226C6F7374222C22737461747573223A22646F6E65222C226F7574636F6D65223A22756E6365727461696E227D');
INSERT INTO record VALUES(22,12,3,2,1,0,1,1799460055213742,1799460055213742,1799460055216827,'postrider.agent.failure','','01MBW2TT214ZKWBKHE6CZFZ43B','01MBW2TT5AVMQP3EJEWK0ZRMVR','',X'7B226361757365223A22612063616C6C206F66206C6F737420697320756E6365727461696E222C22636F756E74223A317D');
INSERT INTO record VALUES(23,13,1,0,1,0,0,1799460055264628,1799460055264628,1799460055401947,'postrider.run.started','','01MBW2TT703T0NC17MNA6ENE5D','01MBW2TT703T0NC17MNA6ENE5D','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(24,13,2,1,1,0,1,1799460055410473,1799460055410473,1799460055411926,'postrider.call.awaiting_approval','01MBW2TTBJE16JTC956NPW5BW4','01MBW2TT703T0NC17MNA6ENE5D','01MBW2TT703T0NC17MNA6ENE5D','',X'7B226964223A2230314D4257325454424A4531364A54433935364E505735425734222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D');
INSERT INTO record VALUES(25,15,1,0,1,0,0,1799460055504684,1799460055504684,1799460055601258,'postrider.run.started','','01MBW2TTEGGF434R8WB0185QRR','01MBW2TTEGGF434R8WB0185QRR','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(26,15,2,1,1,0,1,1799460055611321,1799460055611321,1799460055613773,'postrider.call.awaiting_approval','01MBW2TTHV93H878TQ0NN1JRC2','01MBW2TTEGGF434R8WB0185QRR','01MBW2TTEGGF434R8WB0185QRR','',X'7B226964223A2230314D425732545448563933483837385451304E4E314A524332222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D');
INSERT INTO record VALUES(27,16,1,0,1,0,0,1799460055641544,1799460055641544,1799460055802190,'postrider.run.started','','01MBW2TTJSY3Q7NC2V44Q80YJW','01MBW2TTJSY3Q7NC2V44Q80YJW','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(28,16,2,1,1,0,1,1799460055812646,1799460055812646,1799460055814354,'postrider.call.awaiting_approval','01MBW2TTR4M6321TNA7N4VZ7WJ','01MBW2TTJSY3Q7NC2V44Q80YJW','01MBW2TTJSY3Q7NC2V44Q80YJW','',X'7B226964223A2230314D425732545452344D36333231544E41374E34565A37574A222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D');
INSERT INTO record VALUES(29,17,1,0,1,0,0,1799460055877746,1799460055877746,1799460056004141,'postrider.run.started','','01MBW2TTT5TVRY421S8PR4823H','01MBW2TTT5TVRY421S8PR4823H','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(30,17,2,1,1,0,1,1799460056008502,1799460056008502,1799460056010265,'postrider.call.uncertain','01MBW2TTY4GFJ0K76ZH4HT00VE','01MBW2TTT5TVRY421S8PR4823H','','',X'7B226964223A2230314D4257325454593447464A304B37365A4834485430305645222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D');
INSERT INTO record VALUES(31,18,1,0,1,0,0,1799460056119395,1799460056119395,1799460056203242,'postrider.run.started','','01MBW2TV1QYMJ2NC2YGJP0X4JC','01MBW2TV1QYMJ2NC2YGJP0X4JC','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(32,18,2,1,1,0,1,1799460056207842,1799460056207842,1799460056211310,'postrider.call.uncertain','01MBW2TV4BK1VSQSQAN7A1SW9C','01MBW2TV1QYMJ2NC2YGJP0X4JC','','',X'7B226964223A2230314D425732545634424B315653515351414E37413153573943222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D');
INSERT INTO record VALUES(33,19,1,0,1,0,0,1799460056260765,1799460056260765,1799460056402292,'postrider.run.started','','01MBW2TV64JKDHX9MPKWKYCZK0','01MBW2TV64JKDHX9MPKWKYCZK0','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(34,19,2,1,1,0,1,1799460056408343,1799460056408343,1799460056411360,'postrider.call.uncertain','01MBW2TVAMF9EJMSWNVE4XSTF5','01MBW2TV64JKDHX9MPKWKYCZK0','','',X'7B226964223A2230314D4257325456414D4639454A4D53574E5645345853544635222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D');
INSERT INTO record VALUES(35,13,3,2,1,0,1,1799460056501221,1799460056501221,1799460056603145,'postrider.call.pending','01MBW2TTBJE16JTC956NPW5BW4','01MBW2TT703T0NC17MNA6ENE5D','','',X'7B226964223A2230314D4257325454424A4531364A54433935364E505735425734222C22746F6F6C223A22706179222C22737461747573223A2270656E64696E67227D');
INSERT INTO record VALUES(36,13,4,3,1,0,1,1799460056605691,1799460056605691,1799460056611336,'postrider.call.done','01MBW2TTBJE16JTC956NPW5BW4','01MBW2TT703T0NC17MNA6ENE5D','','',X'7B226964223A2230314D4257325454424A4531364A54433935364E505735425734222C22746F6F6C223A22706179222C22737461747573223A22646F6E65222C226F7574636F6D65223A226F6B227D');
INSERT INTO visible VALUES(1,'1dc2539c6294',0,2,2,4);
INSERT INTO visible VALUES(2,'1dc2539c6294',2,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(4,'1dc2539c6294',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(5,'1dc2539c6294',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(6,'1dc2539c6294',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(7,'1dc2539c6294',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(8,'1dc2539c6294',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(9,'1dc2539c6294',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(11,'1dc2539c6294',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(12,'1dc2539c6294',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(13,'1dc2539c6294',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(15,'1dc2539c6294',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(16,'1dc2539c6294',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(17,'1dc2539c6294',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(18,'1dc2539c6294',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(19,'1dc2539c6294',0,9223372036854775807,NULL,0);
INSERT INTO change VALUES(1,1799460047005067,'append',1,1,NULL,NULL,NULL);
INSERT INTO change VALUES(2,1799460047013583,'append',1,2,NULL,NULL,NULL);
INSERT INTO change VALUES(3,1799460047207654,'append',1,3,NULL,NULL,NULL);
INSERT INTO change VALUES(4,1799460047803731,'undo',1,NULL,1,3,3);
INSERT INTO change VALUES(5,1799460047803731,'append',1,4,NULL,NULL,NULL);
INSERT INTO change VALUES(6,1799460047808909,'append',1,5,NULL,NULL,NULL);
INSERT INTO change VALUES(7,1799460048011276,'append',1,6,NULL,NULL,NULL);
INSERT INTO change VALUES(8,1799460048205187,'append',1,7,NULL,NULL,NULL);
INSERT INTO change VALUES(9,1799460048207802,'append',1,8,NULL,NULL,NULL);
INSERT INTO change VALUES(10,1799460048403707,'append',1,9,NULL,NULL,NULL);
INSERT INTO change VALUES(12,1799460048407656,'append',2,10,NULL,NULL,NULL);
INSERT INTO change VALUES(14,1799460048429095,'append',2,12,NULL,NULL,NULL);
INSERT INTO change VALUES(15,1799460049601858,'append',1,14,NULL,NULL,NULL);
INSERT INTO change VALUES(16,1799460049606876,'append',1,15,NULL,NULL,NULL);
INSERT INTO change VALUES(18,1799460054902923,'append',2,16,NULL,NULL,NULL);
INSERT INTO change VALUES(19,1799460055002354,'append',1,18,NULL,NULL,NULL);
INSERT INTO change VALUES(20,1799460055011080,'append',1,19,NULL,NULL,NULL);
INSERT INTO change VALUES(21,1799460055202602,'append',1,20,NULL,NULL,NULL);
INSERT INTO change VALUES(22,1799460055215980,'append',1,21,NULL,NULL,NULL);
INSERT INTO change VALUES(23,1799460055216827,'append',1,22,NULL,NULL,NULL);
INSERT INTO change VALUES(24,1799460055401947,'append',1,23,NULL,NULL,NULL);
INSERT INTO change VALUES(25,1799460055411926,'append',1,24,NULL,NULL,NULL);
INSERT INTO change VALUES(26,1799460055601258,'append',1,25,NULL,NULL,NULL);
INSERT INTO change VALUES(27,1799460055613773,'append',1,26,NULL,NULL,NULL);
INSERT INTO change VALUES(28,1799460055802190,'append',1,27,NULL,NULL,NULL);
INSERT INTO change VALUES(29,1799460055814354,'append',1,28,NULL,NULL,NULL);
INSERT INTO change VALUES(30,1799460056004141,'append',1,29,NULL,NULL,NULL);
INSERT INTO change VALUES(31,1799460056010265,'append',1,30,NULL,NULL,NULL);
INSERT INTO change VALUES(32,1799460056203242,'append',1,31,NULL,NULL,NULL);
INSERT INTO change VALUES(33,1799460056211310,'append',1,32,NULL,NULL,NULL);
INSERT INTO change VALUES(34,1799460056402292,'append',1,33,NULL,NULL,NULL);
INSERT INTO change VALUES(35,1799460056411360,'append',1,34,NULL,NULL,NULL);
INSERT INTO change VALUES(36,1799460056603145,'append',1,35,NULL,NULL,NULL);
INSERT INTO change VALUES(37,1799460056611336,'append',1,36,NULL,NULL,NULL);
INSERT INTO feed VALUES(1,'25c4456f6cf7',37,33,0,0,0,NULL,0,0);
INSERT INTO wait VALUES(8,2,9223372036854775807,0,1799460048421164,'paused','','agent says retryable: unavailable');
INSERT INTO wait VALUES(13,2,3,1,1799460055410473,'awaiting_approval','01MBW2TTBJE16JTC956NPW5BW4','pay');
INSERT INTO wait VALUES(15,2,9223372036854775807,1,1799460055611321,'awaiting_approval','01MBW2TTHV93H878TQ0NN1JRC2','pay');
INSERT INTO wait VALUES(16,2,9223372036854775807,1,1799460055812646,'awaiting_approval','01MBW2TTR4M6321TNA7N4VZ7WJ','pay');
INSERT INTO wait VALUES(17,2,9223372036854775807,1,1799460056008502,'uncertain','01MBW2TTY4GFJ0K76ZH4HT00VE','lost');
INSERT INTO wait VALUES(18,2,9223372036854775807,1,1799460056207842,'uncertain','01MBW2TV4BK1VSQSQAN7A1SW9C','lost');
INSERT INTO wait VALUES(19,2,9223372036854775807,1,1799460056408343,'uncertain','01MBW2TVAMF9EJMSWNVE4XSTF5','lost');
INSERT INTO joined VALUES(1,'',65535,'');
INSERT INTO joined VALUES(2,'',65535,'');
INSERT INTO presence VALUES('gw','online',1,1799460055221932,NULL,'',1,0,0);
INSERT INTO presence VALUES('n1','offline',1,1799460063598468,5910,'1dc2539c6294',1799460046,28,28);
INSERT INTO health VALUES(1,1,1799460060004198,'[{"check":"failures","status":"degraded","reason":"steps or calls of an unattended agent have failed recently, or a device does not confirm or is not watched (see the log)"}]');
INSERT INTO health VALUES(2,3,1799460055221298,'[{"check":"store","status":"refusing","reason":"the disk is full"}]');
INSERT INTO inventory VALUES(1,'0.6.0','',3);
INSERT INTO failure VALUES(8,1,11,2,1799460055007132,1799460055011080,'m',0);
INSERT INTO failure VALUES(9,1,12,3,1799460055213742,1799460055216827,'a call of lost is uncertain',0);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('node',2);
INSERT INTO sqlite_sequence VALUES('run',15);
INSERT INTO sqlite_sequence VALUES('branch',19);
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
CREATE INDEX failure_node ON failure (node);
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
PRAGMA user_version = 12;
COMMIT;
