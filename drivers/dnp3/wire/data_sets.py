"""Decodes data set prototypes and descriptors (groups 85 and 86, variation 1) for display.

An object is a sequence of elements. Each has a length, a descriptor code, a data type, a maximum data length,
and then a name or other ancillary value. The layout follows Zeek's analyzer. No public source gives the
layout of the values (groups 87 and 88).
"""

from __future__ import annotations

from typing import Final, NamedTuple

from drivers.dnp3.wire.attributes import Kind
from gateway.core.errors import RemoteProtocolError

GROUPS: Final = frozenset({85, 86})
_HEADER_SIZE: Final = 3  # after the length octet


class Element(NamedTuple):
    """One descriptor element. `kind` is an `attributes.Kind` or 0 for none, and `size_max` is in octets."""

    code: int
    kind: int
    size_max: int
    more: bytes

    def __str__(self) -> str:
        kind = Kind(self.kind).name.lower() if self.kind in frozenset(Kind) else f"type {self.kind}"
        description = f"element {self.code}" + (f" {kind} of {self.size_max} octets" if self.kind else "")
        if not self.more:
            return description
        is_text = self.more.isascii() and self.more.decode("ascii").isprintable()
        return f"{description} {self.more.decode() if is_text else self.more.hex()}"


def decode(octets: bytes) -> list[Element]:
    """Decode all elements of one object. Raises RemoteProtocolError if their lengths are inconsistent."""
    elements, at = [], 0
    while at < len(octets):
        stop = at + 1 + octets[at]
        if octets[at] < _HEADER_SIZE or stop > len(octets):
            raise RemoteProtocolError(f"data set: found an element of {octets[at]} octets at {at}")
        code, kind, size_max = octets[at + 1 : at + 4]
        elements.append(Element(code, kind, size_max, octets[at + 4 : stop]))
        at = stop
    return elements
