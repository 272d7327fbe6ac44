"""Records which version of an object each modality sent last and each archive has committed to.

A version is the SHA-256 of the object as it was received. The UID alone is not enough: a modality may send a
corrected object under the same UID, and that one may never reach an archive. When an object is queued for an
archive again, only a commitment to that transfer or a later one counts.
"""

from __future__ import annotations

import hashlib
import sqlite3
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import closing
from pathlib import Path
from typing import Final

from gateway.disk.database import open_database, storage_errors, transaction

KEEP_S: Final = 90 * 86_400.0  # modalities request commitment within days
NO_SUCH_OBJECT: Final = 0x0112
CLASS_CONFLICT: Final = 0x0119
_FILE: Final = "committed"
# Earlier releases read and write only `objects`.
_TABLES: Final = """
CREATE TABLE IF NOT EXISTS objects (instance TEXT PRIMARY KEY, at REAL);
CREATE TABLE IF NOT EXISTS commitments (
    instance TEXT, archive TEXT, class TEXT, digest TEXT, at REAL, PRIMARY KEY (instance, archive));
CREATE TABLE IF NOT EXISTS received (
    instance TEXT, sender TEXT, digest TEXT, at REAL, PRIMARY KEY (instance, sender));
CREATE TABLE IF NOT EXISTS required (instance TEXT PRIMARY KEY, epoch INTEGER, number INTEGER, at REAL);
CREATE INDEX IF NOT EXISTS required_at ON required (at);
CREATE INDEX IF NOT EXISTS objects_at ON objects (at);
CREATE INDEX IF NOT EXISTS commitments_at ON commitments (at);
CREATE INDEX IF NOT EXISTS received_at ON received (at);
"""
_RECORDING: Final = threading.Lock()  # two threads must not create or replace the file at once


class CommittedObjects:
    """A database of received and committed SOP instances.

    All methods block, and raise `sqlite3.Error`. Writers and readers may be different processes.
    """

    def __init__(self, folder: Path) -> None:
        self._database: Final = open_database(folder / _FILE, _TABLES)

    def add(self, instance: str, *, sop_class: str, digest: str, archive: str, document_id: str) -> None:
        """Record an archive's commitment, which replaces its earlier one, and delete expired records.

        `document_id` is the `OutgoingDocument.id`. A commitment that `require` has ruled out is ignored.
        """
        now_s = time.time()
        with transaction(self._database) as database:
            after = database.execute(
                "SELECT epoch, number FROM required WHERE instance = ?", (instance,)
            ).fetchone()
            if after is not None and tuple(map(int, document_id.split("-")[:2])) <= after:
                return
            database.execute("INSERT OR REPLACE INTO objects VALUES (?, ?)", (instance, now_s))
            database.execute(
                "INSERT OR REPLACE INTO commitments VALUES (?, ?, ?, ?, ?)",
                (instance, archive, sop_class, digest, now_s),
            )
            database.execute("DELETE FROM objects WHERE at < ?", (now_s - KEEP_S,))
            database.execute("DELETE FROM commitments WHERE at < ?", (now_s - KEEP_S,))

    def require(self, instance: str, *, after: tuple[int, int]) -> None:
        """Delete the commitments to an object, and ignore future ones for documents up to a position."""
        now_s = time.time()
        with transaction(self._database) as database:
            database.execute("DELETE FROM objects WHERE instance = ?", (instance,))
            database.execute("DELETE FROM commitments WHERE instance = ?", (instance,))
            database.execute("INSERT OR REPLACE INTO required VALUES (?, ?, ?, ?)", (instance, *after, now_s))
            database.execute("DELETE FROM required WHERE at < ?", (now_s - KEEP_S,))

    def add_received(self, instance: str, *, digest: str, sender: str) -> None:
        """Record the version that an AE title has sent. Without a title, it may be from any modality."""
        now_s = time.time()
        with transaction(self._database) as database:
            if not sender:
                database.execute("DELETE FROM received WHERE instance = ?", (instance,))
            database.execute(
                "INSERT OR REPLACE INTO received VALUES (?, ?, ?, ?)", (instance, sender, digest, now_s)
            )
            database.execute(
                "DELETE FROM received WHERE at < ? AND instance NOT IN (SELECT instance FROM objects)",
                (now_s - KEEP_S,),
            )

    def failures(self, classes: Mapping[str, str], *, sender: str) -> dict[str, int]:
        """Return the failure reason for each instance that is not committed. `classes` has their SOP classes.

        The version that counts is the last one from `sender`, or from any title if it has sent none.
        """
        reasons = {instance: self._failure(instance, name, sender) for instance, name in classes.items()}
        return {instance: reason for instance, reason in reasons.items() if reason}

    def _failure(self, instance: str, sop_class: str, sender: str) -> int:
        query = self._database.execute
        sent = query(
            "SELECT digest FROM received WHERE instance = ? ORDER BY sender = ? DESC, rowid DESC LIMIT 1",
            (instance, sender),
        ).fetchone()
        commitments = query(
            "SELECT class, digest FROM commitments WHERE instance = ?", (instance,)
        ).fetchall()
        if classes := {name for name, digest in commitments if sent is None or digest == sent[0]}:
            return 0 if sop_class in classes else CLASS_CONFLICT
        if sent is None and query("SELECT 1 FROM objects WHERE instance = ?", (instance,)).fetchone():
            return 0  # recorded by an earlier release, and not sent again since
        return NO_SUCH_OBJECT

    def close(self) -> None:
        """Close the database."""
        self._database.close()


def record_received(
    folder: Path, instance: str, chunks: Iterable[bytes], *, sender: str, has_archive: bool
) -> None:
    """Record an object before it is stored, unless storage commitment is not and has never been in use.

    Blocks. After a `StorageError`, refuse the object: the commitment to an earlier version would cover it.
    """
    with storage_errors(folder / _FILE):
        if not has_archive and not (folder / _FILE).exists():
            return
        digest = hashlib.sha256()
        for chunk in chunks:
            digest.update(chunk)
    update(folder, lambda objects: objects.add_received(instance, digest=digest.hexdigest(), sender=sender))


def update(folder: Path, change: Callable[[CommittedObjects], None]) -> None:
    """Apply a change to the database, replacing it if it is corrupt. Blocks, and raises `StorageError`."""

    def write() -> None:
        with closing(CommittedObjects(folder)) as objects:
            change(objects)

    with storage_errors(folder / _FILE), _RECORDING:
        try:
            write()
        except sqlite3.DatabaseError as error:
            if error.sqlite_errorcode & 0xFF not in {sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB}:
                raise
            for suffix in ("-wal", "-shm", ""):  # modalities then get failures, and keep their objects
                (folder / f"{_FILE}{suffix}").unlink(missing_ok=True)
            write()
