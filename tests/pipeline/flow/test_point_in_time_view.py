"""A point-in-time view of a whole layout agrees with the views of its individual points."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.flow.values.point_in_time import PointInTimeView

COUNT = 3
LAYOUT = Layout(
    device="d", scan="", points=[Point(device="d", tag=f"t{n}", type=ValueType.INT) for n in range(COUNT)]
)
STALE_NS = 10  # the age of a value that is read at 20 and viewed at 30

qualities = st.sampled_from((q.GOOD, q.BAD | q.COMM_LOST, q.UNCERTAIN | q.SUBSTITUTED))


@st.composite
def batches(draw: st.DrawFn) -> Batch:
    columns = draw(
        st.none() | st.sets(st.integers(0, COUNT - 1), min_size=1).map(lambda chosen: (*sorted(chosen),))
    )
    count = COUNT if columns is None else len(columns)
    return Batch(
        layout=LAYOUT, columns=columns, values=tuple(range(count)), received_ns=1,
        monotonic_ns=draw(st.sampled_from((19, 20))), native=draw(st.none() | st.integers(0, 3)),
        quality=draw(qualities | st.lists(qualities, min_size=count, max_size=count).map(tuple)),
    )  # fmt: skip


@given(
    st.lists(batches(), max_size=3).map(lambda items: sorted(items, key=lambda batch: batch.monotonic_ns)),
    st.sampled_from((0, STALE_NS)),
)
def test_view_of_a_whole_layout_matches_the_view_of_each_point(read: list[Batch], stale_ns: int) -> None:
    image = Image([LAYOUT])
    for batch in read:
        image.update(batch)
    moment = PointInTimeView(image.snapshot, [LAYOUT], now_ns=30, stale_ns={LAYOUT: stale_ns})
    layout_view = moment.as_batch(LAYOUT)
    native = layout_view.native if isinstance(layout_view.native, tuple) else (layout_view.native,) * COUNT
    assert [*zip(layout_view.values, layout_view.quality_column(), native, strict=True)] == [
        moment.read_point(LAYOUT, column) for column in range(COUNT)
    ]
