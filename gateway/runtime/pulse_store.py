"""Stores the ends of pulses in the state directory, and reports the overdue ones to the health model."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Final

import msgspec

from gateway.config.site import Site
from gateway.core.contracts.pulses import HELD_PULSES, NO_LINK, PulseEnd, PulseSharing
from gateway.core.errors import StorageError
from gateway.core.formatting import first_few
from gateway.core.health.components import Component, ComponentKind, ComponentState
from gateway.core.pair.duty import Duty, Output, OutputGate
from gateway.core.tasks import RunInThread
from gateway.disk.atomic_file import AtomicFile

_log = logging.getLogger("gateway.links")

_VERSION: Final = 1
_NAMED: Final = 3  # outputs named in the alarm
_NO_MAJORITY: Final = "this gateway reaches no majority of its cluster, so it does not write"


class _Contents(msgspec.Struct, frozen=True):
    version: int
    ends: tuple[PulseEnd, ...] = ()


class StoredPulses:
    """The gateway's `SharedPulseStore`. It has at most one entry for each output."""

    def __init__(
        self,
        file: AtomicFile,
        run_in_thread: RunInThread,
        gate: OutputGate | None = None,
        site: Callable[[], Site] | None = None,
    ) -> None:
        """Read the file. An unreadable file is left as it is, and no pulse can begin.

        `site` returns the active configuration, in which the tag of an end may have another name.
        """
        self._site: Final = site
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
        self._overdue: Final = dict.fromkeys(self._ends, NO_LINK)
        self._held: Final[set[tuple[str, str]]] = set()  # the overdue ends that have ever been held
        self._gate: Final = gate
        self._sharing: PulseSharing | None = None
        self._drivers: Final[list[tuple[Callable[[], None], Callable[[], None]]]] = []
        if gate is not None:
            gate.on_change(self._on_duty)

    def share(self, sharing: PulseSharing) -> None:
        """As `SharedPulseStore.share`."""
        self._sharing = sharing

    def watch(self, on_lost: Callable[[], None], on_added: Callable[[], None]) -> Callable[[], None]:
        """As `SharedPulseStore.watch`."""
        self._drivers.append((on_lost, on_added))
        return partial(self._drivers.remove, (on_lost, on_added))

    def _on_duty(self) -> None:
        for on_lost, _ in self._drivers:
            on_lost()
        self._overdue.clear()
        self._held.clear()
        if self._gate is not None and self._gate.duty is not Duty.STANDBY:
            reason = NO_LINK if self._gate.allows(Output.WRITE) else _NO_MAJORITY
            self._overdue.update(dict.fromkeys(self._all(), reason))
        self.on_shared_change()

    def on_shared_change(self) -> None:
        """As `SharedPulseStore.on_shared_change`."""
        for key in self._overdue.keys() - self._all().keys():
            del self._overdue[key]
            self._held.discard(key)
        for _, on_added in self._drivers:
            on_added()

    async def move_local_ends(self, upload: Callable[[PulseEnd], Awaitable[object]]) -> None:
        """As `SharedPulseStore.move_local_ends`."""
        async with self._lock:
            for end in self._ends.values():
                await upload(end)
            if self._ends:
                await self._save({})

    def _all(self) -> dict[tuple[str, str], PulseEnd]:
        shared = () if self._sharing is None else self._sharing.ends()
        return {_key(end): end for end in shared} | self._ends

    def ends_for(self, peer: str) -> Sequence[PulseEnd]:
        """Return the stored ends of one peer, or none while this gateway may not send them."""
        if self._gate is not None and not self._gate.allows(Output.WRITE):
            return []
        return [self._renamed(end) for end in self._all().values() if end.peer == peer]

    def _renamed(self, end: PulseEnd) -> PulseEnd:
        """Return the end with the name of the tag that has its identity, if there is one."""
        if self._site is None:
            return end
        site = self._site()
        name = site.written_identities.name_of(end.identity or f"{end.device}/{end.tag}")
        device, _, tag = (name or "").partition("/")
        exists = device in site.devices and tag in site.devices[device].tags
        return msgspec.structs.replace(end, device=device, tag=tag) if exists else end

    async def add(self, end: PulseEnd) -> None:
        """Store an end durably. Raises `StorageError`."""
        if self._read_error:
            raise StorageError(self._read_error)
        name = f"{end.device}/{end.tag}"
        if self._site is not None and (identity := self._site().written_identities.of(name)) != name:
            end = msgspec.structs.replace(end, identity=identity)
        if self._sharing is not None and await self._sharing.add(end):
            return
        async with self._lock:
            await self._save(self._ends | {_key(end): end})

    async def remove(self, end: PulseEnd) -> None:
        """Remove an end durably. Raises `StorageError`."""
        async with self._lock:
            if _key(end) in self._ends:
                await self._save({key: other for key, other in self._ends.items() if key != _key(end)})
        if self._sharing is not None:
            await self._sharing.remove(end)
        self._held.discard(_key(end))
        if self._overdue.pop(_key(end), ""):
            _log.info("overdue pulse has ended", extra=_log_fields(end))

    def mark_overdue(self, end: PulseEnd, reason: str, *, is_held: bool = False) -> None:
        """As `PulseStore.mark_overdue`."""
        if _key(end) not in self._all():
            return
        if _key(end) not in self._overdue:
            _log.error(
                "pulse has not ended; its output may be on", extra=_log_fields(end) | {"reason": reason}
            )
        self._overdue[_key(end)] = reason
        if is_held:
            self._held.add(_key(end))

    def components(self) -> Iterator[Component]:
        """Yield a failed component while an output may have been left on."""
        ends = self._all()
        for name, is_held in ("pulses", False), (HELD_PULSES, True):
            texts = [
                _describe(self._renamed(ends[key]), reason)
                for key, reason in self._overdue.items()
                if key in ends and (key in self._held) == is_held
            ]
            if reason := ("" if is_held else self._read_error) or first_few(texts, _NAMED):
                yield Component(
                    kind=ComponentKind.SERVICE,
                    name=name,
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
