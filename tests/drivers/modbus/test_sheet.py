"""Register maps built from points, checked against the expected content of each address."""

from __future__ import annotations

import struct
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.modbus.decode import compile_block
from drivers.modbus.encode import encode
from drivers.modbus.field import ORDERS, DataType, Family, Field, Half
from drivers.modbus.serving.pack import compile_pack
from drivers.modbus.serving.register_map import RegisterMap, Served, overlap
from drivers.modbus.wire.pdu import ExceptionCode, Table
from gateway.core import quality as q
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.values.scale import Scale

HOLDING = Table.HOLDING_REGISTERS


class FakeSnapshot:
    """A snapshot that tests can modify."""

    def __init__(self, count: int) -> None:
        self.change = 0
        self.values: tuple[Value, ...] = (None,) * count
        self.quality: int | tuple[int, ...] = q.BAD | q.NOT_YET_READ
        self.monotonic_ns: int | list[int] = 0

    def show(self, values: tuple[Value, ...], quality: int | tuple[int, ...] = 0) -> None:
        self.change, self.values, self.quality = self.change + 1, values, quality


def layout_of(count: int) -> Layout:
    points = [Point(device="d", tag=f"t{n}", type=ValueType.INT, writable=True) for n in range(count)]
    return Layout(device="d", scan="s", points=points)


def served_point(layout: Layout, column: int, field: Field, **keys: Any) -> Served:
    return Served(
        point=layout.points[column], layout=layout, column=column, table=HOLDING, field=field, **keys
    )


def uint16(start: int, **keys: Any) -> Field:
    return Field(type=DataType.UINT16, start=start, **keys)


def unpack_registers(result: object) -> object:
    return list(struct.unpack(f">{len(result) // 2}H", result)) if isinstance(result, bytearray) else result


def test_unread_and_bad_values_give_the_matching_exception() -> None:
    layout, snapshot = layout_of(2), FakeSnapshot(2)
    sheet = RegisterMap(HOLDING, [served_point(layout, 0, uint16(0)), served_point(layout, 1, uint16(1))])
    no_response = ExceptionCode.GATEWAY_TARGET_DEVICE_FAILED_TO_RESPOND

    def read(start: int, count: int) -> object:
        return unpack_registers(sheet.read(start, count, lambda _layout: snapshot, 0))

    assert read(0, 2) is no_response
    snapshot.show((5, 6))
    assert (read(0, 2), read(1, 1), read(1, 2)) == ([5, 6], [6], ExceptionCode.ILLEGAL_DATA_ADDRESS)
    snapshot.show((5, None), (0, q.BAD | q.COMM_LOST))
    assert (read(0, 1), read(0, 2)) == ([5], no_response)
    snapshot.show((5, None), (0, q.BAD | q.INVALID))
    assert read(1, 1) is ExceptionCode.SERVER_DEVICE_FAILURE
    snapshot.show((5, 70_000))
    assert read(1, 1) is ExceptionCode.SERVER_DEVICE_FAILURE, "no register shows another number"
    snapshot.show((5, 8), (q.UNCERTAIN | q.OUT_OF_RANGE, 0))
    assert read(0, 2) == [5, 8], "uncertain is a value"


def test_sentinel_held_value_and_quality_register() -> None:
    layout, snapshot = layout_of(2), FakeSnapshot(2)
    sheet = RegisterMap(
        HOLDING,
        [
            served_point(layout, 0, uint16(0), sentinel=b"\xff\xff", quality_at=1),
            served_point(layout, 1, uint16(2), holds=True, quality_at=3),
        ],
    )
    seen = []
    for values, quality in (
        ((None, None), q.BAD | q.NOT_YET_READ),
        ((7, 8), 0),
        ((9, 10), q.UNCERTAIN | q.OUT_OF_RANGE),
        ((None, None), q.BAD | q.COMM_LOST),
    ):
        snapshot.show(values, quality)
        seen.append(
            (
                unpack_registers(sheet.read(0, 2, lambda _: snapshot, 0)),
                unpack_registers(sheet.read(2, 2, lambda _: snapshot, 0)),
            )
        )
    assert seen == [
        ([0xFFFF, 2], [0, 2]),
        ([7, 0], [8, 0]),
        ([9, 1], [10, 1]),
        ([0xFFFF, 2], [10, 2]),
    ]


def test_stale_value_is_never_served_as_fresh() -> None:
    layout, snapshot = layout_of(2), FakeSnapshot(2)
    items = [served_point(layout, 0, uint16(0)), served_point(layout, 1, uint16(1), quality_at=2)]
    sheet = RegisterMap(HOLDING, items, stale_ns={layout: 100})
    no_response = ExceptionCode.GATEWAY_TARGET_DEVICE_FAILED_TO_RESPOND
    snapshot.show((5, 6))

    def read(now_ns: int) -> tuple[object, object]:
        get_snapshot = lambda _layout: snapshot  # noqa: E731 - twice in a line
        return unpack_registers(sheet.read(0, 1, get_snapshot, now_ns)), unpack_registers(
            sheet.read(1, 2, get_snapshot, now_ns)
        )

    assert read(100) == ([5], [6, 0])
    assert read(101) == (no_response, [6, 1]), "no longer polled: only the quality register shows that"
    snapshot.show((5, 6))
    snapshot.monotonic_ns = 150
    assert read(200) == ([5], [6, 0])
    snapshot.show((5, 6), q.UNCERTAIN | q.STALE)
    assert read(200) == (no_response, [6, 1]), "the device responds, but its counter has stopped"


def test_points_that_share_a_register_keep_their_bits() -> None:
    layout, snapshot = layout_of(3), FakeSnapshot(3)
    fields = [
        Field(type=DataType.BOOL, start=4, bit=0),
        uint16(4, bits=(4, 7)),
        Field(type=DataType.UINT8, start=4, half=Half.HIGH),
    ]
    items = [served_point(layout, n, field, is_writable=True) for n, field in enumerate(fields)]
    assert overlap(items) is None
    assert (
        overlap([*items, served_point(layout, 0, uint16(3)), served_point(layout, 0, uint16(4))]) is not None
    )
    sheet = RegisterMap(HOLDING, items)
    snapshot.show((True, 5, 0xAB))
    assert unpack_registers(sheet.read(4, 1, lambda _: snapshot, 0)) == [0xAB51]

    def decode(item: Served, data: bytes) -> Value:
        block = compile_block([item.field], table=HOLDING, start=item.start, count=1)
        return block(data)[0][0]

    def writes_for(data: bytes) -> object:
        writes = sheet.writes(4, data, decode, lambda _: snapshot, 0)
        return [(change.served.point.tag, change.value) for change in writes if not change.is_shown]

    assert writes_for(b"\xab\x61") == [("t1", 6)], "only changed values are written"
    assert writes_for(b"\xab\x51") == []
    snapshot.show((False, 5, 0xAB))
    assert writes_for(b"\xab\x51") == [("t0", True)], "compared with the current value, not the last one read"
    snapshot.show((None, 5, 0xAB), (q.BAD | q.COMM_LOST, 0, 0))
    assert writes_for(b"\xab\x50") == [("t0", False)], (
        "the device is offline and its value unknown, so it is written"
    )


def test_sentinel_is_not_written_back() -> None:
    layout, snapshot = layout_of(2), FakeSnapshot(2)
    items = [
        served_point(layout, 0, uint16(0), sentinel=b"\x80\x00", is_writable=True),
        served_point(layout, 1, uint16(1), is_writable=True),
    ]
    sheet = RegisterMap(HOLDING, items)
    snapshot.show((None, 7), (q.BAD | q.COMM_LOST, 0))
    block = sheet.read(0, 2, lambda _: snapshot, 0)
    assert block == b"\x80\x00\x00\x07"

    def write(data: bytes) -> object:
        return sheet.writes(0, data, lambda item, own: int.from_bytes(own, "big"), lambda _: snapshot, 0)

    none = write(b"\x80\x00\x00\x08")
    assert isinstance(none, list)
    assert [change.value for change in none] == [None, 8], "None is then rejected, with an audit record"
    changes = write(b"\x00\x05\x00\x08")
    assert isinstance(changes, list)
    assert [change.value for change in changes] == [5, 8]


def test_gaps_read_as_zero_only_if_configured() -> None:
    layout, snapshot = layout_of(2), FakeSnapshot(2)
    items = [served_point(layout, 0, uint16(10)), served_point(layout, 1, uint16(13))]
    snapshot.show((1, 2))
    assert (
        RegisterMap(HOLDING, items).read(10, 4, lambda _: snapshot, 0) is ExceptionCode.ILLEGAL_DATA_ADDRESS
    )
    filled = RegisterMap(HOLDING, items, fills_gaps=True)
    assert unpack_registers(filled.read(10, 4, lambda _: snapshot, 0)) == [1, 0, 0, 2]
    assert filled.read(9, 2, lambda _: snapshot, 0) is ExceptionCode.ILLEGAL_DATA_ADDRESS


NUMBERS = [
    kind for kind in DataType if kind.family in {Family.WHOLE, Family.FLOAT, Family.BCD, Family.MOD10K}
]


@settings(deadline=None, max_examples=400)
@given(
    st.sampled_from(NUMBERS),
    st.sampled_from(list(ORDERS.values())),
    st.sampled_from([None, Scale.from_factor(0.5, 3)]),
    st.one_of(st.integers(-(1 << 70), 1 << 70), st.floats(), st.booleans(), st.just("x")),
)
def test_compiled_packer_matches_encode(kind: DataType, order: Any, scale: Scale | None, value: Any) -> None:
    field = Field(type=kind, start=0, order=order, scale=scale)
    pack = compile_pack(field)
    try:
        expected = encode(field, value)
    except ValueError:
        with pytest.raises(ValueError):
            pack(value)
        return
    assert pack(value) == expected
