"""The `Browser` of a CAN device: the messages of the link's databases, and their signals with live values.

It never transmits. A network interface gets a socket of its own, because the running link's socket filters
out the messages without tags. An adapter can be opened only once, so its running link is observed.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from drivers.can.bus.keys import SOCKETCAN
from drivers.can.bus.opening import open_bus
from drivers.can.database.load import load_databases
from drivers.can.database.model import Database, Message, Signal, pgn_of
from drivers.can.driver import CanDriver
from drivers.can.j1939.address import ParameterAddress
from drivers.can.j1939.parameters import common_parameters
from drivers.can.models import CanDevice, CanLink, CanTag
from drivers.can.signals.address import NamedSignal
from drivers.can.signals.decoding import NOT_SELECTED, compile_decoder
from drivers.can.wire.frame import ERROR, EXTENDED, MESSAGE_MASK, REMOTE, Frame, format_identifier
from drivers.can.wire.j1939.identifier import split
from drivers.can.wire.j1939.receiving import Message as LongMessage
from drivers.can.wire.j1939.transport import PGNS as TRANSPORT_PGNS
from drivers.can.wire.j1939.transport import Transport
from gateway.core import quality as q
from gateway.core.contracts.browse import BrowsePage, BrowseQuery, BrowseTarget, Candidate, Node
from gateway.core.errors import ConfigError, LinkError
from gateway.core.point import ValueType
from gateway.kit.browsing import select_page

OPEN_WAIT_S: Final = 0.3  # how long the first page waits for the bus to open and for frames
STALE_CYCLES: Final = 3  # a value is stale after this many cycles of its message, plus `STALE_NS`
STALE_NS: Final = 1_000_000_000
STALE_WITHOUT_CYCLE_NS: Final = 10_000_000_000
_MULTIPLEXED_FRAMES: Final = 64  # recent frames that are kept of a multiplexed message
_NUMBER_BITS_MAX: Final = 64


class CanBrowser:
    """Lists the messages of a bus. On J1939, only frames from the device's `source` count."""

    parameters: Final = ()
    can_filter: Final = True

    def __init__(self, target: BrowseTarget) -> None:
        link, device = target.link.model, target.device.model
        assert isinstance(link, CanLink)
        assert isinstance(device, CanDevice)
        self._link: Final = link
        self._clock: Final = target.clock
        self._source: Final = device.source
        self._is_j1939: Final = device.is_j1939 or link.protocol == "j1939"
        messages = load_databases(map(Path, link.database), link.database_encoding).messages
        database = Database([*messages, *(common_parameters().messages if self._is_j1939 else ())])
        if not database.messages:
            raise ConfigError(
                f"link {target.link.name} has no database: give the link a DBC, KCD, SYM or ARXML file. "
                "Tags that you import from such a file need none"
            )
        self._database: Final = database
        self._messages: Final = database.by_name
        self._by_pgn: Final[dict[int, list[Message]]] = {}
        self._by_identifier: Final[dict[int, list[Message]]] = {}
        for message in self._messages.values():
            if self._has_pgn(message):
                self._by_pgn.setdefault(message.pgn, []).append(message)
            else:
                self._by_identifier.setdefault(message.identifier, []).append(message)
        self._search_texts: Final = {
            name: " ".join((str(message), *message.by_name)) for name, message in self._messages.items()
        }
        self._frames: Final[dict[str, deque[tuple[bytes, int]]]] = {}  # (data, monotonic time), by message
        self._transport: Final = Transport()  # has no address, so it only listens
        self._configured: Final = {
            spec.model.at.place: name
            for name, spec in target.device.tags.items()
            if isinstance(spec.model, CanTag)
            and isinstance(spec.model.at.place, NamedSignal | ParameterAddress)
        }
        is_shared = isinstance(target.live, CanDriver) and link.interface != SOCKETCAN
        self._live: Final = target.live if is_shared and isinstance(target.live, CanDriver) else None
        self._listening: asyncio.Task[None] | None = None

    async def page(self, query: BrowseQuery) -> BrowsePage:
        """Return messages, or the signals of one message; see `Browser.page`."""
        await self._listen()
        if not query.parent:
            messages, total = await select_page(
                [*self._messages.values()], query, lambda message: self._search_texts[message.name]
            )
            return BrowsePage(nodes=[self._message_node(message) for message in messages], total=total)
        message = self._messages.get(query.parent)
        if message is None:
            raise ConfigError(f"the database has no message {query.parent:.100}")
        signals, total = await select_page(message.signals, query, lambda signal: f"{message} {signal.name}")
        return BrowsePage(nodes=self._signal_nodes(message, signals), total=total)

    async def close(self) -> None:
        """Stop observing the running link, or close the bus."""
        if self._live is not None:
            self._live.observers.discard(self._observe)
        if self._listening is not None and self._listening.cancel():
            await asyncio.wait([self._listening])

    # Frames

    async def _listen(self) -> None:
        if self._live is not None:
            self._live.observers.add(self._observe)
            if reason := self._live.offline_reason(""):
                raise LinkError(f"the link is down: {reason}")
            return
        if self._listening is None:
            self._listening = asyncio.create_task(self._receive())
            await asyncio.wait([self._listening], timeout=OPEN_WAIT_S)
        if self._listening.done():
            ended, self._listening = self._listening, None
            try:
                ended.result()
            except OSError as error:
                raise LinkError(f"{self._link.peer()}: {error.strerror or error}") from error

    async def _receive(self) -> None:
        async with open_bus(self._link, None) as bus:
            await bus.receive(self._observe)

    def _has_pgn(self, message: Message) -> bool:
        return message.is_j1939 or (self._is_j1939 and bool(message.identifier & EXTENDED))

    def _observe(self, frames: Sequence[Frame]) -> None:
        now_ns = self._clock.monotonic_ns()
        for flagged, data, time_ns in frames:
            identifier = flagged & MESSAGE_MASK
            self._record(self._by_identifier.get(identifier, ()), data, now_ns)
            if not self._by_pgn or identifier & (EXTENDED | REMOTE | ERROR) != EXTENDED:
                continue
            pgn = pgn_of(identifier)
            if pgn in TRANSPORT_PGNS:
                self._transport.on_deadline(now_ns)
                for event in self._transport.receive(split(identifier), data, now_ns, time_ns):
                    if isinstance(event, LongMessage) and self._source in {None, event.source}:
                        self._record(self._messages_from(event.pgn, event.source), event.data, now_ns)
            elif self._source in {None, identifier & 0xFF}:
                self._record(self._messages_from(pgn, identifier & 0xFF), data, now_ns)

    def _messages_from(self, pgn: int, source: int) -> list[Message]:
        return [
            message for message in self._by_pgn.get(pgn, ()) if self._database.is_sent_by(message, source)
        ]

    def _absence(self, message: Message) -> str:
        """Return why a message has no frames."""
        if self._source is None or self._database.is_sent_by(message, self._source):
            return "not received"
        return f"the message of another sender, 0x{message.source:02X}"

    def _record(self, messages: Sequence[Message], data: bytes, now_ns: int) -> None:
        for message in messages:
            frames = self._frames.get(message.name)
            if frames is None:
                is_multiplexed = any(signal.selection for signal in message.signals)
                frames = self._frames[message.name] = deque(
                    maxlen=_MULTIPLEXED_FRAMES if is_multiplexed else 1
                )
            frames.append((data, now_ns))

    # Nodes

    def _is_stale(self, message: Message, age_ns: int) -> bool:
        limit_ns = STALE_CYCLES * message.cycle_ns + STALE_NS if message.cycle_ns else STALE_WITHOUT_CYCLE_NS
        return age_ns > limit_ns

    def _message_node(self, message: Message) -> Node:
        frames = self._frames.get(message.name)
        state = self._absence(message)
        if frames:
            is_stale = self._is_stale(message, self._clock.monotonic_ns() - frames[-1][1])
            state = "received earlier" if is_stale else "receiving"
        address = f"PGN {message.pgn}" if self._has_pgn(message) else format_identifier(message.identifier)
        detail = f"{address}, {state}"
        return Node(id=message.name, label=message.name, detail=detail, has_children=bool(message.signals))

    def _signal_nodes(self, message: Message, signals: Sequence[Signal]) -> list[Node]:
        if not signals:
            return []
        kinds = [_value_type(signal) for signal in signals]
        as_decoded = msgspec.structs.replace(message, is_j1939=self._has_pgn(message))
        decode = compile_decoder(as_decoded, [signal.name for signal in signals], kinds)
        candidates = [self._candidate(message, *pair) for pair in zip(signals, kinds, strict=True)]
        now_ns, missing = self._clock.monotonic_ns(), set(range(len(signals)))
        for data, received_ns in reversed(self._frames.get(message.name, ())):
            values, qualities = decode(data)
            age_ns = now_ns - received_ns
            for column in [*missing]:
                quality = qualities if isinstance(qualities, int) else qualities[column]
                if quality == NOT_SELECTED:
                    continue
                missing.remove(column)
                if self._is_stale(message, age_ns):
                    quality = q.worst(quality, q.UNCERTAIN | q.STALE)
                candidates[column] = msgspec.structs.replace(
                    candidates[column], value=values[column], quality=quality, reason="", age_ns=age_ns
                )
            if not missing:
                break
        return [
            Node(
                id=str(candidate.keys["at"]),
                label=signal.name,
                detail=signal.comment,
                candidates=(candidate,),
            )
            for signal, candidate in zip(signals, candidates, strict=True)
        ]

    def _candidate(self, message: Message, signal: Signal, kind: ValueType) -> Candidate:
        address = NamedSignal(message.name, signal.name)
        keys: dict[str, Any] = {"at": str(address)}
        if kind is not ValueType.FLOAT:
            keys["type"] = kind.value
        by_spn = "" if signal.spn is None else self._configured.get(ParameterAddress(signal.spn), "")
        return Candidate(
            name=signal.name,
            keys=keys,
            reason=self._absence(message),
            unit=signal.unit,
            configured=self._configured.get(address, by_spn),
        )


def _value_type(signal: Signal) -> ValueType:
    is_raw = signal.type is ValueType.INT and signal.scale == 1 and not signal.offset and not signal.is_signed
    if is_raw and signal.length > _NUMBER_BITS_MAX and signal.length % 8 == 0:
        return ValueType.BYTES
    return ValueType.BOOL if is_raw and signal.length == 1 else signal.type
