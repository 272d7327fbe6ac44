"""A new configuration on trial: it stays once it is confirmed with all connections up, else it goes back."""

from __future__ import annotations

import asyncio
import logging
import sys
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.aio.threads import Worker
from gateway.api.source import Status
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.core.tasks import Launch
from gateway.disk.file_set import FileSet
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_directory import configuration_change
from gateway.disk.whole import WholeFile
from gateway.management.request import Refused
from gateway.management.revert import Reverted, revert, revert_file

_log = logging.getLogger("gateway.configuration")

CONFIRM_S: Final = 120
CONFIRM_S_MIN: Final = 5
CONFIRM_S_MAX: Final = 3600
LOOK_S: Final = 0.5
SETTLE_NS: Final = 1_000_000_000
AGAIN_S: Final = 10.0  # where the files of before cannot be written


class ChangeView(msgspec.Struct, frozen=True, kw_only=True):
    """A configuration that runs on trial."""

    by: str
    why: str
    files: tuple[str, ...]
    applied_ms: int
    left_s: int  # until the one of before comes back
    is_confirmed: bool  # it waits for connections only
    down: tuple[str, ...]  # connections that were up before it, and are not now


class TrialState(msgspec.Struct, kw_only=True):
    """What is known of it while it runs."""

    by: str
    why: str
    files: tuple[str, ...]
    applied_ms: int
    deadline_ns: int  # by the running time: a clock that is set changes nothing
    up: frozenset[str]
    runs_since_ns: int = sys.maxsize  # by the running time
    without: frozenset[str] = frozenset()
    is_confirmed: bool = False
    has_files: bool = True
    is_over: bool = False  # it goes back


class ConfigurationChanges:
    """One at a time."""

    def __init__(
        self,
        *,
        filesystem: FileSystem,
        state: Path,
        clock: Clock,
        worker: Worker,
        status: Callable[[], Status],
        reload: Callable[[], Awaitable[Sequence[str]]],
        launch: Launch,
        kept: Callable[[str, str, bool], None],
    ) -> None:
        """`kept(by, why, has_files)`: a change is to stay; called in the thread. Without files: secrets."""
        self._filesystem: Final = filesystem
        self._state: Final = state
        self._clock: Final = clock
        self._worker: Final = worker
        self._status: Final = status
        self._reload: Final = reload
        self._launch: Final = launch
        self._kept: Final = kept
        self._files: Final = FileSet(filesystem, configuration_change(state))
        self._trial: TrialState | None = None
        self._wake: Final = asyncio.Event()
        self._tasks: Final[set[asyncio.Task[None]]] = set()

    def view(self) -> ChangeView | None:
        """None where nothing is on trial."""
        trial = self._trial
        if trial is None:
            return None
        return ChangeView(
            by=trial.by,
            why=trial.why,
            files=trial.files,
            applied_ms=trial.applied_ms,
            left_s=max(0, (trial.deadline_ns - self._clock.monotonic_ns()) // 1_000_000_000),
            is_confirmed=trial.is_confirmed,
            down=self._down(trial),
        )

    def refuse_another(self) -> None:
        """While one is on trial. Raises `Refused`."""
        if self._trial is not None:
            raise Refused(
                409,
                f"a change by {self._trial.by} is on trial: confirm it, or take it back, before another one",
            )

    def refuse_none(self) -> TrialState:
        """While nothing is on trial. Raises `Refused`."""
        if self._trial is None or self._trial.is_over:
            raise Refused(409, "no configuration is on trial: it was confirmed, or went back by itself")
        return self._trial

    async def _to_its_end(self, work: Coroutine[Any, Any, None]) -> None:
        """Also where who asked has gone meanwhile: a lost connection must not leave half of it."""
        task = asyncio.ensure_future(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        await asyncio.shield(task)

    async def begin(
        self,
        home: Path,
        files: Mapping[str, bytes | None],
        *,
        by: str,
        why: str,
        confirm_s: int = CONFIRM_S,
        secrets: Mapping[str, bytes | None] | None = None,
    ) -> None:
        """Write and take over. Raises `Refused` where the gateway does not take it, and `StorageError`.

        `secrets`: their files, by whole path. Where they are all that changes nobody has to confirm it: the
        console can still be reached, and connections show whether they are right.
        """
        await self._to_its_end(self._begin(home, files, secrets or {}, by=by, why=why, confirm_s=confirm_s))

    async def _begin(
        self,
        home: Path,
        files: Mapping[str, bytes | None],
        secrets: Mapping[str, bytes | None],
        *,
        by: str,
        why: str,
        confirm_s: int,
    ) -> None:
        self.refuse_another()
        trial = self._trial = TrialState(
            by=by,
            why=why,
            files=(*files, *[f"secret {Path(name).name}" for name in secrets]),
            has_files=bool(files),
            is_confirmed=not files,
            applied_ms=self._clock.wall_ns() // 1_000_000,
            deadline_ns=self._clock.monotonic_ns() + confirm_s * 1_000_000_000,
            up=frozenset(_up(self._status())),
        )
        about = {"by": by, "why": why, "applied_ms": str(trial.applied_ms)}
        try:
            await self._worker.run(
                lambda: self._files.replace(home, {**files, **secrets}, about, secrets=secrets)
            )
        except BaseException:
            self._trial = None
            raise
        _log.warning("a new configuration is on trial", extra={"by": by, "why": why, "confirm_s": confirm_s})
        refused = await self._reload()
        if refused:
            await self._go_back("the gateway refused it")
            raise Refused(
                422, f"the gateway refused it, and the configuration of before is back: {refused[0]}"
            )
        trial.runs_since_ns = self._clock.monotonic_ns()
        self._wake.clear()
        self._launch("configuration on trial", self._watch(trial))

    def confirm(self, by: str, without: Iterable[str]) -> None:
        """It is to stay, as soon as every connection is up again but for those in `without`."""
        trial = self.refuse_none()
        trial.is_confirmed, trial.without = True, trial.without | frozenset(without)
        _log.info("the configuration is confirmed", extra={"by": by})
        self._wake.set()

    async def take_back(self, by: str) -> None:
        """At once."""
        self.refuse_none()
        await self._to_its_end(self._go_back(f"{by} took it back"))

    def reverted(self) -> Reverted | None:
        """What went back last, until the next change is confirmed. Blocks."""
        data = WholeFile(self._filesystem, revert_file(self._state)).read()
        return None if data is None else msgspec.json.decode(data, type=Reverted)

    async def _watch(self, trial: TrialState) -> None:
        while self._trial is trial and not trial.is_over:
            if trial.is_confirmed and not self._down(trial) and self._has_begun(trial):
                await self._keep(trial)
                return
            if self._clock.monotonic_ns() >= trial.deadline_ns:
                down = ", ".join(self._down(trial))
                await self._go_back(f"{down} stayed down" if trial.is_confirmed else "nobody confirmed it")
                return
            self._wake.clear()
            try:
                async with asyncio.timeout(LOOK_S):
                    await self._wake.wait()
            except TimeoutError:
                pass

    def _has_begun(self, trial: TrialState) -> bool:
        """Connections that begin anew had time to say so."""
        return self._clock.monotonic_ns() >= trial.runs_since_ns + SETTLE_NS

    async def _keep(self, trial: TrialState) -> None:
        def keep() -> None:
            self._files.keep()
            revert_file(self._state).unlink(missing_ok=True)
            self._kept(trial.by, trial.why, trial.has_files)

        self._trial = None
        try:
            await self._worker.run(keep)
        except StorageError as error:
            _log.error("cannot write down that a configuration stays", extra={"reason": str(error)})

    async def _go_back(self, why: str) -> None:
        while self._trial is not None:
            self._trial.is_over = True
            try:
                await self._worker.run(lambda: revert(self._filesystem, self._state, why))
            except StorageError as error:
                _log.error(
                    "the configuration of before cannot be put back: it is tried again",
                    extra={"reason": str(error)},
                )
                await asyncio.sleep(AGAIN_S)
            else:
                self._trial = None
        await self._reload()

    def _down(self, trial: TrialState) -> tuple[str, ...]:
        """Those that the new configuration still has."""
        return tuple(sorted((trial.up & _lost(self._status())) - trial.without))


def _up(status: Status) -> Iterator[str]:
    """Links and uplinks that are connected, and devices that answer."""
    for link in status.links:
        if link.state == "up":
            yield f"link {link.name}"
        yield from (f"device {device.name}" for device in link.devices if device.state == "ok")
    yield from (f"uplink {one.name}" for one in status.uplinks if one.state == "up")


def _lost(status: Status) -> set[str]:
    """Those that are not; a device that was not read yet is none."""
    links = {f"link {one.name}" for one in status.links if one.state != "up"}
    devices = {
        f"device {device.name}"
        for link in status.links
        for device in link.devices
        if device.state in {"degraded", "demoted"}
    }
    return links | devices | {f"uplink {one.name}" for one in status.uplinks if one.state != "up"}
