"""Copies a fold's events into its own SQLite table, exactly once. Usage: consumer.py FOLD_DB OWN_DB"""
import json, sqlite3, subprocess, sys

db: sqlite3.Connection = sqlite3.connect(sys.argv[2])
db.executescript("""CREATE TABLE IF NOT EXISTS position AS SELECT '' AS cursor;
    CREATE TABLE IF NOT EXISTS events (tenant, node, run, branch, lsn, type, time, data, PRIMARY KEY (tenant, node, run, branch, lsn))""")
SQL: dict[str, str] = {
    "append": "INSERT INTO events VALUES (:tenant, :node, :run, :branch, :lsn, :type, :time, :data)",
    "retract": "DELETE FROM events WHERE (tenant, node, run, branch) = (:tenant, :node, :run, :branch) AND lsn BETWEEN :from_lsn AND :to_lsn"}
cursor: str = db.execute("SELECT cursor FROM position").fetchone()[0]
feed = subprocess.Popen(["postrider", "fold", "events", "--db", sys.argv[1], "--follow", "--after", cursor, "-o", "jsonl"], stdout=subprocess.PIPE)
for line in feed.stdout or ():
    if not line.endswith(b"\n"):  # the command was killed in the middle of a line; the next start reads that change again
        break
    head, _, data = line[:-2].partition(b',"data":')  # data is the last member; parsing it could round its numbers
    change: dict[str, object] = json.loads(head + b"}") | {"data": data.decode()}
    with db:  # one transaction, so the change and its cursor are stored together or not at all
        db.execute(SQL[str(change["op"])], change)
        db.execute("UPDATE position SET cursor = :cursor", change)
sys.exit(feed.wait())
