"""The gateway's side of the storage platform, which is a process of its own.

It gets its settings over the management socket, and the store over a socket of the cluster's member.
"""

from __future__ import annotations

import asyncio
import logging
import os
import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Final, Literal, Protocol, TypeAlias

import msgspec

from gateway.aio.control_socket import open_control_socket, uid_behind, user_behind
from gateway.api.management.service import STORAGE_USER, WARN_BEFORE_MS, ending
from gateway.api.management.wire import (
    AccessNote,
    ApplicationState,
    Reply,
    SiteLag,
    SitesState,
    SiteState,
    StorageSettings,
    StorageState,
)
from gateway.api.ports import Ports
from gateway.api.request import Answer, Refused
from gateway.cluster.storage.components import (
    OBJECTS_FULL,
    SITE_AWAY_S,
    SiteProgress,
    chunks_lost,
    member_away,
    site_away,
    storage_components,
)
from gateway.cluster.storage.process_settings import settings_of
from gateway.cluster.store_member import StoreMember
from gateway.config.site import Site
from gateway.core.clock import Clock
from gateway.core.components import Component, ComponentKind
from gateway.core.errors import LinkError, StorageError
from gateway.core.metrics import Family, Sample
from gateway.core.peer_log import PeerLog
from gateway.core.service import Service, ServiceHealth
from gateway.core.tasks import Launch, RunInThread
from gateway.disk.audit.access import AccessAudit, AccessLine
from gateway.disk.state_directory import store_socket
from gateway.pipeline.plan.compiled import Compiled
from gateway.pipeline.translate.payload import rfc3339

_log = logging.getLogger("gateway.storage")

MODE: Final = 0o666  # whoever connects is judged by who he is
BACKLOG: Final = 16
PATIENCE_NS: Final = 30_000_000_000  # after a start, before it is missed
ANSWER_S: Final = 40.0  # a store without a majority says so after 30
NOT_RUNNING: Final = "its process does not run: `systemctl status edge-gateway-storage`, or `gateway storage`"
HUNG: Final = "its process has stopped responding: `systemctl restart edge-gateway-storage`"


class ObjectView(msgspec.Struct, frozen=True, kw_only=True):
    """Chunks of objects: on this member's disk, and since its process started."""

    chunks: int
    damaged: int  # the disk gave back other bytes
    mended: int
    lost: int  # that no member has any more


class StorageView(msgspec.Struct, frozen=True, kw_only=True):
    """`services.storage` of `/v1/status`."""

    address: str  # where programs call
    keys: int
    revision: int
    watches: int  # of applications, and of the process itself
    objects: ObjectView
    trouble: str = ""
    sites: SitesState | None = None  # others, as the gateway sees them that speaks for this one


class Listener(Protocol):
    """A storage process at the management socket."""

    def send(self, message: StorageSettings) -> None:
        """Nothing happens where it has gone."""
        ...

    async def ask(self, method: str, path: str, *, body: bytes, by: str, within_s: float) -> Reply:
        """What it answers. Raises `LinkError`."""
        ...


StorageSetup: TypeAlias = tuple[Site, tuple[str, ...]]
"""The configuration and the digests of its files, so that a renewed certificate counts as a change."""


class StorageAccess(Service[StorageSetup]):
    """Opens the store for the process, and tells how that is."""

    def __init__(
        self,
        *,
        socket: Path,
        member: Callable[[], StoreMember | None],
        run_in_thread: RunInThread,
        clock: Clock,
        launch: Launch,
        audit: AccessAudit,
    ) -> None:
        """`socket`: where to offer the store. `member()`: the service `cluster`."""
        self._audit: Final = audit
        self._unwritten = ""  # why the audit cannot be written
        self._socket: Final = socket
        self._member: Final = member
        self._run_in_thread: Final = run_in_thread
        self._clock: Final = clock
        self._launch: Final = launch
        self._settings = StorageSettings()
        self._server: asyncio.Server | None = None
        self._processes: Final[dict[Listener, StorageState]] = {}
        self._site_progress: Final = SiteProgress()
        self._heard_ns = 0  # when a process last reported its state
        self._missed_ns = 0  # since when there is none

    async def start(self, section: StorageSetup) -> None:
        """Raises `ConfigError` where the certificate cannot be read."""
        self._missed_ns = self._clock.monotonic_ns()
        await self._use(section[0])
        self._server = await open_control_socket(
            partial(_Entrance, self._member, PeerLog()), self._socket, backlog=BACKLOG, mode=MODE
        )

    async def reload(self, section: StorageSetup) -> bool:
        """The process hears of it, and listens elsewhere where that is new."""
        await self._use(section[0])
        return True

    async def stop(self) -> None:
        """The process ends too, unless the gateway comes again."""
        if self._server is not None:
            self._server.close()
            self._socket.unlink(missing_ok=True)
        await self._run_in_thread(self._audit.close)

    async def _use(self, site: Site) -> None:
        found: list[StorageSettings] = []
        await self._run_in_thread(lambda: found.append(settings_of(site, self._socket)))
        if found[0] != self._settings:
            self._settings = found[0]
            for process in self._processes:
                process.send(self._settings)

    # Told by `ManagementService`

    def heard(self, process: Listener, state: StorageState) -> None:
        """How a process is. The first time it gets its settings."""
        if process not in self._processes:
            process.send(self._settings)
        self._processes[process] = state
        self._heard_ns = self._clock.monotonic_ns()
        self._site_progress.update(state.sites)

    def noted(self, note: AccessNote) -> None:
        """For the audit. An application comes in all the same where that cannot be written."""
        now_ns = self._clock.wall_ns()
        line = AccessLine(
            time=rfc3339(now_ns) or str(now_ns),
            by=f"application:{note.application}",
            peer=note.peer,
            did=note.did,
            whom=note.whom,
            why_not=note.why_not,
            skipped=note.skipped,
        )

        async def write() -> None:
            try:
                await self._run_in_thread(lambda: self._audit.write(line))
            except StorageError as error:
                self._unwritten = f"which applications come in cannot be written down: {error}"
            else:
                self._unwritten = ""

        self._launch("audit of applications", write())

    def left(self, process: Listener) -> None:
        """It has gone."""
        if self._processes.pop(process, None) is not None:
            self._missed_ns = self._clock.monotonic_ns()

    # Applications: the process keeps them

    async def ask_process(self, method: str, path: str, body: bytes, by: str) -> Answer:
        """As `gateway.cluster.storage.api.applications.AskStorage`."""
        for process in self._processes:
            try:
                reply = await process.ask(method, path, body=body, by=by, within_s=ANSWER_S)
            except LinkError as error:
                return Refused(503, f"the storage service does not answer: {error}").answer()
            return Answer(reply.code, reply.body, reply.content_type)
        return Refused(503, NOT_RUNNING).answer()

    # What it tells of itself

    def status(self) -> object:
        """Of the process; None while there is none."""
        for state in self._processes.values():
            return StorageView(
                address=state.address,
                keys=state.keys,
                revision=state.revision,
                watches=state.watches,
                trouble=state.trouble,
                sites=state.sites if state.sites.own else None,
                objects=ObjectView(
                    chunks=state.objects.chunks,
                    damaged=state.objects.damaged,
                    mended=state.objects.mended,
                    lost=state.objects.lost,
                ),
            )
        return None

    def site_problems(self) -> tuple[str, Sequence[str]]:
        """As `SiteProblems.site_problems`."""
        for state in self._processes.values():
            return state.sites.own, state.sites.troubles if state.sites.own else ()
        return "", ()

    def metrics(self) -> tuple[Family, ...]:
        """Of objects, and of applications."""
        for state in self._processes.values():
            objects = state.objects
            return (
                _family("chunks", "gauge", "Chunks of objects on this member's disk", objects.chunks),
                _family("lost_chunks", "gauge", "Chunks of objects that no member has", objects.lost),
                _family(
                    "damaged_chunks_total", "counter", "Chunks found damaged on the disk", objects.damaged
                ),
                _family("mended_chunks_total", "counter", "Chunks replaced by a good one", objects.mended),
                *_of_applications(state.applications),
                *_of_sites(state.sites),
            )
        return ()

    def components(self) -> Iterable[Component]:
        """Yield the service, and the listeners, replicas and sites of its process."""
        yield Component(
            kind=ComponentKind.SERVICE, name="storage", tasks=("applications", "audit of applications")
        )
        if self._is_hung():
            return  # the last report is out of date
        for state in self._processes.values():
            member = self._member() if state.objects.members_away else None
            yield from storage_components(
                state, None if member is None else member.view(), self._site_progress
            )

    def health(self) -> ServiceHealth:
        """Programs cannot call: the gateway itself works."""
        return ServiceHealth(warnings=tuple(self._warnings()))

    def _is_hung(self) -> bool:
        """A process reports every few seconds, unless it is drained and so has no address."""
        is_serving = any(state.address for state in self._processes.values())
        return is_serving and self._clock.monotonic_ns() - self._heard_ns > PATIENCE_NS

    def _warnings(self) -> Iterable[str]:
        if not self._processes and self._clock.monotonic_ns() - self._missed_ns > PATIENCE_NS:
            yield NOT_RUNNING
        if self._unwritten:
            yield self._unwritten
        if self._is_hung():
            yield HUNG
            return
        now_ms = self._clock.wall_ns() // 1_000_000
        for state in self._processes.values():
            if state.trouble:
                yield state.trouble
            yield from state.crashes
            yield from map(member_away, state.objects.members_away)
            if state.objects.lost:
                yield chunks_lost(state.objects.lost)
            for other in state.sites.others:
                if not other.is_reached and other.since_s > SITE_AWAY_S:
                    yield site_away(other)
            yield from state.sites.troubles
            if state.objects.is_full:
                yield OBJECTS_FULL
            if 0 < state.certificate_ends_ms < now_ms + WARN_BEFORE_MS:
                yield f"the certificate of {state.address} {ending(state.certificate_ends_ms - now_ms)}"


def _family(name: str, kind: Literal["counter", "gauge"], what: str, value: int) -> Family:
    return Family(name=f"gateway_storage_{name}", help=f"{what}.", kind=kind, samples=(Sample(value),))


def _of_applications(states: Sequence[ApplicationState]) -> Iterable[Family]:
    """By their names."""
    families: tuple[tuple[str, Literal["counter", "gauge"], str, Callable[[ApplicationState], int]], ...] = (
        ("calls_total", "counter", "Calls of an application", lambda one: one.calls),
        ("denied_calls_total", "counter", "Of these, denied for lack of a right", lambda one: one.denied),
        ("kept_bytes", "gauge", "In values and objects that it wrote", lambda one: one.stored_bytes),
    )
    for name, kind, what, value in families:
        known = [state for state in states if state.is_counted or name != "kept_bytes"]
        samples = tuple([Sample(value(state), (("application", state.id),)) for state in known])
        yield Family(name=f"gateway_storage_{name}", help=f"{what}.", kind=kind, samples=samples)


def _of_sites(state: SitesState) -> Iterable[Family]:
    """By their names, at the gateway that speaks for this site."""
    if not state.others:
        return
    families: tuple[tuple[str, str, Callable[[SiteState], float]], ...] = (
        ("reached", "Whether another site is reached", lambda one: int(one.is_reached)),
        ("round_trip_seconds", "Of the line to another site", lambda one: one.round_trip_s),
        ("line_bytes_per_second", "That the line to another site takes", lambda one: one.bytes_per_s),
    )
    for name, what, value in families:
        samples = tuple([Sample(value(one), (("site", one.name),)) for one in state.others])
        yield Family(name=f"gateway_site_{name}", help=f"{what}.", kind="gauge", samples=samples)
    lags: tuple[tuple[str, str, Callable[[SiteLag], float]], ...] = (
        ("lacking_keys", "Changed keys that another site does not have yet", lambda one: one.keys),
        ("lag_seconds", "For which another site has lacked the oldest of them", lambda one: one.oldest_s),
    )
    for name, what, figure in lags:
        samples = tuple(
            [
                Sample(figure(lag), (("site", one.name), ("rule", lag.match)))
                for one in state.others
                for lag in one.lags
            ]
        )
        yield Family(name=f"gateway_site_{name}", help=f"{what}.", kind="gauge", samples=samples)


class _Entrance(asyncio.Protocol):
    """Judges who connects, then hands the connection to the member."""

    def __init__(self, member: Callable[[], StoreMember | None], peer_log: PeerLog) -> None:
        self._member: Final = member
        self._peer_log: Final = peer_log

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        is_known = uid_behind(transport) in {0, os.geteuid()} or user_behind(transport) == STORAGE_USER
        member = self._member()
        pump = member.admit() if is_known and member is not None else None
        if pump is None:
            why = (
                "this gateway is no member" if is_known else f"{user_behind(transport)} may not use the store"
            )
            if self._peer_log.is_due("", why, time.monotonic_ns()):
                _log.warning("a program is refused at the store", extra={"reason": why})
            transport.close()
            return
        transport.set_protocol(pump)
        pump.connection_made(transport)


def create(ports: Ports) -> StorageAccess:
    """Create the service `storage`."""
    return StorageAccess(
        socket=store_socket(ports.state),
        member=partial(ports.service, StoreMember),
        run_in_thread=ports.run_in_thread,
        clock=ports.clock,
        launch=ports.supervisor.launch,
        audit=AccessAudit(ports.filesystem, ports.state / "audit", stem="applications"),
    )


def settings(compiled: Compiled) -> StorageSetup:
    """Return what `start` and `reload` receive."""
    return compiled.site, compiled.files
