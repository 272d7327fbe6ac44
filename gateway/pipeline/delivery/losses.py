"""Logs dropped records, and keeps each data loss on disk until an operator acknowledges it.

If a full disk prevents saving, empty files mark the losses for the next run.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Final, TypeAlias

import msgspec
from msgspec.structs import replace

from gateway.core.clock import NS_PER_S, Clock
from gateway.core.errors import StorageError, StorageFull
from gateway.core.formatting import rfc3339
from gateway.core.health.accounting import DataLoss, DropReason, ReceiverKind
from gateway.core.service import MonitoredPart, ServiceHealth
from gateway.core.tasks import RunInThread
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.audit.series import Series
from gateway.disk.filesystem import FileSystem
from gateway.disk.marker_files import MarkerFiles
from gateway.disk.state_directory import LOSSES, UNSAVED_LOSSES
from gateway.pipeline.flow.outboxes.outbox import Background

_log = logging.getLogger("gateway.losses")

NAME: Final = "losses"
REPEAT_NS: Final = 60 * NS_PER_S  # interval at which a continuing loss is logged and saved
_UNAUDITED_MAX: Final = 100  # acknowledgements that wait for disk space; further ones are rejected
_NAMED_LOSSES: Final = 3  # losses that the warning describes
_Key: TypeAlias = tuple[ReceiverKind, str, DropReason]


class _Saved(msgspec.Struct, frozen=True):
    losses: tuple[DataLoss, ...] = ()
    further: tuple[DataLoss, ...] = ()  # release 0.6.0 could not read the file with these among `losses`

    @classmethod
    def of(cls, losses: Sequence[DataLoss]) -> _Saved:
        """Return the content of the file."""
        kinds = ReceiverKind.UPLINK, ReceiverKind.DESTINATION
        reasons = DropReason.INTERRUPTED, DropReason.ROLLED_BACK, DropReason.UNRETAINED
        further = tuple(loss for loss in losses if loss.kind in kinds or loss.reason in reasons)
        return cls(tuple(loss for loss in losses if loss not in further), further)


class LossRegister(MonitoredPart):
    """The unacknowledged data losses. They are a health warning, and survive restarts."""

    def __init__(
        self,
        filesystem: FileSystem,
        state: Path,
        *,
        clock: Clock,
        writing: Background,
        auditing: Background,
        run_in_thread: RunInThread,
    ) -> None:
        """Read the saved losses. Blocks.

        `writing` saves them. `auditing` and `run_in_thread` use the thread of the audit log.
        """
        self.acknowledged_by = ""  # who acknowledged last in this run
        self.may_be_incomplete = False  # receivers may show a loss that a failed disk kept from being saved
        self.save_error = ""  # why the losses or their acknowledgement are not on disk
        self._file: Final = AtomicFile(filesystem, state / LOSSES)
        self._open_audit: Final = partial(Series, filesystem, state / "audit", "uplinks")
        self._clock: Final = clock
        self._writing: Final = writing
        self._auditing: Final = auditing
        self._unaudited: tuple[object, ...] = ()  # changed only by the thread of the audit log
        self._run_in_thread: Final = run_in_thread
        self._lock: Final = asyncio.Lock()
        self._unlogged: Final[Counter[_Key]] = Counter()
        self._log_due_ns: Final[dict[_Key, int]] = {}
        self._save_due_ns = 0
        self._newest_ns = 0  # when the newest loss began
        self._is_saving = self._is_stopped = False
        self._read_error = ""
        self._saved: tuple[DataLoss, ...] | None = None
        try:
            saved = self._file.read_json(_Saved, default=_Saved())
            self._saved = tuple(sorted(saved.losses + saved.further, key=lambda loss: loss.first))
        except StorageError as error:
            _log.error("cannot read the unacknowledged data losses", extra={"reason": str(error)})
            self._read_error = f"earlier losses are unknown: {error}"
        self._losses: Final = {_key_of(loss): loss for loss in self._saved or ()}
        self._marks: Final = LossMarks(filesystem, state)
        self._losses.update((_key_of(loss), loss) for loss in self._marks.read(rfc3339(clock.wall_ns())))

    def add(self, kind: ReceiverKind, name: str, reason: DropReason, records: int) -> None:
        """Log dropped records, and register them as a loss unless the user configured such drops."""
        key = kind, name, reason
        self._unlogged[key] += records
        self._log_if_due(key)
        if reason.is_configured:
            return
        now = rfc3339(self._clock.wall_ns())
        if (loss := self._losses.get(key)) is not None:
            self._losses[key] = replace(loss, records=loss.records + records, last=now)
            return
        self._losses[key] = DataLoss(
            kind=kind, name=name, reason=reason, records=records, first=now, last=now
        )
        self._save_due_ns, self._newest_ns = 0, self._clock.monotonic_ns()
        self._save_if_due()

    def current(self) -> tuple[DataLoss, ...]:
        """Return the unacknowledged losses, oldest first."""
        return tuple(self._losses.values())

    @property
    def has_findings(self) -> bool:
        """Whether there is something to acknowledge."""
        return bool(self._losses or self._read_error)

    def describe(self) -> str:
        """Return the text of the alarm, or an empty string."""
        texts = [loss.sentence for loss in self.current()[:_NAMED_LOSSES]]
        if len(self._losses) > _NAMED_LOSSES:
            texts.append(f"and {len(self._losses) - _NAMED_LOSSES} more")
        return "; ".join(filter(None, [*texts, self._read_error]))

    def status(self) -> tuple[DataLoss, ...]:
        """Return the losses for `/v1/status`."""
        return self.current()

    def health(self) -> ServiceHealth:
        """Return a warning while there is something to acknowledge, and one while saving fails."""
        warning = f"{self.describe()}; acknowledge this in the console or with `gateway losses acknowledge`"
        warnings = [warning] if self.has_findings else []
        if self.save_error:
            warnings.append(
                f"{self.save_error}; until it is saved, a restart shows an outdated list of data losses"
            )
        return ServiceHealth(warnings=tuple(warnings), names_itself=True)

    async def acknowledge(
        self, *, by: str, why: str = "", shown: Sequence[DataLoss] | None = None
    ) -> tuple[DataLoss, ...]:
        """Audit and remove the current losses, or those `shown` earlier, and return them.

        Records that were dropped meanwhile remain. On a full disk the audit record is written later, and
        the losses stay in their file until then.
        Raises `StorageError` if the audit log fails otherwise; nothing has changed then.
        """
        async with self._lock:
            seen = {
                key: loss
                for loss in (self.current() if shown is None else shown)
                if (latest := self._losses.get(key := _key_of(loss))) is not None
                and latest.first == loss.first
                and 0 <= loss.records <= latest.records
            }
            if not (seen or self._read_error or self.may_be_incomplete):
                return ()
            line = {
                "time": rfc3339(self._clock.wall_ns()),
                "by": by,
                "did": "acknowledge-losses",
                "why": why,
                "target": ", ".join(dict.fromkeys(loss.name for loss in seen.values())),
                "losses": msgspec.to_builtins(list(seen.values())),
                "outcome": "done",
            }
            await self._run_in_thread(partial(self._audit_or_defer, line))
            for key, loss in seen.items():
                if (latest := self._losses.pop(key)) != loss:
                    self._losses[key] = replace(
                        latest, records=latest.records - loss.records, first=loss.last
                    )
            self.acknowledged_by, self._read_error, self._save_due_ns = by, "", 0
            self._save_if_due()
            _log.info("data losses acknowledged", extra={"by": by, "why": why})
            return tuple(seen.values())

    def _audit_or_defer(self, line: object) -> None:
        try:
            self._audit(line)
        except StorageFull:
            if len(self._unaudited) >= _UNAUDITED_MAX:
                raise
            self._unaudited += (line,)

    def _audit(self, *lines: object) -> None:
        if self._unaudited or lines:
            with closing(self._open_audit()) as series:
                series.write(*self._unaudited, *lines, sync=True)
            self._unaudited = ()

    @property
    def is_saved(self) -> bool:
        """Whether all losses and acknowledgements are on disk."""
        return not self._is_changed()

    def maintain(self) -> None:
        """Write the log lines and the file if they are due. Call it every second."""
        for key in list(self._unlogged):
            self._log_if_due(key)
        self._save_if_due()

    def stop(self) -> None:
        """Stop saving in the background, because the thread is about to end."""
        self._is_stopped = True

    def close(self) -> None:
        """Log and save what is left. Call it after the thread has ended. Blocks."""
        self._log_due_ns.clear()
        self.maintain()
        if self._is_saving or self._is_changed():
            try:
                self._audit()
                self._write(self.current())
            except StorageError as error:
                self._on_save_failed(error)

    def _log_if_due(self, key: _Key) -> None:
        now_ns = self._clock.monotonic_ns()
        if now_ns < self._log_due_ns.get(key, 0):
            return
        self._log_due_ns[key] = now_ns + REPEAT_NS
        kind, name, reason = key
        records = self._unlogged.pop(key) or "unknown"
        _log.log(
            logging.INFO if reason.is_configured else logging.WARNING,
            "records dropped",
            extra={"kind": kind.value, "receiver": name, "records": records, "reason": reason.description},
        )

    def _is_changed(self) -> bool:
        """Return whether the file is outdated. A damaged one stays while it is the only sign of a loss."""
        if self._unaudited or self._marks.exist:
            return True
        return self.current() != self._saved and (bool(self._losses) or not self._read_error)

    def _save_if_due(self) -> None:
        now_ns = self._clock.monotonic_ns()
        if self._is_saving or self._is_stopped or now_ns < self._save_due_ns:
            return
        if not self._is_changed():
            self.save_error = ""
            return
        if self._unaudited:
            self._is_saving = True
            self._auditing.submit(self._audit, done=self._on_audited, failed=self._on_save_failed)
            return
        # The pause grows with the age of the loss, so that the total of a short burst is saved soon.
        pause_ns = min(REPEAT_NS, max(NS_PER_S, now_ns - self._newest_ns))
        self._is_saving, self._save_due_ns = True, now_ns + pause_ns
        write = partial(self._write, self.current())
        self._writing.submit(write, done=self._on_saved, failed=self._on_save_failed)

    def _write(self, losses: tuple[DataLoss, ...]) -> tuple[DataLoss, ...]:
        try:
            self._file.write(msgspec.json.encode(_Saved.of(losses)))
        except StorageError:
            self._marks.add(loss for loss in losses if loss not in (self._saved or ()))
            raise
        self._marks.clear()
        return losses

    def _on_audited(self, _: None) -> None:
        self._is_saving = False
        self._save_if_due()

    def _on_saved(self, losses: tuple[DataLoss, ...]) -> None:
        self._saved, self._is_saving, self.save_error = losses, False, ""
        self._save_if_due()

    def _on_save_failed(self, error: BaseException) -> None:
        if not self.save_error:
            _log.warning("cannot save the unacknowledged data losses; retrying", extra={"reason": str(error)})
        self._is_saving, self.save_error, self._save_due_ns = False, str(error), 0


def _key_of(loss: DataLoss) -> _Key:
    return loss.kind, loss.name, loss.reason


class LossMarks:
    """One mark for each kind of receiver and reason. An empty file needs no space. All methods block."""

    def __init__(self, filesystem: FileSystem, state: Path) -> None:
        self._files: Final = MarkerFiles(filesystem, state, prefix=UNSAVED_LOSSES)

    @property
    def exist(self) -> bool:
        """Whether there are marks. Does not block."""
        return bool(self._files.names)

    def read(self, now: str) -> list[DataLoss]:
        """Return the losses of earlier runs, with unknown receivers and counts, and dated `now`."""
        self._files.load()
        return [
            DataLoss(kind=kind, name="(named in the log)", reason=reason, records=0, first=now, last=now)
            for kind in ReceiverKind
            for reason in DropReason
            if _name(kind, reason) in self._files.names
        ]

    def add(self, losses: Iterable[DataLoss]) -> None:
        """Mark losses. Raises `StorageError`."""
        self._change(self._files.names | {_name(loss.kind, loss.reason) for loss in losses})

    def clear(self) -> None:
        """Remove all marks. Raises `StorageError`."""
        self._change(set())

    def _change(self, names: Iterable[str]) -> None:
        try:
            self._files.replace(names)
        except OSError as error:
            path = error.filename or self._files.directory
            raise StorageError(f"{path}: cannot be written: {error.strerror}") from error


def _name(kind: ReceiverKind, reason: DropReason) -> str:
    return f"{UNSAVED_LOSSES}-{kind.value}-{reason.value}"
