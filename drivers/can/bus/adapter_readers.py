"""Reads all available frames in one call from an adapter that python-can has opened.

Any adapter can be read as python-can messages. For two kinds this dominates the CPU time, so their frames are
parsed here: python-can reads serial adapters byte by byte, and validates each multicast datagram.
"""

from __future__ import annotations

import re
import select
import socket
from typing import TYPE_CHECKING, Any, Final, Protocol

import msgspec

from drivers.can.bus.datagrams import BLOCK, DatagramReceiver
from drivers.can.bus.error_frames import BUS_OFF
from drivers.can.wire.frame import (
    BIT_RATE_SWITCH,
    ERROR_STATE,
    EXTENDED,
    EXTENDED_MASK,
    FD,
    FD_LENGTHS,
    REMOTE,
    STANDARD_MASK,
    Frame,
)
from gateway.aio.environment import current_environment
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import LinkError

if TYPE_CHECKING:  # python-can is imported only if a link needs it
    import can

SERIAL: Final = "slcan"
MULTICAST: Final = "udp_multicast"
BLOCK_MAX: Final = 4096
_CLOCKS_APART_NS: Final = 60_000_000_000  # some adapters count time from when they were plugged in
_READ_BYTES: Final = 65_536
_LINE_MAX: Final = 200  # the longest CAN FD frame has 138 characters
_CLASSIC_BYTES: Final = 8
_STAMPS: Final = (0, 2, 4)  # possible sizes of the timestamp that some adapters append
_KINDS: Final = {  # a line's first letter → (identifier digits, flags)
    b"t": (3, 0),
    b"T": (8, EXTENDED),
    b"x": (8, EXTENDED),
    b"r": (3, REMOTE),
    b"R": (8, REMOTE | EXTENDED),
    b"d": (3, FD),
    b"D": (8, FD | EXTENDED),
    b"b": (3, FD | BIT_RATE_SWITCH),
    b"B": (8, FD | BIT_RATE_SWITCH | EXTENDED),
}
_REPLY: Final = re.compile(rb"\a*(?:[zZ]|[vVN][0-9A-Za-z]*|F[0-9A-Fa-f]{2})?")  # replies to commands
_DATAGRAM_BYTES: Final = 1024  # a CAN FD frame takes 300 bytes, including its channel name


class FrameReader(Protocol):
    """Reads frames from an adapter in a worker thread."""

    unreadable: int  # corrupt frames, which are skipped

    def read(self, wait_s: float) -> list[Frame]:
        """Return all available frames, waiting at most `wait_s` for the first one."""
        ...


def select_reader(interface: str, bus: can.BusABC) -> FrameReader:
    """Return the fastest reader for this kind of adapter."""
    port = getattr(bus, "serialPortOrig", None)
    return SerialReader(port) if interface == SERIAL and port is not None else MessageReader(bus)


class MessageReader:
    """A `FrameReader` for any adapter, based on python-can's `recv`."""

    def __init__(self, bus: can.BusABC) -> None:
        self.unreadable = 0
        self._receive: Final = bus.recv
        self._wall_ns: Final = current_environment().clock.wall_ns

    def read(self, wait_s: float) -> list[Frame]:
        """Return all available frames, waiting at most `wait_s` for the first one."""
        messages: list[can.Message] = []
        for _ in range(BLOCK_MAX):
            try:
                message = self._receive(0 if messages else wait_s)
            except ValueError:  # serial adapters: some bytes were corrupt
                self.unreadable += 1
                continue
            if message is None:
                break
            if not message.is_error_frame:
                messages.append(message)
            elif message.arbitration_id & BUS_OFF:
                raise _bus_off_error()
        else:
            if not messages:
                raise LinkError("the adapter delivers only corrupt frames")
        if not messages:
            return []
        offset_ns = self._wall_ns() - int(messages[-1].timestamp * 1e9)
        if abs(offset_ns) < _CLOCKS_APART_NS:
            offset_ns = 0
        frames = [
            (_identifier(received), bytes(received.data), int(received.timestamp * 1e9) + offset_ns)
            for received in messages
        ]
        readable = [frame for frame in frames if frame[0] >= 0]
        self.unreadable += len(frames) - len(readable)
        return readable


class SerialReader:
    """A `FrameReader` for slcan, which sends one line per frame: `t1232AABB` is identifier 0x123 with two
    bytes.
    """

    def __init__(self, port: Any) -> None:
        """Create the reader for a pyserial port."""
        self.unreadable = 0
        self.accepted = 0  # frames that the adapter acknowledged with z or Z; not all adapters do
        self.rejected = 0  # frames and commands that it rejected with BEL
        self._port: Final = port
        self._wall_ns: Final = current_environment().clock.wall_ns
        port.timeout = 0  # reads return what is available; `in_waiting` is only 0 or 1 for socket://
        self._rest = b""

    def read(self, wait_s: float) -> list[Frame]:
        """Return all available frames, waiting at most `wait_s` for the first one."""
        if not select.select([self._port], [], [], wait_s)[0]:
            return []
        data = self._port.read(_READ_BYTES)
        self.rejected += data.count(b"\a")
        *lines, rest = (self._rest + data).split(b"\r")
        self._rest = rest[-_LINE_MAX:]
        now_ns, frames = self._wall_ns(), []
        for line in lines:
            frame = parse_line(line, now_ns)
            if frame is not None:
                frames.append(frame)
            elif not _REPLY.fullmatch(line):
                self.unreadable += 1
            elif line[-1:] in {b"z", b"Z"} and line[-2:-1] in {b"", b"\a"}:
                self.accepted += 1
        return frames


def parse_line(line: bytes, time_ns: int) -> Frame | None:
    """Parse an slcan line into a frame. Return None for an adapter reply or a corrupt line."""
    line = line.lstrip(b"\a")
    digits, flags = _KINDS.get(line[:1], (0, 0))
    if not digits or not line.isalnum():  # `int` would accept signs and spaces
        return None
    try:
        identifier, code = int(line[1 : 1 + digits], 16), int(line[1 + digits : 2 + digits], 16)
        data = bytes.fromhex(line[2 + digits :].decode())
    except ValueError:
        return None
    size = 0 if flags & REMOTE else FD_LENGTHS[code]
    if identifier > (EXTENDED_MASK if flags & EXTENDED else STANDARD_MASK) or len(data) - size not in _STAMPS:
        return None
    return (identifier | flags, data[:size], time_ns) if size <= _CLASSIC_BYTES or flags & FD else None


class _Datagram(msgspec.Struct, gc=False):
    """A message in python-can's multicast format, without the fields that are not needed here."""

    arbitration_id: int
    is_extended_id: bool
    is_remote_frame: bool
    is_error_frame: bool
    is_fd: bool
    bitrate_switch: bool
    error_state_indicator: bool
    data: bytes | None


class DatagramReader:
    """A non-blocking reader for udp_multicast, which sends one MessagePack datagram per frame."""

    def __init__(self, descriptor: int) -> None:
        """Create the reader for the file descriptor of python-can's socket."""
        self.unreadable = 0
        self.socket: Final = socket.fromfd(descriptor, socket.AF_INET, socket.SOCK_DGRAM)
        self.receiver: Final = DatagramReceiver(self.socket, _DATAGRAM_BYTES)
        self._unpack: Final = msgspec.msgpack.Decoder(_Datagram, strict=False).decode

    def read(self) -> list[Frame]:
        """Return all available frames."""
        frames: list[Frame] = []
        receiver, count = self.receiver, BLOCK
        while count == BLOCK and len(frames) < BLOCK_MAX:
            count = receiver.receive()
            rows = zip(receiver.lengths(count), receiver.times(count), strict=True)
            for index, ((length,), (seconds, fraction_ns)) in enumerate(rows):
                at = index * _DATAGRAM_BYTES
                try:
                    datagram = self._unpack(receiver.data[at : at + length])
                except DECODE_ERRORS:  # another application uses the multicast group
                    self.unreadable += 1
                    continue
                if datagram.is_error_frame:
                    if datagram.arbitration_id & BUS_OFF:
                        raise _bus_off_error()
                    continue
                identifier = _identifier(datagram)
                if identifier < 0:
                    self.unreadable += 1
                else:
                    frames.append((identifier, datagram.data or b"", seconds * 1_000_000_000 + fraction_ns))
        return frames


def _identifier(message: can.Message | _Datagram) -> int:
    """Return a message's identifier with its flags, or -1 if it is out of range."""
    number = message.arbitration_id
    if not 0 <= number <= (EXTENDED_MASK if message.is_extended_id else STANDARD_MASK):
        return -1
    if message.is_extended_id:
        number |= EXTENDED
    if message.is_remote_frame:
        number |= REMOTE
    if message.is_fd:
        number |= FD
        number |= BIT_RATE_SWITCH if message.bitrate_switch else 0
        number |= ERROR_STATE if message.error_state_indicator else 0
    return number


def _bus_off_error() -> LinkError:
    return LinkError("bus-off: the adapter left the bus after too many errors")
