-- The complete current schema of a fold database.
--
-- Nodes publish events, and the broker may deliver them twice, late or out of order. The fold stores each event under its
-- key, (BranchKey, LSN). A BranchKey names a branch, which is one line of a run's history. The LSN is the event's position
-- in that branch. The views at the end of this file derive each run's history from the stored events, so the order of
-- arrival cannot affect the result. The few derived columns (such as branch.known and epoch.owner) do not depend on the
-- order either: each is a maximum, a minimum, a fact that never changes once it is set, or is recomputed from such facts.
--
-- The fold rule:
--
--  1. An event with the same key, content hash and prevlsn as a stored event is a duplicate and is ignored.
--  2. Any other event under an existing key is stored as another version, and exactly one version is shown (table record).
--     A mark is a placeholder that a node sends for an event it could not deliver. A real event is shown in preference to
--     a mark. Otherwise the smallest (content hash, prevlsn) wins. Two real events under one key are a conflict
--     (view conflict). After a restore, the node can confirm which version it has (table confirmed).
--  3. A branch is known once the fold knows where it starts: from its event with LSN 1 (a root branch), its
--     postrider.branch.opened event, a heads message or a hole (table branch).
--  4. Every branch belongs to one database of its node (table epoch). Restoring a database from a backup raises its epoch.
--     That ends its branches of lower epochs, unless a heads message of the latest epoch lists them (view surviving).
--     Sort the surviving known branches of one database and run name by (epoch, gen, ulid). A branch is live if it is the
--     last, or if the next is a root branch: then the run was removed, and its name was used again (view live).
--  5. The lineage of a live branch is that branch, then its parent up to the fork LSN, and so on to the root (view lineage).
--     Events outside every lineage were undone by a rewind or a restore (view abandoned).
--  6. The lineage is shown in LSN order for as long as each event's prevlsn is the LSN of the event before it, or points
--     into a hole: a range that the node has deleted. Any other prevlsn is a gap (view gap). LSNs alone do not reveal gaps,
--     because commands and raw messages use LSNs too and are not sent to the fold.
--  7. Events after the first gap are stored but not shown until the gap is filled (view parked).
--
-- Times are INTEGER microseconds since 1970, UTC, in columns named *_us. Event data is stored byte for byte, in a BLOB
-- that is the last column. Table record is a rowid heap in order of arrival, because with a clustered key each commit would
-- dirty one page per branch.

-- The identity and clocks of this database. The table has exactly one row.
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

-- The last transaction of each process that wrote before the current meta.writer.
CREATE TABLE writer (
  id          TEXT PRIMARY KEY,                       -- random; generated each time the store is opened
  commit_seq  INTEGER NOT NULL,
  at_us       INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

-- The nodes that send events.
CREATE TABLE node (
  id          INTEGER PRIMARY KEY AUTOINCREMENT,
  name        TEXT    NOT NULL UNIQUE,
  epoch       INTEGER NOT NULL DEFAULT 0              -- greatest epoch seen under this name, from any database
) STRICT;

-- The epochs in which each node has been seen. Several databases may have used one node name, and epochs are compared only
-- within one database: the owner. Earlier versions send no database ID. Their epochs are grouped by the rows of table restore.
-- Such a group belongs to the database ID that was seen with one of its epochs, or else is named after its first epoch.
CREATE TABLE epoch (
  node        INTEGER NOT NULL REFERENCES node (id),
  db          TEXT    NOT NULL,                       -- the database ID in the message; '': none
  epoch       INTEGER NOT NULL,
  owner       TEXT    NOT NULL,                       -- derived: a database ID, or 'epoch-' and a number
  latest      INTEGER NOT NULL,                       -- derived: the owner's greatest epoch
  PRIMARY KEY (node, db, epoch)
) STRICT, WITHOUT ROWID;

-- Evidence that two epochs of a node belong to the same database, because the later was restored from the earlier. It comes
-- from postrider.node.restored, a node's birth, a branch with a parent of a lower epoch, or heads that list such a branch.
CREATE TABLE restore (
  node         INTEGER NOT NULL REFERENCES node (id),
  epoch        INTEGER NOT NULL,
  backup_epoch INTEGER NOT NULL CHECK (backup_epoch < epoch),
  PRIMARY KEY (node, epoch, backup_epoch)
) STRICT, WITHOUT ROWID;

-- The fold's position in each node's heads, per tenant and partition. A heads message reports how far the node has shipped
-- each branch. The fold has applied all heads up to (epoch, seq), where seq is the node's ship sequence number.
CREATE TABLE cursor (
  tenant      TEXT    NOT NULL,
  part        INTEGER NOT NULL,
  node        INTEGER NOT NULL REFERENCES node (id),
  epoch       INTEGER NOT NULL,
  seq         INTEGER NOT NULL,
  db          TEXT    NOT NULL DEFAULT '',            -- database ID in those heads; '': none
  partial     INTEGER NOT NULL DEFAULT 0 CHECK (partial IN (0, 1)), -- those heads were not the last message of their reply
  PRIMARY KEY (tenant, part, node)
) STRICT, WITHOUT ROWID;

-- The run names that the fold has seen on each node. A name that was used again has several live branches.
CREATE TABLE run (
  id          INTEGER PRIMARY KEY AUTOINCREMENT,
  tenant      TEXT    NOT NULL,
  name        TEXT    NOT NULL,
  node        INTEGER NOT NULL REFERENCES node (id),
  UNIQUE (tenant, name, node)                         -- node comes last, because users often look up a run without it
) STRICT;

-- The branches of each run. A row is created as soon as any message refers to the branch, even if only as a parent. A branch
-- can become live only once it is known, because until then its position in the run is undetermined.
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
  kept_epoch  INTEGER,                                -- greatest epoch whose heads list the branch, so it survived a restore
  heads_seq   INTEGER,                                -- ship sequence number of that heads message
  heads_live  INTEGER CHECK (heads_live IN (0, 1)),   -- whether that message reports the branch as live
  heads_lsn   INTEGER,                                -- LSN of the last shipped event, according to that message
  requeue_seq INTEGER NOT NULL DEFAULT 0,             -- ship sequence number of the last requeued event, from heads; 0: none
  db          TEXT    NOT NULL DEFAULT '',            -- database ID, if any message about the branch had one
  UNIQUE (run, ulid),
  CHECK ((opened_lsn IS NULL) = (opened_hash IS NULL))
) STRICT;
CREATE INDEX branch_rank ON branch (run, epoch, gen, ulid) WHERE known = 1;
CREATE INDEX branch_unknown ON branch (run) WHERE known = 0;

-- Every distinct event that has arrived. Of the versions under one (branch, lsn), one has shown = 1, unless all are
-- superseded: a real event in preference to a mark, then the smallest (content hash, prevlsn). The other versions are kept
-- with shown = 0. Two real events under one key are a conflict. shown only selects the version: the event may still be
-- parked or abandoned.
CREATE TABLE record (
  id          INTEGER PRIMARY KEY,
  branch      INTEGER NOT NULL REFERENCES branch (id),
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
CREATE UNIQUE INDEX record_key ON record (branch, lsn) WHERE shown = 1;
CREATE INDEX record_beside ON record (branch, lsn) WHERE shown = 0;
CREATE INDEX record_mark ON record (branch, lsn) WHERE mark = 1 AND shown = 1;

-- What a restored node has stated about disputed keys: in this epoch, it has no event between lo and hi, exclusive, and the
-- given event at hi. If several rows cover an LSN, the one with the greatest epoch counts.
CREATE TABLE confirmed (
  branch      INTEGER NOT NULL REFERENCES branch (id),
  hi          INTEGER NOT NULL,
  epoch       INTEGER NOT NULL,
  lo          INTEGER NOT NULL CHECK (lo < hi),
  occurred_us INTEGER,                                -- time of the event at hi; NULL: there is none
  hash        BLOB,                                   -- its content hash; NULL: there is none, or the node sent a mark
  PRIMARY KEY (branch, hi, epoch)
) STRICT, WITHOUT ROWID;

-- The versions that contradict table confirmed. They come from a history that the node lost when it was rolled back.
CREATE TABLE superseded (
  record      INTEGER PRIMARY KEY REFERENCES record (id)
) STRICT;

-- Ranges of LSNs, lo to hi inclusive, that will never arrive because retention deleted them at the node, or an
-- operator has accepted their loss.
CREATE TABLE hole (
  branch      INTEGER NOT NULL REFERENCES branch (id),
  lo          INTEGER NOT NULL CHECK (lo > 0),
  hi          INTEGER NOT NULL CHECK (hi >= lo),
  at_us       INTEGER NOT NULL,
  PRIMARY KEY (branch, lo, hi)
) STRICT, WITHOUT ROWID;

-- The queue of runs to check for gaps. Gaps are derived, and the queue avoids deriving them for every run on every scan.
CREATE TABLE doubt (
  run         INTEGER PRIMARY KEY REFERENCES run (id),
  times       INTEGER NOT NULL,                       -- how often the run was queued; a scan deletes the row only if unchanged
  queued      INTEGER NOT NULL DEFAULT 0              -- grows with meta.commit_seq, so that a scan can read only the changed rows
) STRICT;
CREATE INDEX doubt_queued ON doubt (queued);

-- Failed resends per event. A resend has failed if the end of the node's reply arrived but the requested event did not: the
-- broker acknowledged the event and then dropped it. After maxFailedResends failures, the fold requests a mark instead. An
-- event for which a mark is stored is requested again while it has a row here with times below that limit.
CREATE TABLE vain (
  branch      INTEGER NOT NULL REFERENCES branch (id),
  lsn         INTEGER NOT NULL,
  times       INTEGER NOT NULL,
  PRIMARY KEY (branch, lsn)
) STRICT, WITHOUT ROWID;

-- The tenants and partitions that the fold consumed when it last subscribed. Without a row, it consumes all.
CREATE TABLE scope (
  id          INTEGER PRIMARY KEY CHECK (id = 1),
  tenant      TEXT    NOT NULL,                       -- '': all tenants
  parts       INTEGER NOT NULL                        -- bit n is set for partition n
) STRICT;

-- The findings of the running fold that depend on time, kept for verification and across restarts. A node is silent if it is
-- announced as online but does not answer probes. Kind 'missing' means that repair has not closed its gaps in time.
CREATE TABLE alarm (
  node        TEXT    NOT NULL,                       -- name
  tenant      TEXT    NOT NULL,
  kind        TEXT    NOT NULL CHECK (kind IN ('silent', 'missing')),
  ship_seq    INTEGER NOT NULL,                       -- silent: the ship sequence number that the node last announced
  accepted    INTEGER NOT NULL CHECK (accepted IN (0, 1)), -- silent: an operator has accepted it, until ship_seq changes
  PRIMARY KEY (node, tenant, kind)
) STRICT, WITHOUT ROWID;

-- Messages that are not a valid event or control message for their topic. Only the newest rows are kept, each with the
-- start of its payload. The greatest id is the total number of malformed messages.
CREATE TABLE malformed (
  id          INTEGER PRIMARY KEY AUTOINCREMENT,
  topic       TEXT    NOT NULL,
  reason      TEXT    NOT NULL,
  at_us       INTEGER NOT NULL,
  size        INTEGER NOT NULL,                       -- size of the full payload in bytes
  payload     BLOB    NOT NULL
) STRICT;

-- The branches that no restore has ended. The events of an ended branch count only where they are in the lineage of a later
-- branch. A branch also survives if the backup had a later run of the same name and epoch: earlier versions list only the
-- last removed run of a name in their heads.
CREATE VIEW surviving AS
SELECT b.run, b.id AS branch, r.node, e.owner, e.latest, b.epoch, b.gen, b.ulid, b.known, b.parent, b.fork_lsn
FROM branch b CROSS JOIN run r ON r.id = b.run CROSS JOIN epoch e ON e.node = r.node AND e.db = b.db AND e.epoch = b.epoch
WHERE b.epoch = e.latest OR b.kept_epoch = e.latest
   OR EXISTS (SELECT 1 FROM branch k WHERE k.run = b.run AND k.known = 1 AND k.epoch = b.epoch AND k.gen > b.gen
                AND k.parent IS NULL AND k.kept_epoch = e.latest AND k.db IN (b.db, e.owner));

-- The branches on which a history ends: the next known branch of the same database and run name is a root, or there is none.
-- A head is live if it is known, and unplaced otherwise.
CREATE VIEW head AS
SELECT s.run, s.branch, s.node, s.owner, s.latest, s.known, s.fork_lsn
FROM surviving s
WHERE coalesce((SELECT n.parent IS NULL FROM surviving n
                WHERE n.run = s.run AND n.known = 1 AND n.owner = s.owner AND (n.epoch, n.gen, n.ulid) > (s.epoch, s.gen, s.ulid)
                ORDER BY n.epoch, n.gen, n.ulid LIMIT 1), 1);

-- The live branches of each run name, or one row with NULL if it has none. There are several if the name was used again,
-- after its run was removed or by another database.
CREATE VIEW live AS
SELECT r.id AS run, b.id AS branch
FROM run r LEFT JOIN branch b ON b.run = r.id AND b.known = 1 AND EXISTS (SELECT 1 FROM head h WHERE h.branch = b.id);

-- Branches that would be live if they were known: their branch.opened event (or LSN 1 of a root) is missing. This is
-- treated like any other loss. The first stored event of such a branch follows a gap, and all of its events are parked.
CREATE VIEW unplaced AS
SELECT run, branch FROM head WHERE known = 0;

-- The segments (lo, hi] that make up the history of each head: the head itself, then each ancestor cut off at the fork. The
-- chain stops before a parent whose gen is not lower than its child's, which rules out cycles.
CREATE VIEW lineage AS
WITH RECURSIVE chain (run, head, branch, lo, hi) AS (
  SELECT run, branch, branch, fork_lsn, 9223372036854775807 FROM head
  UNION ALL
  SELECT c.run, c.head, p.id, p.fork_lsn, min(c.lo, c.hi)
  FROM chain c JOIN branch b ON b.id = c.branch JOIN branch p ON p.id = b.parent AND p.gen < b.gen
)
SELECT run, head, branch, lo, hi FROM chain;

-- The events in the history of each head. Column before is the LSN of the preceding stored event. For the first event it
-- is 0, or -1 if the head is unplaced, so that no prevlsn can match it.
CREATE VIEW line AS
SELECT c.run, c.head, r.branch, r.lsn, r.prevlsn,
       lag(r.lsn, 1, h.known - 1) OVER (PARTITION BY c.head ORDER BY r.lsn) AS before
FROM lineage c
JOIN branch h ON h.id = c.head
JOIN record r ON r.branch = c.branch AND r.shown = 1 AND r.lsn > c.lo AND r.lsn <= c.hi;

-- The gaps in the history of each head. Column after is the last event before the gap (0 if none), missing is the LSN of an
-- event that must exist, and next is the first event after the gap. The second SELECT finds a missing tail: heads report
-- that the node shipped an event, but neither that event nor a later one has arrived. In that case next is NULL.
CREATE VIEW gap AS
SELECT l.run, l.head, l.branch, max(l.before, 0) AS after, l.prevlsn AS missing, l.lsn AS next
FROM line l
WHERE l.prevlsn <> l.before
  AND NOT EXISTS (SELECT 1 FROM hole o JOIN lineage c ON c.branch = o.branch AND c.head = l.head
                  WHERE l.prevlsn BETWEEN o.lo AND o.hi AND l.prevlsn > c.lo AND l.prevlsn <= c.hi)
UNION ALL
SELECT b.run, b.id, b.id, coalesce((SELECT max(r.lsn) FROM record r WHERE r.branch = b.id AND r.shown = 1), 0) AS last, b.heads_lsn, NULL
FROM head v JOIN branch b ON b.id = v.branch
WHERE b.heads_lsn > last AND b.heads_lsn > b.fork_lsn
  AND NOT EXISTS (SELECT 1 FROM hole o WHERE o.branch = b.id AND b.heads_lsn BETWEEN o.lo AND o.hi);

-- The events that follow the first gap in the history of a head. They are stored but not shown.
CREATE VIEW parked AS
SELECT c.run, c.head, r.branch, r.lsn
FROM (SELECT head, min(next) AS next FROM gap GROUP BY head) g
JOIN lineage c ON c.head = g.head
JOIN record r ON r.branch = c.branch AND r.shown = 1 AND r.lsn > c.lo AND r.lsn <= c.hi AND r.lsn >= g.next;

-- The events outside every lineage. A rewind or a restore has undone them.
CREATE VIEW abandoned AS
SELECT b.run, r.branch, r.lsn
FROM record r JOIN branch b ON b.id = r.branch
WHERE r.shown = 1
  AND NOT EXISTS (SELECT 1 FROM lineage c WHERE c.branch = r.branch AND r.lsn > c.lo AND r.lsn <= c.hi);

-- The keys under which different real events have arrived. Column contents is the number of versions, not counting marks
-- and superseded versions. Keys that a restore has undone are left out, because the node can no longer settle them.
CREATE VIEW conflict AS
SELECT b.run, r.branch, r.lsn, count(*) + 1 AS contents
FROM record r CROSS JOIN branch b ON b.id = r.branch CROSS JOIN run u ON u.id = b.run
LEFT JOIN epoch e ON e.node = u.node AND e.db = b.db AND e.epoch = b.epoch
WHERE r.shown = 0 AND r.mark = 0 AND r.id NOT IN (SELECT record FROM superseded)
  AND (b.epoch = e.latest OR EXISTS (SELECT 1 FROM lineage c WHERE c.branch = r.branch AND r.lsn > c.lo AND r.lsn <= c.hi))
GROUP BY r.branch, r.lsn;
