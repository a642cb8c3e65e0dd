-- Written by Postrider 0.2.0. See writeFixtures in internal/test/compat.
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
  PRIMARY KEY (branch, hi)
) STRICT, WITHOUT ROWID;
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
INSERT INTO meta VALUES(1,'f1','postrider-fold-f1-w3uydhho','69eccea3-749b-47b1-b415-dec7b8f20baf',1798442132483203,1877136957,1798442132483202,1798442132483202,0,72,'7ALXJAXFT5RTO2NWMFVWRMGBDD',1,0);
INSERT INTO size_sample VALUES(1798442094183255,208896);
INSERT INTO node VALUES(1,'n1',1798442096);
INSERT INTO epoch VALUES(1,'7270c905909e',1798442096,'7270c905909e',1798442096);
INSERT INTO cursor VALUES('default',0,1,1798442096,23,'7270c905909e',0,'');
INSERT INTO cursor VALUES('default',1,1,1798442096,23,'7270c905909e',0,'');
INSERT INTO cursor VALUES('default',2,1,1798442096,23,'7270c905909e',0,'');
INSERT INTO cursor VALUES('default',3,1,1798442096,23,'7270c905909e',0,'');
INSERT INTO cursor VALUES('default',4,1,1798442096,3,'7270c905909e',0,'');
INSERT INTO cursor VALUES('default',5,1,1798442096,3,'7270c905909e',0,'');
INSERT INTO cursor VALUES('default',6,1,1798442096,3,'7270c905909e',0,'');
INSERT INTO cursor VALUES('default',7,1,1798442096,3,'7270c905909e',0,'');
INSERT INTO cursor VALUES('default',8,1,1798442096,23,'7270c905909e',0,'');
INSERT INTO cursor VALUES('default',9,1,1798442096,3,'7270c905909e',0,'');
INSERT INTO cursor VALUES('default',10,1,1798442096,23,'7270c905909e',0,'');
INSERT INTO cursor VALUES('default',11,1,1798442096,23,'7270c905909e',0,'');
INSERT INTO cursor VALUES('default',12,1,1798442096,3,'7270c905909e',0,'');
INSERT INTO cursor VALUES('default',13,1,1798442096,3,'7270c905909e',0,'');
INSERT INTO cursor VALUES('default',14,1,1798442096,3,'7270c905909e',0,'');
INSERT INTO cursor VALUES('default',15,1,1798442096,3,'7270c905909e',0,'');
INSERT INTO run VALUES(1,'default','rewound',1);
INSERT INTO run VALUES(4,'default','timers',1);
INSERT INTO run VALUES(5,'default','done',1);
INSERT INTO run VALUES(6,'default','failed',1);
INSERT INTO run VALUES(7,'default','dead',1);
INSERT INTO run VALUES(8,'default','paused',1);
INSERT INTO run VALUES(9,'default','poison',1);
INSERT INTO run VALUES(10,'default','paid',1);
INSERT INTO run VALUES(11,'default','approve',1);
INSERT INTO run VALUES(12,'default','reject',1);
INSERT INTO run VALUES(13,'default','retry',1);
INSERT INTO run VALUES(14,'default','resolve',1);
INSERT INTO run VALUES(15,'default','fail',1);
INSERT INTO branch VALUES(1,1,'01MAXR16GVS9183V4KGJZG067H',1798442096,1,1,NULL,NULL,0,NULL,NULL,1798442096,3,1,3,0,'7270c905909e',NULL);
INSERT INTO branch VALUES(3,1,'01MAXR1839Q65K0E49SZ5JBSSG',1798442096,2,1,1,1,2,3,X'935B61537CA18CA63632E2F782FCE49167E4854B6C260C3E9E450D3D12B36328',1798442096,23,1,4,0,'7270c905909e',NULL);
INSERT INTO branch VALUES(5,4,'01MAXR18GG6NP901CAXJNREA22',1798442096,1,1,NULL,NULL,0,NULL,NULL,1798442096,23,1,1,0,'7270c905909e',NULL);
INSERT INTO branch VALUES(6,5,'01MAXR18W2CWGH458G43SGZMZ3',1798442096,1,1,NULL,NULL,0,NULL,NULL,1798442096,23,1,2,0,'7270c905909e',NULL);
INSERT INTO branch VALUES(7,6,'01MAXR1923VN65G9HFY4XTBYZC',1798442096,1,1,NULL,NULL,0,NULL,NULL,1798442096,23,1,2,0,'7270c905909e',NULL);
INSERT INTO branch VALUES(8,7,'01MAXR196QV55P63Z0DPTDPFS1',1798442096,1,1,NULL,NULL,0,NULL,NULL,1798442096,23,1,1,0,'7270c905909e',NULL);
INSERT INTO branch VALUES(9,8,'01MAXR19C3YR7AJ6PVQY0RVBT4',1798442096,1,1,NULL,NULL,0,NULL,NULL,1798442096,23,1,2,0,'7270c905909e',NULL);
INSERT INTO branch VALUES(10,9,'01MAXR1AK4B66PAE0JY3D09B3H',1798442096,1,1,NULL,NULL,0,NULL,NULL,1798442096,23,1,4,0,'7270c905909e',NULL);
INSERT INTO branch VALUES(11,10,'01MAXR1H5FZBZHG2BM58GJENNF',1798442096,1,1,NULL,NULL,0,NULL,NULL,1798442096,23,1,4,0,'7270c905909e',NULL);
INSERT INTO branch VALUES(12,11,'01MAXR1HFF4RMMAX8DQDP1MK6K',1798442096,1,1,NULL,NULL,0,NULL,NULL,1798442096,23,1,2,0,'7270c905909e',NULL);
INSERT INTO branch VALUES(13,12,'01MAXR1HS1V6YF13SN3VTGDX8F',1798442096,1,1,NULL,NULL,0,NULL,NULL,1798442096,23,1,2,0,'7270c905909e',NULL);
INSERT INTO branch VALUES(14,13,'01MAXR1J2GFBEV8G2RTFJKWQJR',1798442096,1,1,NULL,NULL,0,NULL,NULL,1798442096,23,1,2,0,'7270c905909e',NULL);
INSERT INTO branch VALUES(15,14,'01MAXR1JD3K30CXE4NAMZ3275V',1798442096,1,1,NULL,NULL,0,NULL,NULL,1798442096,23,1,2,0,'7270c905909e',NULL);
INSERT INTO branch VALUES(16,15,'01MAXR1JKEPRDQP52QM3VJV2PJ',1798442096,1,1,NULL,NULL,0,NULL,NULL,1798442096,23,1,2,0,'7270c905909e',NULL);
INSERT INTO record VALUES(1,1,1,0,1,0,0,1798442097177370,1798442097177370,1798442097223481,'postrider.run.started','','01MAXR16GPEB68V4MAVSJGP915','01MAXR16GPEB68V4MAVSJGP915','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(2,1,2,1,1,0,1,1798442097267589,1798442097267675,1798442097296961,'emitted','','01MAXR16GPEB68V4MAVSJGP915','01MAXR16GPEB68V4MAVSJGP915','',X'226B65707422');
INSERT INTO record VALUES(3,1,3,2,1,0,2,1798442097614765,1798442097614857,1798442097621573,'emitted','','01MAXR16V29AMWWKAWPBZFBN36','01MAXR16V29AMWWKAWPBZFBN36','',X'22756E646F6E6522');
INSERT INTO record VALUES(4,3,3,2,1,0,1,1798442098768888,1798442098768888,1798442099006466,'postrider.branch.opened','','','','',X'7B22706172656E74223A2230314D41585231364756533931383356344B474A5A4730363748222C22666F726B5F73746570223A312C22666F726B5F6C736E223A322C22726561736F6E223A2274657374227D');
INSERT INTO record VALUES(5,3,4,3,1,0,2,1798442099015304,1798442099015363,1798442099021065,'emitted','','01MAXR185Y8J6T9FRMRV0030Y4','01MAXR185Y8J6T9FRMRV0030Y4','',X'22616674657222');
INSERT INTO record VALUES(6,5,1,0,1,0,0,1798442099208283,1798442099208283,1798442099403035,'postrider.run.started','','01MAXR18FSQZM50MVQ6RXF1X7F','01MAXR18FSQZM50MVQ6RXF1X7F','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(7,6,1,0,1,0,0,1798442099567223,1798442099567223,1798442099604092,'postrider.run.started','','first','first','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(8,6,2,1,1,0,1,1798442099626445,1798442099626530,1798442099636194,'postrider.run.done','','first','first','',X'6E756C6C');
INSERT INTO record VALUES(9,7,1,0,1,0,0,1798442099774229,1798442099774229,1798442099815754,'postrider.run.started','','01MAXR191J4PG9V6DC4K2F20M0','01MAXR191J4PG9V6DC4K2F20M0','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(10,7,2,1,1,0,1,1798442099821455,1798442099821671,1798442099842502,'postrider.run.failed','','01MAXR191J4PG9V6DC4K2F20M0','01MAXR191J4PG9V6DC4K2F20M0','',X'6E756C6C');
INSERT INTO record VALUES(11,8,1,0,1,0,0,1798442099914919,1798442099914919,1798442100010521,'postrider.run.started','','01MAXR195VZ7DGM6YFF3MET3DP','01MAXR195VZ7DGM6YFF3MET3DP','',X'7B226167656E74223A2262227D');
INSERT INTO record VALUES(12,9,1,0,1,0,0,1798442100082141,1798442100082141,1798442100204383,'postrider.run.started','','01MAXR19BENP1F73B6JGMG9WT0','01MAXR19BENP1F73B6JGMG9WT0','',X'7B226167656E74223A2262227D');
INSERT INTO record VALUES(13,9,2,1,1,0,0,1798442100222358,1798442100222358,1798442100236900,'postrider.run.paused','','01MAXR19BENP1F73B6JGMG9WT0','01MAXR19BENP1F73B6JGMG9WT0','',X'7B22726561736F6E223A226167656E74207361797320726574727961626C653A20756E617661696C61626C65227D');
INSERT INTO record VALUES(14,10,1,0,1,0,0,1798442101346570,1798442101346570,1798442101403452,'postrider.run.started','','01MAXR1AJTWG1G47QN9J7NW2E9','01MAXR1AJTWG1G47QN9J7NW2E9','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(15,10,2,1,1,0,1,1798442101417542,1798442101417628,1798442101424738,'emitted','','01MAXR1AJTWG1G47QN9J7NW2E9','01MAXR1AJTWG1G47QN9J7NW2E9','',X'226265666F726522');
INSERT INTO record VALUES(16,10,3,2,1,1,2,1798442101808728,1798442101808810,1798442107929290,'postrider.record.dead','','','','',X'7B2274797065223A22656D6974746564222C22617474656D707473223A332C22726561736F6E223A22706F69736F6E222C2266697273745F6572726F72223A2262726F6B657220636C6F7365642074686520636F6E6E656374696F6E222C226C6173745F6572726F72223A227468652062726F6B657220636C6F7365732074686520636F6E6E656374696F6E207768656E20697420676574732074686973207265636F7264227D');
INSERT INTO record VALUES(17,10,4,3,1,0,3,1798442102207230,1798442102207301,1798442107930416,'emitted','','01MAXR1B6VF0WTJFD5M7B1YC39','01MAXR1B6VF0WTJFD5M7B1YC39','',X'22616674657222');
INSERT INTO record VALUES(18,11,1,0,1,0,0,1798442108077648,1798442108077648,1798442108208086,'postrider.run.started','','01MAXR1H4R56X7RTEAN5M9AN97','01MAXR1H4R56X7RTEAN5M9AN97','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(19,11,2,1,1,0,1,1798442108217083,1798442108217083,1798442108226477,'postrider.call.awaiting_approval','01MAXR1H9S3JXSXB7JTHFM4J83','01MAXR1H4R56X7RTEAN5M9AN97','01MAXR1H4R56X7RTEAN5M9AN97','',X'7B226964223A2230314D41585231483953334A58535842374A5448464D344A3833222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D');
INSERT INTO record VALUES(20,12,1,0,1,0,0,1798442108398486,1798442108398486,1798442108602790,'postrider.run.started','','01MAXR1HF8H1DHR8CKAYE4YWBC','01MAXR1HF8H1DHR8CKAYE4YWBC','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(21,12,2,1,1,0,1,1798442108608461,1798442108608461,1798442108612822,'postrider.call.awaiting_approval','01MAXR1HP0519YX5PC7PAZ394Y','01MAXR1HF8H1DHR8CKAYE4YWBC','01MAXR1HF8H1DHR8CKAYE4YWBC','',X'7B226964223A2230314D4158523148503035313959583550433750415A33393459222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D');
INSERT INTO record VALUES(22,13,1,0,1,0,0,1798442108701969,1798442108701969,1798442108810490,'postrider.run.started','','01MAXR1HRWS2EQ85NW0S5J9WD9','01MAXR1HRWS2EQ85NW0S5J9WD9','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(23,13,2,1,1,0,1,1798442108818580,1798442108818580,1798442108832011,'postrider.call.awaiting_approval','01MAXR1HWJTPDNYS78BHM8DKB3','01MAXR1HRWS2EQ85NW0S5J9WD9','01MAXR1HRWS2EQ85NW0S5J9WD9','',X'7B226964223A2230314D4158523148574A5450444E5953373842484D38444B4233222C22746F6F6C223A22706179222C22737461747573223A226177616974696E675F617070726F76616C227D');
INSERT INTO record VALUES(24,14,1,0,1,0,0,1798442109007628,1798442109007628,1798442109205524,'postrider.run.started','','01MAXR1J23CXX5N3GM2ZZC12YD','01MAXR1J23CXX5N3GM2ZZC12YD','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(25,14,2,1,1,0,1,1798442109220734,1798442109220734,1798442109234373,'postrider.call.uncertain','01MAXR1J8S2RXN1Y4GSP8X4G0B','01MAXR1J23CXX5N3GM2ZZC12YD','','',X'7B226964223A2230314D415852314A38533252584E315934475350385834473042222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D');
INSERT INTO record VALUES(26,15,1,0,1,0,0,1798442109342785,1798442109342785,1798442109407408,'postrider.run.started','','01MAXR1JCTDE440XBS5WY397YE','01MAXR1JCTDE440XBS5WY397YE','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(27,15,2,1,1,0,1,1798442109426507,1798442109426507,1798442109430696,'postrider.call.uncertain','01MAXR1JF23EJNE5AK2Z4T8BX3','01MAXR1JCTDE440XBS5WY397YE','','',X'7B226964223A2230314D415852314A463233454A4E4535414B325A345438425833222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D');
INSERT INTO record VALUES(28,16,1,0,1,0,0,1798442109548567,1798442109548567,1798442109602069,'postrider.run.started','','01MAXR1JK7G0SBSHPCT678BFDA','01MAXR1JK7G0SBSHPCT678BFDA','',X'7B226167656E74223A2261227D');
INSERT INTO record VALUES(29,16,2,1,1,0,1,1798442109633937,1798442109633937,1798442109638835,'postrider.call.uncertain','01MAXR1JNMF1R8S0G1Q6FCTT1G','01MAXR1JK7G0SBSHPCT678BFDA','','',X'7B226964223A2230314D415852314A4E4D46315238533047315136464354543147222C22746F6F6C223A226C6F7374222C22737461747573223A22756E6365727461696E227D');
INSERT INTO record VALUES(30,11,3,2,1,0,1,1798442109733262,1798442109733262,1798442109807829,'postrider.call.pending','01MAXR1H9S3JXSXB7JTHFM4J83','01MAXR1H4R56X7RTEAN5M9AN97','','',X'7B226964223A2230314D41585231483953334A58535842374A5448464D344A3833222C22746F6F6C223A22706179222C22737461747573223A2270656E64696E67227D');
INSERT INTO record VALUES(31,11,4,3,1,0,1,1798442109817210,1798442109817210,1798442109829629,'postrider.call.done','01MAXR1H9S3JXSXB7JTHFM4J83','01MAXR1H4R56X7RTEAN5M9AN97','','',X'7B226964223A2230314D41585231483953334A58535842374A5448464D344A3833222C22746F6F6C223A22706179222C22737461747573223A22646F6E65222C226F7574636F6D65223A226F6B227D');
INSERT INTO visible VALUES(1,'7270c905909e',0,2,2,4);
INSERT INTO visible VALUES(3,'7270c905909e',2,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(5,'7270c905909e',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(6,'7270c905909e',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(7,'7270c905909e',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(8,'7270c905909e',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(9,'7270c905909e',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(10,'7270c905909e',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(11,'7270c905909e',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(12,'7270c905909e',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(13,'7270c905909e',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(14,'7270c905909e',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(15,'7270c905909e',0,9223372036854775807,NULL,0);
INSERT INTO visible VALUES(16,'7270c905909e',0,9223372036854775807,NULL,0);
INSERT INTO change VALUES(1,1798442097223481,'append',1,1,NULL,NULL,NULL);
INSERT INTO change VALUES(2,1798442097296961,'append',1,2,NULL,NULL,NULL);
INSERT INTO change VALUES(3,1798442097621573,'append',1,3,NULL,NULL,NULL);
INSERT INTO change VALUES(4,1798442099006466,'undo',1,NULL,1,3,3);
INSERT INTO change VALUES(5,1798442099006466,'append',1,4,NULL,NULL,NULL);
INSERT INTO change VALUES(6,1798442099021065,'append',1,5,NULL,NULL,NULL);
INSERT INTO change VALUES(7,1798442099403035,'append',1,6,NULL,NULL,NULL);
INSERT INTO change VALUES(8,1798442099604092,'append',1,7,NULL,NULL,NULL);
INSERT INTO change VALUES(9,1798442099636194,'append',1,8,NULL,NULL,NULL);
INSERT INTO change VALUES(10,1798442099815754,'append',1,9,NULL,NULL,NULL);
INSERT INTO change VALUES(11,1798442099842502,'append',1,10,NULL,NULL,NULL);
INSERT INTO change VALUES(12,1798442100010521,'append',1,11,NULL,NULL,NULL);
INSERT INTO change VALUES(13,1798442100204383,'append',1,12,NULL,NULL,NULL);
INSERT INTO change VALUES(14,1798442100236900,'append',1,13,NULL,NULL,NULL);
INSERT INTO change VALUES(15,1798442101403452,'append',1,14,NULL,NULL,NULL);
INSERT INTO change VALUES(16,1798442101424738,'append',1,15,NULL,NULL,NULL);
INSERT INTO change VALUES(17,1798442107929289,'append',1,16,NULL,NULL,NULL);
INSERT INTO change VALUES(18,1798442107930415,'append',1,17,NULL,NULL,NULL);
INSERT INTO change VALUES(19,1798442108208085,'append',1,18,NULL,NULL,NULL);
INSERT INTO change VALUES(20,1798442108226476,'append',1,19,NULL,NULL,NULL);
INSERT INTO change VALUES(21,1798442108602789,'append',1,20,NULL,NULL,NULL);
INSERT INTO change VALUES(22,1798442108612821,'append',1,21,NULL,NULL,NULL);
INSERT INTO change VALUES(23,1798442108810489,'append',1,22,NULL,NULL,NULL);
INSERT INTO change VALUES(24,1798442108832010,'append',1,23,NULL,NULL,NULL);
INSERT INTO change VALUES(25,1798442109205523,'append',1,24,NULL,NULL,NULL);
INSERT INTO change VALUES(26,1798442109234372,'append',1,25,NULL,NULL,NULL);
INSERT INTO change VALUES(27,1798442109407407,'append',1,26,NULL,NULL,NULL);
INSERT INTO change VALUES(28,1798442109430695,'append',1,27,NULL,NULL,NULL);
INSERT INTO change VALUES(29,1798442109602068,'append',1,28,NULL,NULL,NULL);
INSERT INTO change VALUES(30,1798442109638834,'append',1,29,NULL,NULL,NULL);
INSERT INTO change VALUES(31,1798442109807828,'append',1,30,NULL,NULL,NULL);
INSERT INTO change VALUES(32,1798442109829628,'append',1,31,NULL,NULL,NULL);
INSERT INTO feed VALUES(1,'a98d0ed95484',32,31,0,0,0,NULL,0,0);
INSERT INTO presence VALUES('n1','offline',1,1798442127973069,15056,'7270c905909e',1798442096,23,23);
DELETE FROM sqlite_sequence;
INSERT INTO sqlite_sequence VALUES('node',53);
INSERT INTO sqlite_sequence VALUES('run',28);
INSERT INTO sqlite_sequence VALUES('branch',30);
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
CREATE INDEX change_record ON change (record) WHERE record IS NOT NULL;
CREATE INDEX change_branch ON change (branch) WHERE branch IS NOT NULL;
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
CREATE VIEW events AS
SELECT +u.tenant AS tenant, +n.name AS node, v.db AS database, u.name AS run, b.ulid AS branch, r.lsn, r.step, r.type, r.subject,
       replace(datetime((r.occurred_us + 62167219200000000) / 1000000 - 62167219200, 'unixepoch'), ' ', 'T')
         || printf('.%06dZ', (r.occurred_us + 62167219200000000) % 1000000) AS time,
       r.correlation, CAST(r.data AS TEXT) AS data
FROM run u JOIN node n ON n.id = u.node JOIN branch b ON b.run = u.id JOIN visible v ON v.branch = b.id
JOIN record r ON r.branch = b.id AND r.shown = 1 AND +r.lsn > v.lo AND +r.lsn <= v.hi;
PRAGMA application_id = 1347634756;
PRAGMA user_version = 6;
COMMIT;
