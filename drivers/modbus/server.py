"""A Modbus server for the gateway's points. Reads return the latest values, and writes become commands."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, Protocol, TypeAlias

import msgspec

from drivers.modbus.decode import Decoder
from drivers.modbus.register_map import RegisterMap, Served, Write
from drivers.modbus.role import role_of
from drivers.modbus.wire.line_server_session import LineServerSession
from drivers.modbus.wire.model import DeferredWrite
from drivers.modbus.wire.pdu import ExceptionCode, Table, pack_bits, unpack_bits
from drivers.modbus.wire.pdu_identity import Identity
from drivers.modbus.wire.respond import Responder
from drivers.modbus.wire.server import Indication, ServerSession, UnknownUnit
from gateway.aio.endpoint import Endpoint, LinkState
from gateway.aio.link_report import server_report
from gateway.aio.listener import Connection, Listener
from gateway.core.admission import Phase
from gateway.core.bounded import Level
from gateway.core.command import CommandResult, Outcome, RefusalCause
from gateway.core.driver import LinkReport
from gateway.core.point import Value
from gateway.core.ports import CommandService
from gateway.core.tasks import Launch
from gateway.pipeline.flow.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.point_in_time import SnapshotGetter

# Limit (Listeners): Points written by one request to the Modbus server.
# Beyond: Exception 3; nothing is written.
WRITES_MAX: Final = 64
AnySession: TypeAlias = ServerSession | LineServerSession


class Permission(msgspec.Struct, frozen=True):
    """The access rights of a client."""

    reads: bool = True
    writes: bool = True


class ServedUnit:
    """The register maps of one unit, and the decoders for values that clients write."""

    def __init__(self, maps: Mapping[Table, RegisterMap], decoders: Mapping[Served, Decoder]) -> None:
        self.maps: Final = maps
        self._decoders: Final = decoders

    def decode(self, served: Served, data: bytes) -> Value:
        """Decode the value that a client wrote to a point."""
        if served.table.has_bits:
            data = pack_bits([bool(octet) for octet in data])
        return self._decoders[served](data)[0][0]


class ConnectionHost(Protocol):
    """The connection interface through which a `PointModel` executes writes."""

    def execute(self, writes: list[Write]) -> DeferredWrite:
        """Start the commands and return a token for their deferred result."""
        ...


class PointModel:
    """The data model of one connection: the server's units, restricted by the client's permissions."""

    def __init__(
        self,
        units: Mapping[int, ServedUnit],
        get_snapshot: SnapshotGetter,
        permission: Permission,
        host: ConnectionHost,
        *,
        now_ns: Callable[[], int],
    ) -> None:
        """`now_ns` returns the monotonic time."""
        self._now_ns: Final = now_ns
        self._units: Final = units
        self._get_snapshot: Final = get_snapshot
        self._permission: Final = permission
        self._host: Final = host

    def has_unit(self, unit: int) -> bool:
        """Return whether the server serves `unit`."""
        return unit in self._units

    def read_bits(self, unit: int, table: Table, start: int, count: int) -> bytes | ExceptionCode:
        """Return packed coils or discrete inputs, or an exception code."""
        result = self._read(unit, table, start, count)
        return result if isinstance(result, ExceptionCode) else pack_bits(map(bool, result))

    def read_registers(self, unit: int, table: Table, start: int, count: int) -> bytes | ExceptionCode:
        """Return holding or input registers, or an exception code."""
        result = self._read(unit, table, start, count)
        return result if isinstance(result, ExceptionCode) else bytes(result)

    def _read(self, unit: int, table: Table, start: int, count: int) -> bytes | bytearray | ExceptionCode:
        if not self._permission.reads:
            return ExceptionCode.ILLEGAL_FUNCTION
        register_map = self._units[unit].maps.get(table)
        if register_map is None:
            return ExceptionCode.ILLEGAL_DATA_ADDRESS
        return register_map.read(start, count, self._get_snapshot, self._now_ns())

    def write_bits(
        self, unit: int, start: int, count: int, data: bytes
    ) -> ExceptionCode | DeferredWrite | None:
        """Convert a coil write to commands."""
        return self._write(unit, Table.COILS, start, bytes(unpack_bits(data, count)))

    def write_registers(self, unit: int, start: int, data: bytes) -> ExceptionCode | DeferredWrite | None:
        """Convert a holding register write to commands."""
        return self._write(unit, Table.HOLDING_REGISTERS, start, data)

    def _write(
        self, unit: int, table: Table, start: int, data: bytes
    ) -> ExceptionCode | DeferredWrite | None:
        if not self._permission.writes:
            return ExceptionCode.ILLEGAL_FUNCTION
        served = self._units[unit]
        register_map = served.maps.get(table)
        if register_map is None:
            return ExceptionCode.ILLEGAL_DATA_ADDRESS
        writes = register_map.writes(start, data, served.decode, self._get_snapshot, self._now_ns())
        if isinstance(writes, ExceptionCode):
            return writes
        if len(writes) > WRITES_MAX:
            return ExceptionCode.ILLEGAL_DATA_VALUE
        invalid = [write for write in writes if write.value is None]  # NaN or a sentinel
        if invalid:  # write nothing, but submit the invalid writes so that the audit log records the attempt
            return self._host.execute(invalid)
        return self._host.execute(writes) if writes else None


class Client:
    """One client connection or serial line of the server. It is the pump's `Owner`."""

    def __init__(self, server: ModbusServer, name: str, permission: Permission) -> None:
        self._server: Final = server
        self._wake: Callable[[], None] = lambda: None
        self._has_requested = False
        self.name: Final = name
        model = PointModel(server.units, server.get_snapshot, permission, self, now_ns=server.now_ns)
        responder = Responder(model, identity=server.identity)
        self.session: Final[AnySession] = server.make_session(responder)

    def connect(self, wake: Callable[[], None]) -> None:
        """Set the callback that triggers sending of responses."""
        self._wake = wake

    def link_up(self) -> None:
        """Do nothing: a server sends only in response to requests."""

    def link_events(self, events: list[Indication]) -> None:
        """Count the requests that were received."""
        self._has_requested = True
        self._server.count(events)

    def link_is_valid(self) -> bool:
        """Return whether a well-formed request has arrived."""
        return self._has_requested

    def link_phase(self) -> Phase:
        """Return whether a request is in progress."""
        session = self.session
        if session.is_answering:
            return Phase.ANSWERING
        return Phase.RECEIVING if isinstance(session, ServerSession) and session.is_receiving else Phase.IDLE

    def link_closing(self) -> None:
        """Do nothing: Modbus has no closing message."""

    def link_down(self, reason: str) -> None:
        """Do nothing: commands that were already accepted continue."""

    def execute(self, writes: list[Write]) -> DeferredWrite:
        """Run one command per point, in order. Stop at the first failure and report it in the response."""
        token = object()
        self._server.launch("modbus write", self._write(token, writes))
        return DeferredWrite(token)

    async def _write(self, token: object, writes: list[Write]) -> None:
        command_service, issuer = self._server.command_service, f"{self._server.name}:{self.name}"
        exception_code: ExceptionCode | None = None
        for write in writes:
            result = await command_service.command(
                write.point.device, write.point.tag, write.value, issuer=issuer
            )
            exception_code = _exception_code(
                result, is_offline=bool(command_service.offline_reason(write.point.device))
            )
            if exception_code is not None:
                self._server.exceptions[exception_code] += 1
                break  # skip the remaining points; the client gets an exception response
        self.session.conclude(token, exception_code)
        self._wake()


def _exception_code(result: CommandResult, *, is_offline: bool) -> ExceptionCode | None:
    """Return the exception code for a command result, or None on success.

    Code 6 (busy) is never used, because it invites the client to retry.
    """
    if result.outcome in {Outcome.SENT, Outcome.VERIFIED, Outcome.ACCEPTED}:
        return None
    if result.cause is RefusalCause.VALUE:
        return ExceptionCode.ILLEGAL_DATA_VALUE
    if result.outcome in {Outcome.UNKNOWN, Outcome.EXPIRED} or is_offline:
        return ExceptionCode.GATEWAY_TARGET_DEVICE_FAILED_TO_RESPOND
    return ExceptionCode.SERVER_DEVICE_FAILURE


class ModbusServer:
    """One Modbus server link. Call `bind` to supply the latest values, then `run` until cancelled."""

    def __init__(
        self,
        *,
        name: str,
        units: Mapping[int, ServedUnit],
        command_service: CommandService,
        launch: Launch,
        now_ns: Callable[[], int],
        roles: Mapping[str, Permission],
        unknown_unit: UnknownUnit,
        identity: Identity | None = None,
        listener: Callable[[Callable[[Connection], Client | str]], Listener] | None = None,
        line: Callable[[Responder], LineServerSession] | None = None,
        endpoint: Endpoint | None = None,
    ) -> None:
        """Initialise the server.

        A network server needs the factory `listener(accept)`, and a serial one needs `endpoint`.
        `line(responder)` creates a session with serial framing, on a port or over TCP; without it, Modbus TCP
        framing is used.
        """
        self.name: Final = name
        self.units: Final = units
        self.command_service: Final = command_service
        self.launch: Final = launch
        self.now_ns: Final = now_ns
        self.identity: Final = identity
        self.points: Final = sum(
            len(register_map) for unit in units.values() for register_map in unit.maps.values()
        )
        self.feeds: Final[Mapping[str, DeliveryQueue]] = {}  # Modbus has no events
        self.frames: Final = None  # client frames are not logged
        self.requests = 0
        self.exceptions: Final[Counter[int]] = Counter()
        self._roles: Final = roles
        self._unknown_unit: Final = unknown_unit
        self._line: Final = line
        self._image: SnapshotGetter | None = None
        self.endpoint: Final = endpoint
        self.listener: Final = None if listener is None else listener(self._accept)

    # Status

    @property
    def address(self) -> str:
        """The address or serial port on which the server listens."""
        return self.endpoint.address if self.endpoint is not None else self._listening().address

    @property
    def is_up(self) -> bool:
        """Whether the server is accepting requests."""
        if self.endpoint is not None:
            return self.endpoint.state is LinkState.UP
        return self._listening().bound is not None

    @property
    def last_error(self) -> str:
        """The reason why the server is not up."""
        return self.endpoint.last_error if self.endpoint is not None else self._listening().last_error

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - required by the server interface
        """Return the server's status; see `PointServer.report`."""
        return server_report(
            is_up=self.is_up,
            address=self.address,
            last_error=self.last_error,
            requests=self.requests,
            refusals={str(code): count for code, count in sorted(self.exceptions.items())},
            listener=None if self.listener is None else self.listener.load(),
        )

    def levels(self) -> tuple[Level, ...]:
        """Return the listener's usage and limits. A serial line has none."""
        return () if self.listener is None else self.listener.levels()

    def _listening(self) -> Listener:
        assert self.listener is not None  # a server has either a listener or an endpoint
        return self.listener

    def bind(self, look: SnapshotGetter) -> None:
        """Set the function that returns the latest snapshot of a layout."""
        self._image = look

    def get_snapshot(self, layout: Any) -> Any:
        """Return the latest snapshot of a layout."""
        assert self._image is not None  # `bind` is called before `run`
        return self._image(layout)

    async def run(self) -> None:
        """Serve until cancelled."""
        if self.listener is not None:
            await self.listener.serve()
        elif self.endpoint is not None:
            client = Client(self, "line", Permission())
            client.connect(self.endpoint.wake)
            await self.endpoint.keep_connected(client)

    def make_session(self, responder: Responder) -> AnySession:
        """Create the session for one connection."""
        if self._line is not None:
            return self._line(responder)
        return ServerSession(responder, unknown_unit=self._unknown_unit)

    def count(self, events: Sequence[Indication]) -> None:
        """Add requests and their exception responses to the counters."""
        self.requests += len(events)
        for event in events:
            if event.code is not None:
                self.exceptions[event.code] += 1

    def _accept(self, connection: Connection) -> Client | str:
        permission = Permission()
        if self._roles:
            try:
                role = role_of(connection.peer.certificate or b"")
            except ValueError as error:
                return str(error)
            permission = self._roles.get(role or "", Permission(reads=False, writes=False))
        client = Client(self, connection.peer.host, permission)
        client.connect(connection.wake)
        return client
