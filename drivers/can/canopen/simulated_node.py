"""A simulated CANopen node without I/O: SDO access, heartbeat, PDOs and emergencies.

`SimulatedNode` has whatever objects it is given. `simulated_drive` creates a CiA 402 drive with a simulated
motor.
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
from drivers.can.wire.canopen.sdo_server import SdoAbortError, SdoServer
from drivers.can.wire.frame import Frame

SimulatedValue: TypeAlias = bool | int | float | str | bytes

DEVICE_TYPE: Final[ObjectKey] = (0x1000, 0)
ERROR_REGISTER: Final[ObjectKey] = (0x1001, 0)
HEARTBEAT: Final[ObjectKey] = (0x1017, 0)


class SimulatedObject(msgspec.Struct):
    """One object of a simulated node, with its mutable value."""

    data_type: DataType
    value: SimulatedValue
    is_writable: bool = False
    name: str = ""


def simulated_object(
    data_type: str, value: SimulatedValue, name: str = "", *, is_writable: bool = False
) -> SimulatedObject:
    """Create an object. `data_type` is a name as used in addresses, such as `uint16`."""
    return SimulatedObject(DATA_TYPES[data_type], value, is_writable, name)


class SimulatedNode:
    """A simulated node. `receive` and `on_deadline` return the frames that it sends. Times are monotonic."""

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
        """Create the node.

        `sent` and `received` list the objects of each PDO. `move(node, now_ns)` updates values.
        """
        self.number: Final = number
        self.state = State.PRE_OPERATIONAL
        self.objects: Final[dict[ObjectKey, SimulatedObject]] = {
            DEVICE_TYPE: simulated_object("uint32", 0, "Device type"),
            ERROR_REGISTER: simulated_object("uint8", 0, "Error register"),
            HEARTBEAT: simulated_object("uint16", heartbeat_ms, "Producer heartbeat time", is_writable=True),
            **objects,
        }
        self._server: Final = SdoServer(self._read, self._write)
        self._sent: Final = tuple(tuple(mapped) for mapped in sent)
        self._received: Final = tuple(tuple(mapped) for mapped in received)
        for pdo, keys in enumerate(self._sent):
            self._describe(SENT + pdo, SENT_MAPPING + pdo, 0x180 + 0x100 * pdo + number, keys)
        for pdo, keys in enumerate(self._received):
            self._describe(RECEIVED + pdo, RECEIVED_MAPPING + pdo, 0x200 + 0x100 * pdo + number, keys)
        self._last_sent: dict[int, bytes] = {}
        self._move: Final = move
        self._next_ns = 0

    def __getitem__(self, key: ObjectKey) -> SimulatedValue:
        """Return the value of an object."""
        return self.objects[key].value

    def __setitem__(self, key: ObjectKey, value: SimulatedValue) -> None:
        """Set the value of an object. The change is sent at the next event."""
        self.objects[key].value = value

    def start(self, now_ns: int) -> list[Frame]:
        """Boot or reset the node, and return its boot-up message."""
        self.state = State.PRE_OPERATIONAL
        self._last_sent.clear()
        self._next_ns = now_ns + self._period_ns
        return [(network.HEARTBEAT + self.number, bytes((State.BOOT_UP,)), 0)]

    def receive(self, frame: Frame, now_ns: int) -> list[Frame]:
        """Handle a frame from the bus, and return the frames sent in response."""
        identifier, data, _ = frame
        if identifier == network.NMT and len(data) >= 2 and data[1] in {0, self.number}:
            return self._command(data[0], now_ns)
        if identifier == network.SDO_REQUEST + self.number and self.state is not State.STOPPED:
            response = self._server.receive(data)
            responses = [] if response is None else [(network.SDO_RESPONSE + self.number, response, 0)]
            return responses + self._changes()
        if self.state is State.OPERATIONAL:
            for pdo, keys in enumerate(self._received):
                if identifier == 0x200 + 0x100 * pdo + self.number:
                    self._apply_pdo(keys, data)
                    return self._changes()
        return []

    def deadline_ns(self) -> int:
        """Return when `on_deadline` must next be called."""
        return self._next_ns

    def on_deadline(self, now_ns: int) -> list[Frame]:
        """Return a heartbeat and the PDOs whose values have changed."""
        self._next_ns = now_ns + self._period_ns
        if self._move is not None:
            self._move(self, now_ns)
        heartbeats = [(network.HEARTBEAT + self.number, bytes((self.state,)), 0)] if self[HEARTBEAT] else []
        return heartbeats + self._changes()

    def emergency(self, code: int, register: int, data: bytes = b"") -> list[Frame]:
        """Return the emergency frame for a fault. Code 0 reports that the fault has cleared."""
        self[ERROR_REGISTER] = register
        if self.state is State.STOPPED:
            return []
        message = code.to_bytes(2, "little") + bytes((register,)) + data.ljust(5, b"\0")
        return [(network.EMERGENCY + self.number, message, 0)]

    # Helpers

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
        entry = self._find(index, subindex)
        if not entry.is_writable:
            raise SdoAbortError(AbortCode.READ_ONLY)
        if entry.data_type.size and len(data) != entry.data_type.size:
            raise SdoAbortError(AbortCode.LENGTH)
        entry.value = entry.data_type.decode(data)

    def _find(self, index: int, subindex: int) -> SimulatedObject:
        entry = self.objects.get((index, subindex))
        if entry is None:
            is_known = any(key[0] == index for key in self.objects)
            raise SdoAbortError(AbortCode.NO_SUBINDEX if is_known else AbortCode.NO_OBJECT)
        return entry

    def _describe(
        self, communication: int, mapping: int, identifier: int, keys: tuple[ObjectKey, ...]
    ) -> None:
        """Add the objects that hold a PDO's communication and mapping parameters."""
        self.objects[communication, 1] = simulated_object("uint32", identifier, "COB-ID")
        self.objects[communication, 2] = simulated_object("uint8", 255, "Transmission type")
        self.objects[mapping, 0] = simulated_object("uint8", len(keys), "Mapped objects")
        for number, (index, subindex) in enumerate(keys, 1):
            entry = index << 16 | subindex << 8 | self.objects[index, subindex].data_type.bits
            self.objects[mapping, number] = simulated_object("uint32", entry, f"Mapped object {number}")

    def _changes(self) -> list[Frame]:
        """Return the frames of the PDOs whose values have changed."""
        frames: list[Frame] = []
        if self.state is not State.OPERATIONAL:
            return frames
        for pdo, keys in enumerate(self._sent):
            data = b"".join(self._read(*key) for key in keys)
            if self._last_sent.get(pdo) != data:
                self._last_sent[pdo] = data
                frames.append((0x180 + 0x100 * pdo + self.number, data, 0))
        return frames

    def _apply_pdo(self, keys: tuple[ObjectKey, ...], data: bytes) -> None:
        start = 0
        for key in keys:
            size = self.objects[key].data_type.size
            if len(data) >= start + size:
                self.objects[key].value = self.objects[key].data_type.decode(data[start : start + size])
            start += size


CONTROL_WORD: Final[ObjectKey] = (0x6040, 0)
STATUS_WORD: Final[ObjectKey] = (0x6041, 0)
TARGET_VELOCITY: Final[ObjectKey] = (0x60FF, 0)
VELOCITY: Final[ObjectKey] = (0x606C, 0)
POSITION: Final[ObjectKey] = (0x6064, 0)
TEMPERATURE: Final[ObjectKey] = (0x2000, 1)


def simulated_drive(number: int, *, heartbeat_ms: int = 500) -> SimulatedNode:
    """Create a drive in velocity mode. It runs while its control word is 15 (`operation enabled`)."""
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
        move=_simulate_motion,
    )


def _simulate_motion(drive: SimulatedNode, now_ns: int) -> None:
    is_on = int(drive[CONTROL_WORD]) & 0xF == 0xF
    drive[STATUS_WORD] = 0x0237 if is_on else 0x0250  # operation enabled; switch on disabled
    target = int(drive[TARGET_VELOCITY]) if is_on else 0
    velocity = int(drive[VELOCITY])
    drive[VELOCITY] = target if abs(target - velocity) < 10 else velocity + (target - velocity) // 2
    drive[POSITION] = (int(drive[POSITION]) + int(drive[VELOCITY]) + 2**31) % 2**32 - 2**31
    drive[TEMPERATURE] = round(25 + abs(int(drive[VELOCITY])) / 100 + math.sin(now_ns / 60e9), 1)
