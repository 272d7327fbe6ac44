"""Generates the quality tables of bridge-conversions.md from the code. Run this module to update them."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

from drivers.dnp3.quality import QUALITIES as DNP3_QUALITIES
from drivers.dnp3.quality import Flags, quality_to_flags
from drivers.iec104.quality import QUALITIES, descriptor
from drivers.iec104.wire.elements import Quality as Flag
from drivers.modbus.address import parse
from drivers.modbus.server_link import ModbusExposed
from drivers.modbus.serving.register_map import RegisterMap, Served
from drivers.modbus.wire.pdu import ExceptionCode, Table
from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.pipeline.bridges.route import Route
from gateway.pipeline.flow.values.image import Image

CONVERSIONS = Path(__file__).parents[2] / "docs/reference/bridge-conversions.md"
TABLE_QUALITIES = (
    q.GOOD,
    q.UNCERTAIN | q.STALE,
    q.UNCERTAIN | q.OUT_OF_RANGE,
    q.UNCERTAIN | q.OVERFLOW,
    q.UNCERTAIN | q.SUBSTITUTED,
    q.UNCERTAIN | q.BLOCKED,
    q.UNCERTAIN | q.COMM_LOST,
    q.BAD | q.INVALID,
    q.BAD | q.COMM_LOST,
    q.BAD | q.NO_SUCH_ADDRESS,
)
FLAGS = (
    (Flag.IV, "IEC 60870-5-104: IV (invalid)"),
    (Flag.NT, "IEC 60870-5-104: NT (not topical)"),
    (Flag.SB, "IEC 60870-5-104: SB (substituted)"),
    (Flag.BL, "IEC 60870-5-104: BL (blocked)"),
    (Flag.OV, "IEC 60870-5-104: OV (overflow)"),
)
DNP3_FLAGS = (
    (Flags.ANALOG, 0, "DNP3: not ONLINE"),
    (Flags.ANALOG, 2, "DNP3: RESTART, not ONLINE"),
    (Flags.ANALOG, 4, "DNP3: COMM_LOST, not ONLINE"),
    (Flags.ANALOG, 5, "DNP3: COMM_LOST"),
    (Flags.ANALOG, 9, "DNP3: REMOTE_FORCED, LOCAL_FORCED"),
    (Flags.BINARY, 0x21, "DNP3: CHATTER_FILTER"),
    (Flags.ANALOG, 0x21, "DNP3: OVER_RANGE"),
    (Flags.ANALOG, 0x41, "DNP3: REFERENCE_ERROR"),
)
ANALOG_FLAGS = (
    (0x01, "ONLINE"), (0x02, "RESTART"), (0x04, "COMM_LOST"), (0x08, "REMOTE_FORCED"),
    (0x10, "LOCAL_FORCED"), (0x20, "OVER_RANGE"), (0x40, "REFERENCE_ERROR"),
)  # fmt: skip
POINT = Point(device="d", tag="t", type=ValueType.INT)
TARGET = Point(device="e", tag="t", type=ValueType.INT, writable=True)


def on_modbus(quality: int) -> str:
    """Return what a Modbus client reads for the value 7 with this quality."""
    layout = Layout(device="d", scan="s", points=[POINT])
    image = Image([layout])
    value = None if quality & q.BAD else 7
    image.update(Batch(layout=layout, values=(value,), quality=quality, received_ns=1, monotonic_ns=1))
    model = ModbusExposed.model_validate({"at": "hr:0", "type": "uint16"})
    served = Served(
        point=POINT, layout=layout, column=0, table=parse("hr:0").table, field=model.field(), sentinel=None,
        holds=False, quality_at=None, is_writable=False,
    )  # fmt: skip
    snapshot: Any = image.snapshot
    read = RegisterMap(Table.HOLDING_REGISTERS, [served]).read(0, 1, snapshot, 1)
    if isinstance(read, ExceptionCode):
        return f"exception {int(read)}"
    assert read == b"\0\7"
    return "the value"


def on_iec104(quality: int) -> str:
    """Return the flags of a measured value with this quality."""
    flags = descriptor(quality)
    return ", ".join(str(flag.name) for flag, _ in FLAGS if flags & flag) or "no flag"


def on_dnp3(quality: int) -> str:
    """Return the flags of an analog input with this quality."""
    flags = quality_to_flags(quality, Flags.ANALOG)
    return ", ".join(name for bit, name in ANALOG_FLAGS if flags & bit) or "not ONLINE"


def to_a_device(quality: int) -> str:
    written, _code = Route(source=POINT, target=TARGET).convert(None if quality & q.BAD else 7, quality)
    return "yes" if written == 7 else "no"


def with_tables(text: str) -> str:
    """Return the document with its tables regenerated from the code."""
    title = (
        "quality",
        "on a Modbus server",
        "on an IEC 60870-5-104 server",
        "on a DNP3 outstation",
        "written to a device",
    )
    rows = [
        (q.describe(quality), on_modbus(quality), on_iec104(quality), on_dnp3(quality), to_a_device(quality))
        for quality in TABLE_QUALITIES
    ]
    origins = [(label, q.describe(QUALITIES[int(flag)])) for flag, label in FLAGS]
    origins += [(label, q.describe(DNP3_QUALITIES[kind][octet])) for kind, octet, label in DNP3_FLAGS]
    text = text.replace(table_after(text, "qualities"), table(title, *rows))
    return text.replace(table_after(text, "origins"), table(("device flags", "quality"), *origins))


def table_after(text: str, name: str) -> str:
    """Return the table that follows the marker `name`."""
    match = re.search(rf"<!-- {name} -->\n((?:\|.*\n)+)", text)
    assert match is not None
    return match[1]


def table(title: tuple[str, ...], *rows: tuple[str, ...]) -> str:
    lines = (title, ("---",) * len(title), *rows)
    return (
        "".join(f"| {' | '.join(line)} |\n" for line in lines)
        .replace("| --- ", "|---")
        .replace("--- |", "---|")
    )


if __name__ == "__main__":
    CONVERSIONS.write_text(with_tables(CONVERSIONS.read_text()))
