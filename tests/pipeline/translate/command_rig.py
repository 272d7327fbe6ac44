"""Sample command maps, and a parser for their messages."""

from __future__ import annotations

from gateway.core.point import Layout, Point, ValueType
from gateway.pipeline.translate.commands.command import (
    CommandMap,
    CommandSpec,
    ParsedCommand,
    RejectedCommand,
    compile_command_rule,
)
from gateway.pipeline.translate.payload import Format

TAGS = {
    "on": ValueType.BOOL,
    "level": ValueType.INT,
    "sp": ValueType.FLOAT,
    "name": ValueType.STRING,
    "blob": ValueType.BYTES,
    "mode": ValueType.INT,
    "valve": ValueType.BOOL,
}
LABELS = {"mode": ((0, "off"), (1, "auto"), (2, "both"), (3, "both")), "valve": ((0, "closed"), (1, "open"))}
LAYOUT = Layout(
    device="p1",
    scan="fast",
    points=[
        Point(device="p1", tag=tag, type=kind, writable=True, labels=LABELS.get(tag, ()))
        for tag, kind in TAGS.items()
    ],
    attributes={"link": "plc1"},
)
SPEC = CommandSpec(topic="plant/{site}/{device}/{tag}/set", reply="plant/{site}/{device}/{tag}/ack")


def command_map(spec: CommandSpec = SPEC, *layouts: Layout) -> CommandMap:
    return compile_command_rule(spec, layouts or (LAYOUT,), gateway="gw1", site="north")


MAP = command_map()
RAW_MAP = command_map(CommandSpec(topic="{device}/{tag}", format=Format.RAW))
MAPS = {
    form: command_map(CommandSpec(topic="{device}/{tag}", format=form))
    for form in (Format.MSGPACK, Format.CBOR, Format.SENML, Format.SENML_CBOR)
} | {Format.RAW: RAW_MAP, Format.JSON: MAP}


def parse(tag: str, payload: bytes, using: CommandMap = MAP) -> ParsedCommand | RejectedCommand:
    topic = f"plant/north/p1/{tag}/set" if using is MAP else f"p1/{tag}"
    return using.parse(topic.encode(), payload)
