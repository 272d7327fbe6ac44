"""What is there, for queries: a small database beside the documents, which can be made of them again."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from drivers.dicom.wire.names import is_name_match
from drivers.dicom.wire.terms import PROCEDURE_STEP
from gateway.core.document_transport import ArchivedDocument
from gateway.disk.database import change, open_database

VERSION: Final = 1  # in version 0, text with ISO 2022 escape sequences is not decoded
LEVELS: Final = {
    "PATIENT": ("PatientID", "IssuerOfPatientID"),
    "STUDY": ("StudyInstanceUID",),
    "SERIES": ("SeriesInstanceUID",),
    "IMAGE": ("SOPInstanceUID",),
}
"""Query level → what is one entity there (PS3.4, C.6)."""
INDEXED: Final = (
    "PatientID", "IssuerOfPatientID", "PatientName", "PatientBirthDate", "PatientSex",
    "StudyInstanceUID", "StudyID", "StudyDate", "StudyTime", "AccessionNumber", "StudyDescription",
    "ReferringPhysicianName",
    "SeriesInstanceUID", "SeriesNumber", "SeriesDescription", "Modality", "BodyPartExamined",
    "SOPInstanceUID", "SOPClassUID", "InstanceNumber", "TransferSyntaxUID",
)  # fmt: skip
"""Attributes that are kept with each object."""
MODALITIES: Final = "ModalitiesInStudy"
KEYS: Final = (*INDEXED, MODALITIES)
"""Attributes that a query can match."""
NAMES: Final = ("PatientName", "ReferringPhysicianName")  # compared whatever their case
_RANGE: Final = re.compile(r"(\d{0,14}(?:\.\d+)?)-(\d{0,14}(?:\.\d+)?)")
_PERIODS: Final = ("PatientBirthDate", "StudyDate", "StudyTime")


class ObjectIndex:
    """Every method blocks. Writers and readers may be different processes."""

    def __init__(self, path: Path) -> None:
        # What a power cut takes is read from the documents again
        self._database: Final = open_database(path, "".join(_tables()), survives_power_cuts=False)
        self._database.create_function("is_name_match", 2, is_name_match, deterministic=True)

    def close(self) -> None:
        """Give the file back."""
        self._database.close()

    def upgrade(self) -> None:
        """Have all documents read again if an older release wrote the index. Queries work meanwhile."""
        if self._database.execute("PRAGMA user_version").fetchone()[0] < VERSION:
            with change(self._database) as database:
                database.execute("DELETE FROM read")
                database.execute(f"PRAGMA user_version = {VERSION}")

    def last(self) -> str:
        """The document that was read last; empty where there is none."""
        found = self._database.execute("SELECT epoch, number FROM read").fetchone()
        return "" if found is None else _text(*found)

    def add(self, documents: Sequence[ArchivedDocument]) -> int:
        """Objects that came; how many. One that is there already is the newest one now."""
        if not documents:
            return 0
        marks = ", ".join("?" * (len(INDEXED) + 2))
        rows = [
            (*_position(one.id), *(one.fields.get(name, "") for name in INDEXED))
            for one in documents
            if one.fields.get("SOPInstanceUID") and one.fields.get("SOPClassUID") != PROCEDURE_STEP
        ]
        with change(self._database) as database:
            database.executemany(f"INSERT OR REPLACE INTO objects VALUES ({marks})", rows)  # noqa: S608 - marks
            database.execute("DELETE FROM read")
            database.execute("INSERT INTO read VALUES (?, ?)", _position(documents[-1].id))
        return len(documents)

    def skip(self, document: str) -> None:
        """Continue after a document that cannot be indexed, and remember it for `retry_skipped`."""
        with change(self._database) as database:
            database.execute("INSERT INTO skipped VALUES (?, ?, ?)", (*_position(document), self.last()))
            database.execute("DELETE FROM read")
            database.execute("INSERT INTO read VALUES (?, ?)", _position(document))

    def has_skipped(self) -> bool:
        """Return whether a stored document is left out."""
        return self._database.execute("SELECT 1 FROM skipped").fetchone() is not None

    def retry_skipped(self) -> None:
        """Rewind `last` to before the first skipped document, so that newer copies still replace it."""
        first = self._database.execute("SELECT previous FROM skipped ORDER BY epoch, number").fetchone()
        if first is not None:
            with change(self._database) as database:
                database.execute("DELETE FROM skipped")
                database.execute("DELETE FROM read")
                if first[0]:
                    database.execute("INSERT INTO read VALUES (?, ?)", _position(first[0]))

    def remove_before(self, document: str) -> None:
        """Older ones are not there any more; where the document is empty, none is."""
        with change(self._database) as database:
            where = "(epoch, number) < (?, ?)" if document else "1"
            position = _position(document) if document else ()
            for table in ("objects", "skipped"):
                database.execute(f"DELETE FROM {table} WHERE {where}", position)  # noqa: S608 - ours

    def remove(self, document: str) -> None:
        """It is not there any more."""
        with change(self._database) as database:
            database.execute("DELETE FROM objects WHERE (epoch, number) = (?, ?)", _position(document))

    def find(self, level: str, keys: Mapping[str, str]) -> Iterator[Mapping[str, str]]:
        """One entry for each entity of a level that matches (PS3.4, C.2.2.2)."""
        entity = ", ".join(f'"{name}"' for name in LEVELS[level])
        where, values = _conditions(keys)
        columns = ", ".join(f'"{name}"' for name in INDEXED)
        query = f"SELECT {columns} FROM objects WHERE {where} GROUP BY {entity} ORDER BY rowid"  # noqa: S608 - names of ours
        for row in self._database.execute(query, values):
            found = dict(zip(INDEXED, map(str, row), strict=True))
            yield {**found, **self.totals(level, found)}

    def totals(self, level: str, found: Mapping[str, str]) -> Mapping[str, str]:
        """Return counts and modalities of the whole patient, study or series that an entry belongs to."""
        counts = 'COUNT(*), COUNT(DISTINCT "SeriesInstanceUID"), COUNT(DISTINCT "StudyInstanceUID")'
        where = " AND ".join(f'"{name}" = ?' for name in LEVELS[level])
        query = f'SELECT {counts}, GROUP_CONCAT(DISTINCT "Modality") FROM objects WHERE {where}'  # noqa: S608 - as above
        row = self._database.execute(query, [found[name] for name in LEVELS[level]]).fetchone()
        return {
            "objects": str(row[0]),
            "series": str(row[1]),
            "studies": str(row[2]),
            "modalities": "\\".join(filter(None, str(row[3] or "").split(","))),
        }

    def documents(self, keys: Mapping[str, str]) -> list[tuple[str, str]]:
        """(document, instance) of all objects that match."""
        where, values = _conditions(keys)
        query = f'SELECT epoch, number, "SOPInstanceUID" FROM objects WHERE {where} ORDER BY rowid'  # noqa: S608 - as above
        return [
            (_text(epoch, number), str(instance))
            for epoch, number, instance in self._database.execute(query, values)
        ]


def _tables() -> Iterator[str]:
    columns = ", ".join(f"\"{name}\" TEXT NOT NULL DEFAULT ''" for name in INDEXED)
    yield f"CREATE TABLE IF NOT EXISTS objects (epoch INTEGER, number INTEGER, {columns});"
    yield "CREATE TABLE IF NOT EXISTS read (epoch INTEGER, number INTEGER);"  # up to there
    yield "CREATE TABLE IF NOT EXISTS skipped (epoch INTEGER, number INTEGER, previous TEXT);"
    for name in ("SOPInstanceUID", "SeriesInstanceUID", "StudyInstanceUID", "PatientID"):
        unique = "UNIQUE" if name == "SOPInstanceUID" else ""
        yield f'CREATE {unique} INDEX IF NOT EXISTS "by{name}" ON objects ("{name}");'
    yield "CREATE INDEX IF NOT EXISTS byDocument ON objects (epoch, number);"


def remove_index(path: Path) -> None:
    """Its files."""
    for end in ("", "-wal", "-shm"):
        Path(f"{path}{end}").unlink(missing_ok=True)


def _position(document: str) -> tuple[int, int]:
    epoch, _, number = document.partition("/")
    return int(epoch), int(number)


def _text(epoch: int, number: int) -> str:
    return f"{epoch}/{number}"


def _conditions(keys: Mapping[str, str]) -> tuple[str, list[str]]:
    """SQL for keys that are no empty ones. Names are ours, and values never become text of it."""
    parts, values = ["1"], list[str]()
    for name, text in keys.items():
        if name not in KEYS or not text or set(text) == {"*"}:
            continue
        column = f'"{name}"'
        if name == MODALITIES:  # select whole studies, so that their other series are still counted
            several = [_glob(one.strip()) for one in text.split("\\")]
            any_of = " OR ".join(['"Modality" GLOB ?'] * len(several))
            parts.append(f'"StudyInstanceUID" IN (SELECT "StudyInstanceUID" FROM objects WHERE {any_of})')  # noqa: S608 - placeholders
            values += several
        elif name in _PERIODS and (period := _RANGE.fullmatch(text)):
            parts.append(f"{column} <> ''")
            for bound, sign in zip(period.groups(), (">=", "<="), strict=True):
                if bound:
                    parts.append(f"{column} {sign} ?")
                    values.append(bound if sign == ">=" else f"{bound}~")  # 2359 is all of that minute
        elif name.endswith("UID"):
            several = text.split("\\")
            parts.append(f"{column} IN ({', '.join('?' * len(several))})")
            values += several
        elif name in NAMES:
            parts.append(f"is_name_match(?, {column})")
            values.append(text)
        elif "*" in text or "?" in text:
            parts.append(f"{column} GLOB ?")
            values.append(_glob(text))
        else:
            parts.append(f"{column} = ?")
            values.append(text)
    return " AND ".join(parts), values


def _glob(text: str) -> str:
    """DICOM's * and ? are those of GLOB, whose brackets are characters here."""
    return text.replace("[", "[[]")


def missing(keys: Mapping[str, str], level: str) -> Sequence[str]:
    """What a request to move or get objects has to name, and does not."""
    return [] if any(keys.get(name) for name in LEVELS[level]) else LEVELS[level][:1]
