"""Converting a batch block by block gives the same result as converting each point separately."""

from __future__ import annotations

from collections.abc import Sequence

from hypothesis import given
from hypothesis import strategies as st

from drivers.dnp3.point_address import FAMILIES
from drivers.dnp3.serving.blocks import split_into_blocks
from drivers.dnp3.serving.served_point import ServedPoint
from drivers.dnp3.wire.points import static_objects
from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.values.conversion import Conversion
from gateway.core.values.point_kind import PointTraits

KEYS = ("ai", "ai", "ctr", "bi", "bo", "dbi", "os")
TYPES = {"bi": ValueType.BOOL, "bo": ValueType.BOOL, "dbi": ValueType.INT, "os": ValueType.STRING}
VALUES = {
    ValueType.BOOL: st.booleans(),
    ValueType.INT: st.integers(-2, 5),
    ValueType.STRING: st.text(max_size=3),
}
QUALITIES = st.sampled_from((q.GOOD, q.BAD | q.COMM_LOST, q.UNCERTAIN | q.SUBSTITUTED, q.UNCERTAIN | q.STALE))
LAYOUT = Layout(
    device="d",
    scan="",
    points=[Point(device="d", tag=f"t{n}", type=TYPES.get(key, ValueType.INT)) for n, key in enumerate(KEYS)],
)


def served_point(column: int, scale: float, *, has_native: bool) -> ServedPoint:
    traits = PointTraits.of_type(LAYOUT.points[column].type)
    return ServedPoint(
        point=LAYOUT.points[column], layout=LAYOUT, column=column, family=FAMILIES[KEYS[column]],
        index=100 + column, variation=0, event_variation=2, event_class=1, has_native=has_native,
        conversion=Conversion(point=traits, wire=FAMILIES[KEYS[column]].wire_form(scale)),
    )  # fmt: skip


@st.composite
def batches(draw: st.DrawFn) -> Batch:
    columns = draw(st.none() | st.lists(st.integers(0, len(KEYS) - 1), min_size=1, max_size=9).map(tuple))
    chosen: Sequence[int] = range(len(KEYS)) if columns is None else columns
    values: list[Value] = [draw(VALUES[LAYOUT.points[column].type]) for column in chosen]
    count = len(values)

    def column_of(strategy: st.SearchStrategy[int]) -> st.SearchStrategy[int | tuple[int, ...]]:
        return strategy | st.lists(strategy, min_size=count, max_size=count).map(tuple)

    return Batch(
        layout=LAYOUT, values=tuple(values), received_ns=0, columns=columns,
        quality=draw(column_of(QUALITIES)), native=draw(st.none() | column_of(st.integers(0, 0x7F))),
    )  # fmt: skip


@given(batches(), st.sampled_from((1.0, 0.1)), st.booleans())
def test_block_conversion_matches_per_point_conversion(batch: Batch, scale: float, has_native: bool) -> None:
    by_column = {column: (served_point(column, scale, has_native=has_native),) for column in range(len(KEYS))}
    columns = range(len(KEYS)) if batch.columns is None else batch.columns
    converted = []
    for block in split_into_blocks(by_column, columns, class_of=lambda _: 1, deadband_of=lambda _: 0.0):
        flags, values = block.flags_and_values(batch)
        converted += zip(block.points, flags, values, strict=True)
    quality = batch.quality_column()
    native = batch.native if isinstance(batch.native, tuple) else (batch.native,) * len(batch.values)
    assert converted == [
        (100 + column, *by_column[column][0].to_wire(batch.values[row], quality[row], native[row]))
        for row, column in enumerate(columns)
    ]


def test_negative_counter_is_reported_offline() -> None:
    counter = served_point(KEYS.index("ctr"), 1.0, has_native=False)
    assert counter.to_wire(-1, q.GOOD, None) == (0, 0), "not ONLINE, and never 4294967295"


def test_scaled_counter_loses_no_count_to_rounding() -> None:
    flags, steps = served_point(KEYS.index("ctr"), 1.1, has_native=False).to_wire(33, q.GOOD, None)
    assert [*static_objects(20, 1, 0, [flags], [steps], [0]).column("value")] == [30], "not 29.999…"


def test_long_string_is_truncated_at_a_character_boundary() -> None:
    text = served_point(KEYS.index("os"), 1.0, has_native=False)
    assert text.to_wire("ü" * 200, q.GOOD, None)[1].decode() == "ü" * 127
    assert text.to_wire("", q.GOOD, None)[1] == b"\0", "there is no empty one"
