"""The worklist database of scheduled steps and their states, shared by the gateway and its
DICOM processes.
"""

from __future__ import annotations

import json
import sqlite3
import threading
import time
import uuid
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final, NamedTuple

from drivers.dicom.worklist.attributes import PROCEDURE, START, START_TIME, STATE, STEP, STUDY
from gateway.disk.database import open_database, transaction

FILE: Final = "dicom/worklist"  # in the state directory
REMEMBERED_S: Final = 90 * 86400.0  # how long a cancelled order is remembered
SCHEDULED, STARTED, COMPLETED, DISCONTINUED = "SCHEDULED", "STARTED", "COMPLETED", "DISCONTINUED"
ENDED: Final = (COMPLETED, DISCONTINUED)
_TABLES: Final = """
CREATE TABLE IF NOT EXISTS steps (
  "order" TEXT NOT NULL, step TEXT NOT NULL, study TEXT NOT NULL, patient TEXT NOT NULL,
  state TEXT NOT NULL, until INTEGER NOT NULL, attributes TEXT NOT NULL, PRIMARY KEY ("order", step));
CREATE TABLE IF NOT EXISTS orders (
  "order" TEXT PRIMARY KEY, epoch INTEGER NOT NULL, number INTEGER NOT NULL, until INTEGER NOT NULL);
CREATE INDEX IF NOT EXISTS by_study ON steps (study, step);
CREATE TABLE IF NOT EXISTS performed (
  instance TEXT PRIMARY KEY, state TEXT NOT NULL, until INTEGER NOT NULL, steps TEXT NOT NULL);
"""


class Message(NamedTuple):
    """The order number, position and retention time of a message that changes an order."""

    order: str
    position: tuple[int, int]  # greater for later messages
    keep_s: float


class Worklist:
    """The worklist database.

    All methods block, may raise `sqlite3.Error`, and return once changes are on disk.
    """

    def __init__(self, state: Path) -> None:
        self._lock: Final = threading.Lock()
        self._database: Final = open_database(state / FILE, _TABLES)

    def close(self) -> None:
        """Close the database."""
        self._database.close()

    # Changes from orders

    def enter(self, message: Message, entries: Sequence[Mapping[str, Any]], *, is_new: bool) -> None:
        """Replace all steps of an order. Raises ValueError with a user-facing message."""
        order, _, keep_s = message
        with self._change() as database:
            if not _is_latest(database, message):
                return
            existing = database.execute(
                'SELECT step, study, patient, state, attributes FROM steps WHERE "order" = ?', (order,)
            ).fetchall()
            patient = _patient_key(entries[0])
            if is_new and any(row[2] != patient for row in existing):
                raise ValueError(
                    "found an order number that belongs to another patient, expected a new number, or XO "
                    "at ORC-1"
                )
            states = {step: state for step, _, _, state, _ in existing if state != DISCONTINUED}
            studies = {json.loads(data).get(PROCEDURE): study for _, study, _, _, data in existing}
            database.execute('DELETE FROM steps WHERE "order" = ?', (order,))
            for entry in entries:
                study = entry.get(STUDY) or studies.get(entry[PROCEDURE]) or f"2.25.{uuid.uuid4().int}"
                studies[entry[PROCEDURE]] = study  # the steps of one procedure share a study
                database.execute(
                    "INSERT OR IGNORE INTO steps VALUES (?, ?, ?, ?, ?, ?, ?)",
                    (order, entry[STEP], study, patient, states.get(entry[STEP], SCHEDULED),
                     int(max(time.time(), _end_of_day_s(entry)) + keep_s),
                     json.dumps({**entry, STUDY: study})),
                )  # fmt: skip

    def end(self, message: Message, *, is_completed: bool) -> None:
        """Mark an order as completed, or delete it if it was cancelled. Unknown orders are ignored."""
        with self._change() as database:
            if not _is_latest(database, message):
                return
            if is_completed:
                database.execute('UPDATE steps SET state = ? WHERE "order" = ?', (COMPLETED, message.order))
            else:
                database.execute('DELETE FROM steps WHERE "order" = ?', (message.order,))

    def rename(self, message: Message, number: str, patient: Mapping[str, Any]) -> None:
        """Update the patient attributes of all entries that have the patient ID `number`."""
        before = _patient_key({**patient, "PatientID": number})
        with self._change() as database:
            if not _is_latest(database, message):
                return
            rows = database.execute(
                'SELECT "order", step, attributes FROM steps WHERE patient = ?', (before,)
            ).fetchall()
            for order, step, attributes in rows:
                database.execute(
                    'UPDATE steps SET patient = ?, attributes = ? WHERE "order" = ? AND step = ?',
                    (_patient_key(patient), json.dumps({**json.loads(attributes), **patient}), order, step),
                )

    # Queries and updates from modalities

    def entries(self) -> Iterator[dict[str, Any]]:
        """Return all unexpired entries, sorted by start time."""
        with self._lock:
            rows = self._database.execute(
                "SELECT state, attributes FROM steps WHERE until > ?", (time.time(),)
            ).fetchall()
        entries = [{**json.loads(attributes), STATE: state} for state, attributes in rows]
        return iter(sorted(entries, key=lambda entry: (entry[START], entry[START_TIME])))

    def state_of(self, instance: str) -> str | None:
        """Return the state of a performed procedure step, or None if it is unknown."""
        with self._lock:
            row = self._database.execute(
                "SELECT state FROM performed WHERE instance = ?", (instance,)
            ).fetchone()
        return None if row is None else str(row[0])

    def mark_started(self, instance: str, steps: Sequence[tuple[str, str]], *, keep_s: float) -> bool:
        """Record that a modality has started these (study, scheduled step) pairs.

        Return False for a duplicate.
        """
        with self._change() as database:
            row = (instance, STARTED, int(time.time() + keep_s), json.dumps(steps))
            if not database.execute("INSERT OR IGNORE INTO performed VALUES (?, ?, ?, ?)", row).rowcount:
                return False
            _set_state(database, steps, STARTED)
        return True

    def finish(self, instance: str, state: str) -> None:
        """Record that a performed step has ended with the state `COMPLETED` or `DISCONTINUED`."""
        with self._change() as database:
            row = database.execute("SELECT steps FROM performed WHERE instance = ?", (instance,)).fetchone()
            database.execute("UPDATE performed SET state = ? WHERE instance = ?", (state, instance))
            _set_state(database, json.loads(row[0]), state)

    @contextmanager
    def _change(self) -> Iterator[sqlite3.Connection]:
        with self._lock, transaction(self._database) as database:
            now = (time.time(),)
            for table in ("steps", "orders", "performed"):
                database.execute(f"DELETE FROM {table} WHERE until <= ?", now)  # noqa: S608 - ours
            yield database


def _is_latest(database: sqlite3.Connection, message: Message) -> bool:
    """Record a message as the latest for its order, or return False if it is a resend that a later one has
    superseded.
    """
    row = (message.order, *message.position)
    newer = 'SELECT 1 FROM orders WHERE "order" = ? AND (epoch, number) > (?, ?)'
    if database.execute(newer, row).fetchone() is not None:
        return False
    until = int(time.time() + max(message.keep_s, REMEMBERED_S))
    database.execute("INSERT OR REPLACE INTO orders VALUES (?, ?, ?, ?)", (*row, until))
    return True


def _set_state(database: sqlite3.Connection, steps: Sequence[Sequence[str]], state: str) -> None:
    for study, step in steps:  # an empty step ID means the whole study
        condition = "study = ? AND step = ?" if step else "study = ? AND step <> ?"
        # ours
        database.execute(f"UPDATE steps SET state = ? WHERE {condition}", (state, study, step))  # noqa: S608


def _patient_key(entry: Mapping[str, Any]) -> str:
    return f"{entry['PatientID']}^{entry.get('IssuerOfPatientID', '')}"


def _end_of_day_s(entry: Mapping[str, Any]) -> float:
    """Return the end of the entry's scheduled day in local time, as a Unix timestamp."""
    return time.mktime(time.strptime(entry[START], "%Y%m%d")) + 86400
