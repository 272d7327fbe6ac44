"""Decoders, plans and write targets are shared, built on demand, and match their slow equivalents."""

from __future__ import annotations

import random
import struct
from typing import Any

import pytest

from drivers.modbus import decode, planner
from drivers.modbus.assemble import make_driver
from drivers.modbus.field import ORDERS, DataType, Field, OutOfRangeRule
from drivers.modbus.polling import block_decoder
from drivers.modbus.polling.block_decoder import TABLE_DECODES, BlockDecoder
from drivers.modbus.polling.columns import Coded, Codings, moved
from drivers.modbus.polling.scan import BlockRead
from drivers.modbus.polling.scan_parts import tag_model
from drivers.modbus.polling.table_decode import build_table
from drivers.modbus.polling.write_targets import WriteTargets
from drivers.modbus.wire.pdu import Table
from gateway.aio.clock import SystemClock
from gateway.core.values.scale import Scale
from tests.drivers.modbus.rig import RecordingSink, compile_link_parts

HOLDING = Table.HOLDING_REGISTERS
SITE = """
links: {plc: {driver: modbus, host: 10.0.0.1}}
scan: {normal: 1s}
templates:
  t:
    tags:
      a: {at: "hr:0", type: int16, scale: 0.25, invalid: [0x8000], write: {}}
      b: {at: "hr:1", type: float32, write: {}}
devices:
  d1: {link: plc, unit: 1, use: t}
  d2: {link: plc, unit: 2, use: t}
  shifted: {link: plc, unit: 3, use: t, shift: 50}
  own:
    link: plc
    unit: 4
    tags:
      x: {at: "hr:700", type: int16, scale: 0.25, invalid: [0x8000], write: {}}
      y: {at: "hr:701", type: float32}
"""


@pytest.fixture
def generated(monkeypatch: pytest.MonkeyPatch) -> list[object]:
    """The decoders whose source is generated during the test."""
    made: list[object] = []
    make = decode._make

    def record(*arguments: Any) -> decode.Decoder:
        made.append(make(*arguments))
        return make(*arguments)

    monkeypatch.setattr(decode, "_make", record)
    block_decoder._shared_decoder.cache_clear()
    return made


def test_startup_generates_no_code_and_equal_blocks_share_a_decoder(generated: list[object]) -> None:
    parts = compile_link_parts(SITE)
    make_driver(parts, sink=RecordingSink(), clock=SystemClock())
    (decoder,) = {part.get_decoder(part.plan.blocks[0]) for part in parts.scans}
    assert decoder.decode(struct.pack(">hf", 10, 1.5)) == ((2.5, 1.5), 0)
    assert generated == []
    first, second, shifted, _ = parts.scans
    assert first.plan is second.plan is not shifted.plan
    assert first.layout.index is second.layout.index
    targets = WriteTargets(parts.scans)
    one, other = targets.get("shifted", "a"), targets.get("own", "x")
    assert one is not None
    assert other is not None
    assert (one.unit, one.start, other.unit, other.start) == (3, 50, 4, 700)
    assert one.decode is other.decode


def test_a_busy_block_switches_to_generated_code(generated: list[object]) -> None:
    part = compile_link_parts(SITE).scans[0]
    block = part.plan.blocks[0]
    read = BlockRead.deferred(block, pdu=b"", get_decoder=part.get_decoder)
    for number in range(TABLE_DECODES + 2):
        assert len(generated) == (number > TABLE_DECODES)
        read.decode_response(struct.pack(">hf", number, 0.1))
        assert read.values == (number / 4, 0.1)
    assert read.decode is part.get_decoder(block).generated


def test_the_table_decodes_like_generated_code() -> None:
    chance, from_table = random.Random(1), 0
    kinds = [kind for kind in DataType if kind.value.endswith(("t16", "t32", "t64"))]
    scales = [None, None, Scale.from_factor(0.1), Scale.from_factor(-3, 1), Scale.from_factor(1e-20, 0.5)]
    for _ in range(150):
        orders = chance.sample(list(ORDERS.values()), chance.choice([1, 1, 1, 2]))
        fields, offsets, end = [], [], 0
        for _ in range(chance.randint(1, 4)):
            field = Field(
                type=chance.choice(kinds),
                start=0,
                order=chance.choice(orders),
                scale=chance.choice(scales),
                invalid=chance.choice([(), (), (0,)]),
                low=chance.choice([None, None, 0]),
                high=chance.choice([None, None, 1000.5]),
                above=chance.choice(list(OutOfRangeRule)),
            )
            fields.append(field)
            offsets.append(max(0, end + chance.choice([0, 0, 0, 0, 2, -1])))
            end = max(end, offsets[-1] + field.count)
        codings = [Coded(field, field.extent) for field in fields]
        table = build_table(codings, offsets, end + 1)
        expected = decode.compile_block(
            list(map(moved, fields, offsets)), table=HOLDING, start=0, count=end + 1
        )
        for _ in range(10):
            words = [b"\0\0", b"\0\1", b"\x80\0", b"\x7f\xff", b"\xff\xff", chance.randbytes(2)]
            data = b"".join(chance.choices(words, k=end + 1))
            values = None if table is None else table(data)
            if values is not None:
                from_table += 1
                assert repr((values, 0)) == repr(expected(data))  # `repr` distinguishes 1 from 1.0, and -0.0
    assert from_table > 200


def test_a_bad_value_or_length_is_left_to_generated_code() -> None:
    field = Field(type=DataType.UINT16, start=0, invalid=(7,))
    values, quality = BlockDecoder([Coded(field, 1)], [0], HOLDING, 1).decode(b"\0\7")
    assert values == (None,)
    assert quality != 0
    with pytest.raises(ValueError, match="found 3 bytes, expected 2"):
        BlockDecoder([Coded(field, 1)], [0], HOLDING, 1).decode(b"\0\0\0")


def test_tags_that_differ_in_any_setting_get_their_own_coding() -> None:
    settings = [
        "type: uint16", "type: int16", "type: uint16, bits: 1-2", "type: uint16, order: BADC",
        "type: uint16, scale: 2", "type: uint16, invalid: [1]", "type: uint16, range: [0, 5]",
        "type: uint16, range: [0, 5], out_of_range: bad", "type: uint16, range: [0, 5], expr: value + 1",
        'type: uint16, scale: {power: "hr:9"}', "bit: 1", "bit: 2", "type: uint8", "type: uint8, byte: high",
        "type: string, length: 2", "type: string, length: 4", "type: string, length: 4, padding: space",
        "type: string, length: 4, encoding: ascii", "type: bits, length: 3",
    ]  # fmt: skip
    lines = [f'at: "hr:{at}", {text}' for text in settings for at in (3, 12)]
    lines.append('at: "co:3", type: bits, length: 3')
    tags = ", ".join(f"t{number}: {{{line}}}" for number, line in enumerate(lines))
    (part,) = compile_link_parts(
        "links: {plc: {driver: modbus, host: a}}\nscan: {normal: 1s}\n"
        f"devices: {{d: {{link: plc, unit: 1, tags: {{{tags}}}}}}}\n"
    ).scans
    models = [tag_model(spec) for spec in part.device.tags.values()]
    fields = Codings().fields_of(models)
    assert list(fields) == [model.field() for model in models]
    assert fields.codings[0] is fields.codings[1]


def test_planning_in_one_pass_matches_the_general_planner() -> None:
    chance, simple = random.Random(1), 0
    for _ in range(300):
        options = planner.Options(max_hole=chance.randint(0, 3), max_registers=chance.randint(2, 8))
        spans = [
            (chance.choice([HOLDING, Table.INPUT_REGISTERS]), chance.randint(0, 14), chance.randint(1, 2))
            for _ in range(chance.randint(0, 6))
        ]
        spans += spans[:1]
        if chance.random() < 0.8:
            spans.sort()
        values = [planner.RequestedValue(column, *span) for column, span in enumerate(spans)]
        plan = planner.make_plan(values, options)
        simple += "ordered" not in vars(plan._all)
        assert plan.blocks == planner._pack_blocks(plan._atoms, options, holes=(), cuts=frozenset())
    assert simple > 100
