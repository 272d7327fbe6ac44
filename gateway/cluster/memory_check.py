"""What a member keeps of its own starts and of the other members, so that nobody forgets unnoticed.

See `gateway.cluster.wire.runs`.
"""

from __future__ import annotations

import secrets
from collections.abc import Collection
from pathlib import Path
from typing import Final

import msgspec

from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.wire.frames import Hello
from gateway.cluster.wire.origins import foreign_refusal, is_foreign
from gateway.cluster.wire.runs import RUNS_MAX, Run, Seen, what_is_forgotten
from gateway.core.errors import StorageError
from gateway.disk.filesystem import FileSystem
from gateway.disk.whole import WholeFile

FILE: Final = "runs"
PLACE: Final = "place"  # an empty file: a copy of the directory has another one
SAVE_NS: Final = 5_000_000_000  # how old what is on disk of the others' logs may be


class MemoryLost(StorageError):
    """This member does not know any more what it promised: it must not take part."""


class Remembered(msgspec.Struct, frozen=True):
    """What is on disk."""

    runs: tuple[Run, ...] = ()  # of this member, oldest first
    records: int = 0  # of its log that were durable
    seen: dict[NodeId, Seen] = {}  # of the others
    place: str = ""  # what tells this directory from its copies
    was_voter: bool = False  # whether this member ever had a vote: once it is taken out, it stays out
    origin: str | None = ""  # as in `Hello`; None until a joining member has learned it
    restore: int = 0  # as in `Hello`


def runs_file(filesystem: FileSystem, directory: Path) -> WholeFile:
    """Where it stands. `directory`: that of the member."""
    return WholeFile(filesystem, directory / FILE)


def begin_runs(filesystem: FileSystem, directory: Path, *, origin: str | None = "") -> None:
    """Create the file of a member that has had no runs so far. Blocking. Raises `StorageError`.

    `origin` comes from `origin_of` for a restored member, and is None for a member that joins.
    """
    file = runs_file(filesystem, directory)
    if file.read() is None:
        restore = 1 + secrets.randbits(48) if origin else 0
        file.write(msgspec.json.encode(Remembered(origin=origin, restore=restore)))


class MemoryCheck:
    """`begin` first. `judge` whoever connects, and `hear` what they say of their logs."""

    def __init__(self, filesystem: FileSystem, directory: Path) -> None:
        self._file: Final = runs_file(filesystem, directory)
        self._filesystem: Final = filesystem
        self._directory: Final = directory
        self._seen: Final[dict[NodeId, Seen]] = {}
        self._runs: tuple[Run, ...] = ()
        self._saved = Remembered()
        self._place = ""
        self._origin: str | None = ""
        self._origins: Final[dict[NodeId, str]] = {}  # of the others, while this member joins
        self._restore = 0
        self.is_provisional = True  # whether this member takes no part now
        self.was_voter = False
        self.is_copy = False  # whether this directory was copied or put back, perhaps from an older one
        self.records = 0  # of our log that are durable

    def begin(self, records: int, run: int) -> None:
        """A start: `records` of the log were found, `run` is a number at random. Blocking.

        Raises `MemoryLost` where there were more, `StorageError` where the disk fails.
        """
        data = self._file.read()
        kept = Remembered() if data is None else msgspec.json.decode(data, type=Remembered)
        if records < kept.records:
            raise MemoryLost(
                f"{self._directory / 'log'}: found {records} records, expected {kept.records} or more: a part"
                " of the log is missing, and with it what this member promised"
            )
        number = kept.runs[-1].number + 1 if kept.runs else 1
        self._runs = (*kept.runs, Run(number, run, records))[-RUNS_MAX:]
        self._seen.update(kept.seen)
        self._place, self.was_voter = kept.place, kept.was_voter
        self._origin, self._restore = kept.origin, kept.restore
        self.is_copy = bool(kept.place) and kept.place != self._find_place()
        if not self.is_copy:
            self.settle()
        self.records = records
        self.save(self.to_save())

    def _find_place(self) -> str:
        """A copy is another file, or at least changed at another time. Blocking."""
        try:
            found = (self._directory / PLACE).stat()
        except OSError:
            return "missing"
        return f"{found.st_ino} {found.st_ctime_ns // 10**9}"  # not every file system keeps more

    def settle(self) -> None:
        """This is the newest copy, as the others confirm. Blocking; `save` follows. Raises `StorageError`."""
        path = self._directory / PLACE
        if self._find_place() == "missing":
            try:
                file = self._filesystem.create(path)
                try:
                    file.fdatasync()
                finally:
                    file.close()
            except OSError as error:
                raise StorageError(f"{path}: cannot be written: {error.strerror or error}") from error
        self._place, self.is_copy = self._find_place(), False

    @property
    def is_new(self) -> bool:
        """Whether this member never took part before, as far as it knows."""
        return self._runs[0].number == len(self._runs) == 1 and not self._runs[0].records

    # What is on disk

    def to_save(self) -> Remembered:
        """As it is now."""
        return Remembered(
            self._runs,
            self.records,
            dict(self._seen),
            self._place,
            self.was_voter,
            self._origin,
            self._restore,
        )

    def save(self, kept: Remembered) -> None:
        """Make it durable. From any thread; blocking. Raises `StorageError`."""
        self._file.write(msgspec.json.encode(kept))
        self._saved = kept

    def is_save_due(self) -> bool:
        """Whether somebody new was seen: that is written at once, the rest every `SAVE_NS`."""
        saved = self._saved
        if (self.records and not saved.records) or self.was_voter != saved.was_voter:
            return True
        return self._origin != saved.origin or any(
            node not in saved.seen or saved.seen[node].id != one.id for node, one in self._seen.items()
        )

    def is_changed(self) -> bool:
        """Whether anything is not on disk yet."""
        return self._saved.records != self.records or self._saved.seen != self._seen

    # Greeting

    def greet(self, hello: Hello) -> Hello:
        """With what others want to know of us."""
        seen = self._seen.get(hello.to)
        return msgspec.structs.replace(
            hello,
            runs=self._runs,
            records=self.records,
            seen=seen,
            origin=self._origin,
            restore=self._restore,
            is_provisional=self.is_provisional,
        )

    def judge_origin(self, hello: Hello) -> str:
        """Return the refusal for a member of another cluster with this name, or "" for any other member."""
        own = self.greet(Hello(hello.version, hello.cluster, hello.to, hello.sender))
        if not is_foreign(own, hello):
            return ""
        return foreign_refusal(is_restored=bool(self._origin), is_number_used=own.seen is not None)

    def learn_origin(self, hello: Hello, others: Collection[NodeId]) -> None:
        """Let a joining member adopt the origin that most of the other members report."""
        if self._origin is None and hello.origin is not None:
            self._origins[hello.sender] = hello.origin
            if 2 * list(self._origins.values()).count(hello.origin) > len(others):
                self._origin = hello.origin

    def is_premature(self, hello: Hello) -> bool:
        """Return whether a joining member must ignore an objection until its sender takes part.

        It may come from a member of the predecessor cluster, which never takes part again.
        """
        return self._origin is None and hello.is_provisional and bool(self.own_loss(hello))

    def judge(self, hello: Hello) -> str:
        """Return what a member lacks of what we saw of it, or "" if it may take part.

        A provisional run is remembered only with its first messages. Until then it has promised nothing, and
        it may be a stale copy that another member refuses.
        """
        sender = hello.sender
        reason = what_is_forgotten(self._seen.get(sender), hello.runs, hello.records)
        if reason or hello.is_provisional:
            return reason
        if hello.runs:
            newest = hello.runs[-1]
            self._seen[sender] = Seen(newest.number, newest.id, hello.records, hello.restore)
        elif sender not in self._seen:
            self._seen[sender] = Seen(0, 0, 0)
        return ""

    def own_loss(self, hello: Hello) -> str:
        """What we lack of what another member saw of us."""
        return what_is_forgotten(hello.seen, self._runs, self.records)

    def hear(self, hello: Hello, records: int) -> bool:
        """Messages of a member, which has so many durable records. False: a newer run of it is here."""
        if not hello.runs:
            return True
        run, seen = hello.runs[-1], self._seen.get(hello.sender)
        if seen is None or seen.id != run.id:
            if not hello.is_provisional or what_is_forgotten(seen, hello.runs, hello.records):
                return False
        elif records <= seen.records:
            return True
        self._seen[hello.sender] = Seen(run.number, run.id, max(records, hello.records), hello.restore)
        return True
