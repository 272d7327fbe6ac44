"""Accepts connections over TCP, TLS and UDP, and pumps a session for each.

`gateway.core.health.admission` decides which connections are admitted and which are evicted.
The server end of a serial line is not here: it is one port with one session, kept by an `Endpoint`.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
import ipaddress
import logging
import socket
import ssl
from collections.abc import Callable, Hashable, Iterable
from typing import Any, Final, TypeAlias

import msgspec

# re-exported as part of this module's interface
from gateway.aio.environment import current_environment
from gateway.aio.server.accepted import Connection as Connection  # noqa: PLC0414

# re-exported as part of this module's interface
from gateway.aio.server.accepted import Peer as Peer  # noqa: PLC0414

# re-exported as part of this module's interface
from gateway.aio.server.listener_bound import CONNECTIONS as CONNECTIONS  # noqa: PLC0414
from gateway.aio.server.udp_server import DatagramServer
from gateway.aio.tasks.backoff import Backoff
from gateway.aio.transport.error_text import explain
from gateway.aio.transport.pump import Owner, Pump
from gateway.aio.transport.tcp import socket_address
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.errors import InvariantError
from gateway.core.health.admission import RECEIVE_NS, ConnectionTable, Phase

# re-exported as part of this module's interface
from gateway.core.health.admission import EvictionPolicy as EvictionPolicy  # noqa: PLC0414
from gateway.core.health.client_log import ClientLog
from gateway.core.health.components import ListenerLoad
from gateway.core.health.peer_log import PeerLog
from gateway.core.ordered_set import OrderedSet

_log = logging.getLogger("gateway.listener")

# Limit (Listeners): Connections of a protocol server or source. Some drivers have a lower default.
# Beyond: One that never sent a valid request is closed, else an idle one, else the new one is rejected.
# Key: `connections`, and `connections_per_peer` for one address
CONNECTIONS_MAX: Final = 64
BACKLOG_MAX: Final = 128  # length of the kernel's accept queue, listen(2)
HANDSHAKE_S: Final = 10.0  # timeout for a client's TLS handshake
_RESERVE_CHECK_S: Final = 1.0  # check interval while there are more connections than the limit
_EVICTED: Final = "closed to free a slot: it was idle longest"
EXHAUSTED_WAIT_S: Final = 0.5  # delay before accepting again when file descriptors are exhausted
# idle checks per timeout period, so detection is at most a quarter of the timeout late
_IDLE_CHECKS_PER_TIMEOUT: Final = 4

Network: TypeAlias = ipaddress.IPv4Network | ipaddress.IPv6Network


class Medium(enum.Enum):
    """The transport of a listener's connections."""

    TCP = "tcp"
    TLS = "tls"
    UDP = "udp"


class RejectionReason(enum.Enum):
    """The reason why a connection was rejected."""

    NOT_ALLOWED = "address not in the allow list"
    FULL = "too many connections"
    HANDSHAKE = "TLS handshake failed"
    OWNER = "rejected by the protocol"
    EXHAUSTED = "no file descriptors left"


class Limits(msgspec.Struct, frozen=True, kw_only=True):
    """The limits of a listener. 0 means no limit, and an empty `allow` admits every address."""

    connections_max: int = CONNECTIONS_MAX
    peer_connections_max: int = 0
    full: EvictionPolicy = EvictionPolicy.REFUSE
    idle_ns: int = 0
    allow: tuple[Network, ...] = ()
    probes_idle: bool = False  # send TCP keep-alive probes, for peers without a heartbeat or idle timeout


Accept: TypeAlias = Callable[[Connection], Owner | str]
"""A callback that returns the owner of a new connection, with its own session, or a rejection reason."""


class Listener:
    """Listens on `host:port` until cancelled. Binding is retried until it succeeds."""

    def __init__(
        self,
        name: str,
        host: str,
        port: int,
        *,
        accept: Accept,
        clock: Clock,
        over: Medium = Medium.TCP,
        tls: ssl.SSLContext | None = None,
        limits: Limits | None = None,
        backoff: Backoff | None = None,
        follows_role: bool = False,
    ) -> None:
        """Create a listener.

        `host` is a local address: `::` for all, `0.0.0.0` for all IPv4. Port 0 picks a free port.

        `Medium.TLS` needs `tls`, from `gateway.aio.tls.server_context`. With `follows_role`, the standby
        of a redundant pair may suspend it, because its protocol cannot tell clients which gateway is active.
        """
        if (over is Medium.TLS) is not (tls is not None):
            raise InvariantError(
                f"listener {name}: a TLS context is required with {Medium.TLS}, and not allowed otherwise"
            )
        self.name: Final = name
        self.follows_role: Final = follows_role
        self.connections: Final[OrderedSet[Connection]] = OrderedSet()
        self.refused: Final = dict.fromkeys(RejectionReason, 0)
        self.accepted = 0
        self.idle = 0  # number of connections closed by the idle timeout
        self.crashes = 0  # number of connections ended by an internal error
        self.last_error = ""
        self.bound: tuple[str, int] | None = None  # None while neither listening nor suspended
        self._host: Final = host
        self._port: Final = port
        self._accept: Final = accept
        self._clock: Final = clock
        self._over: Final = over
        self._tls: Final = tls
        self.limits: Final = limits or Limits()
        self._backoff: Final = backoff or Backoff(first_s=0.5, limit_s=30.0)
        self._peer_log: Final = PeerLog()
        self._table: Final[ConnectionTable[Connection]] = ConnectionTable(
            self.limits.connections_max,
            full=self.limits.full,
            peer_connections_max=self.limits.peer_connections_max,
            refresh=self._refresh,
        )
        self._clients: Final = ClientLog(host, port, medium=over.value, allow=self.limits.allow)
        self._local_addresses: Final[dict[Connection, str]] = {}  # the local address of each open connection
        self._refreshed_ns = 0
        self._reserve_check: asyncio.TimerHandle | None = None
        self._resumed: Final = asyncio.Event()
        self._resumed.set()
        self._listening: asyncio.Timeout | None = None  # expires to suspend the listener

    @property
    def address(self) -> str:
        """The bound address, or the configured one before binding."""
        return socket_address(*(self.bound or (self._host, self._port)))

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the connection count, its limit, and the total of rejected connections."""
        return (CONNECTIONS.at(len(self._table), self.limits.connections_max, sum(self.refused.values())),)

    def load(self) -> ListenerLoad:
        """Return the listener's connection load and its clients, for the health model."""
        connected = {connection.peer.host: dialled for connection, dialled in self._local_addresses.items()}
        entrance = self._clients.entrance(connected, self._clock.monotonic_ns())
        return msgspec.structs.replace(self._table.load(), entrance=entrance)

    def validate(self, connection: Connection) -> None:
        """Record the first valid request of a connection, evicting another one if necessary."""
        now_ns = self._clock.monotonic_ns()
        self._clients.record_served(connection.peer.host, self._local_addresses.get(connection, ""), now_ns)
        self._evict(self._table.validate(connection, now_ns))

    def release(self, connection: Connection) -> None:
        """Free the slot of a connection that is being closed."""
        self._table.remove(connection)

    def is_log_due(self, host: str, topic: Hashable) -> bool:
        """Return whether an event that a peer caused may be logged under the rate limit."""
        return self._peer_log.is_due(host, topic, self._clock.monotonic_ns())

    @property
    def is_suspended(self) -> bool:
        """Whether the port is closed on purpose."""
        return not self._resumed.is_set()

    def suspend(self) -> None:
        """Close the port and all connections until `resume`. Does nothing unless it is listening."""
        if self._listening is not None:
            self._resumed.clear()
            self._listening.reschedule(asyncio.get_running_loop().time())
            self._listening = None

    def resume(self) -> None:
        """Listen again after `suspend`."""
        self._resumed.set()

    async def serve(self) -> None:
        """Accept connections until cancelled; then flush and close every session."""
        while True:
            try:
                await self._listen()
                return
            except TimeoutError:  # from `suspend`
                await self._resumed.wait()
            finally:
                self.bound = None

    async def _listen(self) -> None:
        server_socket, listening = await self._bind(), asyncio.timeout(None)
        try:
            async with listening, asyncio.TaskGroup() as group:
                self._listening = listening
                if self.limits.idle_ns:
                    group.create_task(self._watch_idle())
                if self._over is Medium.UDP:
                    server = DatagramServer(
                        server_socket, asyncio.get_running_loop(), self._new_datagram_peer
                    )
                    group.create_task(server.serve())
                else:
                    await self._accept_loop(server_socket, group)
        finally:
            self._listening = None
            if not listening.expired():
                self.bound = None
            server_socket.close()
            if self._reserve_check is not None:
                self._reserve_check.cancel()
                self._reserve_check = None
            for connection in list(self._table):
                if connection.handshake is not None:  # its task was cancelled before it started
                    connection.handshake.close()
                self._table.remove(connection)
            await asyncio.gather(*(connection.stop() for connection in list(self.connections)))

    async def _bind(self) -> socket.socket:
        was_logged = False
        while True:
            try:
                server_socket = bound_socket(self._host, self._port, self._over)
            except OSError as error:
                self.last_error = (
                    f"cannot listen on {socket_address(self._host, self._port)}: {explain(error)}"
                )
                if not was_logged:
                    was_logged = True
                    facts = {"listener": self.name, "reason": self.last_error}
                    _log.error("cannot listen, retrying", extra=facts)
                await asyncio.sleep(self._backoff.wait_s())
                continue
            self.bound = server_socket.getsockname()[:2]
            self.last_error = ""
            _log.info("listening", extra={"listener": self.name, "address": socket_address(*self.bound)})
            return server_socket

    async def _accept_loop(self, server_socket: socket.socket, group: asyncio.TaskGroup) -> None:
        loop = asyncio.get_running_loop()
        while True:
            try:
                sock, address = await accept_socket(loop, server_socket)
            except OSError as error:
                self._reject(RejectionReason.EXHAUSTED, "", explain(error))
                await asyncio.sleep(EXHAUSTED_WAIT_S)
                continue
            connection = self._admit(address)
            if connection is not None:
                connection.handshake = sock
                group.create_task(self._handshake(sock, connection))
            else:
                sock.close()
            await asyncio.sleep(0)  # yield, so that a flood of connections cannot starve other tasks

    async def _handshake(self, sock: socket.socket, connection: Connection) -> None:
        try:
            await asyncio.get_running_loop().connect_accepted_socket(
                lambda: _Gate(lambda transport: self._attach_owner(connection, transport)),
                sock,
                ssl=self._tls,
                ssl_handshake_timeout=HANDSHAKE_S if self._tls else None,
            )
        except (OSError, ssl.SSLError) as error:  # includes a handshake timeout
            sock.close()
            if connection in self._table:  # otherwise it failed because it was evicted
                self._reject(RejectionReason.HANDSHAKE, connection.peer.host, explain(error))
        finally:
            connection.handshake = None
            if connection not in self.connections:
                self._table.remove(connection)

    def _admit(self, address: tuple[str, int]) -> Connection | None:
        """Apply `allow` and the listener policy. Return None if the peer is rejected."""
        host, now_ns = unmap_ipv4(address[0]), self._clock.monotonic_ns()
        if self.limits.allow and not is_in_networks(host, self.limits.allow):
            self._reject(RejectionReason.NOT_ALLOWED, host, "")
            return None
        connection = Connection(Peer(host, address[1]), now_ns, self)
        decision = self._table.admit(connection, host, now_ns)
        if decision.refusal:
            self._reject(RejectionReason.FULL, host, decision.refusal)
            return None
        self._evict(decision.evicted)
        self._schedule_reserve_check()
        return connection

    def _evict(self, connection: Connection | None) -> None:
        if connection is None:
            return
        self.connections.discard(connection)
        connection.drop(_EVICTED)
        reason = "it was idle longest" if connection.is_valid else "it never sent a valid request"
        if connection.is_log_due(reason):
            facts = {"listener": self.name, "peer": connection.peer.host, "reason": reason}
            _log.warning("connection closed to free a slot (logged once per peer)", extra=facts)

    def _refresh(self) -> None:
        """Report every connection's activity to the table, which is about to choose one."""
        now_ns = self._clock.monotonic_ns()
        is_stale = now_ns - self._refreshed_ns > RECEIVE_NS  # an incomplete request may be a new one
        self._refreshed_ns = now_ns
        for connection in self._table:
            if is_stale:
                self._table.update(connection, Phase.IDLE, connection.last_read_ns)
            self._table.update(
                connection,
                connection.phase,
                connection.last_read_ns,
                connection.traffic.bytes_received - connection.reported_bytes,
                pause_ns=connection.longest_pause_ns,
            )
            connection.reported_bytes = connection.traffic.bytes_received

    def _schedule_reserve_check(self) -> None:
        if self._table.is_over_limit and self._reserve_check is None:
            self._reserve_check = asyncio.get_running_loop().call_later(_RESERVE_CHECK_S, self._check_reserve)

    def _check_reserve(self) -> None:
        self._reserve_check = None
        for connection in self._table.expire(self._clock.monotonic_ns()):
            self._evict(connection)
        self._schedule_reserve_check()

    def _attach_owner(self, connection: Connection, transport: asyncio.BaseTransport) -> Pump | None:
        """Give an admitted connection an owner and a pump. Return None if it was evicted or is rejected."""
        if connection not in self._table:
            return None
        peer, tls = connection.peer, transport.get_extra_info("ssl_object")
        if tls is not None:
            names = (tls.getpeercert() or {}).get("subjectAltName", ())
            names = tuple(name for kind, name in names if kind == "DNS")
            connection.peer = Peer(peer.host, peer.port, tls.getpeercert(binary_form=True), names)
        connection.last_read_ns = self._clock.monotonic_ns()
        owner = self._accept(connection)
        if isinstance(owner, str):
            self._table.remove(connection)
            self._reject(RejectionReason.OWNER, peer.host, owner)
            return None
        pump = connection.start(owner, self._clock)
        pump.set_probing(is_enabled=self.limits.probes_idle)
        self.connections.add(connection)
        self._local_addresses[connection] = unmap_ipv4((transport.get_extra_info("sockname") or ("",))[0])
        self.accepted += 1
        pump.lost.add_done_callback(lambda _lost: self._on_closed(connection, pump))
        return pump

    def _on_closed(self, connection: Connection, pump: Pump) -> None:
        self.connections.discard(connection)
        self._table.remove(connection)
        dialled = self._local_addresses.pop(connection, "")
        if connection.is_valid:
            self._clients.record_served(connection.peer.host, dialled, self._clock.monotonic_ns())
        else:
            self._clients.record_rejection(
                connection.peer.host, "its connections close without a valid request"
            )
        if pump.error is not None:
            self.crashes += 1
            if connection.is_log_due(type(pump.error).__name__):
                facts = {"listener": self.name, "peer": str(connection.peer)}
                _log.error("connection closed by an internal error", extra=facts, exc_info=pump.error)

    def _new_datagram_peer(self, address: tuple[str, int], transport: asyncio.BaseTransport) -> Pump | None:
        connection = self._admit(address)
        return None if connection is None else self._attach_owner(connection, transport)

    async def _watch_idle(self) -> None:
        idle_ns = self.limits.idle_ns
        while True:
            await asyncio.sleep(idle_ns / _IDLE_CHECKS_PER_TIMEOUT / 1e9)
            now_ns = self._clock.monotonic_ns()
            for connection in list(self.connections):
                if now_ns - connection.last_read_ns >= idle_ns:
                    self.idle += 1
                    connection.drop(f"idle timeout: no data received for {idle_ns / 1e9:g} s")

    def _reject(self, rejection: RejectionReason, host: str, detail: str) -> None:
        """Count a rejection, and log it once for each host."""
        self.refused[rejection] += 1
        self._clients.record_rejection(host, rejection.value)
        if self.is_log_due(host, rejection):
            facts = {
                "listener": self.name,
                "peer": host,
                "reason": f"{rejection.value}{detail and f': {detail}'}",
            }
            _log.warning("connection rejected (logged once per peer)", extra=facts)


class _Gate(asyncio.Protocol):
    """A temporary protocol that a connection uses until it has an owner."""

    def __init__(self, enter: Callable[[asyncio.BaseTransport], Pump | None]) -> None:
        self._enter = enter

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Hand the connection to its pump after the handshake, or abort it if it is rejected."""
        pump = self._enter(transport)
        if pump is None:
            transport.abort()  # type: ignore[attr-defined]  # every stream transport has it
            return
        transport.set_protocol(pump)
        pump.connection_made(transport)


def bound_socket(host: str, port: int, over: Medium) -> socket.socket:
    """Create a non-blocking listening TCP socket or a bound UDP socket. Raises `OSError`."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    kind = socket.SOCK_DGRAM if over is Medium.UDP else socket.SOCK_STREAM
    server_socket = current_environment().server_socket(family, kind)
    try:
        server_socket.setblocking(False)
        if over is not Medium.UDP:
            server_socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if host == "::":
            server_socket.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        server_socket.bind((host, port))
        if over is not Medium.UDP:
            server_socket.listen(BACKLOG_MAX)
    except BaseException:
        server_socket.close()
        raise
    return server_socket


def unmap_ipv4(host: str) -> str:
    """Convert an IPv4-mapped IPv6 address to dotted IPv4 notation. Other hosts are returned unchanged."""
    mapped = None
    with contextlib.suppress(ValueError):
        mapped = ipaddress.IPv6Address(host.partition("%")[0]).ipv4_mapped
    return host if mapped is None else str(mapped)


def is_in_networks(host: str, networks: Iterable[Network]) -> bool:
    """Return whether an IP address, as in `Peer.host`, is in one of the networks."""
    address = ipaddress.ip_address(host.partition("%")[0])
    return any(address in network for network in networks)


async def accept_socket(
    loop: asyncio.AbstractEventLoop, server_socket: socket.socket
) -> tuple[socket.socket, Any]:
    """Accept a connection. Unlike `loop.sock_accept`, this loses none when it is cancelled."""
    while True:
        try:
            sock, address = server_socket.accept()
        except BlockingIOError:
            ready = asyncio.Event()
            loop.add_reader(server_socket, ready.set)
            try:
                await ready.wait()
            finally:
                if server_socket.fileno() >= 0:  # otherwise its owner has removed the reader and closed it
                    loop.remove_reader(server_socket)
        else:
            sock.setblocking(False)
            return sock, address
