"""Control messages of the transport protocols: TP.CM (J1939-21 §5.10) and ETP.CM (ISO 11783-3 §5.11)."""

from __future__ import annotations

import enum
from typing import Final

import msgspec

from drivers.can.wire.j1939.identifier import pgn_bytes, pgn_from

PACKET_BYTES: Final = 7
MESSAGE_BYTES_MAX: Final = 255 * PACKET_BYTES
"""The maximum TP message size. Longer messages need ETP, which does not support broadcasts."""

_MS: Final = 1_000_000
BROADCAST_GAP_NS: Final = 50 * _MS  # between packets of a BAM; up to 200 ms are allowed
T1_NS: Final = 750 * _MS  # receiver: until the next packet
T2_NS: Final = 1250 * _MS  # receiver: from clear-to-send to the first packet
T3_NS: Final = 1250 * _MS  # sender: from the last packet to the response
T4_NS: Final = 1050 * _MS  # sender: after "hold the connection open"
TR_NS: Final = 200 * _MS  # any node: time to send a response
# Limit (CAN): Time to send a J1939 message to one node or receive one by ETP, plus a second per 50 bytes.
# Beyond: The transfer is aborted.
TRANSFER_NS_MAX: Final = 60_000 * _MS

_FILL: Final = 0xFF


class Kind(enum.Enum):
    """The type of a control message.

    Each value holds its control byte in TP and in ETP, or None if undefined.
    """

    REQUEST_TO_SEND = (16, 20)
    CLEAR_TO_SEND = (17, 21)
    PACKET_OFFSET = (None, 22)
    END_OF_MESSAGE = (19, 23)
    BROADCAST = (32, None)
    ABORT = (255, 255)


class Reason(enum.IntEnum):
    """The reason code in a connection abort."""

    BUSY = 1
    RESOURCES = 2
    TIMEOUT = 3
    CLEAR_TO_SEND_DURING_TRANSFER = 4
    RETRANSMISSIONS = 5
    UNEXPECTED_PACKET = 6
    BAD_SEQUENCE = 7
    DUPLICATE_SEQUENCE = 8
    UNEXPECTED_OFFSET = 9
    WRONG_OFFSET_PGN = 10
    OFFSET_BEYOND_CLEAR_TO_SEND = 11
    BAD_OFFSET = 12
    WRONG_CLEAR_TO_SEND_PGN = 14
    TOO_MANY_PACKETS_REQUESTED = 15
    OTHER = 250


_REASONS: Final[dict[int, str]] = {
    Reason.BUSY: "it is busy with another connection",
    Reason.RESOURCES: "it has no resources for the message",
    Reason.TIMEOUT: "it timed out waiting for the next frame",
    Reason.CLEAR_TO_SEND_DURING_TRANSFER: "it received a clear-to-send during the transfer",
    Reason.RETRANSMISSIONS: "it reached the retransmission limit",
    Reason.UNEXPECTED_PACKET: "it received an unexpected packet",
    Reason.BAD_SEQUENCE: "it received a packet out of order",
    Reason.DUPLICATE_SEQUENCE: "it received a duplicate packet",
    Reason.UNEXPECTED_OFFSET: "the message is too long for it",
}


def reason_text(code: int) -> str:
    """Describe an abort reason code."""
    return f"{_REASONS.get(code, 'it gave no reason that the standard names')} (code {code})"


class Control(msgspec.Struct, frozen=True, kw_only=True):
    """A TP.CM or ETP.CM message. Fields that do not apply to its kind are 0."""

    kind: Kind
    pgn: int
    size: int = 0  # total message size in bytes
    packets: int = 0  # request-to-send: maximum packets per window; otherwise the number that follow
    first: int = 0  # clear-to-send: next packet number; offset: number of preceding packets
    reason: int = 0


def parse(data: bytes, *, is_extended: bool) -> Control | None:
    """Parse a control message, or return None if it is invalid."""
    if len(data) < 8:
        return None
    code, pgn = data[0], pgn_from(data[5:8])
    kind = _KINDS[is_extended].get(code)
    if kind is None:
        return None
    if kind is Kind.ABORT:
        return Control(kind=kind, pgn=pgn, reason=data[1])
    if kind in (Kind.CLEAR_TO_SEND, Kind.PACKET_OFFSET):
        first = int.from_bytes(data[2:5], "little") if is_extended else data[2]
        return Control(kind=kind, pgn=pgn, packets=data[1], first=first)
    if is_extended:
        return Control(kind=kind, pgn=pgn, size=int.from_bytes(data[1:5], "little"), packets=_FILL)
    size = int.from_bytes(data[1:3], "little")
    if data[3] != packet_count(size) or size > MESSAGE_BYTES_MAX:
        return None
    return Control(kind=kind, pgn=pgn, size=size, packets=data[4] or _FILL)


def packet_count(size: int) -> int:
    """Return the number of packets needed for a message of `size` bytes."""
    return -(-size // PACKET_BYTES)


def encode(control: Control, *, is_extended: bool) -> bytes:
    """Encode a control message as eight bytes."""
    code = control.kind.value[is_extended]
    if code is None:
        raise ValueError(f"{control.kind.name} does not exist in {'ETP' if is_extended else 'TP'}")
    if control.kind is Kind.ABORT:
        middle = bytes((control.reason, _FILL, _FILL, _FILL))
    elif control.kind in (Kind.CLEAR_TO_SEND, Kind.PACKET_OFFSET):
        first = control.first.to_bytes(3, "little") if is_extended else bytes((control.first, _FILL, _FILL))
        middle = bytes((control.packets,)) + first
    elif is_extended:
        middle = control.size.to_bytes(4, "little")
    else:
        most = control.packets if control.kind is Kind.REQUEST_TO_SEND else _FILL
        middle = control.size.to_bytes(2, "little") + bytes((packet_count(control.size), most))
    return bytes((code,)) + middle + pgn_bytes(control.pgn)


_KINDS: Final[tuple[dict[int, Kind], dict[int, Kind]]] = (
    {kind.value[0]: kind for kind in Kind if kind.value[0] is not None},
    {kind.value[1]: kind for kind in Kind if kind.value[1] is not None},
)
