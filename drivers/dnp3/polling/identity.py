"""Reads the device attributes (group 0) that identify an outstation in its status."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.attributes import ALL, NAMES, decode_value
from drivers.dnp3.wire.layouts import ATTRIBUTES
from drivers.dnp3.wire.master import Request
from drivers.dnp3.wire.objects import Objects

# manufacturer, model, serial number, versions, name, location
SHOWN: Final = (252, 250, 248, 243, 242, 247, 245)


def attributes_request() -> Request:
    """Return a request for all device attributes, since the supported ones vary by device."""
    return requests.read(codec.span(ATTRIBUTES, 0, 0, ALL))


def parse_identity(objects: Iterable[Objects]) -> dict[str, str]:
    """Return the names and values of the reported attributes, in the order of `SHOWN`."""
    values: dict[int, str] = {}
    for header in objects:
        if header.group == ATTRIBUTES and header.variation in SHOWN and header.columns and header.columns[0]:
            value = decode_value(header.columns[0][0], header.columns[1][0])
            values[header.variation] = value.hex(" ") if isinstance(value, bytes) else str(value)
    return {NAMES[number]: values[number] for number in SHOWN if number in values}
