"""Building and parsing PDUs for Report Server ID (17) and Read Device Identification (43/14).

MODBUS Application Protocol Specification V1.1b3, clauses 6.13 and 6.21.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping
from typing import Final, NamedTuple

from drivers.modbus.wire.pdu import DEVICE_IDENTIFICATION, PDU_SIZE_MAX, ExceptionCode, FunctionCode
from gateway.core.errors import LocalProtocolError, RemoteProtocolError

OBJECT_SIZE_MAX: Final = 244  # 253-byte PDU minus its 7-byte header and the 2-byte object header
SERVER_ID_SIZE_MAX: Final = PDU_SIZE_MAX - 2
OBJECT_NAMES: Final = {
    0x00: "VendorName",
    0x01: "ProductCode",
    0x02: "MajorMinorRevision",
    0x03: "VendorUrl",
    0x04: "ProductName",
    0x05: "ModelName",
    0x06: "UserApplicationName",
}
_MORE: Final = 0xFF
_INDIVIDUAL_FLAG: Final = 0x80  # bit in the conformity level that indicates individual access
_CONFORMITIES: Final = frozenset({0x01, 0x02, 0x03, 0x81, 0x82, 0x83})
_HEAD_SIZE: Final = 7
_RESPONSE_HEAD_SIZE: Final = 4  # conformity level, more follows, next object id, number of objects


class ReadDeviceId(enum.IntEnum):
    """The Read Device ID code: one of three streams, each including the previous, or a single object."""

    BASIC = 1
    REGULAR = 2
    EXTENDED = 3
    INDIVIDUAL = 4


# The last object id of each stream.
_LAST: Final = {ReadDeviceId.BASIC: 0x02, ReadDeviceId.REGULAR: 0x7F, ReadDeviceId.EXTENDED: 0xFF}


class Identification(NamedTuple):
    """One response to function 43/14. `next_object` is the next object to request, or None if complete."""

    conformity: int
    next_object: int | None
    objects: tuple[tuple[int, bytes], ...]


class ServerId(NamedTuple):
    """A response to function 17. `data` is the entire device-specific content, 1..251 bytes."""

    data: bytes

    def is_running(self, *, id_size: int = 1) -> bool | None:
        """Return the run indicator that follows an ID of `id_size` bytes, or None if it
        is not 0x00 or 0xFF.
        """
        status = self.data[id_size : id_size + 1]
        return {b"\x00": False, b"\xff": True}.get(status)


def report_server_id() -> bytes:
    """Build a Report Server ID request: clause 6.13."""
    return bytes((FunctionCode.REPORT_SERVER_ID,))


def read_device_identification(code: ReadDeviceId, object_id: int = 0) -> bytes:
    """Build a request for the identification objects from `object_id`, or for only that one: clause 6.21."""
    if not 0 <= object_id <= 0xFF:
        raise LocalProtocolError(f"object id: found {object_id}, expected 0..255")
    return bytes((FunctionCode.ENCAPSULATED_INTERFACE_TRANSPORT, DEVICE_IDENTIFICATION, code, object_id))


def server_id(data: bytes) -> ServerId:
    """Parse a function 17 response without its function code. Raises `RemoteProtocolError` if malformed."""
    if len(data) < 2 or data[0] != len(data) - 1:
        count = data[0] if data else "no"
        raise RemoteProtocolError(
            f"server id: found byte count {count} followed by {max(0, len(data) - 1)} bytes, expected them "
            "to match"
        )
    return ServerId(data[1:])


def device_identification(data: bytes) -> Identification:
    """Parse a function 43/14 response. `data` follows the function code, MEI type and Read Device ID code.

    Raises `RemoteProtocolError` if it is inconsistent. The object count may exceed the objects present,
    because the standard's own two-part example counts the objects of both parts.
    """
    if len(data) < _RESPONSE_HEAD_SIZE:
        raise RemoteProtocolError(f"device identification: found {len(data)} bytes, expected 4 or more")
    conformity, more, next_object, count = data[:_RESPONSE_HEAD_SIZE]
    if conformity not in _CONFORMITIES:
        raise RemoteProtocolError(
            f"device identification: found conformity level 0x{conformity:02x}, expected 1..3 or 0x81..0x83"
        )
    if more not in {0, _MORE}:
        raise RemoteProtocolError(f"device identification: found more follows {more:02x}, expected 00 or ff")
    objects: list[tuple[int, bytes]] = []
    at = _RESPONSE_HEAD_SIZE
    while at < len(data):
        value = data[at + 2 : at + 2 + data[at + 1]] if at + 1 < len(data) else b""
        if at + 1 >= len(data) or len(value) != data[at + 1]:
            raise RemoteProtocolError(f"device identification: object 0x{data[at]:02x} is truncated")
        objects.append((data[at], value))
        at += 2 + len(value)
    if len(objects) > count or (count and not objects):
        raise RemoteProtocolError(f"device identification: found {len(objects)} objects, expected {count}")
    return Identification(conformity, next_object if more else None, tuple(objects))


class IdentityReader:
    """Reads all objects of one identification stream, using as many requests as necessary.

    Object IDs must increase from response to response, so a faulty device cannot cause an endless loop.
    """

    def __init__(self, code: ReadDeviceId = ReadDeviceId.BASIC) -> None:
        self.objects: Final[dict[int, bytes]] = {}
        self.conformity = 0
        self._code: Final = code
        self._next: int | None = 0

    def request(self) -> bytes | None:
        """Return the next request, or None if all objects have been read."""
        return None if self._next is None else read_device_identification(self._code, self._next)

    def handle_response(self, data: bytes) -> None:
        """Process a response (`Response.data`).

        Raises `RemoteProtocolError` if the object IDs do not advance.
        """
        parsed = device_identification(data)
        if parsed.next_object is not None and (not parsed.objects or parsed.next_object <= (self._next or 0)):
            raise RemoteProtocolError(
                f"device identification: after object {self._next} the device continues "
                f"with {parsed.next_object}, expected a higher object id"
            )
        self.conformity = parsed.conformity
        self.objects.update(parsed.objects)
        self._next = parsed.next_object


# --- server ------------------------------------------------------------------------------------------------


class Identity:
    """A server's identification objects by ID. Objects 0 to 2 are mandatory; each has at most 244 bytes.

    `server_id` is the function 17 response, including the run indicator; empty if unsupported.
    """

    def __init__(self, objects: Mapping[int, bytes], *, server_id: bytes = b"") -> None:
        for name, missing in ((OBJECT_NAMES[key], key) for key in (0, 1, 2) if key not in objects):
            raise LocalProtocolError(f"identity: mandatory object {missing} ({name}) is missing")
        for key, value in objects.items():
            if not 0 <= key <= 0xFF or len(value) > OBJECT_SIZE_MAX:
                raise LocalProtocolError(
                    f"identity: found object {key} with {len(value)} bytes, expected 0..255 with 0..244 bytes"
                )
        if len(server_id) > SERVER_ID_SIZE_MAX:
            raise LocalProtocolError(
                f"identity: found a server id of {len(server_id)} bytes, expected 0..{SERVER_ID_SIZE_MAX}"
            )
        self.server_id: Final = server_id
        self.objects: Final = dict(sorted(objects.items()))
        highest = max(objects)
        self._level: Final = ReadDeviceId(1 if highest <= 2 else 2 if highest < 0x80 else 3)

    def respond(self, pdu: bytes) -> bytes | ExceptionCode:
        """Return the response to a 43/14 request, or an exception code: clause 6.21, figure 30."""
        if len(pdu) != 4 or not ReadDeviceId.BASIC <= pdu[2] <= ReadDeviceId.INDIVIDUAL:
            return ExceptionCode.ILLEGAL_DATA_VALUE
        code, first = ReadDeviceId(pdu[2]), pdu[3]
        if code is ReadDeviceId.INDIVIDUAL:
            value = self.objects.get(first)
            if value is None:
                return ExceptionCode.ILLEGAL_DATA_ADDRESS
            return self._pack_response(code, None, [(first, value)])
        last = _LAST[code]  # a request above the conformity level returns the available objects
        stream = [(key, value) for key, value in self.objects.items() if key <= last]
        if first not in {key for key, _ in stream}:
            first = 0  # "the server responds as if object 0 were pointed out"
        chosen: list[tuple[int, bytes]] = []
        size = _HEAD_SIZE
        for key, value in stream:
            if key < first:
                continue
            size += 2 + len(value)
            if size > PDU_SIZE_MAX:
                return self._pack_response(code, key, chosen)
            chosen.append((key, value))
        return self._pack_response(code, None, chosen)

    def _pack_response(self, code: int, follows: int | None, objects: list[tuple[int, bytes]]) -> bytes:
        head = (
            FunctionCode.ENCAPSULATED_INTERFACE_TRANSPORT,
            DEVICE_IDENTIFICATION,
            code,
            self._level | _INDIVIDUAL_FLAG,
            0 if follows is None else _MORE,
            follows or 0,
            len(objects),
        )
        return bytes(head) + b"".join(bytes((key, len(value))) + value for key, value in objects)
