"""Small databases are changed atomically, even on a full disk, and are accessible only to their owner."""

from __future__ import annotations

import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from gateway.core.errors import StorageError, StorageFull
from gateway.disk.database import open_database, storage_errors, transaction

TABLES = "CREATE TABLE IF NOT EXISTS texts (text TEXT)"


def test_change_is_atomic_on_full_disk(tmp_path: Path) -> None:
    file = tmp_path / "folder" / "texts"
    database = open_database(file, TABLES)
    assert file.stat().st_mode & 0o777 == 0o600
    with transaction(database):
        database.execute("INSERT INTO texts VALUES ('first')")
    database.execute("PRAGMA max_page_count = 4")
    with (
        pytest.raises(StorageFull, match="texts: database or disk is full"),
        storage_errors(file),
        transaction(database),
    ):
        database.executemany("INSERT INTO texts VALUES (?)", [("x" * 4000,)] * 10)
    with transaction(database):
        database.execute("INSERT INTO texts VALUES ('last')")
    database.close()
    reopened = open_database(file, TABLES)
    assert reopened.execute("SELECT text FROM texts").fetchall() == [("first",), ("last",)]
    reopened.close()


def test_error_names_file_that_is_not_a_database(tmp_path: Path) -> None:
    file = tmp_path / "texts"
    file.write_bytes(b"no database at all" * 100)
    with pytest.raises(StorageError, match="texts: file is not a database"), storage_errors(file):
        open_database(file, TABLES)


def test_second_connection_keeps_the_locks_of_the_first(tmp_path: Path) -> None:
    """Without them, another process takes itself for the last user and deletes the write-ahead log."""
    file = tmp_path / "texts"
    script = (
        "import sqlite3, sys; database = sqlite3.connect(sys.argv[1]);"
        "print(database.execute('SELECT count(*) FROM texts').fetchone()[0]); database.close()"
    )
    with closing(open_database(file, TABLES)) as first, closing(open_database(file, TABLES)):
        for count in (1, 2):
            first.execute("INSERT INTO texts VALUES ('text')")
            assert int(subprocess.check_output([sys.executable, "-S", "-c", script, file])) == count
