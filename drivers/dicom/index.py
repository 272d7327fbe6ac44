"""The query index of stored objects: a small SQLite database that can be rebuilt from the documents."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from drivers.dicom.index_queries import IndexQueries
from drivers.dicom.matching import INDEXED, SERIES_DETAILS
from drivers.dicom.missing_objects import IDENTITY, TABLES, MissingObjects
from drivers.dicom.wire.names import is_name_match
from drivers.dicom.wire.terms import PROCEDURE_STEP
from gateway.core.contracts.document_transport import ArchivedDocument
from gateway.disk.database import open_database, transaction

VERSION: Final = 2  # earlier versions have the same tables, but wrong entries: see `index_updater.py`
# Earlier releases insert into `objects` by position. With a table for the rest, they can still use the file.
_COLUMNS: Final = {
    "objects": tuple(name for name in INDEXED if name not in SERIES_DETAILS),
    "details": SERIES_DETAILS,
}


class ObjectIndex:
    """The query index of one source. All methods block. Writers and readers may be different processes."""

    def __init__(self, path: Path) -> None:
        # Changes lost in a power cut are restored from the documents.
        self._database: Final = open_database(path, "".join(_tables()), survives_power_cuts=False)
        self._database.create_function("is_name_match", 2, is_name_match, deterministic=True)
        self._missing: Final = MissingObjects(self._database)
        self.queries: Final = IndexQueries(self._database, self._missing)

    def close(self) -> None:
        """Close the database."""
        self._database.close()

    def upgrade(self) -> None:
        """Schedule reindexing of all documents if an older release wrote the index."""
        if self._database.execute("PRAGMA user_version").fetchone()[0] < VERSION:
            with transaction(self._database) as database:
                database.execute("DELETE FROM read")
                database.execute(f"PRAGMA user_version = {VERSION}")

    def last(self) -> str:
        """Return the ID of the last indexed document, or an empty string."""
        row = self._database.execute("SELECT epoch, number FROM read").fetchone()
        return "" if row is None else _document_id(*row)

    def add(self, documents: Sequence[ArchivedDocument], *, has_details: bool = True) -> int:
        """Index documents and return their number. A newer copy of an object replaces the older one.

        Without `has_details`, their fields may lack `SERIES_DETAILS` that the objects have.
        """
        if not documents:
            return 0
        objects = [
            document
            for document in documents
            if document.fields.get("SOPInstanceUID") and document.fields.get("SOPClassUID") != PROCEDURE_STEP
        ]
        with transaction(self._database) as database:
            self._insert("objects", objects)
            self._insert("details", objects if has_details else ())
            database.execute("DELETE FROM read")
            database.execute("INSERT INTO read VALUES (?, ?)", _position(documents[-1].id))
        return len(documents)

    def series_without_details(self) -> list[str]:
        """Return the ID of the newest document of each series whose `SERIES_DETAILS` are unknown."""
        rows = self._database.execute(
            "SELECT epoch, number, MAX(objects.rowid) FROM objects LEFT JOIN details USING (epoch, number) "
            "GROUP BY StudyInstanceUID, SeriesInstanceUID HAVING COUNT(details.epoch) = 0"
        )
        return [_document_id(epoch, number) for epoch, number, _ in rows]

    def add_details(self, document: ArchivedDocument) -> None:
        """Store the `SERIES_DETAILS` of an indexed document."""
        self._insert("details", [document])

    def skip(self, document: str, fields: Mapping[str, str]) -> None:
        """Continue after a document that cannot be indexed, and remember it for `retry_skipped`."""
        with transaction(self._database) as database:
            self._missing.add([[fields.get(name, "") for name in IDENTITY]])
            database.execute("INSERT INTO skipped VALUES (?, ?, ?)", (*_position(document), self.last()))
            database.execute("DELETE FROM read")
            database.execute("INSERT INTO read VALUES (?, ?)", _position(document))

    def has_skipped(self) -> bool:
        """Return whether any stored document was skipped."""
        return self._database.execute("SELECT 1 FROM skipped").fetchone() is not None

    def retry_skipped(self) -> None:
        """Rewind `last` to before the first skipped document, so that newer copies still replace it."""
        first = self._database.execute("SELECT previous FROM skipped ORDER BY epoch, number").fetchone()
        if first is not None:
            with transaction(self._database) as database:
                database.execute("DELETE FROM skipped")
                database.execute("DELETE FROM read")
                if first[0]:
                    database.execute("INSERT INTO read VALUES (?, ?)", _position(first[0]))

    def remove_before(self, document: str) -> None:
        """Remove the entries of all documents older than this one, or all entries if `document` is empty."""
        with transaction(self._database) as database:
            condition = "(epoch, number) < (?, ?)" if document else "1"
            position = _position(document) if document else ()
            self._remove_objects(condition, position)
            for table in ("details", "skipped"):
                database.execute(f"DELETE FROM {table} WHERE {condition}", position)  # noqa: S608 - ours

    def remove(self, document: str) -> None:
        """Remove the entry of a deleted document."""
        with transaction(self._database):
            self._remove_objects("(epoch, number) = (?, ?)", _position(document))

    def _remove_objects(self, condition: str, position: Sequence[int]) -> None:
        rows = f"FROM objects WHERE {condition}"
        self._missing.add(self._database.execute(f"SELECT {', '.join(IDENTITY)} {rows}", position))
        self._database.execute(f"DELETE {rows}", position)

    def _insert(self, table: str, documents: Iterable[ArchivedDocument]) -> None:
        names = _COLUMNS[table]
        rows = [(*_position(item.id), *(item.fields.get(name, "") for name in names)) for item in documents]
        marks = ", ".join("?" * (len(names) + 2))
        self._database.executemany(f"INSERT OR REPLACE INTO {table} VALUES ({marks})", rows)  # noqa: S608


def _tables() -> Iterator[str]:
    for table, key in (("objects", ""), ("details", ", PRIMARY KEY (epoch, number)")):
        columns = ", ".join(f"\"{name}\" TEXT NOT NULL DEFAULT ''" for name in _COLUMNS[table])
        yield f"CREATE TABLE IF NOT EXISTS {table} (epoch INTEGER, number INTEGER, {columns}{key});"
    yield "CREATE TABLE IF NOT EXISTS read (epoch INTEGER, number INTEGER);"  # indexing position
    yield "CREATE TABLE IF NOT EXISTS skipped (epoch INTEGER, number INTEGER, previous TEXT);"
    for name in ("SOPInstanceUID", "SeriesInstanceUID", "StudyInstanceUID", "PatientID"):
        unique = "UNIQUE" if name == "SOPInstanceUID" else ""
        yield f'CREATE {unique} INDEX IF NOT EXISTS "by{name}" ON objects ("{name}");'
    yield "CREATE INDEX IF NOT EXISTS byDocument ON objects (epoch, number);"
    yield TABLES


def remove_index(path: Path) -> None:
    """Delete the index database and its WAL files."""
    for end in ("", "-wal", "-shm"):
        Path(f"{path}{end}").unlink(missing_ok=True)


def _position(document: str) -> tuple[int, int]:
    epoch, _, number = document.partition("/")
    return int(epoch), int(number)


def _document_id(epoch: int, number: int) -> str:
    return f"{epoch}/{number}"
