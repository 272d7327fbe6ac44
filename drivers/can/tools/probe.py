"""`gateway probe can`: discovers the nodes on a bus by listening and, with `--ask`, by sending requests."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from drivers.can.bus.interface import Bus, BusReport
from drivers.can.j1939.parameters import common_parameters
from drivers.can.models import CanLink
from drivers.can.tools.bus import listening, send
from drivers.can.tools.traffic import Traffic, identifier_texts
from drivers.can.wire.canopen import network
from drivers.can.wire.canopen.network import State, parse_state
from drivers.can.wire.canopen.sdo_client import SdoClient
from drivers.can.wire.frame import EXTENDED, FD, REMOTE, STANDARD_MASK, Frame
from drivers.can.wire.j1939 import identifier as pgns
from drivers.can.wire.j1939 import name as node_name
from drivers.can.wire.j1939.identifier import ADDRESS_MAX, NULL, address_text, join, pgn_bytes, split
from drivers.can.wire.j1939.transport import PGNS as TRANSPORT_PGNS
from gateway.aio.host.process import run_until_stopped
from gateway.core.formatting import format_count, rate
from gateway.terminal.json_output import emit
from gateway.terminal.text import echo

RESPONSE_WAIT_S: Final = 1.0
SDO_TIMEOUT_NS: Final = 500_000_000
_LISTED_MAX: Final = 6
_DEVICE_TYPE, _DEVICE_NAME = (0x1000, 0), (0x1008, 0)
_PROFILES: Final = {
    401: "input and output",
    402: "drive",
    404: "measuring device",
    406: "encoder",
    418: "battery",
}
_PROTOCOL_PGNS: Final = {*TRANSPORT_PGNS, pgns.ADDRESS_CLAIMED, pgns.REQUEST, pgns.ACKNOWLEDGEMENT}
_FUNCTIONS: Final = {number: function for function, number in node_name.FUNCTIONS.items()}


class CanopenNode(msgspec.Struct):
    """A CANopen node that has sent heartbeats."""

    state: State
    answers: dict[tuple[int, int], bytes] = msgspec.field(default_factory=dict)

    @property
    def name(self) -> str | None:
        """The device's name, if it has reported one."""
        name = self.answers.get(_DEVICE_NAME)
        return None if name is None else name.decode("latin-1").rstrip("\0")

    @property
    def profile(self) -> int | None:
        """The number of the device's CiA profile, 0 for none, if it has reported its type."""
        kind = self.answers.get(_DEVICE_TYPE)
        return None if kind is None else int.from_bytes(kind[:2], "little")


class Listener:
    """Collects frames and identifies the nodes that sent them."""

    def __init__(self) -> None:
        self.traffic: Final = Traffic(common_parameters(), by_pgn=True)
        self.names: Final[dict[int, int]] = {}  # NAMEs by address
        self.nodes: Final[dict[int, CanopenNode]] = {}  # by node ID
        self.bus: BusReport = BusReport()
        self._sdo: SdoClient | None = None
        self._sdo_node: int = 0

    def record(self, frames: Sequence[Frame]) -> None:
        """Record received frames. Implements `FramesCallback`."""
        self.traffic.record(frames)
        for identifier, data, _ in frames:
            if identifier & EXTENDED:
                header = split(identifier)
                if header.pgn == pgns.ADDRESS_CLAIMED and len(data) == 8 and header.source <= ADDRESS_MAX:
                    self.names[header.source] = int.from_bytes(data, "little")
            elif not identifier & (REMOTE | FD):
                self._on_canopen_frame(identifier & STANDARD_MASK, data)

    def _on_canopen_frame(self, identifier: int, data: bytes) -> None:
        number = identifier & network.NODE_MAX
        if identifier - number == network.HEARTBEAT and number and (state := parse_state(data)) is not None:
            self.nodes.setdefault(number, CanopenNode(state)).state = state
        elif self._sdo is not None and identifier == network.SDO_RESPONSE + self._sdo_node:
            result = self._sdo.receive(data, time.monotonic_ns())
            if result is not None and not result.abort:
                self.nodes[number].answers[result.index, result.subindex] = result.data

    async def request_identities(self, bus: Bus) -> None:
        """Request the J1939 address claims and each CANopen node's type and name. Raises `LinkError`."""
        await send(bus, (join(pgns.REQUEST, source=NULL), pgn_bytes(pgns.ADDRESS_CLAIMED), 0))
        await asyncio.sleep(RESPONSE_WAIT_S)
        for number in sorted(self.nodes):
            for entry in (_DEVICE_TYPE, _DEVICE_NAME):
                await self._read(bus, number, entry)

    async def _read(self, bus: Bus, number: int, entry: tuple[int, int]) -> None:
        self._sdo, self._sdo_node = SdoClient(timeout_ns=SDO_TIMEOUT_NS), number
        self._sdo.read(*entry, time.monotonic_ns())
        while self._sdo.is_busy:
            for data in self._sdo.to_send():
                await send(bus, (network.SDO_REQUEST + number, data, 0))
            await asyncio.sleep(0.002)
            self._sdo.on_deadline(time.monotonic_ns())

    # Report

    def report(self, elapsed_s: float) -> Iterator[str]:
        """Yield the lines of a human-readable report."""
        traffic = self.traffic
        if self.bus.warning:
            yield self.bus.warning
        if not traffic.frames:
            yield "no frames received: check the bit rate and that a node is sending"
            return
        load = f", {traffic.bits() / elapsed_s / self.bus.bitrate:.0%} load" if self.bus.bitrate else ""
        yield f"{rate(traffic.frames / elapsed_s)} frames/s, {len(traffic.rows)} messages{load}"
        if traffic.errors:
            yield f"{traffic.errors} error frames: the bit rate or the wiring is wrong, or a node is faulty"
        rows = traffic.sorted_rows()
        extended = [row for row in rows if row.identifier & EXTENDED]
        is_j1939 = self._is_j1939()
        if is_j1939:
            yield from self._control_units()
        yield from self._canopen_nodes()
        others = sum(
            not row.identifier & EXTENDED and row.identifier & network.NODE_MAX not in self.nodes
            for row in rows
        )
        for count, bits in ((others, 11), (0 if is_j1939 else len(extended), 29)):
            if count:
                noun = "message" if count == 1 else "messages"
                yield f"{count} {noun} with {bits}-bit identifiers: use `gateway can sniff` to see them"

    def json_record(self, elapsed_s: float) -> dict[str, object]:
        """Return the report for `--json`."""
        traffic, bitrate = self.traffic, self.bus.bitrate
        units = sorted(self._messages_by_source().items()) if self._is_j1939() else []
        return {
            "frames": traffic.frames,
            "frames_per_s": traffic.frames / elapsed_s,
            "messages": len(traffic.rows),
            "load": traffic.bits() / elapsed_s / bitrate if bitrate else None,
            "error_frames": traffic.errors,
            "warning": self.bus.warning,
            "j1939": [
                {
                    "address": address,
                    "name": node_name.text(self.names[address]) if address in self.names else None,
                    "sends": messages,
                }
                for address, messages in units
            ],
            "canopen": [
                {"node": number, "state": node.state.word, "name": node.name, "profile": node.profile}
                for number, node in sorted(self.nodes.items())
            ],
        }

    def _is_j1939(self) -> bool:
        rows = self.traffic.rows.values()
        return bool(self.names) or any(row.name for row in rows if row.identifier & EXTENDED)

    def _messages_by_source(self) -> dict[int, list[str]]:
        sends: dict[int, list[str]] = {address: [] for address in self.names}
        for row in self.traffic.sorted_rows():
            header = split(row.identifier)
            if (
                row.identifier & EXTENDED
                and header.source <= ADDRESS_MAX
                and header.pgn not in _PROTOCOL_PGNS
            ):
                sends.setdefault(header.source, []).append(
                    row.name or identifier_texts(row.identifier, by_pgn=True)[0]
                )
        return sends

    def _control_units(self) -> Iterator[str]:
        sends = self._messages_by_source()
        yield f"J1939: {format_count(len(sends), 'control unit')}"
        for address, messages in sorted(sends.items()):
            name = self.names.get(address)
            description = "NAME unknown" if name is None else describe_name(name)
            more = f" and {len(messages) - _LISTED_MAX} more" if len(messages) > _LISTED_MAX else ""
            sent = f"; sends {', '.join(messages[:_LISTED_MAX])}{more}" if messages else ""
            yield f"  {address_text(address)}  {description}{sent}"

    def _canopen_nodes(self) -> Iterator[str]:
        if not self.nodes:
            return
        yield f"CANopen: {format_count(len(self.nodes), 'node')}"
        for number, node in sorted(self.nodes.items()):
            details = [node.state.word]
            if node.name is not None:
                details.append(node.name)
            if (profile := node.profile) is not None:
                details.append(
                    f"CiA {profile} {_PROFILES.get(profile, '')}".rstrip() if profile else "no profile"
                )
            yield f"  {number:3}  {', '.join(details)}"


def describe_name(name: int) -> str:
    """Describe a NAME by its function, manufacturer and identity number."""
    function = node_name.field(name, "function")
    function_name = _FUNCTIONS.get(function, f"function {function}")
    manufacturer, number = node_name.field(name, "manufacturer"), node_name.field(name, "identity")
    return f"{node_name.text(name)}: {function_name}, manufacturer {manufacturer}, number {number}"


async def probe(link: CanLink, *, is_asking: bool, for_s: float) -> int:
    """Listen to the bus, print the nodes found and return the exit code. Raises `LinkError`."""
    listener = Listener()
    started_s = time.monotonic()
    await run_until_stopped(_listen(link, listener, is_asking=is_asking, for_s=for_s), for_s=None)
    elapsed_s = time.monotonic() - started_s
    emit(listener.json_record(elapsed_s), *listener.report(elapsed_s))
    return 0 if listener.traffic.frames else 1


async def _listen(link: CanLink, listener: Listener, *, is_asking: bool, for_s: float) -> None:
    async with listening(link, listener.record) as bus:
        echo(f"listening to {link.peer()} for {for_s:g} s")
        await asyncio.sleep(for_s)
        if is_asking:
            await listener.request_identities(bus)
        report = bus.report()
        listener.bus = msgspec.structs.replace(report, bitrate=report.bitrate or link.bitrate or 0)
