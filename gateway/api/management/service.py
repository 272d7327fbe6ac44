"""The gateway's side of the console: a local socket on which every request is authorised by
session and role.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterator
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final, Protocol

import msgspec

from gateway.aio.control_socket import open_control_socket, peer_uid, peer_user_name, remove_socket
from gateway.aio.tasks.threads import Worker
from gateway.api.hosts import is_loopback
from gateway.api.management.wire import (
    METERS,
    AccessEvent,
    AlarmCounts,
    ConsoleState,
    Settings,
    StorageSettings,
    StorageState,
    Tags,
    WireRequest,
)
from gateway.api.ports import Configuration, Ports
from gateway.api.request import APPLICATION, ApiError, Caller, Listener, Response
from gateway.config.site import Site
from gateway.core.alarms import AlarmPriority, Alarms
from gateway.core.health.components import Component, ComponentKind, ComponentState
from gateway.core.health.metrics import MetricFamily, MetricSample
from gateway.core.health.peer_log import PeerLog
from gateway.core.role import Role
from gateway.core.service import Service, ServiceHealth
from gateway.disk.state_directory import console_socket
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.scans.schedule import GRID_NS
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.plan.meters import has_meters
from gateway.pipeline.status.status import Status

if TYPE_CHECKING:
    from gateway.api.management.channel import Channel, ProgramRole

if TYPE_CHECKING:  # imported when the first console connects
    from gateway.api.management.parts import ManagementParts
    from gateway.api.management.resources import Resources
    from gateway.api.management.tags.live import LiveChanges


CONSOLES_MAX: Final = 8
_DAY_MS: Final = 86_400_000
WARN_BEFORE_MS: Final = 14 * _DAY_MS  # a generated certificate is renewed before this
PUBLISH_INTERVAL_S: Final = 1.0
MODE: Final = 0o666  # peers are authorised by their user ID, not by file permissions
CONSOLE_USER: Final = "edge-gateway-console"
STORAGE_USER: Final = "edge-gateway-storage"


class StoragePart(Protocol):
    """The service whose process connects to this socket on behalf of applications."""

    def on_state(self, process: Channel, state: StorageState) -> None:
        """Record the state that the storage process has reported."""
        ...

    def on_access_note(self, entry: AccessEvent) -> None:
        """Write an audit entry from the storage process."""
        ...

    def on_disconnect(self, process: Channel) -> None:
        """Handle the disconnection of a channel, which may be that of the storage process."""
        ...

    async def forward_request(self, method: str, path: str, body: bytes, by: str) -> Response:
        """Pass a request of the user `by` on to the process. Never raises."""
        ...


class ManagementService(Service[CompiledSite]):
    """Handles the requests of consoles, and sends them the tag changes once per second."""

    def __init__(self, ports: Ports) -> None:
        self._ports: Final = ports
        self._clock: Final = ports.clock
        self._launch: Final = ports.supervisor.launch
        self._path: Final = console_socket(ports.state)
        self._sent_restart_pending: tuple[str, ...] = ()
        self._alarm_counts: AlarmCounts | None = None  # the alarm counts last sent
        self._compiled: CompiledSite
        self._server: asyncio.Server | None = None
        self._channels: Final[set[Channel]] = set()
        self._peer_log: Final = PeerLog()
        self._subscribers: Final[set[Channel]] = set()
        self._consoles: Final[dict[Channel, ConsoleState]] = {}
        self._resources: Resources | None = None
        self._live: LiveChanges | None = None
        self._is_publishing = False
        self._worker: Final = Worker("management")

    # Life cycle

    async def start(self, section: CompiledSite) -> None:
        """Start listening on the console socket."""
        self._compiled = section
        self._server = await open_control_socket(self._accept, self._path, backlog=CONSOLES_MAX, mode=MODE)

    async def close_device_connections(self) -> None:
        """Close the connections of "Find tags". See `HoldsDeviceConnections`."""
        if self._resources is not None:
            await self._resources.browsing.close_all()

    async def reload(self, section: CompiledSite) -> bool:
        """Apply a new configuration, and send changed settings to the consoles."""
        if (settings := self._settings(section.site)) != self._settings(self._compiled.site):
            for channel in self._channels:
                channel.send(settings)
        self._compiled = section
        if self._resources is not None:
            self._resources.configure(section)
            self._resources.browsing.end_all()  # those that were opened while the links were replaced
        if self._live is not None:
            self._live.set_groups(visible_groups(section), section.site.scans, version=section.site.version)
        return True

    def each_second(self) -> None:
        """Retry failed saves, and notify the consoles when the sections that need a restart change."""
        if self._resources is not None:
            self._resources.access.each_second()
        if (
            pending := tuple(self._ports.host(Configuration).restart_pending())
        ) != self._sent_restart_pending:
            self._sent_restart_pending = pending
            for channel in self._channels:
                channel.send(self._settings(self._compiled.site))

    def _settings(self, site: Site) -> Settings:
        return msgspec.structs.replace(_settings(site), restart_pending=self._sent_restart_pending)

    async def stop(self) -> None:
        """Stop listening and close all connections."""
        if self._server is not None:
            self._server.close()
            remove_socket(self._path)
        for channel in tuple(self._channels):
            channel.close()
        if self._resources is not None:
            self._resources.close()
        self._worker.close()

    def _accept(self) -> Channel:
        from gateway.api.management.channel import Channel

        channel = Channel(
            self,
            launch=self._launch,
            admits=self._rejection_reason,
            peer_log=self._peer_log,
            find_program_role=_program_role,
            gateway=self._compiled.site.name,
            settings=self._settings(self._compiled.site),
        )
        self._channels.add(channel)
        return channel

    def _rejection_reason(self, transport: asyncio.BaseTransport) -> str:
        """Return why a peer may not connect, or an empty string.

        The gateway's user, root, and the users of the console and storage services may connect.
        """
        if len(self._channels) > CONSOLES_MAX:
            return f"too many consoles are connected (limit {CONSOLES_MAX})"
        user = peer_user_name(transport)
        is_known = user in {CONSOLE_USER, STORAGE_USER} or _is_root_or_gateway_user(transport)
        return "" if is_known else f"user {user} may not connect as a console"

    # Status reporting

    def status(self) -> object:
        """Return the URLs of the running consoles, or None if there are none."""
        return [state.url for state in self._consoles.values() if not state.fault] or None

    def health(self) -> ServiceHealth:
        """Return warnings about unserved routes, audit failures and console certificates that expire soon."""
        now_ms = self._clock.wall_ns() // 1_000_000
        audit_error = "" if self._resources is None else self._resources.access.log.error
        expiring = tuple(
            f"the certificate of {state.url} {describe_expiry(state.certificate_ends_ms - now_ms)}"
            for state in self._consoles.values()
            if 0 < state.certificate_ends_ms < now_ms + WARN_BEFORE_MS
        )
        return ServiceHealth(
            warnings=(
                *(() if self._resources is None else self._resources.router.table.errors),
                *([f"cannot write console logins to the audit log: {audit_error}"] if audit_error else []),
                *(() if self._resources is None else self._resources.access.warnings()),
                *expiring,
            ),
            expiring_certificates=expiring,
        )

    def metrics(self) -> Iterator[MetricFamily]:
        """Yield the count of failed logins."""
        yield MetricFamily(
            name="gateway_login_failures_total",
            help="Wrong passwords, setup codes and tokens at the console, including blocked attempts.",
            kind="counter",
            samples=(
                MetricSample(0 if self._resources is None else self._resources.access.log.failed_logins),
            ),
        )

    def components(self) -> Iterator[Component]:
        """Yield a health component for each connected console, with the load of its listener."""
        for number, state in enumerate(self._consoles.values(), 1):
            name = "console" if number == 1 else f"console {number}"
            yield Component(
                kind=ComponentKind.SERVER,
                name=name,
                state=ComponentState.DOWN if state.fault else ComponentState.OK,
                reason=state.fault,
                listener=state.listener,
            )

    # `Management` implementation

    async def respond(self, request: WireRequest) -> Response:
        """Identify the caller, and pass the request to its route."""
        from gateway.api.management.channel import to_request

        if self._resources is None:  # this import takes half a second
            await self._worker.run(partial(import_module, "gateway.api.management.resources"))
        resources = self._get_resources()
        access, has_proxy = resources.access, self._compiled.site.console.proxy is not None
        try:
            if request.application:
                caller = Caller(
                    name=request.application, role=Role.VIEWER, peer=request.peer, kind=APPLICATION
                )
            elif request.proxy_user and has_proxy:
                caller = await access.user(request.proxy_user, request.peer)
            else:
                caller = await access.caller(request.credential, request.peer)
        except ApiError as error:
            return error.to_response()
        listener = Listener.APPLICATION if request.application else Listener.API
        return await resources.router.respond(to_request(request, caller=caller, listener=listener))

    def management_parts(self) -> ManagementParts:
        """Return the parts that the routes of features may use."""
        return self._get_resources().parts

    def _get_resources(self) -> Resources:
        if self._resources is None:
            from gateway.api.management.resources import Resources

            self._resources = Resources(self._ports, self._compiled, self._worker)
        return self._resources

    def _storage(self) -> StoragePart | None:
        return self._ports.service(StoragePart, running_only=False)

    def follow(self, channel: Channel, *, is_wanted: bool) -> None:
        """Subscribe a channel to tag changes, or unsubscribe it."""
        if not is_wanted:
            self._subscribers.discard(channel)
            return
        self._subscribers.add(channel)
        if self._live is None:
            from gateway.api.management.tags.live import LiveChanges

            hub = self._ports.host(Hub)
            self._live = LiveChanges(
                lambda: hub.image, clock=self._clock, states=self._ports.host(Status).recent_tag_states
            )
            site = self._compiled.site
            self._live.set_groups(visible_groups(self._compiled), site.scans, version=site.version)
        channel.catalogue = 0
        if not self._is_publishing:
            self._is_publishing = True
            self._launch("live values", self._publish_loop())

    def on_console_state(self, channel: Channel, state: ConsoleState) -> None:
        """Record a console's state, including its URL and certificate expiry."""
        self._consoles[channel] = state

    def on_storage_state(self, channel: Channel, state: StorageState) -> None:
        """Pass the storage platform's state to its service.

        If the site has no storage section, tell the platform to stop.
        """
        storage = self._storage()
        if storage is None:
            channel.send(StorageSettings())
        else:
            storage.on_state(channel, state)

    def on_access_note(self, entry: AccessEvent) -> None:
        """Pass an audit entry from the storage platform to its service."""
        if (storage := self._storage()) is not None:
            storage.on_access_note(entry)

    def on_disconnect(self, channel: Channel) -> None:
        """Remove a channel that has disconnected."""
        if (storage := self._storage()) is not None:
            storage.on_disconnect(channel)
        self._consoles.pop(channel, None)
        self._channels.discard(channel)
        self._subscribers.discard(channel)

    async def _publish_loop(self) -> None:
        """Send tag and alarm changes periodically, for as long as there are subscribers."""
        live = self._live
        assert live is not None
        try:
            while self._subscribers:
                await self._publish_catalogue(live)
                self._publish_alarm_counts()
                # otherwise the changes wait until all subscribers can accept them
                if all(follower.is_writable for follower in self._subscribers):
                    changes = live.changes()
                    for channel in self._subscribers:
                        if channel.catalogue == changes.catalogue:
                            channel.send(changes)
                await asyncio.sleep(_wait_s(self._clock.monotonic_ns()))
        finally:
            self._is_publishing = False

    def _publish_alarm_counts(self) -> None:
        """Send the alarm counts to the subscribers if they have changed."""
        alarms = self._ports.service(Alarms)
        listed = (
            ()
            if alarms is None
            else [alarm for alarm in alarms.current() if not alarm.is_silenced_by_operator]
        )
        counts = AlarmCounts(
            active=sum(alarm.is_active for alarm in listed),
            unacknowledged=sum(not alarm.is_acknowledged for alarm in listed),
            urgent=sum(alarm.priority is AlarmPriority.URGENT for alarm in listed),
            newest=max((alarm.onset_sequence for alarm in listed if not alarm.is_acknowledged), default=0),
            is_known=not self._ports.outage("alarms"),
        )
        if counts != self._alarm_counts:
            self._alarm_counts = counts
            for channel in self._subscribers:
                channel.send(counts)

    async def _publish_catalogue(self, live: LiveChanges) -> None:
        """Send the catalogue to each subscriber that does not have the current one, then
        resend all values.
        """
        if all(follower.catalogue == live.catalogue for follower in self._subscribers):
            return
        from gateway.api.management.tags.catalogue import catalogue

        number, compiled, groups = live.catalogue, self._compiled, live.groups
        body = await self._worker.run(
            lambda: msgspec.json.encode(catalogue(number, compiled.site, groups, compiled.writables))
        )
        for channel in self._subscribers:
            if channel.catalogue != number:
                channel.catalogue = number
                channel.send(Tags(number, body))
                self._alarm_counts = None
        live.resend_all()


def _is_root_or_gateway_user(transport: asyncio.BaseTransport) -> bool:
    return peer_uid(transport) in {0, os.geteuid()}


def _program_role(transport: asyncio.BaseTransport) -> ProgramRole:
    """Return whom a peer may represent: a console users, the storage platform applications, and root or the
    gateway's user both.
    """
    from gateway.api.management.channel import ProgramRole

    if _is_root_or_gateway_user(transport):
        return ProgramRole.BOTH
    return ProgramRole.APPLICATIONS if peer_user_name(transport) == STORAGE_USER else ProgramRole.PEOPLE


def _wait_s(now_ns: int) -> float:
    """Return the delay until the next update, which falls midway between scan starts so that it does not
    delay their values.
    """
    behind_ns = (now_ns - GRID_NS // 2) % GRID_NS
    return PUBLISH_INTERVAL_S - behind_ns / 1e9


def _settings(site: Site) -> Settings:
    section = site.console
    listen, proxy = section.listen, section.proxy
    return Settings(
        listen=str(listen),
        has_tls=section.tls == "auto" and not is_loopback(listen.host),
        names=tuple(section.names),
        notice=section.notice,
        proxy_addresses=() if proxy is None else tuple(proxy.addresses),
        proxy_user_header="" if proxy is None else proxy.user_header,
        openid_label="" if section.openid is None else section.openid.label,
        has_documents="documents" in site.sections,  # users can be given the permission to read documents
        sections=(*sorted(site.sections), *([METERS] if has_meters(site) else [])),
    )


def describe_expiry(left_ms: int) -> str:
    """Describe the expiry of a certificate with `left_ms` of validity remaining."""
    return f"expires in {left_ms // _DAY_MS} days" if left_ms > 0 else "has expired"


def visible_groups(compiled: CompiledSite) -> list[Any]:
    """Return the layouts of the tags that users see, in catalogue order."""
    return [layout for layout in compiled.layouts if not layout.is_inner]
