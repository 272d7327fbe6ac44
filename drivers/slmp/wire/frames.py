"""The binary 3E frame, its batch commands, and a client's session."""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from drivers.slmp.wire.devices import BY_CODE, DeviceType, Series
from drivers.slmp.wire.end_codes import EndCodeError
from gateway.kit.driver import LocalProtocolError, RemoteProtocolError

READ, WRITE, READ_TYPE_NAME = 0x0401, 0x1401, 0x0101  # the only commands that the gateway sends
IN_BITS, LONG_ADDRESS = 1, 2  # flags of the subcommand
# Limit (Mitsubishi): Words of one request, and therefore of one tag. A BOOL array has up to 3,584 bits.
# Beyond: A larger tag is a configuration error.
WORDS_MAX: Final = 960
BITS_MAX: Final = 3584  # in the iQ-F series; the others accept twice as many
TYPE_NAME_BYTES: Final = 18  # 16 characters and a model code
REQUEST, RESPONSE = b"\x50\x00", b"\xd0\x00"
OWN_STATION: Final = b"\x00\xff\xff\x03\x00"  # network, station, module I/O number, multidrop station
HEADER: Final = struct.Struct("<2s5sH")  # subheader, route, length of the rest
COMMAND: Final = struct.Struct("<HHH")  # monitoring timer, command, subcommand
_RESPONSE_BYTES_MAX: Final = 2 + 2 * WORDS_MAX


class Batch(NamedTuple):
    """Consecutive points of a device."""

    device: DeviceType
    head: int
    size: int
    is_in_bits: bool = False  # otherwise in words, each of which is 16 points of a bit device

    def __str__(self) -> str:
        return f"{self.size} {'bits' if self.is_in_bits else 'words'} of {self.device.name} from {self.head}"

    @classmethod
    def of_words(cls, device: DeviceType, words: range) -> Batch:
        """Return the batch for some 16-bit words of a device's memory."""
        return cls(device, 16 * words.start // device.point_bits, len(words))

    @classmethod
    def parse(cls, subcommand: int, data: bytes) -> tuple[Batch, bytes]:
        """Split a request's data into its batch and values. Raises `KeyError` for an unknown device."""
        head_end, code_end = (4, 6) if subcommand & LONG_ADDRESS else (3, 4)
        fields = data[:head_end], data[head_end:code_end], data[code_end : code_end + 2]
        head, code, count = (int.from_bytes(field, "little") for field in fields)
        return cls(BY_CODE[code], head, count, bool(subcommand & IN_BITS)), data[code_end + 2 :]

    def request(self, series: Series, values: bytes | None = None) -> bytes:
        """Return the frame that reads the points, or that writes `values` to them."""
        is_long = series == "iq-r"
        address = self.head.to_bytes(3 + is_long, "little") + self.device.code.to_bytes(1 + is_long, "little")
        data = address + self.size.to_bytes(2, "little") + (values or b"")
        return request(READ if values is None else WRITE, LONG_ADDRESS * is_long | self.is_in_bits, data)


def request(command: int, subcommand: int = 0, data: bytes = b"") -> bytes:
    """Return a request to the connected CPU. Its monitoring timer is 0, which an FX5 requires."""
    body = COMMAND.pack(0, command, subcommand) + data
    return HEADER.pack(REQUEST, OWN_STATION, len(body)) + body


def pack_bits(bits: int, count: int) -> bytes:
    """Return the lowest `count` bits in bit units: half a byte each, starting with the high half."""
    return bytes.fromhex(f"{bits:0{count}b}"[::-1] + "0" * (count % 2))


def describe_frame(direction: str, frame: bytes, reason: str = "") -> tuple[str, str]:
    """Return the digits and the description of a frame, for `gateway frames`."""
    if direction == "sent":
        _, command, subcommand = COMMAND.unpack_from(frame, HEADER.size)
        if command == READ_TYPE_NAME:
            return frame.hex(" "), "read the model name"
        batch, _ = Batch.parse(subcommand, frame[HEADER.size + COMMAND.size :])
        return frame.hex(" "), f"{'read' if command == READ else 'write'} {batch}"
    if direction == "received":
        code, data = _split(frame)
        reason = str(EndCodeError(code)) if code else f"done, {len(data)} bytes"
    return frame.hex(" "), reason


def _split(frame: bytes) -> tuple[int, bytes]:
    return int.from_bytes(frame[HEADER.size : HEADER.size + 2], "little"), frame[HEADER.size + 2 :]


class Response(NamedTuple):
    """A whole response. `data` has the expected size if the end code is 0."""

    frame: bytes
    end_code: int
    data: bytes


class Session:
    """Has one request in progress, because only their order relates a response to its request."""

    def __init__(self) -> None:
        self._unsent: list[bytes] = []
        self._received = b""
        self._expected_bytes: int | None = None

    def send(self, frame: bytes, response_bytes: int) -> None:
        """Queue a request whose successful response has this much data."""
        if self._expected_bytes is not None:
            raise LocalProtocolError("the previous request has no response yet")
        self._unsent, self._expected_bytes = [frame], response_bytes

    def to_send(self, now_ns: int) -> list[bytes]:  # noqa: ARG002 - required by the interface
        """Return the queued request once."""
        frames, self._unsent = self._unsent, []
        return frames

    def receive(self, data: bytes, now_ns: int, source: object = None) -> list[Response]:  # noqa: ARG002 - as above
        """Return the response once it is complete. Raises `RemoteProtocolError`."""
        if self._expected_bytes is None:
            raise RemoteProtocolError("found data without a request, expected only responses")
        frame = self._received = self._received + data
        if not RESPONSE.startswith(frame[:2]):
            raise RemoteProtocolError("found another protocol, expected SLMP's 3E frame in binary code")
        if len(frame) < HEADER.size:
            return []
        length, received = HEADER.unpack_from(frame)[2], len(frame) - HEADER.size
        if not 2 <= length <= _RESPONSE_BYTES_MAX:
            raise RemoteProtocolError(f"found the length {length}, expected 2 to {_RESPONSE_BYTES_MAX}")
        if received > length:
            raise RemoteProtocolError("found data after the response, expected none")
        if received < length:
            return []
        response = Response(frame, *_split(frame))
        if not response.end_code and len(response.data) != self._expected_bytes:
            raise RemoteProtocolError(f"found {len(response.data)} bytes, expected {self._expected_bytes}")
        self._received, self._expected_bytes = b"", None
        return [response]

    def lost(self, now_ns: int) -> list[Response]:  # noqa: ARG002 - required by the interface
        """Return no events: a session ends with its connection."""
        return []

    def deadline_ns(self) -> None:
        """Return no deadline: the client times its requests."""

    def on_deadline(self, now_ns: int) -> list[Response]:  # noqa: ARG002 - required by the interface
        """Return no events."""
        return []
