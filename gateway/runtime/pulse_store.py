"""Stores the ends of pulses in the state directory, and reports the overdue ones to the health model."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import Final

import msgspec

from gateway.core.components import Component, ComponentKind, ComponentState
from gateway.core.errors import StorageError
from gateway.core.formatting import first_few
from gateway.core.pulses import PulseEnd
from gateway.core.tasks import RunInThread
from gateway.disk.atomic_file import AtomicFile

_log = logging.getLogger("gateway.links")

_VERSION: Final = 1
_NAMED: Final = 3  # outputs named in the alarm


class _Contents(msgspec.Struct, frozen=True):
    version: int
    ends: tuple[PulseEnd, ...] = ()


class StoredPulses:
    """The gateway's `PulseStore`. It has at most one entry for each output."""

    def __init__(self, file: AtomicFile, run_in_thread: RunInThread) -> None:
        """Read the file. An unreadable file is left as it is, and no pulse can begin."""
        self._file: Final = file
        self._run_in_thread: Final = run_in_thread
        self._lock: Final = asyncio.Lock()
        self._ends: dict[tuple[str, str], PulseEnd] = {}
        self._read_error = ""
        try:
            self._ends = {_key(end): end for end in self._read()}
        except StorageError as error:
            self._read_error = f"{error}; check that no pulsed output is on, delete the file and restart"
            _log.error("cannot read the stored ends of pulses", extra={"reason": self._read_error})
        self._overdue: Final = dict.fromkeys(self._ends, "no running link has this address")

    def ends_for(self, peer: str) -> Sequence[PulseEnd]:
        """Return the stored ends of one peer."""
        return [end for end in self._ends.values() if end.peer == peer]

    async def add(self, end: PulseEnd) -> None:
        """Store an end durably. Raises `StorageError`."""
        if self._read_error:
            raise StorageError(self._read_error)
        async with self._lock:
            await self._save(self._ends | {_key(end): end})

    async def remove(self, end: PulseEnd) -> None:
        """Remove an end durably. Raises `StorageError`."""
        async with self._lock:
            await self._save({key: other for key, other in self._ends.items() if key != _key(end)})
        if self._overdue.pop(_key(end), ""):
            _log.info("overdue pulse has ended", extra=_log_fields(end))

    def mark_overdue(self, end: PulseEnd, reason: str) -> None:
        """Report why an end is not complete."""
        if _key(end) not in self._ends:
            return
        if _key(end) not in self._overdue:
            _log.error(
                "pulse has not ended; its output may be on", extra=_log_fields(end) | {"reason": reason}
            )
        self._overdue[_key(end)] = reason

    def components(self) -> Iterator[Component]:
        """Yield a failed component while an output may have been left on."""
        texts = [_describe(self._ends[key], reason) for key, reason in self._overdue.items()]
        if reason := self._read_error or first_few(texts, _NAMED):
            yield Component(
                kind=ComponentKind.SERVICE,
                name="pulses",
                state=ComponentState.DOWN,
                reason=reason,
                message=reason,
            )

    def _read(self) -> Iterable[PulseEnd]:
        contents = self._file.read_json(_Contents, default=_Contents(_VERSION))
        if contents.version != _VERSION:
            raise StorageError(f"{self._file.path}: found version {contents.version}, expected {_VERSION}")
        return contents.ends

    async def _save(self, ends: dict[tuple[str, str], PulseEnd]) -> None:
        body = msgspec.json.encode(_Contents(_VERSION, tuple(ends.values())))
        await self._run_in_thread(partial(self._file.write, body))
        self._ends = ends


def _key(end: PulseEnd) -> tuple[str, str]:
    return end.peer, end.output


def _describe(end: PulseEnd, reason: str) -> str:
    return f"{end.device}/{end.tag} ({end.peer}, {end.output}) may still be on after its pulse: {reason}"


def _log_fields(end: PulseEnd) -> dict[str, str]:
    return {"device": end.device, "tag": end.tag, "peer": end.peer, "output": end.output}
