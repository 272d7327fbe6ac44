"""Remembers the accepted objects that the query index does not have, so that no retrieval hides a gap.

The records outlive `keep`, so they hold only digests of the UIDs and of the patient's ID.
"""

from __future__ import annotations

import hashlib
import sqlite3
from collections.abc import Iterable, Sequence
from typing import Final

from drivers.dicom.matching import INSTANCE_UID, ISSUER, PATIENT_ID, SERIES_UID, STUDY_UID

# Limit (DICOM): Deleted objects that the query index remembers individually.
# Beyond: Of older ones, it remembers one for each series. A retrieval then counts fewer failed objects.
OBJECTS_MAX: Final = 100_000
IDENTITY: Final = (INSTANCE_UID, SERIES_UID, STUDY_UID, PATIENT_ID, ISSUER)
TABLES: Final = (
    f"CREATE TABLE IF NOT EXISTS missing ({', '.join(f'{name} INTEGER' for name in IDENTITY)});"
    + "".join(f"CREATE INDEX IF NOT EXISTS missing{name} ON missing ({name});" for name in IDENTITY[:-1])
)


class MissingObjects:
    """The table of missing objects. All methods block. A record does not count once its object is back."""

    def __init__(self, database: sqlite3.Connection) -> None:
        self._database: Final = database

    def add(self, identities: Iterable[Sequence[str]]) -> None:
        """Record objects by their values of `IDENTITY`, within the caller's transaction."""
        database = self._database
        (last,) = database.execute("SELECT IFNULL(MAX(rowid), 0) FROM missing").fetchone()
        rows = (tuple(map(_digest, identity)) for identity in identities)
        added = database.executemany("INSERT INTO missing VALUES (?, ?, ?, ?, ?)", rows).rowcount
        database.execute(
            "DELETE FROM missing WHERE rowid > ? AND rowid <= ? AND EXISTS (SELECT 1 FROM missing AS later "
            "WHERE later.rowid > missing.rowid AND later.SeriesInstanceUID = missing.SeriesInstanceUID "
            "AND +later.StudyInstanceUID = missing.StudyInstanceUID)",
            (last - OBJECTS_MAX, last + added - OBJECTS_MAX),
        )

    def count(self, uids: dict[str, list[str]], *, stored: Iterable[str]) -> int:
        """Count those that have one of the listed values of each UID. `stored` has SOP Instance UIDs."""
        terms = [f"{name} IN ({_digests(values)})" for name, values in uids.items()]
        return self._count(" AND ".join(["1", *terms]), stored)

    def count_of_patient(
        self, patient_id: str, issuer: str, *, studies: Iterable[str], stored: Iterable[str]
    ) -> int:
        """Count those of a patient, who also has stored objects in `studies`."""
        named = f"SELECT {STUDY_UID} FROM missing WHERE {PATIENT_ID} = {_digest(patient_id)}"  # noqa: S608
        unnamed = f"{STUDY_UID} IN ({named}) OR {STUDY_UID} IN ({_digests(studies)})"
        where = f"({unnamed}) AND +{PATIENT_ID} IN ({_digests([patient_id, ''])})"
        return self._count(where + (f" AND {ISSUER} IN ({_digests([issuer, ''])})" if issuer else ""), stored)

    def _count(self, where: str, stored: Iterable[str]) -> int:
        rows = self._database.execute(f"SELECT {INSTANCE_UID} FROM missing WHERE {where}")  # noqa: S608
        missing = {instance for (instance,) in rows}
        return len(missing and missing.difference(map(_digest, stored)))


def _digest(text: str) -> int:
    digest = hashlib.blake2b(text.encode(errors="replace"), digest_size=8).digest()
    return int.from_bytes(digest, signed=True)


def _digests(texts: Iterable[str]) -> str:
    return ", ".join(str(_digest(text)) for text in texts)
