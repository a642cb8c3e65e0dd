"""A DBOS workflow of ten steps, for BenchmarkReportEngines in internal/test/sdktest.

Each line on stdin starts a workflow, whose result becomes a line on stdout.
"""

import os
import sqlite3
import sys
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


def answer() -> None:
    os.write(sys.stdout.fileno(), b"%d\n" % ten())


def main() -> None:
    DBOS(
        config={
            "name": "peer",
            "system_database_url": URL,
            "system_database_engine": engine,
            "log_level": "ERROR",
            "enable_otlp": False,
        }
    )
    DBOS.launch()

    with ThreadPoolExecutor(2) as pool:  # more threads are no faster
        for _ in sys.stdin:
            pool.submit(answer)
    DBOS.destroy()


if __name__ == "__main__":
    main()
