"""The list of documents, for people: what each one is, and what became of it. Nothing of their contents.

Nothing is read before somebody asks. Then the journal is read backwards: as far as the question needs, and
the rest bit by bit. The list is a private database in the system's folder for temporary files, and ends with
the process.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

import msgspec

from gateway.core.errors import StorageError
from gateway.core.pattern import EXCLUDE
from gateway.disk.database import change, open_scratch_database
from gateway.disk.record import Position
from gateway.disk.segment import Segment
from gateway.features.documents.records import REFUSED, StoredDocument, from_record
from gateway.features.documents.search import DocumentQuery, FoundDocument, Outcome, State
from gateway.pipeline.journal.acknowledged import Acknowledged
from gateway.pipeline.journal.reader import Reader

PAUSE_S: Final = 0.002  # after each piece of a long journal: values go first
CACHE_KB: Final = 4096
_END: Final[Position] = (1 << 32, 0)
_TABLES: Final = """
CREATE TABLE documents (epoch, number, last_epoch, last_number, received, source, type, label, size,
  PRIMARY KEY (epoch, number)) WITHOUT ROWID;
CREATE TABLE outcomes (epoch, number, destination, queue, at_epoch, at_number, reason, maps, is_done,
  PRIMARY KEY (epoch, number, destination)) WITHOUT ROWID;
CREATE INDEX undone ON outcomes (queue, at_epoch, at_number) WHERE NOT is_done;
CREATE TABLE queues (name PRIMARY KEY) WITHOUT ROWID;
CREATE TABLE wanted (epoch, number, PRIMARY KEY (epoch, number)) WITHOUT ROWID;
"""
_IS_REFUSAL: Final = f"substr(queue, -{len(REFUSED)}) = '{REFUSED}'"
_STATES: Final[Mapping[State, str]] = {
    "waiting": f"NOT is_done AND NOT {_IS_REFUSAL} AND queue IN queues",
    "refused": f"NOT is_done AND {_IS_REFUSAL} AND queue IN queues",
    "delivered": f"is_done AND NOT {_IS_REFUSAL} AND queue IN queues",
    "deleted": f"((is_done AND {_IS_REFUSAL}) OR queue NOT IN queues)",
}


class DocumentCatalogue:
    """For one thread at a time. Everything blocks, and raises `StorageError` and `sqlite3.Error`.

    After an error it has to be made anew: it may have half of a file.
    """

    def __init__(self, read_from: Callable[[Position], Reader]) -> None:
        """`read_from(after)`: all documents behind a position."""
        self._read_from: Final = read_from
        self._reader: Reader | None = None  # of what comes
        self._after: Position = (0, 0)  # everything behind it was read
        self._unread: list[Segment] = []  # files before that, oldest first
        self._known: dict[int, tuple[Position, Position]] = {}  # files by number: between which positions
        self._acknowledged: Mapping[str, Acknowledged] = {}
        self._is_wanted: Callable[[], bool] = lambda: True
        self._database: Final = open_scratch_database(_TABLES, cache_kb=CACHE_KB)

    def close(self) -> None:
        """Nothing is left of it."""
        self._database.close()

    # What stands in the journal

    def read_on(
        self,
        segments: Sequence[Segment],
        acknowledged: Mapping[str, Acknowledged],
        *,
        is_wanted: Callable[[], bool],
    ) -> None:
        """Take in what came since the last time. Older ones are read when a question needs them.

        `segments`: files of the journal. `acknowledged`: what was done, by queue, as of before this call.
        """
        self._acknowledged, self._is_wanted = acknowledged, is_wanted
        if self._reader is None:
            *self._unread, newest = segments
            self._after = newest.after
            self._reader = self._read_from(newest.after)
        self._take_in(self._reader, upto=_END)
        self._forget_gone(segments)
        self._database.execute("DELETE FROM queues")
        self._database.executemany("INSERT INTO queues VALUES (?)", [(name,) for name in acknowledged])
        for name, done in acknowledged.items():
            for after, upto in (((0, 0), done.low), *done.ranges):
                self._database.execute(
                    "UPDATE outcomes SET is_done = 1 WHERE NOT is_done AND queue = ?"
                    " AND (at_epoch, at_number) > (?, ?) AND (at_epoch, at_number) <= (?, ?)",
                    (name, *after, *upto),
                )

    @property
    def has_unread(self) -> bool:
        """Whether there are files that no question needed yet."""
        return bool(self._unread)

    def read_back(self) -> None:
        """One more file, older than all that is known; nothing where a question has read all meanwhile."""
        if not self._unread:
            return
        segment = self._unread[-1]
        self._take_in(self._read_from(segment.after), upto=segment.last)
        self._after = segment.after
        self._unread.pop()

    def _take_in(self, reader: Reader, *, upto: Position) -> None:
        try:
            while True:
                self._add([from_record(one) for one in reader.read() if one.position <= upto])
                if reader.is_at_end or reader.position >= upto:
                    return
                if not self._is_wanted():
                    raise StorageError("documents are not served any more")
                time.sleep(PAUSE_S)
        finally:
            reader.close()

    def _add(self, documents: Sequence[StoredDocument]) -> None:
        """In any order: the last record of a document says what became of it."""
        with change(self._database) as database:
            database.executemany(
                "INSERT INTO documents VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO UPDATE"
                " SET last_epoch = excluded.last_epoch, last_number = excluded.last_number"
                " WHERE (excluded.last_epoch, excluded.last_number) > (last_epoch, last_number)",
                map(_row, documents),
            )
            database.executemany(
                "INSERT INTO outcomes VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO UPDATE"
                " SET queue = excluded.queue, at_epoch = excluded.at_epoch, at_number = excluded.at_number,"
                " reason = excluded.reason, maps = excluded.maps, is_done = excluded.is_done"
                " WHERE (excluded.at_epoch, excluded.at_number) > (at_epoch, at_number)",
                self._outcomes(documents),
            )

    def _outcomes(self, documents: Iterable[StoredDocument]) -> Iterator[tuple[Any, ...]]:
        for one in documents:
            for queue in one.destinations:
                destination = queue.removesuffix(REFUSED)
                translation = one.translations.get(destination)
                maps = "" if translation is None else msgspec.json.encode(translation.maps).decode()
                done = self._acknowledged.get(queue)
                is_done = done is not None and one.position in done
                yield *one.id, destination, queue, *one.position, one.note, maps, is_done

    def _forget_gone(self, segments: Iterable[Segment]) -> None:
        """What stood in files that were deleted."""
        present = {one.index: (one.after, one.last) for one in segments}
        self._unread = [one for one in self._unread if one.index in present]
        for index in self._known.keys() - present.keys():
            where = "(last_epoch, last_number) > (?, ?) AND (last_epoch, last_number) <= (?, ?)"
            after, last = self._known[index]
            gone = f"SELECT epoch, number FROM documents WHERE {where}"  # noqa: S608 - ours
            self._database.execute(
                f"DELETE FROM outcomes WHERE (epoch, number) IN ({gone})",  # noqa: S608 - as above
                (*after, *last),
            )
            self._database.execute(f"DELETE FROM documents WHERE {where}", (*after, *last))  # noqa: S608 - as above
        self._known = present

    # What people ask for

    def find(self, query: DocumentQuery, limit: int) -> list[FoundDocument]:
        """The newest that match, newest first."""
        while True:
            where, values = self._conditions(query)
            rows = self._database.execute(
                f"SELECT * FROM documents WHERE {where} ORDER BY epoch DESC, number DESC LIMIT ?",  # noqa: S608 - ours
                (*values, limit),
            ).fetchall()
            if len(rows) == limit or not self._has_older(query):
                return [self._found(*row) for row in rows]
            self.read_back()

    def ids(self, query: DocumentQuery) -> set[Position]:
        """Of all that match."""
        while self._has_older(query):
            self.read_back()
        where, values = self._conditions(query)
        return set(self._database.execute(f"SELECT epoch, number FROM documents WHERE {where}", values))  # noqa: S608 - ours

    def _has_older(self, query: DocumentQuery) -> bool:
        """Whether some may match that were not read yet."""
        if query.ids and min(query.ids) > self._after:
            return False
        if all(one.last_time_ns < query.since_ns for one in self._unread):
            return False
        if query.state not in {"waiting", "refused"}:
            return True
        done = [
            one.low
            for name, one in self._acknowledged.items()
            if name.endswith(REFUSED) == (query.state == "refused")
            and query.destination in {"", name.removesuffix(REFUSED)}
        ]
        if self._unread[-1].last > min(done, default=_END):
            return True  # else these queues are done with all that is older
        where, values = self._conditions(query, is_whole=False)
        found = self._database.execute(f"SELECT 1 FROM documents WHERE {where} LIMIT 1", values)  # noqa: S608 - ours
        return found.fetchone() is not None  # sent again since: what became of it before is in older files

    def _found(
        self, epoch: int, number: int, last_epoch: int, last_number: int, received_ns: int, *said: Any
    ) -> FoundDocument:
        source, type_, label, size_bytes = said
        outcomes = self._database.execute(
            "SELECT destination, queue, queue IN queues, is_done, reason, maps FROM outcomes"
            " WHERE epoch = ? AND number = ?",
            (epoch, number),
        )
        return FoundDocument(
            id=(epoch, number),
            position=(last_epoch, last_number),
            received_ns=received_ns,
            source=source,
            type=type_,
            label=label,
            size_bytes=size_bytes,
            outcomes={destination: _outcome(*rest) for destination, *rest in outcomes},
        )

    def _conditions(self, query: DocumentQuery, *, is_whole: bool = True) -> tuple[str, list[Any]]:
        """SQL of a query. Names are ours, and what people typed never becomes text of it.

        `is_whole`: documents of which everything was read; else all others.
        """
        parts = [f"(epoch, number) {'>' if is_whole else '<='} (?, ?) AND received >= ? AND received < ?"]
        values: list[Any] = [*self._after, query.since_ns, min(query.until_ns, (1 << 63) - 1)]
        if query.ids:
            self._database.execute("DELETE FROM wanted")
            self._database.executemany("INSERT OR IGNORE INTO wanted VALUES (?, ?)", query.ids)
            parts.append("(epoch, number) IN wanted")
        if query.before is not None:
            parts.append("(epoch, number) < (?, ?)")
            values += query.before
        for column, patterns in (("type", query.types), ("source", query.sources), ("label", query.labels)):
            for sign, texts in (
                ("", [one for one in patterns if not one.startswith(EXCLUDE)]),
                ("NOT ", [one[1:] for one in patterns if one.startswith(EXCLUDE)]),
            ):
                if texts:
                    parts.append(f"{sign}({' OR '.join([f'{column} GLOB ?'] * len(texts))})")
                    values += map(_glob, texts)
        for word in query.words:
            parts.append("instr(lower(label), ?)")
            values.append(word.lower())
        if query.destination or query.state is not None:
            about = ["outcomes.epoch = documents.epoch AND outcomes.number = documents.number"]
            if query.destination:
                about.append("destination = ?")
                values.append(query.destination)
            if query.state is not None:
                about.append(_STATES[query.state])
            parts.append(f"EXISTS (SELECT 1 FROM outcomes WHERE {' AND '.join(about)})")  # noqa: S608 - ours
        return " AND ".join(parts), values


def _row(one: StoredDocument) -> tuple[Any, ...]:
    document = one.document
    said = one.source, document.type, one.label, document.size_bytes
    return *one.id, *one.position, document.received_ns, *said


def _outcome(queue: str, is_known: int, is_done: int, reason: str, maps: str) -> Outcome:
    """Of the last record that had the destination."""
    written_by = msgspec.json.decode(maps, type=tuple[str, ...]) if maps else ()
    if not is_known:
        return Outcome(state="deleted", reason="nobody knows this destination any more", maps=written_by)
    if queue.endswith(REFUSED):
        return Outcome(state="deleted" if is_done else "refused", reason=reason, maps=written_by)
    return Outcome(state="delivered" if is_done else "waiting", maps=written_by)


def _glob(pattern: str) -> str:
    """Only `*` means something in ours."""
    return "".join(f"[{one}]" if one in "?[" else one for one in pattern)
