"""`suppress_intermediate` hides a moving switch, and reports one that stays."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchKind
from gateway.core.point import Layout, Point, ValueType
from gateway.pipeline.flow.stages.intermediate_states import IntermediateStates
from gateway.pipeline.flow.streams.receipts import COMMITTED
from tests.drivers.iec104.bay import CONFIRMED, DONE, MOVING, OFF, ON, play

LAYOUT = Layout(
    device="bay", scan="", points=[Point(device="bay", tag=tag, type=ValueType.INT) for tag in "ab"]
)
LIMIT = 5


def test_a_centre_sees_only_the_switch_that_stays_in_between(tmp_path):
    async def story(bay):
        await bay.command(OFF)
        await bay.move(MOVING)
        await bay.move(OFF)
        await bay.terminate()
        await bay.move(MOVING)
        await bay.rest(2)
        assert bay.seen() == [CONFIRMED, (OFF, 11), DONE]
        await bay.rest(1)
        assert bay.seen() == [(MOVING, 3)]
        await bay.move(ON)
        assert bay.seen() == [(ON, 3)]

    play(tmp_path, story, ("double, write: {}", "double, suppress_intermediate: 3s, write: {}"))


events = st.lists(st.tuples(st.sampled_from((2, 4, 6)), st.sampled_from((0, 0, 1, 2, 3, None))), max_size=10)


@given(events, st.booleans())
def test_only_an_intermediate_state_with_an_end_position_in_time_is_dropped(steps, is_buffered):
    timed, now = [], 0
    for pause, value in steps:
        if not (timed and value == 0 == timed[-1][1]):
            timed.append((now := now + pause, value))
    expected = [
        (at, value)
        for (at, value), (next_at, following) in zip(timed, [*timed[1:], (0, None)], strict=False)
        if not (value == 0 and following in {1, 2} and next_at - at <= LIMIT)
    ]
    passed, stage = [], IntermediateStates(lambda: None)
    stage.configure({LAYOUT: {0: LIMIT}})
    put = stage.route(lambda batch: passed.extend(batch.rows()) or COMMITTED)
    for part in [timed] * bool(timed) if is_buffered else [[event] for event in timed]:
        stage.release(part[-1][0], put)
        rows = [(column, at, value) for at, value in part for column in (0, 1)]
        columns, times, values = zip(*rows, strict=True)
        quality = tuple(q.BAD if value is None else q.GOOD for value in values)
        put(
            Batch(
                layout=LAYOUT, columns=columns, values=values, quality=quality, source_time_ns=times,
                kind=BatchKind.EVENT, received_ns=0, monotonic_ns=part[-1][0],
            )
        )  # fmt: skip
    stage.release(now + LIMIT, put)
    by_tag = {tag: [(at, value) for point, value, _, at in passed if point.tag == tag] for tag in "ab"}
    assert by_tag == {"a": expected, "b": timed}
