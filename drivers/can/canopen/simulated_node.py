"""A simulated CANopen node without I/O: objects by SDO, heartbeat, PDOs and emergencies.

`SimulatedNode` has whatever objects it is given. `simulated_drive` is a drive as in CiA 402, which turns.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping
from typing import Final, TypeAlias

import msgspec

from drivers.can.canopen.pdo import RECEIVED, RECEIVED_MAPPING, SENT, SENT_MAPPING, ObjectKey
from drivers.can.wire.canopen import network
from drivers.can.wire.canopen.abort_codes import AbortCode
from drivers.can.wire.canopen.data_types import DATA_TYPES, DataType
from drivers.can.wire.canopen.network import NmtCommand, State
from drivers.can.wire.canopen.sdo_server import SdoAbort, SdoServer
from drivers.can.wire.frame import Frame

SimulatedValue: TypeAlias = bool | int | float | str | bytes

DISABLED: Final = 1 << 31
DEVICE_TYPE: Final[ObjectKey] = (0x1000, 0)
ERROR_REGISTER: Final[ObjectKey] = (0x1001, 0)
HEARTBEAT: Final[ObjectKey] = (0x1017, 0)


class SimulatedObject(msgspec.Struct):
    """One object. Its value changes."""

    data_type: DataType
    value: SimulatedValue
    is_writable: bool = False
    name: str = ""


def simulated_object(
    data_type: str, value: SimulatedValue, name: str = "", *, is_writable: bool = False
) -> SimulatedObject:
    """`data_type` as in addresses: `uint16`."""
    return SimulatedObject(DATA_TYPES[data_type], value, is_writable, name)


class SimulatedNode:
    """`receive` and `on_deadline` return the frames that the node sends. Times are monotonic."""

    def __init__(
        self,
        number: int,
        objects: Mapping[ObjectKey, SimulatedObject],
        *,
        sent: Iterable[Iterable[ObjectKey]] = (),
        received: Iterable[Iterable[ObjectKey]] = (),
        heartbeat_ms: int = 1000,
        move: Callable[[SimulatedNode, int], None] | None = None,
    ) -> None:
        """`sent` and `received`: the objects of each PDO. `move(node, now_ns)` changes values."""
        self.number: Final = number
        self.state = State.PRE_OPERATIONAL
        self.objects: Final[dict[ObjectKey, SimulatedObject]] = {
            DEVICE_TYPE: simulated_object("uint32", 0, "Device type"),
            ERROR_REGISTER: simulated_object("uint8", 0, "Error register"),
            HEARTBEAT: simulated_object("uint16", heartbeat_ms, "Producer heartbeat time", is_writable=True),
            **objects,
        }
        self._server: Final = SdoServer(self._read, self._write)
        self._sent: Final = tuple(tuple(one) for one in sent)
        self._received: Final = tuple(tuple(one) for one in received)
        for pdo, places in enumerate(self._sent):
            self._describe(SENT + pdo, SENT_MAPPING + pdo, 0x180 + 0x100 * pdo + number, places)
        for pdo, places in enumerate(self._received):
            self._describe(RECEIVED + pdo, RECEIVED_MAPPING + pdo, 0x200 + 0x100 * pdo + number, places)
        self._last_sent: dict[int, bytes] = {}
        self._move: Final = move
        self._next_ns = 0

    def __getitem__(self, place: ObjectKey) -> SimulatedValue:
        """The value of an object."""
        return self.objects[place].value

    def __setitem__(self, place: ObjectKey, value: SimulatedValue) -> None:
        """It is told at the next event."""
        self.objects[place].value = value

    def start(self, now_ns: int) -> list[Frame]:
        """Switched on, or reset."""
        self.state = State.PRE_OPERATIONAL
        self._last_sent.clear()
        self._next_ns = now_ns + self._period_ns
        return [(network.HEARTBEAT + self.number, bytes((State.BOOT_UP,)), 0)]

    def receive(self, frame: Frame, now_ns: int) -> list[Frame]:
        """Take a frame of the bus."""
        identifier, data, _ = frame
        if identifier == network.NMT and len(data) >= 2 and data[1] in {0, self.number}:
            return self._command(data[0], now_ns)
        if identifier == network.SDO_REQUEST + self.number and self.state is not State.STOPPED:
            answer = self._server.receive(data)
            answers = [] if answer is None else [(network.SDO_ANSWER + self.number, answer, 0)]
            return answers + self._changes()
        if self.state is State.OPERATIONAL:
            for pdo, places in enumerate(self._received):
                if identifier == 0x200 + 0x100 * pdo + self.number:
                    self._take(places, data)
                    return self._changes()
        return []

    def deadline_ns(self) -> int:
        """When `on_deadline` must be called."""
        return self._next_ns

    def on_deadline(self, now_ns: int) -> list[Frame]:
        """Send a heartbeat, and what has changed."""
        self._next_ns = now_ns + self._period_ns
        if self._move is not None:
            self._move(self, now_ns)
        beats = [(network.HEARTBEAT + self.number, bytes((self.state,)), 0)] if self[HEARTBEAT] else []
        return beats + self._changes()

    def emergency(self, code: int, register: int, data: bytes = b"") -> list[Frame]:
        """Report a fault; with code 0 that it has gone."""
        self[ERROR_REGISTER] = register
        if self.state is State.STOPPED:
            return []
        message = code.to_bytes(2, "little") + bytes((register,)) + data.ljust(5, b"\0")
        return [(network.EMERGENCY + self.number, message, 0)]

    # Parts

    @property
    def _period_ns(self) -> int:
        return int(self[HEARTBEAT] or 1000) * 1_000_000

    def _command(self, command: int, now_ns: int) -> list[Frame]:
        if command in {NmtCommand.RESET_NODE, NmtCommand.RESET_COMMUNICATION}:
            return self.start(now_ns)
        states = {
            NmtCommand.START: State.OPERATIONAL,
            NmtCommand.STOP: State.STOPPED,
            NmtCommand.PRE_OPERATIONAL: State.PRE_OPERATIONAL,
        }
        self.state = states.get(NmtCommand(command), self.state) if command in set(NmtCommand) else self.state
        self._last_sent.clear()  # all PDOs are sent once the node has started: CiA 301 §7.2.2.2
        return self._changes()

    def _read(self, index: int, subindex: int) -> bytes:
        return self._find(index, subindex).data_type.encode(self[index, subindex])

    def _write(self, index: int, subindex: int, data: bytes) -> None:
        found = self._find(index, subindex)
        if not found.is_writable:
            raise SdoAbort(AbortCode.READ_ONLY)
        if found.data_type.size and len(data) != found.data_type.size:
            raise SdoAbort(AbortCode.LENGTH)
        found.value = found.data_type.decode(data)

    def _find(self, index: int, subindex: int) -> SimulatedObject:
        found = self.objects.get((index, subindex))
        if found is None:
            is_known = any(place[0] == index for place in self.objects)
            raise SdoAbort(AbortCode.NO_SUBINDEX if is_known else AbortCode.NO_OBJECT)
        return found

    def _describe(
        self, communication: int, mapping: int, identifier: int, places: tuple[ObjectKey, ...]
    ) -> None:
        """The parameters of a PDO are objects too."""
        self.objects[communication, 1] = simulated_object("uint32", identifier, "COB-ID")
        self.objects[communication, 2] = simulated_object("uint8", 255, "Transmission type")
        self.objects[mapping, 0] = simulated_object("uint8", len(places), "Mapped objects")
        for number, (index, subindex) in enumerate(places, 1):
            entry = index << 16 | subindex << 8 | self.objects[index, subindex].data_type.bits
            self.objects[mapping, number] = simulated_object("uint32", entry, f"Mapped object {number}")

    def _changes(self) -> list[Frame]:
        """PDOs with new values."""
        frames: list[Frame] = []
        if self.state is not State.OPERATIONAL:
            return frames
        for pdo, places in enumerate(self._sent):
            data = b"".join(self._read(*place) for place in places)
            if self._last_sent.get(pdo) != data:
                self._last_sent[pdo] = data
                frames.append((0x180 + 0x100 * pdo + self.number, data, 0))
        return frames

    def _take(self, places: tuple[ObjectKey, ...], data: bytes) -> None:
        start = 0
        for place in places:
            size = self.objects[place].data_type.size
            if len(data) >= start + size:
                self.objects[place].value = self.objects[place].data_type.decode(data[start : start + size])
            start += size


CONTROL_WORD: Final[ObjectKey] = (0x6040, 0)
STATUS_WORD: Final[ObjectKey] = (0x6041, 0)
TARGET_VELOCITY: Final[ObjectKey] = (0x60FF, 0)
VELOCITY: Final[ObjectKey] = (0x606C, 0)
POSITION: Final[ObjectKey] = (0x6064, 0)
TEMPERATURE: Final[ObjectKey] = (0x2000, 1)


def simulated_drive(number: int, *, heartbeat_ms: int = 500) -> SimulatedNode:
    """A drive in velocity mode. It turns while its control word is 15 (`operation enabled`)."""
    objects = {
        DEVICE_TYPE: simulated_object("uint32", 0x0002_0192, "Device type"),  # CiA 402, servo drive
        (0x1008, 0): simulated_object("string", "Simulated drive", "Manufacturer device name"),
        (0x1018, 0): simulated_object("uint8", 4, "Highest sub-index supported"),
        (0x1018, 1): simulated_object("uint32", 0, "Vendor-ID"),
        (0x1018, 2): simulated_object("uint32", 402, "Product code"),
        (0x1018, 3): simulated_object("uint32", 1, "Revision number"),
        (0x1018, 4): simulated_object("uint32", number, "Serial number"),
        (0x603F, 0): simulated_object("uint16", 0, "Error code"),
        (0x6061, 0): simulated_object("int8", 3, "Modes of operation display"),  # profile velocity
        TEMPERATURE: simulated_object("float32", 25.0, "Motor temperature"),
        CONTROL_WORD: simulated_object("uint16", 0, "Controlword", is_writable=True),
        STATUS_WORD: simulated_object("uint16", 0x0250, "Statusword"),
        POSITION: simulated_object("int32", 0, "Position actual value"),
        VELOCITY: simulated_object("int32", 0, "Velocity actual value"),
        TARGET_VELOCITY: simulated_object("int32", 0, "Target velocity", is_writable=True),
    }
    return SimulatedNode(
        number,
        objects,
        sent=[(STATUS_WORD, VELOCITY), (POSITION,)],
        received=[(CONTROL_WORD, TARGET_VELOCITY)],
        heartbeat_ms=heartbeat_ms,
        move=_turn,
    )


def _turn(drive: SimulatedNode, now_ns: int) -> None:
    is_on = int(drive[CONTROL_WORD]) & 0xF == 0xF
    drive[STATUS_WORD] = 0x0237 if is_on else 0x0250  # operation enabled; switch on disabled
    target = int(drive[TARGET_VELOCITY]) if is_on else 0
    velocity = int(drive[VELOCITY])
    drive[VELOCITY] = target if abs(target - velocity) < 10 else velocity + (target - velocity) // 2
    drive[POSITION] = (int(drive[POSITION]) + int(drive[VELOCITY]) + 2**31) % 2**32 - 2**31
    drive[TEMPERATURE] = round(25 + abs(int(drive[VELOCITY])) / 100 + math.sin(now_ns / 60e9), 1)
