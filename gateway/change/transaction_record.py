"""The files that let a configuration transaction survive a restart, a crash or a power cut.

All are in `STATE/configuration`:

- `change` is the undo record of `FileSet`. While it exists, the change can still be rolled back.
- `restart` allows exactly one start with the new configuration. Without it, a start rolls the change back.
- `reverted` describes the last rollback, until the next change is committed.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Final, TypeAlias

import msgspec

from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile, CorruptFileError
from gateway.disk.file_set import PENDING_CONFIRMATION, Change, FileSet
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_directory import configuration_change
from gateway.disk.state_file import StateFile, as_json

_log = logging.getLogger("gateway.configuration")

_ACCESS: Final = "access"  # a key of `Change.about`: the `RollbackTarget.note` of a rollback that has begun


class RollbackTarget(msgspec.Struct, frozen=True, kw_only=True):
    """The files that a rollback writes: the previous ones, without the access that was withdrawn since."""

    files: dict[str, bytes | None]
    note: str = ""  # names the callers that stay withdrawn, and those that return


TargetOf: TypeAlias = Callable[[Change, Collection[str]], RollbackTarget]
"""Returns the target for a change, given the subjects that failed its probation, such as "source ward"."""


class Reverted(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A change that was rolled back."""

    by: str  # who applied it
    why: str  # reason for the rollback
    applied_ms: int = 0
    aside: tuple[str, ...] = ()  # copies of files that were edited manually while the change was pending


class TransactionState(msgspec.Struct, kw_only=True):
    """The part of a transaction's state that is carried across its restart."""

    by: str
    why: str
    files: tuple[str, ...]
    applied_ms: int  # also identifies the transaction
    confirm_s: int
    has_files: bool = True  # false if only secrets change
    is_confirmed: bool = False
    without: frozenset[str] = frozenset()  # failures that were accepted, by name
    hold_s: int = 0  # time for a second confirmation, which is awaited after the health verdict
    is_forced: bool = False  # every failure is accepted
    restart_for: tuple[str, ...] = ()  # the sections that need the restart
    runs_since_ns: int | None = None  # monotonic time of the reload
    baseline: bytes = b""  # the encoded snapshot from before the change; empty if no gateway ran
    is_start_attempted: bool = False
    start_failure: str = ""

    def about(self) -> dict[str, str]:
        """Return the description for the undo record."""
        about = {"by": self.by, "why": self.why, "applied_ms": str(self.applied_ms)}
        return {**about, PENDING_CONFIRMATION: "yes"} if self.baseline else about


class TransactionRecord:
    """Reads and writes the transaction's files. Every method blocks and may raise `StorageError`."""

    def __init__(self, filesystem: FileSystem, state: Path, target_of: TargetOf | None = None) -> None:
        """Without `target_of`, a rollback restores the previous files as they were."""
        change = configuration_change(state)
        self._target_of: Final = target_of
        self._filesystem: Final = filesystem
        self.files: Final = FileSet(filesystem, change)
        self._restart: Final = AtomicFile(filesystem, change.with_name("restart"))
        self._reverted: Final = StateFile(
            AtomicFile(filesystem, change.with_name("reverted")),
            as_json(Reverted),
            consequence="a restart forgets that the last configuration change was rolled back",
        )

    @property
    def restart_path(self) -> Path:
        """The file that `save_restart` writes."""
        return self._restart.path

    def save_restart(self, state: TransactionState) -> None:
        """Store the transaction state for the next start."""
        self._restart.write(msgspec.json.encode(state))

    def load_restart(self) -> TransactionState | None:
        """Return the stored transaction state if it belongs to the pending change, otherwise None."""
        change, state = self.files.pending(), self._restart.read_json(TransactionState | None, default=None)  # type: ignore[arg-type]  # a union is no class
        if change is None or state is None or change.about != state.about():
            return None
        return state

    def clear_restart(self) -> None:
        """Remove the stored transaction state.

        A later start rolls the change back, unless it is committed first.
        """
        self._remove(self._restart.path)

    def commit(self) -> None:
        """Make the pending change permanent."""
        self.files.confirm()
        self.clear_restart()
        self._reverted.discard_unsaved()
        self._remove(self._reverted.path)

    def roll_back(self, reason: str, failed: Collection[str] = ()) -> Reverted | None:
        """Restore the previous files. Return None if no change is pending. See `TargetOf` for `failed`."""
        change = self.files.pending()
        if change is None:
            return None
        # do this first, so that a start after a power cut does not use a half-restored configuration
        self.clear_restart()
        if note := change.about.get(_ACCESS) or self._keep_withdrawals(change, failed):
            reason = f"{reason}; {note}"
        edited_copies = self.files.roll_back()
        by, applied_ms = change.about.get("by", ""), int(change.about.get("applied_ms", "0"))
        reverted = Reverted(by=by, why=reason, applied_ms=applied_ms, aside=edited_copies)
        facts = {"reason": reason, "changed_by": by, "kept_aside": ", ".join(edited_copies) or "nothing"}
        _log.warning("rolled back to the previous configuration", extra=facts)
        self._reverted.save(reverted)
        return reverted

    def _keep_withdrawals(self, change: Change, failed: Collection[str]) -> str:
        """Store the rollback's target before any file changes, so that a power cut does not alter it."""
        if self._target_of is None:
            return ""
        try:
            target = self._target_of(change, failed)
        except Exception:  # noqa: BLE001 - logged; nothing may prevent a rollback
            _log.exception("cannot compare the callers of the two configurations")
            return (
                "any access that it withdrew returns, because the callers could not be compared: see the log"
            )
        if target.note:
            self.files.amend(target.files, {_ACCESS: target.note})
        return target.note

    def last_rollback(self) -> Reverted | None:
        """Return the last rollback, unless a change has been committed since."""
        try:
            return self._reverted.load()
        except CorruptFileError as error:
            self._remove(self._reverted.path)
            _log.warning("the record of the last rollback is lost", extra={"reason": str(error)})
            return None

    def _remove(self, path: Path) -> None:
        try:
            self._filesystem.unlink(path)
            self._filesystem.sync_directory(path.parent)
        except FileNotFoundError:
            pass
        except OSError as error:
            raise StorageError(f"{path}: cannot remove: {error.strerror or error}") from error
