"""The gateway's side of the storage platform, which runs as a separate process.

That process gets its settings over the management socket, and accesses the store over a socket of the cluster
member.
"""

from __future__ import annotations

import asyncio
import logging
import os
import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, Literal, Protocol, TypeAlias

import msgspec

from gateway.aio.control_socket import open_control_socket, peer_uid, peer_user_name
from gateway.aio.tasks.waiting import wait_at_most
from gateway.api.management.service import STORAGE_USER, WARN_BEFORE_MS, describe_expiry
from gateway.api.management.wire import (
    AccessEvent,
    ExternalStore,
    ObjectSpace,
    ObjectState,
    Reply,
    SiteLag,
    SitesState,
    SiteState,
    StorageSettings,
    StorageState,
)
from gateway.api.ports import Ports
from gateway.api.request import ApiError, ProblemDetails, Response
from gateway.cluster.settings.storage import StorageSection
from gateway.cluster.storage.api.removal import MOVE_PATH, RUNNING_PATH, MoveProgress, RunningStorage
from gateway.cluster.storage.application_metrics import application_metrics
from gateway.cluster.storage.applications.pending_records import PENDING, has_pending
from gateway.cluster.storage.components import (
    NOT_PROBED,
    SITE_DOWN_AFTER_S,
    SiteProgress,
    member_unreachable_warning,
    object_warnings,
    site_unreachable_warning,
    storage_components,
    store_warning,
)
from gateway.cluster.storage.process_settings import copy_counts, load_settings
from gateway.cluster.store_member import StoreMember
from gateway.config.site import Site
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.clock_grace import ClockGrace
from gateway.core.errors import GatewayError, LinkError, StorageError
from gateway.core.health.components import Component, ComponentKind
from gateway.core.health.metrics import MetricFamily, MetricSample
from gateway.core.health.peer_log import PeerLog
from gateway.core.probation import Probation
from gateway.core.service import Service, ServiceHealth
from gateway.core.tasks import Launch, RunInThread
from gateway.disk.audit.access import AccessAudit, AccessRecord
from gateway.disk.state_directory import store_socket
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.translate.payload import rfc3339

if TYPE_CHECKING:
    from gateway.cluster.storage.applications.pending_restore import PendingRestore

_log = logging.getLogger("gateway.storage")

MODE: Final = 0o666  # any user may connect; the peer's credentials are then checked
BACKLOG: Final = 16
# time without a report before the process counts as missing or hung
REPORT_TIMEOUT_NS: Final = 30_000_000_000
REQUEST_TIMEOUT_S: Final = 40.0  # request timeout; a store without a majority reports that after 30 s
RECONNECT_WAIT_S: Final = 3.0  # a running process tries to reconnect once per second
NOT_RUNNING: Final = (
    "its process is not running: check `systemctl status edge-gateway-storage`, or run `gateway storage`"
)
HUNG: Final = "its process has stopped responding: `systemctl restart edge-gateway-storage`"


class ObjectView(msgspec.Struct, frozen=True, kw_only=True):
    """Object chunk statistics: those on this member's disk, and events since its process started."""

    chunks: int
    damaged: int  # chunks found corrupt on disk
    mended: int
    lost: int  # chunks that no member has
    used_bytes: int | None = None  # null with an S3 store, and until it is measured
    free_bytes: int | None = None  # for more chunks, without the reserve for measured values


class StorageView(msgspec.Struct, frozen=True, kw_only=True):
    """The status of the storage platform: `services.storage` in `/v1/status`."""

    address: str  # address for applications
    keys: int
    revision: int
    watches: int  # watches of applications and of the process itself
    objects: ObjectView
    trouble: str = ""
    sites: SitesState | None = None  # the other sites, as seen by this site's agent


class Listener(Protocol):
    """A storage process connected to the management socket."""

    def send(self, message: StorageSettings) -> None:
        """Send the settings to the process. Do nothing if it has disconnected."""
        ...

    async def request(self, method: str, path: str, *, body: bytes, by: str, within_s: float) -> Reply:
        """Send a request to the process and return its reply. Raises `LinkError`."""
        ...


StorageSetup: TypeAlias = tuple[Site, tuple[str, ...]]
"""The configuration and the digests of its files, so that a renewed certificate counts as a change."""


class StorageAccess(Service[StorageSetup]):
    """The `storage` service: gives the storage process access to the store and reports its status."""

    def __init__(
        self,
        *,
        socket: Path,
        member: Callable[[], StoreMember | None],
        run_in_thread: RunInThread,
        clock: Clock,
        launch: Launch,
        audit: AccessAudit,
        probation: Probation | None = None,
        grace: ClockGrace | None = None,
        restored: Path | None = None,
    ) -> None:
        """Initialise the service.

        `socket` is where the store is offered. `member()` returns the `cluster` service. `restored` is the
        file in which a restore leaves changes to applications.
        """
        self._probation: Final = probation or Probation()
        self._grace: Final = grace or ClockGrace(clock)
        self._audit: Final = audit
        self._restored: Final = restored
        self._restore: PendingRestore | None = None
        self._audit_error = ""  # why the audit log cannot be written
        self._socket: Final = socket
        self._member: Final = member
        self._run_in_thread: Final = run_in_thread
        self._clock: Final = clock
        self._launch: Final = launch
        self._settings = StorageSettings()
        self._section: StorageSection | None = None
        self._server: asyncio.Server | None = None
        self._processes: Final[dict[Listener, StorageState]] = {}
        self._is_connected: Final = asyncio.Event()
        self._site_progress: Final = SiteProgress()
        self._last_report_ns = 0  # when a process last reported its state
        self._missing_since_ns = 0  # time since which no process has been connected

    async def start(self, section: StorageSetup) -> None:
        """Load the settings and open the store socket.

        Raise `ConfigError` if the certificate cannot be read.
        """
        self._missing_since_ns = self._clock.monotonic_ns()
        await self._apply_settings(section[0])
        if self._restored is not None and await self._run_in_thread(partial(has_pending, self._restored)):
            from gateway.cluster.storage.applications.pending_restore import PendingRestore  # rarely needed

            self._restore = PendingRestore(self._restored, self._member, self._settings, self._clock)
            self._launch("applications", self._restore.run(self._run_in_thread))
        self._server = await open_control_socket(
            partial(_StoreSocketProtocol, self._serving_member, PeerLog()),
            self._socket,
            backlog=BACKLOG,
            mode=MODE,
        )
        self._probation.on_end(self._on_probation_end)
        self._send(self._settings)  # it may have ended in the meantime

    def _serving_member(self) -> StoreMember | None:
        """Return the member, unless its store still lacks the changes that a restore has left."""
        return self._member() if self._restore is None or self._restore.is_done else None

    async def reload(self, section: StorageSetup) -> bool:
        """Send changed settings to the process, which moves its listeners if necessary."""
        await self._apply_settings(section[0])
        return True

    async def stop(self) -> None:
        """Close the store socket and the audit log. The process exits too, unless the gateway comes back."""
        self._probation.remove_callback(self._on_probation_end)
        if self._restore is not None:
            self._restore.stop()
        if self._server is not None:
            self._server.close()
            self._socket.unlink(missing_ok=True)
        await self._run_in_thread(self._audit.close)

    async def _apply_settings(self, site: Site) -> None:
        settings = await self._run_in_thread(lambda: load_settings(site, self._socket))
        self._section = site.section(StorageSection)
        self._send(settings)

    def each_second(self) -> None:
        """Send changes of the cluster's members and of the clock's grace period to the process."""
        if self._server is not None:
            self._send(self._settings)

    def _on_probation_end(self) -> None:
        self._send(self._settings)

    def _send(self, settings: StorageSettings) -> None:
        settings = msgspec.structs.replace(
            settings, is_on_probation=self._probation.is_active, clock_grace_end_ns=self._grace.end_ns
        )
        member = self._member()
        # While this gateway's member is not running, the configuration's list is the best there is.
        if self._section is not None and member is not None and (members := member.membership()):
            copies, copies_min = copy_counts(self._section, len({*members, settings.member}))
            settings = msgspec.structs.replace(
                settings, members=members, copies=copies, copies_min=copies_min
            )
        if settings != self._settings:
            self._settings = settings
            for process in self._processes:
                process.send(self._settings)

    # Callbacks from `ManagementService`

    def on_state(self, process: Listener, state: StorageState) -> None:
        """Record a status report from a process. After its first report, send it the settings."""
        if process not in self._processes:
            process.send(self._settings)
        self._processes[process] = state
        self._is_connected.set()
        self._last_report_ns = self._clock.monotonic_ns()
        self._site_progress.update(state.sites)

    def on_access_note(self, access_note: AccessEvent) -> None:
        """Write an application's access to the audit log.

        Access is granted even if the log cannot be written.
        """
        now_ns = self._clock.wall_ns()
        line = AccessRecord(
            time=rfc3339(now_ns) or str(now_ns),
            by=f"application:{access_note.application}",
            peer=access_note.peer,
            did=access_note.did,
            whom=access_note.whom,
            why_not=access_note.why_not,
            skipped=access_note.skipped,
        )

        async def write() -> None:
            try:
                await self._run_in_thread(lambda: self._audit.write(line))
            except StorageError as error:
                self._audit_error = f"cannot write the audit log of applications: {error}"
            else:
                self._audit_error = ""

        self._launch("audit of applications", write())

    def on_disconnect(self, process: Listener) -> None:
        """Record that a process has disconnected."""
        if self._processes.pop(process, None) is not None:
            self._missing_since_ns = self._clock.monotonic_ns()
        if not self._processes:
            self._is_connected.clear()

    # Requests forwarded to the process

    async def forward_request(self, method: str, path: str, body: bytes, by: str) -> Response:
        """Send a request to the process, which may still be reconnecting after a restart of the gateway."""
        if path == RUNNING_PATH:
            return Response(200, msgspec.json.encode(self._running()))
        if not self._processes:
            missing_s = (self._clock.monotonic_ns() - self._missing_since_ns) / NS_PER_S
            await wait_at_most(RECONNECT_WAIT_S - missing_s, self._is_connected)
        for process in self._processes:
            try:
                reply = await process.request(method, path, body=body, by=by, within_s=REQUEST_TIMEOUT_S)
            except LinkError as error:
                return ApiError(503, f"the storage service is not responding: {error}").to_response()
            return Response(reply.code, reply.body, reply.content_type)
        return ApiError(503, NOT_RUNNING).to_response()

    def _running(self) -> RunningStorage:
        settings = self._settings
        return RunningStorage(
            cluster=settings.cluster,
            member=settings.member,
            socket=settings.store,
            engine=settings.engine,
            has_sites=settings.sites is not None,
            is_on_probation=self._probation.is_active,
        )

    # ObjectKeeper

    def object_state(self) -> ObjectState:
        """As `ObjectKeeper.object_state`."""
        reports = () if self._is_hung() else self._processes.values()
        return next((state.objects for state in reports), ObjectState())

    async def move_chunks(self, member: int) -> MoveProgress:
        """As `ObjectKeeper.move_chunks`."""
        if self._settings.s3 is not None:
            return self._progress_to_s3(member)
        self._send(self._settings)  # the members may have changed within the last second
        response = await self.forward_request("POST", MOVE_PATH, b"%d" % member, "cluster")
        if response.code >= 300:
            raise GatewayError(msgspec.json.decode(response.body, type=ProblemDetails).detail)
        return msgspec.json.decode(response.body, type=MoveProgress)

    def _progress_to_s3(self, member: int) -> MoveProgress:
        left = dict(self.object_state().unmoved or ()).get(str(member), 0)
        return MoveProgress(is_done=not left, left=left)

    def external_stores(self) -> tuple[ExternalStore, ...]:
        """As `ObjectKeeper.external_stores`."""
        reports = () if self._is_hung() else self._processes.values()
        probed = {store.name: store for state in reports for store in state.stores}
        names = filter(None, (self._settings.engine_title, "" if self._settings.s3 is None else "S3"))
        return tuple([probed.get(name) or ExternalStore(name, NOT_PROBED) for name in names])

    # Status

    def status(self) -> object:
        """Return the status of the storage process, or None if none is connected."""
        for state in self._processes.values():
            space = state.objects.space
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
                    used_bytes=None if space is None else space.used_bytes,
                    free_bytes=None if space is None else space.free_bytes,
                ),
            )
        return None

    def site_problems(self) -> tuple[str, Sequence[str]]:
        """As `SiteProblems.site_problems`."""
        for state in self._processes.values():
            return state.sites.own, state.sites.troubles if state.sites.own else ()
        return "", ()

    def metrics(self) -> tuple[MetricFamily, ...]:
        """Return the metrics for objects, applications and sites."""
        for state in self._processes.values():
            objects = state.objects
            return (
                _family("chunks", "gauge", "Object chunks on this member's disk", objects.chunks),
                _family("lost_chunks", "gauge", "Object chunks that no member has", objects.lost),
                _family("damaged_chunks_total", "counter", "Chunks found corrupt on disk", objects.damaged),
                _family(
                    "mended_chunks_total", "counter", "Chunks replaced by an intact copy", objects.mended
                ),
                *_space_metrics(objects.space),
                *application_metrics(state.applications),
                *_site_metrics(state.sites),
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
        """Return storage problems as warnings only, because the gateway itself still works."""
        now_ms = self._clock.wall_ns() // 1_000_000
        expiring = tuple(
            f"the certificate of {state.address} {describe_expiry(state.certificate_ends_ms - now_ms)}"
            for state in self._processes.values()
            if 0 < state.certificate_ends_ms < now_ms + WARN_BEFORE_MS and not self._is_hung()
        )
        return ServiceHealth(warnings=(*self._warnings(), *expiring), expiring_certificates=expiring)

    def _is_hung(self) -> bool:
        """Return whether the process has stopped reporting.

        A drained process has no address and does not report.
        """
        is_serving = any(state.address for state in self._processes.values())
        return is_serving and self._clock.monotonic_ns() - self._last_report_ns > REPORT_TIMEOUT_NS

    def _warnings(self) -> Iterable[str]:
        if not self._processes and self._clock.monotonic_ns() - self._missing_since_ns > REPORT_TIMEOUT_NS:
            yield NOT_RUNNING
        if self._restore is not None and self._restore.error:
            yield self._restore.error
        if self._audit_error:
            yield self._audit_error
        if self._is_hung():
            yield HUNG
            return
        for state in self._processes.values():
            yield from filter(None, map(store_warning, state.stores))
            if state.trouble and all(state.trouble != store.error for store in state.stores):
                yield state.trouble
            yield from state.crashes
            yield from map(member_unreachable_warning, state.objects.members_away)
            yield from object_warnings(state.objects)
            for other in state.sites.others:
                if not other.is_reached and other.since_s > SITE_DOWN_AFTER_S:
                    yield site_unreachable_warning(other)
            yield from state.sites.troubles


def _family(name: str, kind: Literal["counter", "gauge"], help_text: str, value: int) -> MetricFamily:
    return MetricFamily(
        name=f"gateway_storage_{name}", help=f"{help_text}.", kind=kind, samples=(MetricSample(value),)
    )


def _space_metrics(space: ObjectSpace | None) -> Iterable[MetricFamily]:
    if space is not None:
        yield _family(
            "used_bytes", "gauge", "Size of the object chunks on this member's disk", space.used_bytes
        )
        yield _family("free_bytes", "gauge", "Disk space that is left for object chunks", space.free_bytes)


def _site_metrics(state: SitesState) -> Iterable[MetricFamily]:
    """Yield the metrics of other sites, labelled by site. Only the site's agent has them."""
    if not state.others:
        return
    families: tuple[tuple[str, str, Callable[[SiteState], float]], ...] = (
        ("reached", "Whether another site is reachable", lambda site: int(site.is_reached)),
        (
            "round_trip_seconds",
            "Round-trip time of the line to another site",
            lambda site: site.round_trip_s,
        ),
        (
            "line_bytes_per_second",
            "Throughput of the line to another site",
            lambda site: site.bytes_per_s,
        ),
    )
    for name, help_text, value in families:
        samples = tuple([MetricSample(value(site), (("site", site.name),)) for site in state.others])
        yield MetricFamily(name=f"gateway_site_{name}", help=f"{help_text}.", kind="gauge", samples=samples)
    lags: tuple[tuple[str, str, Callable[[SiteLag], float]], ...] = (
        ("lacking_keys", "Changed keys that another site does not have yet", lambda site_lag: site_lag.keys),
        (
            "lag_seconds",
            "Age of the oldest change that another site does not have yet",
            lambda site_lag: site_lag.oldest_s,
        ),
    )
    for name, help_text, figure in lags:
        samples = tuple(
            [
                MetricSample(figure(lag), (("site", site.name), ("rule", lag.match)))
                for site in state.others
                for lag in site.lags
            ]
        )
        yield MetricFamily(name=f"gateway_site_{name}", help=f"{help_text}.", kind="gauge", samples=samples)


class _StoreSocketProtocol(asyncio.Protocol):
    """Checks the user of a connecting process, then hands the connection to the member."""

    def __init__(self, member: Callable[[], StoreMember | None], peer_log: PeerLog) -> None:
        self._member: Final = member
        self._peer_log: Final = peer_log

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        is_known = peer_uid(transport) in {0, os.geteuid()} or peer_user_name(transport) == STORAGE_USER
        member = self._member()
        pump = member.admit() if is_known and member is not None else None
        if pump is None:
            reason = (
                "this gateway's cluster member is not ready"
                if is_known
                else f"{peer_user_name(transport)} may not use the store"
            )
            if self._peer_log.is_due("", reason, time.monotonic_ns()):
                _log.warning("connection to the store rejected", extra={"reason": reason})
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
        probation=ports.host(Probation),
        grace=ports.host(ClockGrace),
        restored=ports.state / PENDING,
    )


def settings(compiled: CompiledSite) -> StorageSetup:
    """Return what `start` and `reload` receive."""
    return compiled.site, compiled.files
