#!/usr/bin/env python3
"""Implements the fold rule in docs/consuming.md: stores each Postrider event once in SQLite and derives each run's history.

    fold.py DB /NODE/TENANT/RUN      prints a run from consumer.py's database, like `postrider fold show RUN -o json`
"""
import hashlib, json, re, sqlite3, sys
from datetime import datetime, timedelta

SCHEMA = """PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
-- Every distinct version of an event. Two rows with the same key (source, lsn) are a conflict, unless one is a mark.
CREATE TABLE IF NOT EXISTS record (source TEXT, lsn INTEGER, mark INTEGER, hash TEXT, prevlsn INTEGER, epoch INTEGER,
  gen INTEGER, type TEXT, data TEXT, PRIMARY KEY (source, lsn, mark, hash, prevlsn));
-- The version that counts for each key: a real event in preference to a mark, then the smaller hash.
CREATE VIEW IF NOT EXISTS event AS SELECT * FROM (
  SELECT *, row_number() OVER (PARTITION BY source, lsn ORDER BY mark, hash, prevlsn) AS place FROM record) WHERE place = 1;
-- Malformed messages. They are acknowledged like the others, because a redelivery would fail in the same way.
CREATE TABLE IF NOT EXISTS odd (topic TEXT, payload BLOB, PRIMARY KEY (topic, payload))"""
SPACE, VALUE = re.compile(r"[ \t\r\n]*").match, json.JSONDecoder(parse_int=str, parse_float=str).raw_decode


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


def fold(db, topic, payload):
    """Stores one message unless it is a duplicate. It is on disk when this returns; if this raises, do not acknowledge it."""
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
        row = e["source"], lsn, e["type"] == "postrider.record.dead", hashed, prevlsn, epoch, gen, e["type"], e["data"]
        with db:  # one transaction
            new = db.execute("INSERT INTO record VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO NOTHING", row).rowcount
    except (ValueError, LookupError, TypeError, AttributeError, ArithmeticError, RecursionError) as why:  # not sqlite3.Error
        with db:
            db.execute("INSERT INTO odd VALUES (?, ?) ON CONFLICT DO NOTHING", (topic, payload))
        return print(f"malformed message on {topic}: {why!r}", file=sys.stderr)
    contents, = db.execute("SELECT count(*) FROM record WHERE source = ? AND lsn = ? AND NOT mark", row[:2]).fetchone()
    if new and contents > 1 and not row[2]:
        print(f"CONFLICT: {contents} contents under {e['source']} {lsn}", file=sys.stderr)


def lineage(db, run):
    """Returns the live branch ("" if there is none) and (source, lsn, type, data) for each event up to the first gap."""
    def select(columns, where, *values):
        return db.execute(f"SELECT {columns} FROM {where}", values).fetchall()

    node, all_of_it = f"/{run.split('/')[1]}/*", f"{run}/*"
    (newest,), = select("max(epoch)", "record WHERE source GLOB ?", node)
    branches = {source: rest for source, *rest in
                select("source, max(epoch), max(gen), min(lsn)", "record WHERE source GLOB ? GROUP BY source", all_of_it)}
    # If a branch has several branch.opened events, the smallest (lsn, hash) wins. It sorts last and overwrites the others.
    opened = {source: json.loads(data) for source, data in select(
        "source, data", "record WHERE source GLOB ? AND type = 'postrider.branch.opened' ORDER BY lsn DESC, hash DESC", all_of_it)}
    known = [(epoch, gen, source) for source, (epoch, gen, first) in branches.items() if first == 1 or source in opened]
    known = [branch for branch in known if branch[0] == newest]  # after a restore, only the new epoch's branches can be live
    live = source = max(known)[2] if known else ""

    pieces, end = [], 1 << 62  # the LSN range (start, end] of each branch in the lineage, root first
    while source:
        fork = opened.get(source, {"fork_lsn": 0})
        pieces.insert(0, (source, fork["fork_lsn"], end))
        end, parent = min(end, fork["fork_lsn"]), f"{run}/{fork.get('parent')}"
        source = parent if parent in branches and branches[parent][1] < branches[source][1] else ""

    shown, last = [], 0
    for piece in pieces:
        for lsn, prevlsn, kind, data in select(
                "lsn, prevlsn, type, data", "event WHERE source = ? AND lsn > ? AND lsn <= ? ORDER BY lsn", *piece):
            if prevlsn != last:
                return live, shown  # a gap: later events are parked
            shown.append((piece[0], lsn, kind, data))
            last = lsn
    return live, shown


def show(db, run):
    """Returns the run as one line of JSON, with the data of each event copied byte for byte."""
    def text(s: str) -> str:
        return json.dumps(s, ensure_ascii=False)

    def branch(source: str) -> str:
        return text(source.rpartition("/")[2])

    live, events = lineage(db, run)
    records = ",".join(f'{{"branch":{branch(source)},"lsn":{lsn},"type":{text(kind)},"data":{data}}}'
                       for source, lsn, kind, data in events)
    _, node, tenant, name = map(text, run.split("/"))
    return (f'{{"tenant":{tenant},"node":{node},"run":{name},"branch":{branch(live)},'
            f'"lsn":{events[-1][1] if events else 0},"records":[{records}]}}')


if __name__ == "__main__":
    path, run = sys.argv[1:] if len(sys.argv) == 3 else sys.exit(__doc__)
    print(show(sqlite3.connect(f"file:{path}?mode=ro", uri=True), run))
