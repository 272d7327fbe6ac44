"""What masters read of many points costs what they ask for, however many there are."""

from __future__ import annotations

import time
from collections.abc import Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.dnp3.database import StaticData
from drivers.dnp3.place import FAMILIES
from drivers.dnp3.shown import ServedPoint
from drivers.dnp3.wire.objects import Objects, span
from drivers.dnp3.wire.reading import Reading
from drivers.dnp3.wire.terms import Qualifier
from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.pipeline.flow.image import Image

HEADERS = 400  # that find room in one request


def data_of(points: int) -> StaticData:
    """Counters, all of them frozen once."""
    layout = Layout(
        device="d",
        scan="",
        points=[Point(device="d", tag=f"t{n}", type=ValueType.INT) for n in range(points)],
    )
    shown = [
        ServedPoint(
            point=point, layout=layout, column=column, family=FAMILIES["ctr"], index=2 * column, variation=1,
            event_variation=5,
        )
        for column, point in enumerate(layout.points)
    ]  # fmt: skip
    data = StaticData(shown, stale_ns={}, says={}, now_ns=lambda: 1, wall_ns=lambda: 10**18)
    image = Image([layout])
    image.update(Batch(layout=layout, values=tuple(range(points)), received_ns=1, monotonic_ns=1))
    data.look = image.snapshot
    data.freeze(data.points(20, None))
    return data


def found(data: StaticData, one: Objects) -> list[tuple[int, int]]:
    """Index and value of each point."""
    blocks = data.read(one.group, one.variation, one.indexes)
    assert isinstance(blocks, list)
    return [pair for block in blocks for pair in zip(block.indexes, block.column("value"), strict=True)]


@pytest.mark.parametrize("group", [20, 21])
def test_points_are_found_by_list_and_by_range(group: int) -> None:
    data = data_of(100)
    assert found(data, Objects(group, 1, Qualifier.INDEX_8, (6, 7, 2, 6, 250))) == [(6, 3), (2, 1), (6, 3)]
    assert found(data, span(group, 5, 10, 1)) == [(6, 3), (8, 4), (10, 5)]


@pytest.mark.parametrize("group", [20, 21])
@pytest.mark.parametrize("indexes", [(4,), range(4, 6)])
def test_many_small_questions_do_not_look_at_every_point(
    group: int, indexes: tuple[int, ...] | range
) -> None:
    few, many = data_of(50), data_of(10_000)
    request = [Objects(group, 1, Qualifier.INDEX_8, indexes)] * HEADERS

    def cost_s(data: StaticData) -> float:
        costs = []
        for _ in range(5):
            before = time.process_time()
            Reading(request, data)
            costs.append(time.process_time() - before)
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
def shown_points(draw: st.DrawFn) -> list[ServedPoint]:
    """Some of two layouts, in any order, with gaps, and told in many ways."""
    columns = [(layout, column) for layout in LAYOUTS for column in range(len(layout.points))]
    chosen = draw(st.lists(st.sampled_from(columns), min_size=1, unique=True))
    indexes = draw(st.sets(st.integers(0, 20), min_size=len(chosen), max_size=len(chosen)))
    return [
        ServedPoint(
            point=layout.points[column], layout=layout, column=column, family=FAMILIES[key], index=index,
            variation=draw(st.sampled_from((1, 2))), event_variation=1, has_native=draw(st.booleans()),
            scale=draw(st.sampled_from((1.0, 0.5))) if key == "ai" else 1.0,
        )
        for (layout, column), index in zip(chosen, sorted(indexes), strict=True)
        for key in [draw(st.sampled_from(("ai", "ai", "ai", "ctr", "bi")))]
    ]  # fmt: skip


@given(shown_points(), st.sampled_from((q.GOOD, q.BAD | q.COMM_LOST)), st.integers(0, 2))
def test_all_points_say_what_they_say_one_after_the_other(
    shown: list[ServedPoint], quality: int, variation: int
) -> None:
    stale_ns = dict.fromkeys(LAYOUTS, 10)
    data = StaticData(shown, stale_ns=stale_ns, says={}, now_ns=lambda: 20, wall_ns=lambda: 10**18)
    image = Image(LAYOUTS)
    for layout, read_ns in zip(LAYOUTS, (15, 5), strict=True):
        image.update(
            Batch(
                layout=layout, values=(0, 1, -1, 3, 4, 50), received_ns=1, monotonic_ns=read_ns, native=2,
                quality=(quality, *[q.GOOD] * 5),
            )
        )  # fmt: skip
    data.look = image.snapshot

    def told(group: int, variation: int, indexes: Sequence[int] | None) -> list[tuple[object, ...]]:
        blocks = data.read(group, variation, indexes)
        assert isinstance(blocks, list)
        return [
            (block.group, block.variation, index, *said)
            for block in blocks
            for index, *said in zip(block.indexes, *block.columns, strict=True)
        ]

    groups = sorted({one.family.static for one in shown})
    for group in groups:
        everything = told(group, variation, None)
        assert everything == told(group, variation, tuple([one.index for one in data.points(group, None)]))
        assert everything == told(group, variation, range(21))
    assert told(60, 1, None) == [row for group in groups for row in told(group, 0, None)]
