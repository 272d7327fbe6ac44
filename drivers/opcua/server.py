"""The server of one link: it listens, keeps sessions, and hands requests to its sets of services."""

from __future__ import annotations

import asyncio
import logging
import secrets
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from types import MappingProxyType
from typing import Final

from drivers.opcua.certificate_alarm import LOOK_EVERY_NS, CertificateAlarm
from drivers.opcua.certificates import FOLDER, CertificateFolder, Identity
from drivers.opcua.channel import ServerChannel, most_chunks
from drivers.opcua.client_connection import ClientConnection
from drivers.opcua.describe import message_words
from drivers.opcua.endpoints import Endpoints, EndpointSettings
from drivers.opcua.failed_logins import FailedLogins
from drivers.opcua.logins import Password, Users
from drivers.opcua.point_services import PointServices
from drivers.opcua.services import Service, ServiceError
from drivers.opcua.sessions import SESSIONS_MAX, ServerSession, Sessions
from drivers.opcua.structures import Structure
from drivers.opcua.wire.status_codes import StatusCode, name_of
from gateway.aio.deadline_timer import DeadlineTimer
from gateway.aio.link_report import server_report
from gateway.aio.listener import Connection, Listener
from gateway.aio.threads import Worker
from gateway.api.users.store import Role, UsersError, UserStore
from gateway.core.alarms import Alarms, ReportedAlarms
from gateway.core.bounded import Bound, Level
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult
from gateway.core.driver import CompiledServer, DeviceReader, LinkReport, PastValues
from gateway.core.errors import ConfigError
from gateway.core.frames import FrameLog
from gateway.core.fullness import TableLoad, with_tables
from gateway.core.ports import ServerEventLog
from gateway.core.tasks import Launch
from gateway.pipeline.flow.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.point_in_time import Look

# Limit (OPC UA): One request to the server.
# Beyond: The connection is closed with `BadTcpMessageTooLarge`.
MESSAGE_SIZE_MAX: Final = 4 << 20
LOGINS_MAX: Final = 20  # passwords that wait for their comparison
RETRY_S: Final = 30.0  # for a folder of certificates that cannot be used
DAY_NS: Final = 86_400_000_000_000
USERS_NS: Final = 60_000_000_000
AFTER_FAULT_NS: Final = 1_000_000_000  # until timers are looked at again
SAID_NS: Final = 3_600_000_000_000
_SAID_MAX: Final = 256  # kinds of refusals that were logged

SESSIONS: Final = Bound(
    noun="opcua_server_sessions",
    unit="sessions",
    what="sessions of clients, also of those that lost their connection",
    beyond="one that is unactivated, disconnected or idle is closed, else the new one is refused",
    lost="refused",
    labels=("server",),
)
_USUAL: Final = frozenset(
    {
        StatusCode.BadNoSubscription,
        StatusCode.BadRequestCancelledByClient,
        StatusCode.BadSessionClosed,
        StatusCode.BadShutdown,
        StatusCode.BadTimeout,
    }
)
_UNITS: Final = MappingProxyType({"items": "monitored items", "reads": "history reads"})
_log = logging.getLogger("gateway.opcua")


def _table(level: Level) -> TableLoad:
    unit = _UNITS.get(level.bound.unit, level.bound.unit)
    name = f"{unit.removesuffix('s')} table"
    return TableLoad(name=name, unit=unit, used=level.depth, limit=level.limit, turned_away=level.lost)


class OpcUaServer:
    """One server link. `run` until cancelled."""

    feeds: Final[Mapping[str, DeliveryQueue]] = MappingProxyType({})

    def __init__(
        self,
        *,
        name: str,
        offer: EndpointSettings,
        certificates: Path | None,
        hosts: Sequence[str],
        point_services: PointServices,
        launch: Launch,
        clock: Clock,
        listener: Callable[[Callable[[Connection], ClientConnection]], Listener],
        sessions_max: int = SESSIONS_MAX,
        message_size_max: int = MESSAGE_SIZE_MAX,
    ) -> None:
        """`certificates`: their folder; None: in the state directory. `hosts`: for a new certificate."""
        self.name: Final = name
        self.launch: Final = launch
        self.clock: Final = clock
        self.services: Final[dict[type[Structure], Service]] = {}
        for one in point_services.sets:
            self.services.update(one.services)
        self.clients: Final[set[ClientConnection]] = set()
        self.requests = 0
        self.frames: Final = FrameLog(message_words)  # of all clients, as they were before encryption
        self.endpoints: Endpoints  # both once it runs
        self.sessions: Sessions
        self.listener: Final = listener(self.accept)
        self._offer: Final = offer
        self._folder: Final = certificates
        self._hosts: Final = tuple(hosts)
        self._point_services: Final = point_services
        point_services.tell_refusals(self.refused)
        point_services.tell_timers(self.look_at_timers)
        self._sets: Final = point_services.sets
        self.diagnostics: Final = point_services.diagnostics
        self._sessions_max: Final = sessions_max
        self._message_size_max: Final = message_size_max
        self._refusals: Counter[str] = Counter()
        self._said: dict[tuple[str, int], int] = {}  # until when it was said, at most _SAID_MAX
        self._fault = ""
        self._logins = 0
        self._guesses: Final = FailedLogins(name)
        self._thread: Worker | None = None
        self._alarm: DeadlineTimer | None = None
        self._certificate_alarm: Final = CertificateAlarm(name, "each client")
        self._certificate_ns = 0  # when its end is looked at, by the monotonic clock
        self._users_ns = 0  # when those who are logged in are compared with the store
        self._certificates: CertificateFolder  # both from `store_in` on
        self._users: Users
        # Unlike those of the last run: nobody goes on with an old channel by mistake (Part 6, 6.7.2.2).
        self._channel_id = secrets.randbits(30)

    # For the gateway

    @property
    def points(self) -> int:
        """As `PointServer.points`."""
        return self._point_services.points

    def store_in(self, state: Path) -> None:
        """As `KeepsFiles.store_in`."""
        self.admit(CertificateFolder(self._folder or state / FOLDER / self.name), UserStore(state))

    def admit(self, certificates: CertificateFolder, users: Users) -> None:
        """Which clients and users may come."""
        self._certificates, self._users = certificates, users

    def recall_from(self, history: PastValues) -> None:
        """As `ReadsHistory.recall_from`."""
        self._point_services.recall_from(history)

    def read_devices_with(self, devices: DeviceReader) -> None:
        """As `ReadsDevices.read_devices_with`."""
        self._point_services.reading.recent_writes.devices = devices

    def serve_alarms(self, alarms: Alarms) -> None:
        """As `AlarmServer.serve_alarms`."""
        self._point_services.serve_alarms(alarms)

    def report_faults_to(self, alarms: ReportedAlarms) -> None:
        """As `FaultReportingDriver.report_faults_to`: its certificate may end."""
        self._certificate_alarm.alarms = alarms

    def use_event_log(self, event_log: ServerEventLog) -> None:
        """As `LogsEvents.use_event_log`: past events, where the journal keeps a history."""
        self._point_services.recorder.keep_in(event_log)

    def commanded(self, command: Command, result: CommandResult) -> None:
        """As `LogsEvents.commanded`."""
        self._point_services.reading.recent_writes.record(command, result)
        self._point_services.events.commanded(command, result)

    def bind(self, look: Look) -> None:
        """As `PointServer.bind`."""
        self._point_services.bind(look)

    def adapt(self, parts: CompiledServer) -> None:
        """As `AdaptingServer.adapt`."""
        self._point_services.adapt(parts)

    # For the status

    @property
    def is_up(self) -> bool:
        """Whether clients can connect."""
        return self.listener.bound is not None

    @property
    def address(self) -> str:
        """Where it listens."""
        return self.listener.address

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - as every server has it
        """As `PointServer.report`."""
        return server_report(
            is_up=self.is_up,
            address=self.address,
            last_error=self._fault or self.listener.last_error,
            requests=self.requests,
            refusals=dict(sorted(self._refusals.items())),
            listener=with_tables(self.listener.load(), tuple(self._tables())),
            counters={
                "largest message in octets": self._message_size_max,
                "most chunks of a message": most_chunks(self._message_size_max),
            },
        )

    def _tables(self) -> Iterator[TableLoad]:
        """Yield the load of everything besides connections that clients can fill."""
        sessions = getattr(self, "sessions", None)
        if sessions is not None:
            yield _table(SESSIONS.at(len(sessions), self._sessions_max, sessions.refused + sessions.evicted))
        yield from map(_table, self._point_services.levels())

    def levels(self) -> tuple[Level, ...]:
        """As `PointServer.levels`."""
        sessions = getattr(self, "sessions", None)
        count, refused = (0, 0) if sessions is None else (len(sessions), sessions.refused)
        own = SESSIONS.at(count, self._sessions_max, refused)
        return (*self.listener.levels(), own, *self._point_services.levels())

    def refused(self, host: str, status: int, reason: str) -> None:
        """Count it. What is more than a matter of course is said, once an hour for each host and status."""
        self._refusals[name_of(status)] += 1
        if status in _USUAL:
            return
        now_ns = self.clock.monotonic_ns()
        said = self._said
        if now_ns < said.get((host, status), 0):
            return
        if len(said) >= _SAID_MAX:
            for key in [key for key, until_ns in said.items() if until_ns <= now_ns]:
                del said[key]
        if len(said) < _SAID_MAX:
            said[host, status] = now_ns + SAID_NS
            facts = {"link": self.name, "client": host, "reason": reason}
            _log.warning("refused an OPC UA client; the same is said again after an hour", extra=facts)

    # Life

    async def run(self) -> None:
        """Serve until cancelled."""
        self._thread = Worker("opcua-logins")
        try:
            self.open(await self._open_identity(self._thread))
            self._alarm = DeadlineTimer(loop=asyncio.get_running_loop(), clock=self.clock, fire=self.on_timer)
            self.look_at_timers()
            await self.listener.serve()
        finally:
            if self._alarm is not None:
                self._alarm.cancel()
            self._point_services.close()
            self._thread.close()

    def open(self, identity: Identity) -> None:
        """Clients may come."""
        self._certificate_ns = self._users_ns = self.clock.monotonic_ns()
        self.endpoints = Endpoints(self._offer, identity, self._certificates, self.clock)
        self.sessions = Sessions(
            self.endpoints,
            self._users,
            random=secrets.token_bytes,
            closed=self._on_session_closed,
            subscribers=self._point_services.subscribers,
            sessions_max=self._sessions_max,
            message_size_max=self._message_size_max,
        )
        self.diagnostics.sessions = self.sessions

    async def _open_identity(self, thread: Worker) -> Identity:
        """Off the loop: making a key takes seconds on a small machine."""
        while True:
            try:
                identity = await thread.run(
                    lambda: self._certificates.open_identity(
                        self._offer.application_uri, self._hosts, self.clock.wall_ns()
                    )
                )
            except ConfigError as error:
                if str(error) != self._fault:
                    self._fault = str(error)
                    _log.error("no certificate for the OPC UA server", extra={"reason": self._fault})
                await asyncio.sleep(RETRY_S)
            else:
                self._fault = ""
                return identity

    def accept(self, connection: Connection) -> ClientConnection:
        """Somebody connected."""
        self._channel_id += 1
        channel = ServerChannel(
            channel_id=self._channel_id,
            security=self.endpoints,
            random=secrets.token_bytes,
            wall_ns=self.clock.wall_ns,
            message_size_max=self._message_size_max,
        )
        client = ClientConnection(self, connection, channel)
        self.clients.add(client)
        return client

    # Sessions

    async def role_of(self, who: Password, host: str) -> Role:
        """What a user may do, once the password is compared. Raises ServiceError."""
        if self._logins >= LOGINS_MAX:
            raise ServiceError(StatusCode.BadTcpServerTooBusy, f"{LOGINS_MAX} passwords are being compared")
        self._guesses.check(host, who.user, self.clock.monotonic_ns())
        assert self._thread is not None  # clients come only while it runs
        self._logins += 1
        try:
            role = await self._thread.run(lambda: self._users.role_by_password(who.user, who.text))
        except UsersError as error:
            raise ServiceError(StatusCode.BadUserAccessDenied, str(error)) from error
        finally:
            self._logins -= 1
        self._guesses.record(host, who.user, self.clock.monotonic_ns(), is_right=role is not None)
        if role is None:
            raise ServiceError(
                StatusCode.BadUserAccessDenied, f"user {who.user[:64]!r}: wrong name or password"
            )
        return role

    def _on_session_closed(self, session: ServerSession, delete_subscriptions: bool) -> None:  # noqa: FBT001 - a callback
        for one in self._sets:
            one.session_closed(session, delete_subscriptions=delete_subscriptions)

    # Time

    def look_at_timers(self) -> None:
        """Something may be due earlier than before."""
        if self._alarm is not None:
            self._alarm.set(self.next_timer_ns())

    def next_timer_ns(self) -> int | None:
        """When `on_timer` is due, by the monotonic clock."""
        due = [
            self._certificate_ns,
            self._users_ns,
            self.sessions.next_end_ns(),
            *(one.next_timer_ns() for one in self._sets),
        ]
        return min((one for one in due if one is not None), default=None)

    def on_timer(self, now_ns: int) -> None:
        """Something is due."""
        try:
            if self._users_ns <= now_ns:
                self._users_ns = now_ns + USERS_NS
                self._look_at_users()
            if self._certificate_ns <= now_ns:
                self._certificate_ns = now_ns + LOOK_EVERY_NS
                self._look_at_certificate()
            self.sessions.expire(now_ns)
            for one in self._sets:
                due_ns = one.next_timer_ns()
                if due_ns is not None and due_ns <= now_ns:
                    one.tick(now_ns)
        except Exception:  # noqa: BLE001 - a fault of ours with one client: the others are served
            _log.exception("a timer of the OPC UA server failed", extra={"link": self.name})
            if self._alarm is not None:
                self._alarm.set(now_ns + AFTER_FAULT_NS)
        else:
            self.look_at_timers()

    def _look_at_users(self) -> None:
        """Who was removed is cut off, and who may do less can do less."""
        try:
            self.sessions.look_at_users()
        except UsersError as error:
            _log.error("the users cannot be read", extra={"link": self.name, "reason": str(error)})

    def _look_at_certificate(self) -> None:
        """Say in time that it ends: every client has to trust the next one."""
        ends_ns, now_ns = self.endpoints.identity.ends_ns, self.clock.wall_ns()
        if self._certificate_alarm.look(ends_ns, now_ns):
            days = max(ends_ns - now_ns, 0) // DAY_NS
            facts = {"link": self.name, "days_left": days, "next": "gateway opcua renew"}
            _log.warning("the certificate of the OPC UA server ends soon", extra=facts)
            self._point_services.warn(
                f"the server's certificate ends in {days} days: clients have to trust another"
            )
