"""The storage platform process, which serves applications as the gateway's configuration specifies."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import logging
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.aio.host.process import on_stop_signal
from gateway.aio.tasks.crashes import CrashLog
from gateway.aio.tasks.supervisor import Supervisor
from gateway.aio.tasks.waiting import wait_at_most
from gateway.api.certificates import AUTHORITY, CertificateInfo
from gateway.api.hosts import is_loopback
from gateway.api.management.wire import Reply, SitesState, StorageSettings, StorageState, WireRequest
from gateway.api.web.server_tls import NoCertificateError, ServerTls
from gateway.cluster.storage.api.agreement import DrainChange, DrainView
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.drain import CALLS_TIMEOUT_S, REDIRECT_S, Drain, DrainingAuthoriser
from gateway.cluster.storage.engines.choice import OpenEngine, open_engine
from gateway.cluster.storage.health import HealthService
from gateway.cluster.storage.http.server import HttpServer
from gateway.cluster.storage.move.gate import StoreGate, StoreRefusedError
from gateway.cluster.storage.objects.members import MemberRecord
from gateway.cluster.storage.objects.object_storage import ObjectStorage
from gateway.cluster.storage.platform import OfferedServices, Platform, create_services
from gateway.cluster.storage.rpc.error_replies import error_reply
from gateway.cluster.storage.server import STOP_S, RpcServer
from gateway.cluster.storage.server_certificate import ServerCertificate
from gateway.cluster.storage.shared_keys import replace_shared_keys
from gateway.cluster.storage.store_monitor import StoreMonitor, create_monitors
from gateway.cluster.storage.tag_feed import TagFeed
from gateway.config.values import HostPort
from gateway.core.clock import Clock
from gateway.core.clock_grace import NO_GRACE, ClockGrace
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError
from gateway.core.probation import Probation

if TYPE_CHECKING:
    from gateway.cluster.storage.authority.site_authority import SiteAuthority

_log = logging.getLogger("gateway.storage")

DRAIN_PATH: Final = "/sites/drain"
AUTHORITY_PATH: Final = "/sites/authority"
DRAINED: Final = "out of service: run `gateway cluster drain --undo` to serve applications again"
REPORT_INTERVAL_S: Final = 2.0  # interval between status reports to the gateway
RETRY_S: Final = 2.0  # delay before retrying to listen
FIRST_AUTHORITY_S: Final = 5.0  # how long the first start waits for the site's CA before it listens
RENEW_S: Final = 24 * 3600.0  # interval between certificate checks


class StorageProcess:
    """The storage platform process. Call `run` once."""

    def __init__(self, gateway: Path, *, files: Path, clock: Clock) -> None:
        """Initialise the process.

        `gateway` is the gateway's management socket and `files` the data directory.
        """
        self._files: Final = files
        self._clock: Final = clock
        self._crashes: Final = CrashLog(clock)
        self._tls: Final = ServerTls(files)
        self._tls_lock: Final = asyncio.Lock()
        self._authority: SiteAuthority | None = None  # while the process serves with TLS
        self._settings: StorageSettings | None = None
        self._changed: Final = asyncio.Event()
        self._gate: Final = StoreGate(clock, restart=self._changed.set)
        self._probation: Final = Probation()
        self._grace: Final = ClockGrace(clock)
        self._drain: Final = Drain()
        self._drain_timer: asyncio.TimerHandle | None = None  # ends the redirection period of a drain
        self._is_stopping = False
        self._objects: ObjectStorage | None = None  # while serving
        self._monitors: tuple[StoreMonitor, ...] = ()
        self._state = StorageState()
        self._tags: Final = TagFeed(gateway)
        self._gateway: Final = self._tags.link

    async def run(self) -> int:
        """Serve until a stop signal arrives or `storage` is no longer configured, then return exit code 0."""
        on_stop_signal(self._stop)
        self._gateway.on_storage_settings = self._on_settings
        self._gateway.report_state(self._state)
        linking = asyncio.create_task(self._gateway.run())
        try:
            while not self._is_stopping:
                await self._changed.wait()
                self._changed.clear()
                settings = self._settings
                if settings is not None and not self._is_stopping:
                    if not settings.listen:
                        _log.info("the gateway's configuration has no `storage` section")
                        return 0
                    if self._drain.is_draining:
                        self._state = StorageState(trouble=DRAINED)
                        self._gateway.report_state(self._state)
                        self._gateway.answer = partial(self._handle_request, None, None)
                        continue
                    try:
                        engine = await self._gate.open(settings)
                    except StoreRefusedError as error:
                        await self._refuse(str(error))
                        continue
                    if self._changed.is_set():
                        await engine.close()
                        continue
                    with self._crashes.collecting():  # a probation may have begun meanwhile
                        await self._serve(self._settings or settings, engine)
        finally:
            linking.cancel()
        return 0

    def _stop(self) -> None:
        self._is_stopping = True
        self._changed.set()

    def _on_settings(self, settings: StorageSettings) -> None:
        before, self._settings = self._settings, settings
        self._grace.end_ns = settings.clock_grace_end_ns
        if before is None or _needing_restart(before) != _needing_restart(settings):
            self._changed.set()
        if not self._changed.is_set():  # otherwise the services still use the previous settings
            self._probation.is_active = settings.is_on_probation
        self._follow_members()

    def _follow_members(self) -> None:
        settings = self._settings
        if self._objects is not None and settings is not None:
            self._objects.follow(settings.members, copies=settings.copies, copies_min=settings.copies_min)

    async def _refuse(self, reason: str) -> None:
        """Report why programs are not served, and wait before the next attempt."""
        if reason != self._state.trouble:
            _log.error("cannot serve applications", extra={"reason": reason})
        self._state = StorageState(trouble=reason)
        self._gateway.report_state(self._state)
        self._gateway.answer = partial(self._handle_request, None, None)
        await wait_at_most(RETRY_S, self._changed)
        self._changed.set()

    async def _serve(self, settings: StorageSettings, engine: OpenEngine) -> None:
        """Serve with `settings` until they change, a drain takes effect or the process stops."""
        self._probation.is_active = settings.is_on_probation
        copy = StoreCopy(engine, admit=self._gate.admit)
        try:
            async with contextlib.AsyncExitStack() as at_end, Supervisor() as supervisor:
                supervisor.spawn("copy of the store", copy.run)
                if self._gate.is_moved:
                    supervisor.spawn("record of the move", self._gate.follow)
                platform = Platform(
                    settings=settings,
                    engine=engine,
                    copy=copy,
                    gateway=self._gateway,
                    tags=self._tags,
                    clock=self._clock,
                    files=self._files,
                    supervisor=supervisor,
                    at_end=at_end,
                    probation=self._probation,
                    grace=self._grace,
                    is_moved=self._gate.is_moved,
                )
                offer = create_services(platform)
                self._objects = offer.objects
                self._follow_members()
                self._authority = _start_authority(platform)
                others = partial(self._replace_authority, platform, offer, self._gateway.answer)
                self._gateway.answer = partial(self._handle_request, copy, others)
                names = tuple(
                    {service.descriptor.full_name: None for service in (*offer.judged, *offer.open)}
                )
                health = HealthService(engine, copy, names, self._drain)
                self._monitors = tuple(create_monitors(settings, engine, health, self._clock))
                for monitor in self._monitors:
                    supervisor.spawn(f"probe of {monitor.name}", monitor.run)
                server = RpcServer(
                    offer.judged,
                    judge=DrainingAuthoriser(offer.judge, self._drain),
                    open_services=(*offer.open, health),
                    handlers=[offer.objects.handler],
                    authenticate=offer.applications.judge.authenticate,
                )
                http = HttpServer(offer.http)
                try:
                    if await self._listen(server, http, settings):
                        offer.objects.join(self._record(settings))
                        gc.collect()
                        gc.freeze()
                        await self._report_status(settings, copy, health, offer, (server, http))
                finally:
                    within_s = (
                        CALLS_TIMEOUT_S if self._drain.is_draining and not self._is_stopping else STOP_S
                    )
                    await asyncio.gather(server.stop(within_s), http.stop())
        finally:
            self._objects = None
            await engine.close()

    async def _handle_request(
        self,
        copy: StoreCopy | None,
        others: Callable[[WireRequest], Awaitable[Reply]] | None,
        request: WireRequest,
    ) -> Reply:
        """Handle a management request for draining, and pass any other request on to the
        services' handler.
        """
        if request.path != DRAIN_PATH:
            if others is None:
                return error_reply(request, 503, self._state.trouble)
            return await others(request)
        if request.method == "POST":
            try:
                change = msgspec.json.decode(request.body, type=DrainChange)
            except DECODE_ERRORS as error:
                return error_reply(request, 400, str(error))
            if change.is_drained != self._drain.is_draining:
                self._start_drain() if change.is_drained else self._end_drain()
        view = DrainView(
            is_drained=self._drain.is_draining,
            is_serving=copy is not None,
            elsewhere=tuple(self._drain.elsewhere),
        )
        return Reply(request.number, 200, msgspec.json.encode(view))

    async def _replace_authority(
        self,
        platform: Platform,
        offer: OfferedServices,
        others: Callable[[WireRequest], Awaitable[Reply]] | None,
        request: WireRequest,
    ) -> Reply:
        """Handle a request to replace the site's CA, and pass any other request on."""
        assert others is not None
        if (request.method, request.path) != ("POST", AUTHORITY_PATH):
            return await others(request)
        if self._authority is None:
            return error_reply(request, 409, "this gateway serves programs without TLS, so it has no CA")
        try:
            await replace_shared_keys(platform.engine, platform.copy)
            await self._authority.replace()
        except (GatewayError, OSError) as error:
            return error_reply(request, 503, f"cannot replace the site's CA: {error}")
        if (
            problem := await self._renew(self._settings or platform.settings, offer)
            or self._authority.warning()
        ):
            return error_reply(request, 503, f"the site's CA was replaced, but this gateway {problem}")
        return Reply(request.number, 200, b"{}")

    def _start_drain(self) -> None:
        others = [] if self._objects is None else self._objects.members.others()
        self._drain.start([member.record.address for member in others])
        _log.warning("draining: redirecting applications to other gateways")
        self._drain_timer = asyncio.get_running_loop().call_later(REDIRECT_S, self._changed.set)

    def _end_drain(self) -> None:
        self._drain.end()
        _log.info("drain ended: serving applications again")
        if self._drain_timer is not None:
            self._drain_timer.cancel()
        self._changed.set()

    async def _listen(self, server: RpcServer, http: HttpServer, settings: StorageSettings) -> bool:
        """Start the listeners, retrying on errors.

        Return False if a change or stop interrupts the attempts.
        """
        while not self._changed.is_set():
            try:
                certificate = await self._certificate(settings)
                if settings.http and not http.is_listening:
                    http.start(settings.http, self._tls.context if settings.has_http_tls else None)
                credentials = certificate.credentials if certificate and settings.has_tls else None
                port = await server.start(settings.listen, credentials)
            except (GatewayError, OSError) as error:
                self._state = StorageState(settings.listen, trouble=str(error))
                self._gateway.report_state(self._state)
                _log.error("cannot serve applications", extra={"reason": str(error)})
                await wait_at_most(RETRY_S, self._changed)
            else:
                address = f"{settings.listen.rpartition(':')[0]}:{port}"
                self._state = StorageState(address)
                _log.info("storage platform listens", extra={"address": address})
                return True
        return False

    async def _certificate(self, settings: StorageSettings) -> ServerCertificate | None:
        """Return the server certificate, which follows later renewals in `_tls`, or None without TLS."""
        if not (settings.has_tls or settings.has_http_tls):
            return None
        if (
            self._authority is not None
            and not settings.certificate
            and not (self._files / AUTHORITY).exists()
        ):
            await wait_at_most(
                FIRST_AUTHORITY_S, self._authority.has_key
            )  # so that the first file is complete
        certificate = ServerCertificate(await self._prepare_tls(settings))

        def replace() -> None:
            if self._tls.info is not None:
                certificate.replace(self._tls.info)

        self._tls.changed = replace
        return certificate

    async def _prepare_tls(self, settings: StorageSettings) -> CertificateInfo:
        """Install the certificate that the settings specify, renewing a generated one before it expires."""
        async with self._tls_lock:
            info = await self._tls.prepare(settings.names)
            if settings.certificate:
                info = await self._tls.install(settings.certificate, settings.certificate_key)
            elif info.is_own:
                info = await self._tls.remove_custom()
            if self._authority is not None and await self._authority.certify():
                info = await self._tls.prepare(settings.names)
            return info

    def _authority_warning(self, settings: StorageSettings) -> str:
        return "" if self._authority is None or settings.certificate else self._authority.warning()

    def _record(self, settings: StorageSettings) -> MemberRecord | None:
        """Return the record with the address at which other members reach this process, or None if they
        cannot.
        """
        host, port = (
            settings.listen.rpartition(":")[0].strip("[]"),
            int(self._state.address.rpartition(":")[2]),
        )
        if is_loopback(host) and not is_loopback(settings.host):
            return None
        info = self._tls.info
        trust = settings.certificate or self._tls.authority() or b""
        is_secure = settings.has_tls and info is not None
        return MemberRecord(
            str(HostPort(settings.host, port)),
            certificate=trust.decode() if is_secure else "",
            name=info.names[0] if is_secure and info is not None else "",
        )

    async def _report_status(
        self,
        settings: StorageSettings,
        copy: StoreCopy,
        health: HealthService,
        offer: OfferedServices,
        servers: tuple[RpcServer, HttpServer],
    ) -> None:
        """Report the status to the gateway and renew the certificate, until the process must
        restart or stop.
        """
        checked_s, certificate_error = asyncio.get_running_loop().time(), ""
        server, http = servers
        while not self._changed.is_set():
            loads = {"grpc": await server.sweep(), "http": http.load()}
            info = self._tls.info
            self._state = StorageState(
                self._state.address,
                trouble=copy.error
                or health.write_error
                or offer.objects.last_error
                or certificate_error
                or self._authority_warning(settings),
                certificate_ends_ms=0 if info is None else info.ends_ms,
                revision=copy.revision,
                keys=len(copy),
                watches=copy.watches,
                tables=(copy.watch_load(),),
                objects=offer.objects.status(),
                applications=offer.applications.status(),
                sites=SitesState() if offer.sites is None else offer.sites.status(),
                listeners={name: load for name, load in loads.items() if load is not None},
                crashes=tuple([problem.reason for problem in self._crashes.problems()]),
                stores=tuple([monitor.result for monitor in self._monitors if monitor.result is not None]),
            )
            self._gateway.report_state(self._state)
            await wait_at_most(REPORT_INTERVAL_S, self._changed)
            is_due = asyncio.get_running_loop().time() - checked_s > RENEW_S
            is_due = is_due or (self._authority is not None and self._authority.is_due)
            newest = self._settings or settings
            if info is not None and (is_due or newest != settings) and not self._changed.is_set():
                settings, checked_s = newest, asyncio.get_running_loop().time()
                certificate_error = await self._renew(settings, offer)

    async def _renew(self, settings: StorageSettings, offer: OfferedServices) -> str:
        """Renew the certificate if it expires soon or was replaced.

        Return an error message, or an empty string.
        """
        before = self._tls.info
        try:
            if await self._prepare_tls(settings) != before:
                offer.objects.join(self._record(settings))
        except (NoCertificateError, OSError) as error:
            _log.error("cannot renew the certificate", extra={"reason": str(error)})
            return f"cannot renew the certificate: {error}"
        return ""


def _start_authority(platform: Platform) -> SiteAuthority | None:
    """Start to follow the site's CA, unless the platform has no TLS."""
    settings = platform.settings
    if not (settings.has_tls or settings.has_http_tls):
        return None
    from gateway.cluster.storage.authority.site_authority import SiteAuthority  # loads the X.509 library

    store = open_engine(msgspec.structs.replace(settings, etcd=None, nats=None), platform.clock)
    platform.at_end.push_async_callback(store.close)
    authority = SiteAuthority(store, platform.files, cluster=settings.cluster, member=settings.member)
    platform.supervisor.spawn("site's CA", authority.run)
    return authority


def _needing_restart(settings: StorageSettings) -> StorageSettings:
    """Return only the settings whose change requires new listeners."""
    return msgspec.structs.replace(
        settings,
        certificate=b"",
        certificate_key=b"",
        is_on_probation=False,
        clock_grace_end_ns=NO_GRACE,
        members=(),
        copies=1,
        copies_min=1,
    )
