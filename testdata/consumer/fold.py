#!/usr/bin/env python3
"""Implements the fold rule in docs/reference/wire-protocol.md: stores each Postrider event once in SQLite and derives each run's history.

    fold.py DB /NODE/TENANT/RUN      prints a run from consumer.py's database, like `postrider fold show RUN -o json`;
                                     if the name was used more than once, prints one line for each history
"""
import hashlib, json, re, sqlite3, sys
from dataclasses import dataclass
from datetime import datetime, timedelta

SCHEMA = """PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
-- Every distinct version of an event. Two rows with the same key (source, lsn) are a conflict, unless one is a mark.
CREATE TABLE IF NOT EXISTS record (source TEXT, lsn INTEGER, mark INTEGER, hash TEXT, prevlsn INTEGER, epoch INTEGER,
  gen INTEGER, type TEXT, data TEXT, subject TEXT, time TEXT, PRIMARY KEY (source, lsn, mark, hash, prevlsn));
-- The version that counts for each key: a real event in preference to a mark, then the smaller hash.
CREATE VIEW IF NOT EXISTS event AS SELECT * FROM (
  SELECT *, row_number() OVER (PARTITION BY source, lsn ORDER BY mark, hash, prevlsn) AS place FROM record) WHERE place = 1;
-- The database that each branch belongs to. Postrider 0.1.0 does not send it.
CREATE TABLE IF NOT EXISTS origin (source TEXT PRIMARY KEY, db TEXT);
-- Malformed messages. They are acknowledged like the others, because a redelivery would fail in the same way.
CREATE TABLE IF NOT EXISTS odd (topic TEXT, payload BLOB, PRIMARY KEY (topic, payload))"""
SPACE, VALUE = re.compile(r"[ \t\r\n]*").match, json.JSONDecoder(parse_int=str, parse_float=str).raw_decode
ZSTD_MAGIC, MAX_BATCH_EVENTS, MAX_BATCH_BYTES = b"\x28\xb5\x2f\xfd", 64, 65536
INVALID = ValueError, LookupError, TypeError, AttributeError, ArithmeticError, RecursionError  # not sqlite3.Error or ImportError


@dataclass(order=True)
class Branch:
    """What is known about one branch. Later branches of a run sort last."""
    epoch: int
    gen: int
    source: str
    db: str  # the database that it belongs to
    known: bool  # its first event has arrived
    parent: str = ""  # source of the parent branch
    fork_lsn: int = 0


def connect(path):
    db = sqlite3.connect(path)
    db.executescript(SCHEMA)
    return db


def attributes(text):
    """Parses the envelope but keeps data as raw text, because json.loads and json.dumps would turn 1.00 into 1.0."""
    json.loads(text, parse_int=str, parse_float=str)  # raises unless the whole text is valid JSON
    found, at = {}, SPACE(text, 0).end()
    while text[at] != "}":
        name, at = VALUE(text, SPACE(text, at + 1).end())
        start = SPACE(text, SPACE(text, at).end() + 1).end()  # after the colon
        value, at = VALUE(text, start)
        found[name], at = text[start:at] if name == "data" else value, SPACE(text, at).end()
    return found


def unbatch(frame):
    """Returns the bytes of each event in a batch. It never decompresses more than MAX_BATCH_BYTES."""
    import zstandard  # needed only for nodes with --batch: apt-get install python3-zstandard
    try:
        if zstandard.frame_content_size(frame) > MAX_BATCH_BYTES:  # max_output_size applies only to a frame that states no size
            raise ValueError("the batch is too large")
        decompressor = zstandard.ZstdDecompressor(max_window_size=8 << 20)
        text = decompressor.decompress(frame, max_output_size=MAX_BATCH_BYTES, allow_extra_data=False).decode()
    except zstandard.ZstdError as why:
        raise ValueError(why) from why

    parsed = json.loads(text, parse_int=str, parse_float=str)
    if not isinstance(parsed, list) or not 1 <= len(parsed) <= MAX_BATCH_EVENTS:
        raise ValueError(f"not an array of 1 to {MAX_BATCH_EVENTS} events")
    events, at = [], SPACE(text, 0).end()
    for _ in parsed:
        start = SPACE(text, at + 1).end()  # after the bracket or comma
        _, end = VALUE(text, start)
        events.append(text[start:end].encode())
        at = SPACE(text, end).end()
    return events


def fold(db, topic, payload):
    """Stores the events of one message. They are on disk when this returns; if this raises, do not acknowledge the message."""
    with db:  # one transaction
        try:
            events = unbatch(payload) if payload.startswith(ZSTD_MAGIC) else [payload]
        except INVALID as why:
            return store_malformed(db, topic, payload, why)
        for event in events:
            store(db, topic, event)


def store_malformed(db, topic, payload, why):
    db.execute("INSERT INTO odd VALUES (?, ?) ON CONFLICT DO NOTHING", (topic, payload))
    print(f"malformed message on {topic}: {why!r}", file=sys.stderr)


def store(db, topic, payload):
    """Stores one event unless it is a duplicate."""
    try:
        e, (tenant, kind, _, node, run) = attributes(payload.decode()), topic.split("/")[-5:]
        lsn, prevlsn, epoch, gen = (int(e[name]) for name in ("id", "prevlsn", "nodeepoch", "branchgen"))
        if kind != "events" or e["source"].rpartition("/")[0] != f"/{node}/{tenant}/{run}" or "toagent" in e:
            raise ValueError("no event of the topic it came on")
        if e["type"] == "postrider.branch.opened" and json.loads(e["data"])["fork_lsn"] != lsn - 1:
            raise ValueError("no opening of its branch")
        time = datetime.strptime(e["time"], "%Y-%m-%dT%H:%M:%S.%fZ") - datetime(1970, 1, 1)
        content = e["type"], e.get("subject") or "", str(time // timedelta(microseconds=1)), "", e["data"]
        hashed = hashlib.sha256(b"".join(len(b).to_bytes(8, "big") + b for b in map(str.encode, content))).hexdigest()
        row = e["source"], lsn, e["type"] == "postrider.record.dead", hashed, prevlsn, epoch, gen, e["type"], e["data"], content[1], e["time"]
        origin = e["source"], (e.get("nodedb") or "").encode().decode()  # raises before any write unless it is valid text
        new = db.execute("INSERT INTO record VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO NOTHING", row).rowcount
    except INVALID as why:
        return store_malformed(db, topic, payload, why)
    if origin[1]:
        db.execute("INSERT INTO origin VALUES (?, ?) ON CONFLICT DO NOTHING", origin)
    contents, = db.execute("SELECT count(*) FROM record WHERE source = ? AND lsn = ? AND NOT mark", row[:2]).fetchone()
    if new and contents > 1 and not row[2]:
        print(f"CONFLICT: {contents} contents under {e['source']} {lsn}", file=sys.stderr)


def read_branches(db: sqlite3.Connection, node: str) -> dict[str, Branch]:
    """Returns all branches of a node by source."""
    prefix = f"/{node}/*"
    branches = {source: Branch(epoch, gen, source, owner or "", first == 1) for source, epoch, gen, owner, first in db.execute(
        "SELECT source, max(epoch), max(gen), db, min(lsn) FROM record LEFT JOIN origin USING (source) WHERE source GLOB ? GROUP BY source", (prefix,))}
    restores = []  # pairs of epochs that belong to the same database
    # If a branch has several branch.opened events, the smallest (lsn, hash) wins. It sorts last and overwrites the others.
    for source, kind, data in db.execute("""SELECT source, type, data FROM record WHERE source GLOB ?
            AND type IN ('postrider.branch.opened', 'postrider.node.restored') ORDER BY lsn DESC, hash DESC""", (prefix,)):
        b, fields = branches[source], json.loads(data)
        if kind == "postrider.node.restored":
            restores.append((b.epoch, fields["backup_epoch"]))
            continue
        b.known, b.parent, b.fork_lsn = True, f"{source.rpartition('/')[0]}/{fields['parent']}", fields["fork_lsn"]
        if b.parent in branches and branches[b.parent].epoch < b.epoch:
            restores.append((b.epoch, branches[b.parent].epoch))

    # A branch without a database ID belongs to the database that has one of the epochs that restores connect with its own.
    owners = {(b.epoch, b.db) for b in branches.values() if b.db}
    for b in (b for b in branches.values() if not b.db):
        group = {b.epoch}
        while more := {epoch for pair in restores if group.intersection(pair) for epoch in pair} - group:
            group |= more
        b.db = min((owner for epoch, owner in owners if epoch in group), default=f"epoch-{min(group)}")
    return branches


def live_branches(branches: dict[str, Branch], run: str) -> list[Branch]:
    """Returns the last branch of each history of a run name, oldest first."""
    latest = {b.db: b.epoch for b in sorted(branches.values())}  # after a restore, only the new epoch's branches can be live
    known = sorted(b for b in branches.values() if b.source.startswith(run + "/") and b.known and b.epoch == latest[b.db])
    return [b for b in known if next((not later.parent for later in known if later > b and later.db == b.db), True)]


def lineage(db: sqlite3.Connection, branches: dict[str, Branch], live: Branch) -> list[tuple[str, int, str, str, str, str]]:
    """Returns (source, lsn, type, data, subject, time) for each event of a history up to the first gap."""
    b, pieces = live, [(live.source, live.fork_lsn, 1 << 62)]  # the LSN range (start, end] of each branch, root first
    while b.parent in branches and branches[b.parent].gen < b.gen:
        b = branches[b.parent]
        pieces.insert(0, (b.source, b.fork_lsn, min(pieces[0][1:])))

    shown: list[tuple[str, int, str, str, str, str]] = []
    for piece in pieces:
        for lsn, prevlsn, kind, data, subject, time in db.execute(
                "SELECT lsn, prevlsn, type, data, subject, time FROM event WHERE source = ? AND lsn > ? AND lsn <= ? ORDER BY lsn", piece):
            if prevlsn != (shown[-1][1] if shown else 0):
                return shown  # a gap: later events are parked
            shown.append((piece[0], lsn, kind, data, subject, time))
    return shown


def show(db: sqlite3.Connection, run: str) -> str:
    """Returns each history of a run name as one line of JSON, with the data of each event copied byte for byte."""
    def text(s: str) -> str:
        return json.dumps(s, ensure_ascii=False)

    def branch(source: str) -> str:
        return text(source.rpartition("/")[2])

    _, node, tenant, name = run.split("/")
    branches, lines = read_branches(db, node), []
    for live in live_branches(branches, run) or [Branch(0, 0, "", "", False)]:
        events = lineage(db, branches, live)
        records = ",".join(f'{{"branch":{branch(source)},"lsn":{lsn},"type":{text(kind)},"data":{data},"subject":{text(subject)},"time":{text(time)}}}'
                           for source, lsn, kind, data, subject, time in events)
        lines.append(f'{{"tenant":{text(tenant)},"node":{text(node)},"run":{text(name)},"branch":{branch(live.source)},'
                     f'"lsn":{events[-1][1] if events else 0},"records":[{records}]}}')
    return "\n".join(lines)


if __name__ == "__main__":
    path, run = sys.argv[1:] if len(sys.argv) == 3 else sys.exit(__doc__)
    print(show(sqlite3.connect(f"file:{path}?mode=ro", uri=True), run))
