"""A Modbus server for the gateway's points. Reads return the latest values, and writes become commands."""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Any, Final, Protocol, TypeAlias

import msgspec

from drivers.modbus.decode import Decoder
from drivers.modbus.encode import wire_mask
from drivers.modbus.serving.register_map import RegisterMap, Served, Write
from drivers.modbus.serving.role import role_of
from drivers.modbus.serving.server_writes import STEP_CODES, ServerWrites
from drivers.modbus.wire.line_server_session import LineServerSession
from drivers.modbus.wire.model import DeferredWrite
from drivers.modbus.wire.pdu import ExceptionCode, Table, pack_bits, unpack_bits
from drivers.modbus.wire.pdu_identity import Identity
from drivers.modbus.wire.respond import Responder
from drivers.modbus.wire.server import Indication, ServerSession, UnknownUnit
from gateway.aio.endpoint import Endpoint, LinkState
from gateway.aio.link_report import server_report
from gateway.aio.server.listener import Connection, Listener
from gateway.core.bounded import QueueLevel
from gateway.core.driver import LinkReport
from gateway.core.health.admission import Phase
from gateway.core.point import Value
from gateway.core.ports import CommandService
from gateway.core.tasks import Launch
from gateway.core.values.written_values import WrittenValues
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.values.point_in_time import SnapshotGetter

# Limit (Listeners): Tags written by one request to the Modbus server.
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

    def can_write(self, served: Served) -> bool:
        """Return whether `served` is a writable point of this unit."""
        return served in self._decoders

    def decode(self, served: Served, data: bytes) -> Value:
        """Decode the value that a client wrote to a point."""
        if served.table.has_bits:
            data = pack_bits([bool(octet) for octet in data])
        return self._decoders[served](data)[0][0]


class ConnectionHost(Protocol):
    """The connection interface through which a `PointModel` executes writes."""

    def execute(
        self, writes: list[Write], read_tags: Collection[tuple[str, str]] = ()
    ) -> ExceptionCode | DeferredWrite | None:
        """Start the command and return a token for its deferred result, or None if nothing changes."""
        ...

    def is_awaited(self, served: Served) -> bool:
        """Return whether a point's reading lacks its last write; see `ServerWrites.is_awaited`."""
        ...

    def await_readings(self, points: list[Served]) -> DeferredWrite:
        """Start a wait for new readings; see `ServerWrites.wait_briefly`."""
        ...

    def modify(
        self, partial: list[Write], compose: Callable[[], list[Write] | ExceptionCode]
    ) -> DeferredWrite:
        """Start a mask write; see `ServerWrites.modify`."""
        ...

    def lagging(self) -> Mapping[Served, Value]:
        """Return the writes that no reading shows yet; see `ServerWrites.lagging`."""
        ...

    def reject_write_back(self, write: Write) -> DeferredWrite:
        """Start a rejection; see `ServerWrites.reject_write_back`."""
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
        # by unit and point: the register as this client last read it, if that lacked a write to the point
        self._early_reads: Final[dict[tuple[int, Served], bytes]] = {}
        # by tag: the points that this client has written and not read since
        self._unread: Final[dict[tuple[str, str], Served]] = {}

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
        if isinstance(result, ExceptionCode):
            return result
        data = bytes(result)
        if table is Table.HOLDING_REGISTERS:
            self._record_early_reads(unit, start, data)
        return data

    def _record_early_reads(self, unit: int, start: int, data: bytes) -> None:
        for key in [key for key in self._early_reads if key[0] == unit and _register(key[1], start, data)]:
            del self._early_reads[key]
        served_unit = self._units[unit]
        for served, written in self._host.lagging().items():
            word = _register(served, start, data)
            if word and served_unit.can_write(served) and served_unit.decode(served, word) != written:
                self._early_reads[unit, served] = word

    def _find_write_back(self, unit: int, start: int, data: bytes, writes: list[Write]) -> Write | None:
        """Return a write that repeats outdated bits from this client's last read, while other bits change.

        Such a request may or may not be meant to undo the earlier write. Each read is considered only once.
        """
        found = None
        for write in writes if self._early_reads else ():
            word = self._early_reads.pop((unit, write.served), None)
            if write.served.takes_steps and write.value not in STEP_CODES:
                continue  # a position that is no code moves nothing
            is_modified = word != _register(write.served, start, data)
            if word and is_modified and self._units[unit].decode(write.served, word) == write.value:
                found = write
        return found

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

    def write_before_read(
        self, unit: int, start: int, data: bytes, read: range
    ) -> ExceptionCode | DeferredWrite | None:
        """Convert the write of function 23 to commands; see `LateWrites`."""
        read_tags = self._units[unit].maps[Table.HOLDING_REGISTERS].tags_in(read)
        return self._write(unit, Table.HOLDING_REGISTERS, start, data, read_tags)

    def delay_read(self, unit: int, table: Table, start: int, count: int) -> DeferredWrite | None:
        """Delay a client's first read of a point that it has just written; see `LateWrites`."""
        if not self._unread:
            return None
        for tag in [tag for tag, served in self._unread.items() if not self._host.is_awaited(served)]:
            del self._unread[tag]
        if not self._unread or (register_map := self._units[unit].maps.get(table)) is None:
            return None
        tags = register_map.tags_in(range(start, start + count))
        points = [self._unread.pop(tag) for tag in list(self._unread) if tag in tags]
        return self._host.await_readings(points) if points else None

    def write_masked(
        self, unit: int, address: int, mask: int, bits: int
    ) -> ExceptionCode | DeferredWrite | None:
        """Convert a mask write to commands for the points that have bits in `mask`."""

        def apply_to(content: int) -> list[Write] | ExceptionCode:
            data = (content & ~mask | bits).to_bytes(2, "big")
            return self._point_writes(unit, Table.HOLDING_REGISTERS, address, data, named=mask)

        def compose() -> list[Write] | ExceptionCode:
            content = self._read(unit, Table.HOLDING_REGISTERS, address, 1)
            return content if isinstance(content, ExceptionCode) else apply_to(int.from_bytes(content, "big"))

        writes = apply_to(0)  # a point whose bits are all named needs no reading
        if isinstance(writes, ExceptionCode):
            return writes
        partial = _partly_named(writes, mask)
        if any(write.served.is_command_only for write in partial):  # it shows no bits that could be kept
            return ExceptionCode.ILLEGAL_DATA_ADDRESS
        return self._host.modify(partial, compose) if partial else self._host.execute(writes)

    def _write(
        self, unit: int, table: Table, start: int, data: bytes, read_tags: Collection[tuple[str, str]] = ()
    ) -> ExceptionCode | DeferredWrite | None:
        writes = self._point_writes(unit, table, start, data)
        if isinstance(writes, ExceptionCode):
            return writes
        write_back = self._find_write_back(unit, start, data, writes)
        if write_back is not None:
            return self._host.reject_write_back(write_back)
        for write in writes:
            if write.served.shows_writes and not write.is_shared:  # there, the write's response waits
                self._unread[write.served.tag] = write.served
        return self._host.execute(writes, read_tags)

    def _point_writes(
        self, unit: int, table: Table, start: int, data: bytes, *, named: int = 0xFFFF
    ) -> list[Write] | ExceptionCode:
        if not self._permission.writes:
            return ExceptionCode.ILLEGAL_FUNCTION
        served = self._units[unit]
        register_map = served.maps.get(table)
        if register_map is None:
            return ExceptionCode.ILLEGAL_DATA_ADDRESS
        return register_map.writes(
            start, data, served.decode, self._get_snapshot, self._now_ns(), named=named
        )


def _partly_named(writes: list[Write], mask: int) -> list[Write]:
    """Return the writes to points that also have bits outside `mask`."""
    return [write for write in writes if (wire_mask(write.served.field) or 0xFFFF) & ~mask]


def _register(served: Served, start: int, data: bytes) -> bytes:
    """Return a point's register from the block `data` at `start`, or nothing if it lies outside."""
    at = 2 * (served.start - start)
    return data[at : at + 2] if at >= 0 else b""


class Client:
    """One client connection or serial line of the server. It is the pump's `Owner`."""

    def __init__(self, server: ModbusServer, name: str, permission: Permission) -> None:
        self._server: Final = server
        self._wake: Callable[[], None] = lambda: None
        self._has_requested = False
        self.name: Final = name
        self._issuer: Final = f"{server.name}:{name}"
        model = PointModel(server.units, server.get_snapshot, permission, self, now_ns=server.now_ns)
        responder = Responder(
            model, identity=server.identity, write_masked=model.write_masked, late_writes=model
        )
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

    def link_down(self, reason: str) -> None:
        """Do nothing: commands that were already accepted continue."""

    def execute(
        self, writes: list[Write], read_tags: Collection[tuple[str, str]] = ()
    ) -> ExceptionCode | DeferredWrite | None:
        """Run the writes of one request as one command, whose result the response reports."""
        writes = self._server.writes.needed(writes)
        if len(writes) > WRITES_MAX:
            return ExceptionCode.ILLEGAL_DATA_VALUE
        if not writes:
            return None
        return self._defer(self._server.writes.submit(writes, self._issuer, read_tags=read_tags))

    def is_awaited(self, served: Served) -> bool:
        """Return whether a point's reading lacks its last write; see `ServerWrites.is_awaited`."""
        return self._server.writes.is_awaited(served)

    def await_readings(self, points: list[Served]) -> DeferredWrite:
        """Start a wait for new readings; see `ServerWrites.wait_briefly`."""
        return self._defer(self._server.writes.wait_briefly(points))

    def modify(
        self, partial: list[Write], compose: Callable[[], list[Write] | ExceptionCode]
    ) -> DeferredWrite:
        """Start a mask write; see `ServerWrites.modify`."""
        return self._defer(self._server.writes.modify(partial, compose, self._issuer))

    def lagging(self) -> Mapping[Served, Value]:
        """Return the writes that no reading shows yet; see `ServerWrites.lagging`."""
        return self._server.writes.lagging()

    def reject_write_back(self, write: Write) -> DeferredWrite:
        """Start a rejection; see `ServerWrites.reject_write_back`."""
        return self._defer(self._server.writes.reject_write_back(write, self._issuer))

    def _defer(self, result: Awaitable[ExceptionCode | None]) -> DeferredWrite:
        token = object()
        self._server.launch("modbus write", self._respond(token, result))
        return DeferredWrite(token)

    async def _respond(self, token: object, result: Awaitable[ExceptionCode | None]) -> None:
        exception_code = await result
        if exception_code is not None:
            self._server.exceptions[exception_code] += 1
        self.session.conclude(token, exception_code)
        self._wake()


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
        self.writes: Final = ServerWrites(command_service)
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

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the listener's usage and limits. A serial line has none."""
        return () if self.listener is None else self.listener.levels()

    def _listening(self) -> Listener:
        assert self.listener is not None  # a server has either a listener or an endpoint
        return self.listener

    def bind(self, look: SnapshotGetter) -> None:
        """Set the function that returns the latest snapshot of a layout."""
        self._image = look
        self._watch(look)

    def use_written_values(self, written: WrittenValues) -> None:
        """Set the port that tracks writes; see `UsesWrittenValues`."""
        self.writes.written = written

    def _watch(self, get_snapshot: SnapshotGetter | None) -> None:
        for unit in self.units.values():
            for register_map in unit.maps.values():
                register_map.watch(get_snapshot)

    def get_snapshot(self, layout: Any) -> Any:
        """Return the latest snapshot of a layout."""
        assert self._image is not None  # `bind` is called before `run`
        return self._image(layout)

    async def run(self) -> None:
        """Serve until cancelled."""
        self._watch(self._image)
        try:
            await self._serve()
        finally:
            self._watch(None)

    async def _serve(self) -> None:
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
