"""Parses a device's VIN, component identification and software identification (J1939-71)."""

from __future__ import annotations

from typing import Final

from drivers.can.j1939.address import IdentityPart
from drivers.can.wire.j1939.identifier import COMPONENT, SOFTWARE, VEHICLE

PGN_OF: Final[dict[IdentityPart, int]] = {
    "vin": VEHICLE,
    "make": COMPONENT,
    "model": COMPONENT,
    "serial": COMPONENT,
    "unit": COMPONENT,
    "software": SOFTWARE,
}
IDENTIFICATION: Final = (VEHICLE, COMPONENT, SOFTWARE)
REPORTED_AS: Final[dict[IdentityPart, str]] = {
    "vin": "vehicle",
    "make": "vendor",
    "model": "product",
    "serial": "serial",
    "unit": "unit",
    "software": "version",
}
"""The key of each part in the device status. These keys are the same for all protocols."""
_COMPONENT: Final[tuple[IdentityPart, ...]] = ("make", "model", "serial", "unit")


def parse_identification(pgn: int, data: bytes) -> dict[IdentityPart, str]:
    """Parse an identification message into its parts, omitting empty ones."""
    if pgn == SOFTWARE:  # the first byte is the number of fields
        fields = [field for field in _fields(data[1:]) if field]
        return {"software": ", ".join(fields)} if fields else {}
    fields = _fields(data)
    if pgn == VEHICLE:
        return {"vin": fields[0]} if fields[0] else {}
    return {part: text for part, text in zip(_COMPONENT, fields, strict=False) if text}


def _fields(data: bytes) -> list[str]:
    """Split the data into `*`-terminated fields, keeping only printable characters."""
    text = data.rstrip(b"\xff\x00").decode("latin-1")
    return ["".join(letter for letter in field if letter.isprintable()).strip() for field in text.split("*")]
