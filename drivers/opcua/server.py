"""The OPC UA server of one link: it accepts connections, manages sessions and dispatches requests to
services.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from types import MappingProxyType
from typing import Final

from drivers.opcua.channel import ServerChannel, max_chunk_count
from drivers.opcua.client_connection import ClientConnection
from drivers.opcua.describe import describe_message
from drivers.opcua.point_services import PointServices
from drivers.opcua.security.certificate_alarm import CHECK_INTERVAL_NS, CertificateAlarm
from drivers.opcua.security.certificates import FOLDER, CertificateFolder, Identity
from drivers.opcua.security.endpoints import Endpoints, EndpointSettings
from drivers.opcua.security.failed_logins import FailedLogins
from drivers.opcua.security.logins import Login, Password, Users
from drivers.opcua.services import Service, ServiceError
from drivers.opcua.sessions import SESSIONS_MAX, ServerSession, Sessions
from drivers.opcua.structures import Structure
from drivers.opcua.wire.chunks import ChannelError
from drivers.opcua.wire.status_codes import StatusCode, name_of
from gateway.aio.environment import current_environment
from gateway.aio.link_report import server_report
from gateway.aio.server.listener import Connection, Listener
from gateway.aio.tasks.deadline_timer import DeadlineTimer
from gateway.aio.tasks.threads import Worker
from gateway.api.users.store import UsersError, UserStore
from gateway.core.alarms import Alarms, ReportedAlarms
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult
from gateway.core.driver import CompiledServer, LinkReport, PastValues
from gateway.core.errors import ConfigError
from gateway.core.frames import FrameLog
from gateway.core.health.fullness import TableLoad, with_tables
from gateway.core.ordered_set import OrderedSet
from gateway.core.pair.duty import OutputGate
from gateway.core.ports import ServerEventLog
from gateway.core.tasks import Launch
from gateway.core.values.written_values import WrittenValues
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.values.point_in_time import SnapshotGetter

# Limit (OPC UA): Size of one request to the server.
# Beyond: The connection is closed with `BadTcpMessageTooLarge`.
MESSAGE_SIZE_MAX: Final = 4 << 20
# Limit (OPC UA): Logins that wait for their password check. This is more than the number of sessions.
# Beyond: `BadTcpServerTooBusy`.
LOGINS_MAX: Final = 128
RETRY_S: Final = 30.0  # retry interval if the certificate cannot be loaded or created
SAVE_RETRY_S: Final = 2.0
DAY_NS: Final = 86_400_000_000_000
USER_CHECK_INTERVAL_NS: Final = 60_000_000_000
TIMER_RETRY_NS: Final = 1_000_000_000  # delay before the timers run again after an exception
LOG_SUPPRESSION_NS: Final = 3_600_000_000_000
# maximum number of (host, status) pairs tracked to suppress repeated log lines
_LOG_SUPPRESSIONS_MAX: Final = 256

SESSIONS: Final = QueueLimit(
    noun="opcua_server_sessions",
    unit="sessions",
    what="client sessions, including disconnected ones",
    beyond="an unactivated, disconnected or idle session is closed; if there is none, the new session is "
    "rejected",
    lost="refused",
    labels=("server",),
)
_ROUTINE_STATUSES: Final = frozenset(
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


def _table_load(level: QueueLevel) -> TableLoad:
    unit = _UNITS.get(level.bound.unit, level.bound.unit)
    name = f"{unit.removesuffix('s')} table"
    return TableLoad(name=name, unit=unit, used=level.depth, limit=level.limit, turned_away=level.lost)


class OpcUaServer:
    """The OPC UA server of one link. `run` serves clients until it is cancelled."""

    feeds: Final[Mapping[str, DeliveryQueue]] = MappingProxyType({})

    def __init__(
        self,
        *,
        name: str,
        endpoint_settings: EndpointSettings,
        certificate_folder: Path | None,
        hosts: Sequence[str],
        point_services: PointServices,
        launch: Launch,
        clock: Clock,
        listener: Callable[[Callable[[Connection], ClientConnection]], Listener],
        sessions_max: int = SESSIONS_MAX,
        message_size_max: int = MESSAGE_SIZE_MAX,
        uid: str = "",
    ) -> None:
        """Create a server.

        `certificate_folder` is None for the default in the state directory. `hosts` are
        the names and addresses to put into a new certificate.
        """
        self.name: Final = name
        self.launch: Final = launch
        self.clock: Final = clock
        self.services: Final[dict[type[Structure], Service]] = {}
        for service_set in point_services.sets:
            self.services.update(service_set.services)
        self.clients: Final[OrderedSet[ClientConnection]] = OrderedSet()
        self.requests = 0
        self.frames: Final = FrameLog(describe_message)  # the messages of all clients, unencrypted
        self.endpoints: Endpoints  # this and `sessions` are set when the server starts
        self.sessions: Sessions
        self.listener: Final = listener(self.accept)
        self._endpoint_settings: Final = endpoint_settings
        self._folder: Final = certificate_folder
        self._folder_name: Final = uid or name
        self._hosts: Final = tuple(hosts)
        self._point_services: Final = point_services
        point_services.set_rejection_callback(self.record_rejection)
        point_services.set_timer_callback(self.check_timers)
        self._sets: Final = point_services.sets
        self.diagnostics: Final = point_services.diagnostics
        self._sessions_max: Final = sessions_max
        self._message_size_max: Final = message_size_max
        self._rejections: Counter[str] = Counter()
        # until when logging is suppressed, by host and status
        self._suppressed_until: dict[tuple[str, int], int] = {}
        self._certificate_error = ""
        self._logins = 0
        self._password_check: Final = asyncio.Lock()
        self._failed_logins: Final = FailedLogins(name)
        self._thread: Worker | None = None
        self._timer: DeadlineTimer | None = None
        self._certificate_alarm: Final = CertificateAlarm(name, "each client")
        self._certificate_ns = 0  # monotonic time of the next certificate expiry check
        self._users_ns = 0  # when the users and certificates of sessions are next checked
        self._certificates: CertificateFolder  # this and `_users` are set by `set_state_dir`
        self._users: Users
        # Start at a random ID, so that a channel from the previous run is not mistaken for a new one (Part 6,
        # 6.7.2.2).
        self._channel_id = current_environment().salt() >> 2

    # Interface for the gateway

    @property
    def points(self) -> int:
        """The number of points that clients can read."""
        return self._point_services.points

    def set_state_dir(self, state: Path) -> None:
        """Use the user store and, unless another is configured, the certificate folder in the state
        directory.
        """
        self.set_authentication(
            CertificateFolder(self._folder or state / FOLDER / self._folder_name), UserStore(state)
        )

    def set_authentication(self, certificates: CertificateFolder, users: Users) -> None:
        """Set the certificate folder and the user store that authenticate clients."""
        self._certificates, self._users = certificates, users

    def recall_from(self, history: PastValues) -> None:
        """Set the source of historical values."""
        self._point_services.recall_from(history)

    def use_gate(self, gate: OutputGate) -> None:
        """Report the gateway's duty in a pair as the ServiceLevel."""
        self._point_services.server_object.gate = gate

    def use_written_values(self, written: WrittenValues) -> None:
        """Set the port that reports when a device shows a write."""
        self._point_services.reading.recent_writes.written = written

    def serve_alarms(self, alarms: Alarms) -> None:
        """Expose the gateway's alarms as conditions."""
        self._point_services.serve_alarms(alarms)

    def report_faults_to(self, alarms: ReportedAlarms) -> None:
        """Set where the certificate expiry alarm is reported."""
        self._certificate_alarm.alarms = alarms

    def use_event_log(self, event_log: ServerEventLog) -> None:
        """Set the log that stores past events if the journal keeps a history."""
        self._point_services.recorder.set_log(event_log)

    def on_command_result(self, command: Command, result: CommandResult) -> None:
        """Record a completed command for read-after-write, and report it as an event."""
        self._point_services.reading.recent_writes.record(command, result)
        self._point_services.events.on_command_result(command, result)

    def bind(self, look: SnapshotGetter) -> None:
        """Set the function that returns the last values of a layout."""
        self._point_services.bind(look)

    def adapt(self, parts: CompiledServer) -> None:
        """Apply a new set of points without disconnecting clients."""
        self._point_services.adapt(parts)

    # Status

    @property
    def is_up(self) -> bool:
        """Whether clients can connect."""
        return self.listener.bound is not None

    @property
    def address(self) -> str:
        """The address that the server listens on."""
        return self.listener.address

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - required by PointServer
        """Return the status report of the link."""
        return server_report(
            is_up=self.is_up,
            address=self.address,
            last_error=self._certificate_error or self.listener.last_error,
            starting_reason="" if hasattr(self, "sessions") else "loading or creating its certificate",
            requests=self.requests,
            refusals=dict(sorted(self._rejections.items())),
            listener=with_tables(self.listener.load(), tuple(self._tables())),
            counters={
                "largest message in octets": self._message_size_max,
                "most chunks of a message": max_chunk_count(self._message_size_max),
            },
        )

    def _tables(self) -> Iterator[TableLoad]:
        """Yield the load of each table that clients can fill, except for connections."""
        sessions = getattr(self, "sessions", None)
        if sessions is not None:
            yield _table_load(
                SESSIONS.at(len(sessions), self._sessions_max, sessions.refused + sessions.evicted)
            )
        yield from map(_table_load, self._point_services.levels())

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the load and limit of the server's bounded queues and tables."""
        sessions = getattr(self, "sessions", None)
        count, rejected = (0, 0) if sessions is None else (len(sessions), sessions.refused)
        session_level = SESSIONS.at(count, self._sessions_max, rejected)
        return (*self.listener.levels(), session_level, *self._point_services.levels())

    def record_rejection(self, host: str, status: int, reason: str) -> None:
        """Count a rejection.

        Unless its status is routine, log it, at most once an hour per host and status.
        """
        self._rejections[name_of(status)] += 1
        if status in _ROUTINE_STATUSES:
            return
        now_ns = self.clock.monotonic_ns()
        suppressed_until = self._suppressed_until
        if now_ns < suppressed_until.get((host, status), 0):
            return
        if len(suppressed_until) >= _LOG_SUPPRESSIONS_MAX:
            for key in [key for key, until_ns in suppressed_until.items() if until_ns <= now_ns]:
                del suppressed_until[key]
        if len(suppressed_until) < _LOG_SUPPRESSIONS_MAX:
            suppressed_until[host, status] = now_ns + LOG_SUPPRESSION_NS
            facts = {"link": self.name, "client": host, "reason": reason}
            _log.warning("OPC UA client rejected; repeats are not logged for an hour", extra=facts)

    # Lifecycle

    async def run(self) -> None:
        """Serve until cancelled."""
        self._thread, stopped = Worker("opcua-logins"), asyncio.Event()
        try:
            self.open(await self._open_identity(self._thread))
            self._timer = DeadlineTimer(loop=asyncio.get_running_loop(), clock=self.clock, fire=self.on_timer)
            self.check_timers()
            if self._certificates.is_unsaved:
                self.launch("save the OPC UA certificate", self._save_identity(self._thread, stopped))
            await self.listener.serve()
        finally:
            stopped.set()
            if self._timer is not None:
                self._timer.cancel()
            self._point_services.close()
            self._thread.close()

    def open(self, identity: Identity) -> None:
        """Create the endpoints and the session table, so that clients can be served."""
        self._certificate_ns = self._users_ns = self.clock.monotonic_ns()
        self.endpoints = Endpoints(self._endpoint_settings, identity, self._certificates, self.clock)
        self.sessions = Sessions(
            self.endpoints,
            self._users,
            random=current_environment().random_bytes,
            closed=self._on_session_closed,
            subscribers=self._point_services.subscribers,
            sessions_max=self._sessions_max,
            message_size_max=self._message_size_max,
        )
        self.diagnostics.sessions = self.sessions

    async def _open_identity(self, thread: Worker) -> Identity:
        """Load or create the certificate, retrying on errors.

        Uses a thread: key generation can take seconds.
        """
        while True:
            try:
                identity = await thread.run(
                    lambda: self._certificates.open_identity(
                        self._endpoint_settings.application_uri,
                        self._hosts,
                        self.clock.wall_ns(),
                        may_defer=True,
                    )
                )
            except ConfigError as error:
                if str(error) != self._certificate_error:
                    self._certificate_error = str(error)
                    _log.error(
                        "cannot load the OPC UA server certificate", extra={"reason": self._certificate_error}
                    )
                await asyncio.sleep(RETRY_S)
            else:
                self._certificate_error = ""
                return identity

    async def _save_identity(self, thread: Worker, stopped: asyncio.Event) -> None:
        """Save a certificate that was created on a full disk, as soon as there is space."""
        reason = ""
        while self._certificates.is_unsaved and not stopped.is_set():
            try:
                await thread.run(self._certificates.save_identity)
            except OSError as error:
                if str(error) != reason:
                    reason = str(error)
                    _log.error(
                        "cannot save the OPC UA server certificate; retrying. A restart would replace it",
                        extra={"link": self.name, "reason": reason},
                    )
                await asyncio.sleep(SAVE_RETRY_S)

    def accept(self, connection: Connection) -> ClientConnection:
        """Create the handler for a newly accepted connection."""
        self._channel_id += 1
        channel = ServerChannel(
            channel_id=self._channel_id,
            security=self.endpoints,
            random=current_environment().random_bytes,
            wall_ns=self.clock.wall_ns,
            message_size_max=self._message_size_max,
        )
        client = ClientConnection(self, connection, channel)
        self.clients.add(client)
        return client

    # Sessions

    async def authenticate(self, credentials: Password, host: str, session: ServerSession) -> Login:
        """Check a password after those that arrived earlier, and return the login. Raises ServiceError."""
        if self._logins >= LOGINS_MAX:
            raise ServiceError(
                StatusCode.BadTcpServerTooBusy, f"too many pending logins: the limit is {LOGINS_MAX}"
            )
        self._logins += 1
        session.waiting_logins += 1
        try:
            async with self._password_check:  # so a wrong password also delays the guesses that are waiting
                self.sessions.require_open(session)  # a client that has given up must not delay the others
                return await self._check_password(credentials, host)
        finally:
            self._logins -= 1
            session.waiting_logins -= 1
            self.check_timers()

    async def _check_password(self, credentials: Password, host: str) -> Login:
        self._failed_logins.check(host, credentials.user, self.clock.monotonic_ns())
        assert self._thread is not None  # clients connect only while the server runs
        try:
            account = await self._thread.run(lambda: self._users.log_in(credentials.user, credentials.text))
        except UsersError as error:
            raise ServiceError(StatusCode.BadUserAccessDenied, str(error)) from error
        self._failed_logins.record(
            host, credentials.user, self.clock.monotonic_ns(), is_right=account is not None
        )
        if account is None:
            raise ServiceError(
                StatusCode.BadUserAccessDenied, f"user {credentials.user[:64]!r}: wrong name or password"
            )
        return Login(credentials.user, account.role, key=account.key)

    # a callback
    def _on_session_closed(self, session: ServerSession, delete_subscriptions: bool) -> None:  # noqa: FBT001
        for service_set in self._sets:
            service_set.session_closed(session, delete_subscriptions=delete_subscriptions)

    # Timers

    def check_timers(self) -> None:
        """Reschedule the timer, because something may now be due earlier."""
        if self._timer is not None:
            self._timer.set(self.next_timer_ns())

    def next_timer_ns(self) -> int | None:
        """Return the monotonic time at which `on_timer` is next due."""
        due = [
            self._certificate_ns,
            self._users_ns,
            self.sessions.next_expiry_ns(),
            *(service_set.next_timer_ns() for service_set in self._sets),
        ]
        return min((time_ns for time_ns in due if time_ns is not None), default=None)

    def on_timer(self, now_ns: int) -> None:
        """Run the periodic checks, session expiry and service timers that are due."""
        try:
            if self._users_ns <= now_ns:
                self._users_ns = now_ns + USER_CHECK_INTERVAL_NS
                self._check_users()
                self._check_trust()
            if self._certificate_ns <= now_ns:
                self._certificate_ns = now_ns + CHECK_INTERVAL_NS
                self._check_certificate_expiry()
            self.sessions.expire(now_ns)
            for service_set in self._sets:
                due_ns = service_set.next_timer_ns()
                if due_ns is not None and due_ns <= now_ns:
                    service_set.tick(now_ns)
        except Exception:  # noqa: BLE001 - a bug that affects one client must not stop service to the others
            _log.exception("OPC UA server timer failed", extra={"link": self.name})
            if self._timer is not None:
                self._timer.set(now_ns + TIMER_RETRY_NS)
        else:
            self.check_timers()

    def _check_users(self) -> None:
        """Close the sessions whose login is no longer valid, and apply role changes to the others."""
        try:
            self.sessions.refresh_users()
        except UsersError as error:
            _log.error("cannot read the user store", extra={"link": self.name, "reason": str(error)})

    def _check_trust(self) -> None:
        """Close the sessions and connections of clients whose certificate is no longer trusted."""
        peers: list[ServerSession | ClientConnection] = [*self.sessions, *self.clients]
        for chain in dict.fromkeys(peer.certificate_chain or b"" for peer in peers if peer.certificate):
            try:
                self._certificates.recheck(chain)
            except OSError as error:
                facts = {"link": self.name, "reason": str(error)}
                _log.error("cannot read the trusted certificates", extra=facts)
                return
            except ChannelError as error:
                for peer in (peer for peer in peers if peer.certificate_chain == chain):
                    if isinstance(peer, ServerSession):
                        self.sessions.close(peer, delete_subscriptions=True)
                    else:
                        peer.reject(error.status, error.reason)

    def _check_certificate_expiry(self) -> None:
        """Warn well before the certificate expires, because every client must trust the new one."""
        ends_ns, now_ns = self.endpoints.identity.ends_ns, self.clock.wall_ns()
        if self._certificate_alarm.check_expiry(ends_ns, now_ns):
            days = max(ends_ns - now_ns, 0) // DAY_NS
            facts = {"link": self.name, "days_left": days, "next": "gateway opcua renew"}
            _log.warning("the OPC UA server certificate expires soon", extra=facts)
            self._point_services.warn(
                f"the server certificate expires in {days} days: clients will have to trust a new one"
            )
