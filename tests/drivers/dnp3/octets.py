"""Test data: octets from real captures, and Hypothesis strategies for objects of every variation."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

from hypothesis import strategies as st

from drivers.dnp3.wire.layouts import BITS, LAYOUTS, OCTETS_BY_VARIATION, SIZED
from drivers.dnp3.wire.link import Deframer, Frame
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.transport import Reassembler

CAPTURES = Path(__file__).parent / "captures.txt"
OBJECTS_DRAWN_MAX = 12  # more would only slow down generation


class Segment(NamedTuple):
    """One TCP segment with data."""

    capture: str
    packet: int
    to_outstation: bool
    payload: bytes


def segments(capture: str = "") -> Iterator[Segment]:
    """Yield the segments of one capture, or of all captures, in order."""
    for line in CAPTURES.read_text().splitlines():
        if not line.startswith("#"):
            name, packet, direction, payload = line.split()
            if capture in ("", name):
                yield Segment(name, int(packet), direction == ">", bytes.fromhex(payload))


@cache
def captured_frames() -> tuple[tuple[str, Frame], ...]:
    """Return every captured link frame with its origin."""
    result = []
    for segment in segments():
        frames: list[Frame] = []
        Deframer().feed(segment.payload, frames)
        result += [(f"{segment.capture} packet {segment.packet}", frame) for frame in frames]
    return tuple(result)


@cache
def captured_fragments() -> tuple[tuple[str, bytes], ...]:
    """Return every captured application fragment with the origin of its last segment."""
    streams: dict[tuple[str, int, int], Reassembler] = {}
    result = []
    for origin, frame in captured_frames():
        if frame.data:
            stream = (origin.split()[0], frame.source, frame.destination)
            octets = streams.setdefault(stream, Reassembler(1 << 16)).feed(frame.data)
            if octets is not None:
                result.append((origin, octets))
    return tuple(result)


def field_codes(group: int, variation: int) -> list[str]:
    """Return the `struct` format code of each field, with `6` for a 48-bit time."""
    layout = LAYOUTS[group, variation]
    codes = list(layout.format)
    if layout.time_at >= 0:
        codes[layout.time_at : layout.time_at + 2] = ["6"]
    return codes


def _field(code: str) -> st.SearchStrategy[Any]:
    if code in "fd":
        return st.floats(width=32 if code == "f" else 64, allow_nan=False)
    bits = 48 if code == "6" else struct.calcsize("<" + code) * 8
    low = -(1 << bits - 1) if code.islower() else 0
    return st.integers(low, low + (1 << bits) - 1)


VARIATIONS = [
    *LAYOUTS,
    *BITS,
    *((group, 5) for group in OCTETS_BY_VARIATION),
    *((group, 1) for group in SIZED),
]


@st.composite
def objects(draw: st.DrawFn) -> Objects:
    """Generate an object header with data, using any applicable qualifier."""
    group, variation = draw(st.sampled_from(VARIATIONS))
    count = draw(st.integers(1, OBJECTS_DRAWN_MAX))

    def column(values: st.SearchStrategy[Any]) -> tuple[Any, ...]:
        return tuple(draw(st.lists(values, min_size=count, max_size=count)))

    if (group, variation) in LAYOUTS:
        columns = tuple(column(_field(code)) for code in field_codes(group, variation))
    elif group in SIZED:
        return Objects(group, variation, 0x5B, range(count), (column(st.binary(max_size=300)),))
    elif group in OCTETS_BY_VARIATION:
        columns = (column(st.binary(min_size=variation, max_size=variation)),)
    else:
        columns = (column(st.integers(0, (1 << BITS[group, variation]) - 1)),)
    qualifiers = [0x00, 0x01, 0x07, 0x08, 0x17, 0x28]
    qualifier = draw(st.sampled_from(qualifiers[:4] if (group, variation) in BITS else qualifiers))
    indexes: range | tuple[int, ...] = range(count)
    limit = 0xFF if qualifier in (0x00, 0x17) else 0xFFFF
    if qualifier < 2:
        start = draw(st.integers(0, limit - count))
        indexes = range(start, start + count)
    elif qualifier > 0x10:
        indexes = column(st.integers(0, limit))
    return Objects(group, variation, qualifier, indexes, columns)
