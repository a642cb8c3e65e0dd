"""A DBOS workflow of ten steps, for BenchmarkReportPythonPeer in internal/test/sdktest.

Each line on stdin has a number of workflows and a number of threads. The answer has the seconds that all workflows took, and
the median seconds of one.
"""

import sqlite3
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import sqlalchemy
from dbos import DBOS

URL = "sqlite:///dbos.db"

# With one connection, writers queue for it instead of sleeping in SQLite's busy handler.
engine = sqlalchemy.create_engine(URL, pool_size=1, max_overflow=0, pool_timeout=120)


@sqlalchemy.event.listens_for(engine, "connect")
def configure(connection: sqlite3.Connection, _: object) -> None:
    connection.isolation_level = "IMMEDIATE"  # as DBOS sets it
    for pragma in ("foreign_keys=ON", "journal_mode=WAL", "synchronous=FULL"):
        connection.execute(f"PRAGMA {pragma}")


@DBOS.step()
def increment(n: int) -> int:
    return n + 1


@DBOS.workflow()
def ten() -> int:
    n = 0
    for _ in range(10):
        n = increment(n)
    return n


def timed(_: int) -> float:
    begin = time.perf_counter()
    assert ten() == 10
    return time.perf_counter() - begin


def check(workflows: int) -> None:
    """Checks that every step is stored, through a connection that syncs each commit."""
    query = "SELECT (SELECT count(*) FROM operation_outputs), * FROM pragma_synchronous, pragma_journal_mode"
    with engine.connect() as connection:
        found = tuple(connection.exec_driver_sql(query).one())
    assert found == (10 * workflows, 2, "wal"), found


def main() -> None:
    DBOS(config={"name": "peer", "system_database_url": URL, "system_database_engine": engine, "log_level": "ERROR"})
    DBOS.launch()

    total = 0
    for line in sys.stdin:
        workflows, threads = map(int, line.split())
        begin = time.perf_counter()
        with ThreadPoolExecutor(threads) as pool:
            durations = list(pool.map(timed, range(workflows)))
        took = time.perf_counter() - begin

        total += workflows
        check(total)
        print(took, statistics.median(durations), flush=True)
    DBOS.destroy()


if __name__ == "__main__":
    main()
