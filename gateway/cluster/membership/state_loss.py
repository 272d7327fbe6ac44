"""A member's record of its own runs and those of the other members, used to detect lost state.

See `gateway.cluster.wire.runs`.
"""

from __future__ import annotations

import secrets
from collections.abc import Collection
from pathlib import Path
from typing import Final

import msgspec

from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.membership.releases import MemberReleases
from gateway.cluster.wire.frames import Hello
from gateway.cluster.wire.origins import foreign_rejection, is_foreign
from gateway.cluster.wire.releases import Release
from gateway.cluster.wire.runs import RUNS_MAX, Run, Seen, describe_lost_state
from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem

FILE: Final = "runs"
MARKER_FILE: Final = "place"  # an empty marker file; its inode and ctime differ in a copy of the directory
SAVE_NS: Final = 5_000_000_000  # interval for saving the other members' log lengths


class StateLostError(StorageError):
    """This member has lost acknowledged state and must not participate."""


class SavedRuns(msgspec.Struct, frozen=True):
    """The content of the `runs` file."""

    runs: tuple[Run, ...] = ()  # this member's runs, oldest first
    records: int = 0  # number of durable records in its log
    seen: dict[NodeId, Seen] = {}  # the last seen run of each other member
    place: str = ""  # fingerprint that distinguishes this directory from its copies
    # whether this member was ever a voter; if so, it does not rejoin after being removed
    was_voter: bool = False
    origin: str | None = ""  # as in `Hello`; None until a joining member has learned it
    restore: int = 0  # as in `Hello`
    releases: dict[NodeId, Release] = {}  # the last known release of each other member
    min_revision: int = 0  # set by a restore: see `gateway.cluster.server.restore_skip`


def runs_file(filesystem: FileSystem, directory: Path) -> AtomicFile:
    """Return the `runs` file in a member's directory."""
    return AtomicFile(filesystem, directory / FILE)


def create_runs_file(
    filesystem: FileSystem, directory: Path, *, origin: str | None = "", min_revision: int = 0
) -> None:
    """Create the file of a member that has had no runs so far. Blocking. Raises `StorageError`.

    `origin` comes from `origin_of` for a restored member, and is None for a member that joins.
    """
    file = runs_file(filesystem, directory)
    if file.read() is None:
        restore = 1 + secrets.randbits(48) if origin else 0
        file.write(msgspec.json.encode(SavedRuns(origin=origin, restore=restore, min_revision=min_revision)))


class StateLossCheck:
    """Detects lost state.

    Call `record_run` first, then `check_peer` for each handshake and `record_log_length` for each reported
    log length.
    """

    def __init__(self, filesystem: FileSystem, directory: Path) -> None:
        self._file: Final = runs_file(filesystem, directory)
        self._filesystem: Final = filesystem
        self._directory: Final = directory
        self._seen: Final[dict[NodeId, Seen]] = {}
        self._runs: tuple[Run, ...] = ()
        self._saved = SavedRuns()
        self._fingerprint = ""
        self._origin: str | None = ""
        # the origins that the others report while this member joins
        self._origins: Final[dict[NodeId, str]] = {}
        self._restore = 0
        self.min_revision = 0
        self.is_provisional = True  # true while this member is not participating
        self.releases: Final = MemberReleases()
        self.was_voter = False
        self.is_copy = False  # whether this directory was copied or restored, so that it may be outdated
        self.records = 0  # number of durable records in the local log

    def record_run(self, records: int, run: int) -> None:
        """Record a new run. `records` is the number of log records found, and `run` is a random ID. Blocking.

        Raises `StateLostError` if the log had more records before, and `StorageError` if the disk fails.
        """
        data = self._file.read()
        state = SavedRuns() if data is None else msgspec.json.decode(data, type=SavedRuns)
        if records < state.records:
            raise StateLostError(
                f"{self._directory / 'log'}: found {records} records, expected {state.records} or more: part "
                "of the log is missing, including data that this member acknowledged"
            )
        number = state.runs[-1].number + 1 if state.runs else 1
        self._runs = (*state.runs, Run(number, run, records))[-RUNS_MAX:]
        self._seen.update(state.seen)
        self.releases.by_member.update(state.releases)
        self._fingerprint, self.was_voter = state.place, state.was_voter
        self._origin, self._restore, self.min_revision = state.origin, state.restore, state.min_revision
        self.is_copy = bool(state.place) and state.place != self._read_fingerprint()
        if not self.is_copy:
            self.mark_current()
        self.records = records
        self.save(self.to_save())

    def _read_fingerprint(self) -> str:
        """Return the marker file's inode and ctime, at least one of which differs in a copy. Blocking."""
        try:
            status = (self._directory / MARKER_FILE).stat()
        except OSError:
            return "missing"
        return f"{status.st_ino} {status.st_ctime_ns // 10**9}"  # some file systems store only whole seconds

    def mark_current(self) -> None:
        """Mark this directory as the current copy, once the others have confirmed it.

        Blocking; call `save` next. Raises `StorageError`.
        """
        path = self._directory / MARKER_FILE
        if self._read_fingerprint() == "missing":
            try:
                file = self._filesystem.create(path)
                try:
                    file.fdatasync()
                finally:
                    file.close()
            except OSError as error:
                raise StorageError(f"cannot write {path}: {error.strerror or error}") from error
        self._fingerprint, self.is_copy = self._read_fingerprint(), False

    @property
    def is_new(self) -> bool:
        """Whether this member has never participated before, as far as it knows."""
        return self._runs[0].number == len(self._runs) == 1 and not self._runs[0].records

    # Persistence

    def to_save(self) -> SavedRuns:
        """Return the current state for `save`."""
        return SavedRuns(
            self._runs,
            self.records,
            dict(self._seen),
            self._fingerprint,
            self.was_voter,
            self._origin,
            self._restore,
            dict(self.releases.by_member),
            self.min_revision,
        )

    def save(self, state: SavedRuns) -> None:
        """Write the state durably. Blocking; any thread may call it. Raises `StorageError`."""
        self._file.write(msgspec.json.encode(state))
        self._saved = state

    def is_save_due(self) -> bool:
        """Return whether a change, such as a member's new run, must be saved at once.

        Others are saved every `SAVE_NS`.
        """
        saved = self._saved
        if (self.records and not saved.records) or self.was_voter != saved.was_voter:
            return True
        if self.releases.by_member != saved.releases:
            return True
        return self._origin != saved.origin or any(
            node not in saved.seen or saved.seen[node].id != seen.id for node, seen in self._seen.items()
        )

    def is_changed(self) -> bool:
        """Return whether there are unsaved changes."""
        return self._saved.records != self.records or self._saved.seen != self._seen

    # Handshake

    def complete_hello(self, hello: Hello) -> Hello:
        """Return `hello` with this member's runs, log length and origin added."""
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

    def check_origin(self, hello: Hello) -> str:
        """Return the rejection reason for a member of another cluster with the same name, or "" for any other
        member.
        """
        own_hello = self.complete_hello(Hello(hello.version, hello.cluster, hello.to, hello.sender))
        if not is_foreign(own_hello, hello):
            return ""
        return foreign_rejection(is_restored=bool(self._origin), is_number_used=own_hello.seen is not None)

    def learn_origin(self, hello: Hello, others: Collection[NodeId]) -> None:
        """Let a joining member adopt the origin that most of the other members report."""
        if self._origin is None and hello.origin is not None:
            self._origins[hello.sender] = hello.origin
            if 2 * list(self._origins.values()).count(hello.origin) > len(others):
                self._origin = hello.origin

    def is_premature(self, hello: Hello) -> bool:
        """Return whether a joining member must ignore a report of lost state until its sender participates.

        It may come from a member of the predecessor cluster, which never participates again.
        """
        return self._origin is None and hello.is_provisional and bool(self.local_state_loss(hello))

    def check_peer(self, hello: Hello, *, may_record: bool = True) -> str:
        """Return which previously seen state a member has lost, or "" if it may participate.

        A provisional run is recorded only with its first messages. Until then it has promised nothing, and it
        may be a stale copy that another member rejects.
        """
        sender = hello.sender
        reason = describe_lost_state(self._seen.get(sender), hello.runs, hello.records)
        if reason or hello.is_provisional or not may_record:
            return reason
        if hello.runs:
            newest = hello.runs[-1]
            self._seen[sender] = Seen(newest.number, newest.id, hello.records, hello.restore)
        elif sender not in self._seen:
            self._seen[sender] = Seen(0, 0, 0)
        return ""

    def local_state_loss(self, hello: Hello) -> str:
        """Return which state this member has lost according to another member's handshake, or ""."""
        return describe_lost_state(hello.seen, self._runs, self.records)

    def record_log_length(self, hello: Hello, records: int) -> bool:
        """Record the number of durable records that a member reports.

        Return False if a newer run of it is known.
        """
        if not hello.runs:
            return True
        run, seen = hello.runs[-1], self._seen.get(hello.sender)
        if seen is None or seen.id != run.id:
            if not hello.is_provisional or describe_lost_state(seen, hello.runs, hello.records):
                return False
        elif records <= seen.records:
            return True
        self._seen[hello.sender] = Seen(run.number, run.id, max(records, hello.records), hello.restore)
        return True
