"""The cost of a master's read depends on the points requested, not on the total number of points."""

from __future__ import annotations

import time
from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.dnp3.point_address import FAMILIES
from drivers.dnp3.serving.database import StaticData
from drivers.dnp3.serving.served_point import ServedPoint
from drivers.dnp3.wire.objects import Objects, span
from drivers.dnp3.wire.reading import ReadResponseBuilder
from drivers.dnp3.wire.terms import Qualifier
from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.core.values.conversion import Conversion
from gateway.core.values.point_kind import PointTraits
from gateway.pipeline.flow.values.image import Image

HEADERS = 400  # number of headers that fit in one request


def frozen_database(points: int) -> StaticData:
    """Return a database of counters that have all been frozen once."""
    layout = Layout(
        device="d",
        scan="",
        points=[Point(device="d", tag=f"t{n}", type=ValueType.INT) for n in range(points)],
    )
    served = [
        ServedPoint(
            point=point, layout=layout, column=column, family=FAMILIES["ctr"], index=2 * column, variation=1,
            event_variation=5,
            conversion=Conversion(point=PointTraits.of_type(point.type), wire=FAMILIES["ctr"].wire_form()),
        )
        for column, point in enumerate(layout.points)
    ]  # fmt: skip
    data = StaticData(served, stale_ns={}, device_attributes={}, now_ns=lambda: 1, wall_ns=lambda: 10**18)
    image = Image([layout])
    image.update(Batch(layout=layout, values=tuple(range(points)), received_ns=1, monotonic_ns=1))
    data.look = image.snapshot
    data.keep_frozen(data.rows(data.points(20, None)), 10**18)
    return data


def read_points(data: StaticData, header: Objects) -> list[tuple[int, int]]:
    """Read the points that a header selects and return the index and value of each."""
    blocks = data.read(header.group, header.variation, header.indexes)
    assert isinstance(blocks, list)
    return [pair for block in blocks for pair in zip(block.indexes, block.column("value"), strict=True)]


@pytest.mark.parametrize("group", [20, 21])
def test_points_are_found_by_list_and_by_range(group: int) -> None:
    data = frozen_database(100)
    assert read_points(data, Objects(group, 1, Qualifier.INDEX_8, (6, 7, 2, 6, 250))) == [
        (6, 3),
        (2, 1),
        (6, 3),
    ]
    assert read_points(data, span(group, 5, 10, 1)) == [(6, 3), (8, 4), (10, 5)]


@pytest.mark.integration
@pytest.mark.parametrize("group", [20, 21])
@pytest.mark.parametrize("indexes", [(4,), range(4, 6)])
def test_many_small_reads_do_not_scan_every_point(group: int, indexes: tuple[int, ...] | range) -> None:
    few, many = frozen_database(50), frozen_database(10_000)
    request = [Objects(group, 1, Qualifier.INDEX_8, indexes)] * HEADERS

    def cost_s(data: StaticData) -> float:
        costs = []
        for _ in range(5):
            before = time.thread_time()
            ReadResponseBuilder(request, data)
            costs.append(time.thread_time() - before)
        return min(costs)

    assert cost_s(many) < 10 * cost_s(few)


LAYOUTS = [
    Layout(
        device="d",
        scan=scan,
        points=[Point(device="d", tag=f"{scan}{n}", type=ValueType.INT) for n in range(6)],
    )
    for scan in ("fast", "slow")
]


@st.composite
def served_points(draw: st.DrawFn) -> list[ServedPoint]:
    """Generate served points from two layouts, in any order, with index gaps and varied settings."""
    columns = [(layout, column) for layout in LAYOUTS for column in range(len(layout.points))]
    chosen = draw(st.lists(st.sampled_from(columns), min_size=1, unique=True))
    indexes = draw(st.sets(st.integers(0, 20), min_size=len(chosen), max_size=len(chosen)))
    return [
        ServedPoint(
            point=layout.points[column], layout=layout, column=column, family=FAMILIES[key], index=index,
            variation=draw(st.sampled_from((1, 2))), event_variation=1, has_native=draw(st.booleans()),
            conversion=Conversion(
                point=PointTraits.of_type(layout.points[column].type),
                wire=FAMILIES[key].wire_form(draw(st.sampled_from((1.0, 0.5))) if key == "ai" else 1.0),
            ),
        )
        for (layout, column), index in zip(chosen, sorted(indexes), strict=True)
        for key in [draw(st.sampled_from(("ai", "ai", "ai", "ctr", "bi")))]
    ]  # fmt: skip


@given(served_points(), st.sampled_from((q.GOOD, q.BAD | q.COMM_LOST)), st.integers(0, 2))
def test_reading_all_points_matches_reading_by_list_and_range(
    shown: list[ServedPoint], quality: int, variation: int
) -> None:
    stale_ns = dict.fromkeys(LAYOUTS, 10)
    data = StaticData(
        shown, stale_ns=stale_ns, device_attributes={}, now_ns=lambda: 20, wall_ns=lambda: 10**18
    )
    image = Image(LAYOUTS)
    for layout, read_ns in zip(LAYOUTS, (15, 5), strict=True):
        image.update(
            Batch(
                layout=layout, values=(0, 1, -1, 3, 4, 50), received_ns=1, monotonic_ns=read_ns, native=2,
                quality=(quality, *[q.GOOD] * 5),
            )
        )  # fmt: skip
    data.look = image.snapshot

    def read_rows(group: int, variation: int, indexes: Sequence[int] | None) -> list[tuple[object, ...]]:
        blocks = data.read(group, variation, indexes)
        assert isinstance(blocks, list)
        return [
            (block.group, block.variation, index, *fields)
            for block in blocks
            for index, *fields in zip(block.indexes, *block.columns, strict=True)
        ]

    groups = sorted({point.family.static for point in shown})
    for group in groups:
        everything = read_rows(group, variation, None)
        assert everything == read_rows(
            group, variation, tuple([point.index for point in data.points(group, None)])
        )
        assert everything == read_rows(group, variation, range(21))
    assert read_rows(60, 1, None) == [row for group in groups for row in read_rows(group, 0, None)]
