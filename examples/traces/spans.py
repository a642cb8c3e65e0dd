"""Turns a fold's change feed into spans. Its SQLite database has the cursor, and the spans that are not complete yet.

The ID of a span is a hash of its trace and of its run or call. So a run can name a parent on another node whose events
have not arrived, and a span that is exported twice has the same ID.
"""

from __future__ import annotations

import hashlib
import json
import re
import sqlite3
import time
from datetime import UTC, datetime, timedelta
from typing import Any

Change = dict[str, Any]

SCHEMA = """
CREATE TABLE IF NOT EXISTS position AS SELECT '' AS cursor;

CREATE TABLE IF NOT EXISTS branches (
  branch      TEXT PRIMARY KEY,
  run         TEXT NOT NULL,            -- NODE/TENANT/RUN
  agent       TEXT,                     -- NULL: the fold no longer has the run's start
  traceparent TEXT,                     -- of the run's start
  ended_at    REAL                      -- by this program's clock
);
CREATE INDEX IF NOT EXISTS branches_run ON branches (run);
CREATE INDEX IF NOT EXISTS branches_ended ON branches (ended_at);

CREATE TABLE IF NOT EXISTS spans (
  id          TEXT PRIMARY KEY,
  traceparent TEXT NOT NULL,
  run         TEXT NOT NULL,
  name        TEXT NOT NULL,            -- run, call TOOL, or retraction
  parent      TEXT,                     -- NULL: the run that has sent the input, or else the span in traceparent
  input       TEXT NOT NULL DEFAULT '', -- the ID of the input that has started the run
  call        TEXT,
  start_us    INTEGER NOT NULL,
  end_us      INTEGER NOT NULL,
  outcome     TEXT,                     -- NULL: the run has not ended
  branch      TEXT,                     -- with lsn: the last event of a run's span
  lsn         INTEGER,
  created_at  REAL NOT NULL,            -- by this program's clock
  exported    INTEGER NOT NULL DEFAULT 0
);
CREATE INDEX IF NOT EXISTS spans_run ON spans (run, name, substr(traceparent, 4, 32));
CREATE INDEX IF NOT EXISTS spans_due ON spans (exported, created_at);
CREATE INDEX IF NOT EXISTS spans_complete ON spans (created_at) WHERE exported = 0 AND outcome IS NOT NULL;
"""

RUN_ENDS = {"postrider.run.done": "ok", "postrider.run.failed": "failed"}
CALL_ENDS = {"postrider.call.done", "postrider.call.rejected", "postrider.call.cancelled"}
MEMORY_SECONDS = 7 * 24 * 3600  # how long exported spans and ended runs are remembered


class Spans:
    """The caller commits db after it has delivered the spans of take_due, and otherwise rolls it back."""

    def __init__(self, path: str) -> None:
        self.db = sqlite3.connect(path)
        self.db.row_factory = sqlite3.Row
        self.db.executescript(SCHEMA)

    def cursor(self) -> str:
        return str(self.db.execute("SELECT cursor FROM position").fetchone()[0])

    def apply(self, change: Change) -> None:
        self.db.execute("UPDATE position SET cursor = :cursor", change)
        run = "{node}/{tenant}/{run}".format_map(change)
        if change["op"] == "retract":
            self._retract(run, change)
            return

        kind, traceparent = change["type"], change.get("traceparent")
        self._note_branch(run, change)
        if kind in RUN_ENDS:
            self._end_run(run, change)
        elif is_sampled(traceparent):
            span = self._extend_run(run, change["traceparent"], microseconds(change["time"]), change)
            if kind == "postrider.run.started":
                self.db.execute("UPDATE spans SET input = ? WHERE id = ?", (change.get("causation", ""), span))
            elif kind in CALL_ENDS:
                self._end_call(run, change)

    def take_due(self, overdue_before: float) -> list[dict[str, Any]]:
        """Marks spans as exported, and returns them: the complete ones, and any that were created before a time."""
        rows = self.db.execute(
            """SELECT * FROM spans INDEXED BY spans_complete WHERE exported = 0 AND outcome IS NOT NULL
            UNION SELECT * FROM spans WHERE exported = 0 AND created_at < ?""",
            (overdue_before,),
        )

        due = []
        for span in map(dict, rows.fetchall()):
            if span["input"].startswith("pr:"):
                span["parent"] = self._span_of_sender(span)
                if span["parent"] is None and span["created_at"] >= overdue_before:
                    continue  # the sender's events may still arrive
            self.db.execute("UPDATE spans SET exported = 1 WHERE id = :id", span)
            due.append({**span, "agent": self._start_of(span["run"])["agent"]})

        self.db.execute("DELETE FROM spans WHERE exported = 1 AND created_at < ?", (time.time() - MEMORY_SECONDS,))
        self.db.execute("DELETE FROM branches WHERE ended_at < ?", (time.time() - MEMORY_SECONDS,))
        return due

    def _note_branch(self, run: str, change: Change) -> None:
        if change["type"] == "postrider.run.started":
            start = {"agent": json.loads(change["data"])["agent"], "traceparent": change.get("traceparent")}
        else:
            start = self._start_of(run)
        self.db.execute(
            "INSERT OR IGNORE INTO branches VALUES (:branch, :run, :agent, :traceparent, NULL)",
            {**start, "branch": change["branch"], "run": run},
        )

    def _start_of(self, run: str) -> dict[str, Any]:
        latest = "SELECT agent, traceparent FROM branches WHERE run = ? ORDER BY rowid DESC"
        return dict(self.db.execute(latest, (run,)).fetchone() or {"agent": None, "traceparent": None})

    def _extend_run(self, run: str, traceparent: str, at_us: int, event: Change) -> str:
        """Makes the run's span in a trace include a time, and returns its ID. An exported span gets a continuation."""
        span = first = span_id(traceparent, run)
        latest = self.db.execute(
            """SELECT * FROM spans WHERE run = ? AND name = 'run' AND substr(traceparent, 4, 32) = ?
            ORDER BY rowid DESC LIMIT 1""",
            (run, traceparent[3:35]),
        ).fetchone()

        if latest is None:
            self._add(first, traceparent, run, "run", at_us, at_us)
        elif latest["exported"] or latest["outcome"]:
            span = span_id(traceparent, run, latest["id"])
            self._add(span, traceparent, run, "run", latest["end_us"], at_us, parent=first)
        else:
            span = latest["id"]

        self.db.execute(
            "UPDATE spans SET start_us = min(start_us, :at), end_us = max(end_us, :at), branch = :branch, lsn = :lsn "
            "WHERE id = :span",
            {**event, "at": at_us, "span": span},
        )
        return span

    def _end_run(self, run: str, change: Change) -> None:
        """Ends the run's span in the trace of its start, and in that of its last input."""
        traceparents = change.get("traceparent", ""), self._start_of(run)["traceparent"]
        for traceparent in {t[3:35]: t for t in traceparents if is_sampled(t)}.values():
            span = self._extend_run(run, traceparent, microseconds(change["time"]), change)
            self.db.execute("UPDATE spans SET outcome = ? WHERE id = ?", (RUN_ENDS[change["type"]], span))
        self.db.execute("UPDATE branches SET ended_at = ? WHERE run = ?", (time.time(), run))

    def _end_call(self, run: str, change: Change) -> None:
        call, traceparent, end_us = json.loads(change["data"]), change["traceparent"], microseconds(change["time"])
        start_us = min(created_us(call["id"]), end_us)
        self._extend_run(run, traceparent, start_us, change)

        span, parent = span_id(traceparent, call["id"]), span_id(traceparent, run)
        outcome = call.get("outcome", call["status"])
        self._add(span, traceparent, run, f"call {call['tool']}", start_us, end_us, parent, outcome, call["id"])

    def _retract(self, run: str, change: Change) -> None:
        """Marks the traces that have lost events. Their spans stay: the work was done, and OTLP cannot take one back."""
        undone = "SELECT * FROM spans WHERE run = ? AND name = 'run' AND branch = ? AND lsn BETWEEN ? AND ?"
        for span in self.db.execute(undone, (run, change["branch"], change["from_lsn"], change["to_lsn"])).fetchall():
            traceparent, at_us = span["traceparent"], span["end_us"]
            marker = span_id(traceparent, change["branch"], str(change["from_lsn"]))
            self._add(marker, traceparent, run, "retraction", at_us, at_us, span_id(traceparent, run), "ok")

    def _span_of_sender(self, span: dict[str, Any]) -> str | None:
        """Returns the span of the run whose command has started another, or None if that run is still unknown."""
        sender = "/".join(span["input"][3:].split("/")[:3])  # the ID is pr:NODE/TENANT/RUN/ID, or pr:BRANCH/STEP/INDEX
        if generated := re.fullmatch(r"([0-9A-Z]{26})/\d+/\d+", sender):
            if not (branch := self.db.execute("SELECT run FROM branches WHERE branch = ?", (generated[1],)).fetchone()):
                return None
            sender = branch["run"]

        parent = span_id(span["traceparent"], sender)  # a sender need not emit any event in this trace
        self._add(parent, span["traceparent"], sender, "run", span["start_us"], span["start_us"])
        return parent

    def _add(
        self,
        span: str,
        traceparent: str,
        run: str,
        name: str,
        start_us: int,
        end_us: int,
        parent: str | None = None,
        outcome: str | None = None,
        call: str | None = None,
    ) -> None:
        self.db.execute(
            """INSERT OR IGNORE INTO spans (id, traceparent, run, name, start_us, end_us, parent, outcome, call, created_at)
            VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)""",
            (span, traceparent, run, name, start_us, end_us, parent, outcome, call, time.time()),
        )


def is_sampled(traceparent: str | None) -> bool:
    return bool(traceparent and int(traceparent[-2:], 16) & 1)


def span_id(traceparent: str, *names: str) -> str:
    return hashlib.sha256(" ".join([traceparent[3:35], *names]).encode()).hexdigest()[:16]


def microseconds(timestamp: str) -> int:
    since_1970 = datetime.fromisoformat(timestamp.replace("Z", "+00:00")) - datetime.fromtimestamp(0, UTC)
    return since_1970 // timedelta(microseconds=1)


def created_us(call: str) -> int:
    """Returns the end of the millisecond in which a call was made. Its ID is a ULID, which starts with that time."""
    milliseconds = 0
    for digit in call[:10]:
        milliseconds = milliseconds * 32 + "0123456789ABCDEFGHJKMNPQRSTVWXYZ".index(digit)
    return milliseconds * 1000 + 999
