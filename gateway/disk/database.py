"""Helpers for small SQLite databases: opening, transactions and error translation."""

from __future__ import annotations

import os
import sqlite3
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from gateway.core.errors import StorageError, StorageFull
from gateway.disk.format_marks import check_file

BUSY_TIMEOUT_S: Final = 10.0  # busy timeout while another process writes to the same file
_FULL: Final = frozenset({sqlite3.SQLITE_FULL})
_CREATING: Final = threading.Lock()


def open_database(
    path: Path,
    tables: str,
    *,
    mode: int = 0o600,
    survives_power_cuts: bool = True,
    factory: type[sqlite3.Connection] = sqlite3.Connection,
) -> sqlite3.Connection:
    """Open a database, creating the file if needed. Raises `sqlite3.Error` and `OSError`.

    `tables` is an idempotent SQL script. `mode` applies to a new file; one with patient data must be private
    to its owner. With `survives_power_cuts`, each commit is synced. Otherwise a power cut may lose the last
    commits, which suits data that can be rebuilt. `factory` is the class of the connection.
    """
    check_file(path)
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    # Closing any descriptor of a file releases the POSIX locks of all connections in this process. Another
    # process then deletes the write-ahead log while it is in use. So never open a file that may be in use.
    with _CREATING:
        if not (path.is_file() and os.access(path, os.R_OK | os.W_OK)):
            os.close(os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, mode))
    database = sqlite3.connect(
        path, timeout=BUSY_TIMEOUT_S, check_same_thread=False, isolation_level=None, factory=factory
    )
    try:
        database.execute("PRAGMA journal_mode=WAL")
        database.execute(f"PRAGMA synchronous={'FULL' if survives_power_cuts else 'NORMAL'}")
        database.executescript(tables)
    except BaseException:
        database.close()
        raise
    return database


def open_scratch_database(tables: str, *, cache_kb: int) -> sqlite3.Connection:
    """Open a private temporary database that is deleted when the process ends.

    It has no rollback journal, so it must be recreated after an error.
    """
    database = sqlite3.connect("", check_same_thread=False, isolation_level=None)
    database.execute(f"PRAGMA cache_size = -{cache_kb}")
    database.execute("PRAGMA journal_mode = OFF")
    database.executescript(tables)
    return database


@contextmanager
def transaction(database: sqlite3.Connection) -> Iterator[sqlite3.Connection]:
    """Run the block in a transaction, which is rolled back on any exception."""
    database.execute("BEGIN IMMEDIATE")
    try:
        yield database
        database.execute("COMMIT")
    except BaseException:
        if database.in_transaction:  # a full disk may already have rolled it back
            database.execute("ROLLBACK")
        raise


@contextmanager
def storage_errors(location: object) -> Iterator[None]:
    """Convert SQLite and OS errors to `StorageError`. `location` names the file in the message."""
    try:
        yield
    except (sqlite3.Error, OSError) as error:
        is_full = getattr(error, "sqlite_errorcode", None) in _FULL
        raise (StorageFull if is_full else StorageError)(f"{location}: {error}") from error
