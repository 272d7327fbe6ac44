"""The model chain of a SunSpec device."""

from __future__ import annotations

import struct

from drivers.modbus.browse.ranges import Cause, Failure
from drivers.modbus.sunspec.definitions import load_definitions
from drivers.modbus.sunspec.discovery import discover
from gateway.core.errors import ConfigError
from tests.drivers.modbus.sunspec_devices import chain, model
from tests.parsers.entry import Entry
from tests.support.virtual_time import run

COVERS = ("drivers/modbus/sunspec",)
DEFINITIONS = load_definitions()
CHAINS = [chain(model(number)) for number in (103, 160, 705)]


def walk(data: bytes) -> None:
    async def read(start: int, count: int) -> bytes | Failure:
        part = data[2 * start : 2 * (start + count)]
        return part if len(part) == 2 * count else Failure(Cause.ADDRESS, "no such register")

    run(discover(read, DEFINITIONS, source="device", writable=DEFINITIONS))


ENTRIES = [Entry(walk, [struct.pack(f">{len(words)}H", *words) for words in CHAINS], (ConfigError,))]
