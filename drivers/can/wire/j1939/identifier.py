"""The 29-bit identifier of a J1939 frame (J1939-21 §5.2), and the PGNs that the protocol itself uses."""

from __future__ import annotations

from typing import Final, NamedTuple

from drivers.can.wire.frame import EXTENDED, EXTENDED_MASK

GLOBAL: Final = 0xFF
"""The global destination address, which addresses all nodes."""
NULL: Final = 0xFE
"""The source address of a node that has no address."""
ADDRESS_MAX: Final = 0xFD

REQUEST: Final = 0x00EA00
ACKNOWLEDGEMENT: Final = 0x00E800
ADDRESS_CLAIMED: Final = 0x00EE00
COMMANDED_ADDRESS: Final = 0x00FED8
TRANSPORT_CONTROL: Final = 0x00EC00  # TP.CM
TRANSPORT_DATA: Final = 0x00EB00  # TP.DT
EXTENDED_CONTROL: Final = 0x00C800  # ETP.CM
EXTENDED_DATA: Final = 0x00C700  # ETP.DT
DM1: Final = 0x00FECA
DM2: Final = 0x00FECB
DM3: Final = 0x00FECC
DM11: Final = 0x00FED3
SOFTWARE: Final = 0x00FEDA
COMPONENT: Final = 0x00FEEB
VEHICLE: Final = 0x00FEEC

PRIORITY: Final = 6
"""The default priority of most messages; 0 is the highest."""

_PDU1_END: Final = 240


class Header(NamedTuple):
    """The fields of a J1939 identifier."""

    priority: int
    pgn: int
    destination: int
    source: int


def has_destination(pgn: int) -> bool:
    """Return whether this PGN has a destination address (PDU1) rather than always being broadcast (PDU2)."""
    return (pgn >> 8) & 0xFF < _PDU1_END


def split(identifier: int) -> Header:
    """Split an identifier into its fields, ignoring its flags."""
    pgn = (identifier >> 8) & 0x3FFFF
    priority, source = (identifier >> 26) & 7, identifier & 0xFF
    if has_destination(pgn):
        return Header(priority, pgn & 0x3FF00, pgn & 0xFF, source)
    return Header(priority, pgn, GLOBAL, source)


def join(pgn: int, *, source: int, destination: int = GLOBAL, priority: int = PRIORITY) -> int:
    """Build an identifier with the `EXTENDED` flag. The destination is ignored for PDU2 messages."""
    pgn_field = (pgn & 0x3FF00) | destination if has_destination(pgn) else pgn
    return EXTENDED | ((priority << 26) | (pgn_field << 8) | source) & EXTENDED_MASK


def pgn_from(data: bytes) -> int:
    """Parse a three-byte little-endian PGN, clearing the low byte of a PDU1 PGN."""
    pgn = int.from_bytes(data[:3], "little") & 0x3FFFF
    return pgn & 0x3FF00 if has_destination(pgn) else pgn


def pgn_bytes(pgn: int) -> bytes:
    """Encode a PGN as three little-endian bytes, as in protocol messages."""
    return pgn.to_bytes(3, "little")


def address_text(address: int) -> str:
    """Format an address for display, such as `0x0B`."""
    return f"0x{address:02X}"
