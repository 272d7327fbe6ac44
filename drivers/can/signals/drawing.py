"""Draws and describes a signal's position in a frame, since big-endian bit numbers are easy to misread."""

from __future__ import annotations

from typing import Final

from drivers.can.database.checks import bit_mask
from drivers.can.database.model import Signal

_OTHER: Final = "\N{MIDDLE DOT}"
_HEAD: Final = "byte  7 6 5 4 3 2 1 0"


def draw_bits(signal: Signal, data: bytes) -> str:
    """Draw one line for each byte that the signal occupies, showing its bits and dots for all others."""
    mask = bit_mask(signal)
    lines = [_HEAD]
    for number, octet in enumerate(data):
        signal_bits = mask >> 8 * number & 0xFF
        if signal_bits:
            bits = [str(octet >> bit & 1) if signal_bits >> bit & 1 else _OTHER for bit in range(7, -1, -1)]
            lines.append(f"{number:>4}  {' '.join(bits)}")
    return "\n".join(lines)


def describe_bits(signal: Signal) -> str:
    """Describe a signal's layout: `16 bits, little-endian, unsigned: the lowest is bit 0 of byte 0`."""
    order = "big-endian" if signal.is_big_endian else "little-endian"
    kind = "floating-point" if signal.is_float else "signed" if signal.is_signed else "unsigned"
    end = "highest" if signal.is_big_endian else "lowest"
    position = f"the {end} is bit {signal.start & 7} of byte {signal.start >> 3}"
    if signal.length == 1:
        return f"bit {signal.start & 7} of byte {signal.start >> 3}"
    return f"{signal.length} bits, {order}, {kind}: {position}"
