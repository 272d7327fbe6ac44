"""M-Bus: frames, the records of telegrams with their tags, and the simulator's requests."""

from __future__ import annotations

import math

from drivers.mbus.models import MbusTag
from drivers.mbus.readout import Readout
from drivers.mbus.tools.meters import SimulatedBus
from drivers.mbus.wire import frames
from drivers.mbus.wire.telegram import TelegramError, parse_telegram
from gateway.core import quality as q
from tests.drivers.mbus.mbus_rig import NUMBER, meter_with, telegram
from tests.parsers.entry import Entry

COVERS = tuple(f"drivers/mbus/{name}" for name in ("wire", "readout.py", "tools/meters.py"))
_CLASSES = {"float": float, "int": int, "string": str}
_BODIES = [
    telegram("0406 39300000 cc10 863c 01000000 052e 00e44046 046d 32371f15 426c 1f15 01fd17 00 1f"),
    telegram("02fc7403485225 d411 0d78 02 6b6f 0d06 c3452301 02fdc9fc02 e600 0286ff01 0100 0174 7f 0f01"),
    bytes.fromhex("0805 73 78563412 0a 00 e9 7e 01000000 35010000"),
]


def check_body(body: bytes) -> None:
    """Check that each record can be a tag, and has a value of that tag's type unless it is bad."""
    readout = Readout([parse_telegram(body.ljust(3, b"\0"))])
    assert readout.age_ns() >= 0
    for name, keys in readout.tags(readout.records).items():
        _, value, quality, _ = readout.value(name)
        assert (value is None) == q.is_bad(quality)
        assert value is None or type(value) is _CLASSES[MbusTag.model_validate(keys).value_type().value]
        assert not isinstance(value, float) or math.isfinite(value)


def respond(data: bytes) -> bytes:
    return SimulatedBus([meter_with({"energy": 1})]).respond(data)


ENTRIES = [
    Entry(check_body, _BODIES, (TelegramError,)),
    Entry(frames.find_response, [b"\0" + frames.long_frame(8, 1, body[2:]) for body in _BODIES]),
    Entry(respond, [frames.selection(NUMBER), frames.short_frame(frames.REQ_UD2, 0)]),
]
