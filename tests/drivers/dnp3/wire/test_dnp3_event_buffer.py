"""Events stored in blocks are reported, confirmed and lost exactly like single events."""

from __future__ import annotations

from itertools import chain

from hypothesis import given
from hypothesis import strategies as st

from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.event_buffer import Choice, EventBuffer, Events
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import Function
from tests.drivers.dnp3.plant import point_event

KINDS = ((2, 2), (2, 3), (4, 3), (32, 7), (43, 2))
ONE = 100_000  # ms; the events span more than one common time of occurrence can cover

runs = st.lists(
    st.tuples(
        st.sampled_from(KINDS),
        st.integers(1, 3),  # class
        st.lists(st.tuples(st.integers(0, 300), st.integers(0, 9)), min_size=1, max_size=12),  # point, time
        st.booleans(),  # whether the clock was synchronised
    ),
    max_size=8,
)
choices = st.lists(
    st.tuples(
        st.sets(st.integers(1, 3), min_size=1), st.sampled_from((0, 2, 32)), st.none() | st.integers(0, 9)
    ),
    min_size=1,
    max_size=3,
)


@given(
    runs,
    st.lists(st.tuples(choices, st.integers(20, 400), st.booleans()), max_size=5),
    st.integers(3, 30),
    st.booleans(),
)
def test_blocks_of_events_are_reported_like_single_events(
    kept: list[tuple[tuple[int, int], int, list[tuple[int, int]], bool]],
    asked: list[tuple[list[tuple[set[int], int, int | None]], int, bool]],
    limit: int,
    are_of_one_class: bool,
) -> None:
    """Classes are interleaved by event time, so the events of a block share one time."""
    together, separate = EventBuffer((limit,) * 3), EventBuffer((limit,) * 3)
    for (group, variation), event_class, points, is_synchronized in kept:
        if are_of_one_class:
            event_class = 1
        else:
            points = [(point, points[0][1]) for point, _ in points]
        single = [
            point_event(group, variation, point, 1, 40_000 * (time % 2), time * ONE // 5)._replace(
                is_synchronized=is_synchronized
            )
            for point, time in points
        ]
        indexes, flags, values, times = (
            tuple(chain.from_iterable(column))
            for column in zip(*[event[2:6] for event in single], strict=True)
        )
        events = Events(group, variation, indexes, flags, values, times, None, is_synchronized)
        together.add(event_class, [events], 0)
        separate.add(event_class, single, 0)
    for selection, space, is_confirmed in asked:
        results = []
        for buffer in (together, separate):
            reported, has_room = buffer.report(
                [Choice(frozenset(classes), *more[:1], 0, more[1]) for classes, *more in selection], space
            )
            assert sum(map(len, reported)) <= space
            results.append(
                (b"".join(reported), has_room, buffer.indications(), buffer.waiting((1, 2, 3)), buffer.lost)
            )
            (buffer.confirm if is_confirmed else buffer.requeue_unconfirmed)()
            results[-1] += (buffer.capacity(1), buffer.capacity(2), buffer.capacity(3), buffer.indications())
        assert results[0] == results[1]


def reported_objects(buffer: EventBuffer, space: int) -> list[Objects]:
    octets, _ = buffer.report([Choice(frozenset({1}))], space)
    return codec.decode(b"".join(octets), Function.RESPONSE)


def test_token_is_returned_once_all_its_events_are_confirmed() -> None:
    buffer = EventBuffer()
    many = Events(32, 5, range(10), (1,) * 10, range(10), (0,) * 10, "many")
    buffer.add(1, [many, point_event(32, 5, 77, 1, token="one")], 0)
    (first,) = reported_objects(buffer, 40)
    assert first.indexes == (0, 1, 2, 3, 4)
    assert buffer.confirm() == []
    (second,) = reported_objects(buffer, 2000)
    assert second.indexes == (5, 6, 7, 8, 9, 77)
    assert buffer.requeue_unconfirmed() == ["many", "one"]
    (resent,) = reported_objects(buffer, 2000)
    assert resent == second
    assert buffer.confirm() == ["many", "one"]
    assert not buffer.waiting((1,))


def test_events_evicted_while_unconfirmed_are_not_removed_twice() -> None:
    buffer = EventBuffer((4, 4, 4))
    buffer.add(1, [Events(2, 1, range(4), (1,) * 4, (0,) * 4, (0,) * 4, "old")], 0)
    reported_objects(buffer, 2000)
    assert buffer.add(1, [Events(2, 1, range(3), (1,) * 3, (0,) * 3, (0,) * 3, "new")], 0) == []
    assert buffer.lost == 3
    assert buffer.confirm() == ["old"]
    assert buffer.capacity(1) == 1
    assert [header.indexes for header in reported_objects(buffer, 2000)] == [(0, 1, 2)]


def test_classes_are_interleaved_by_event_time() -> None:
    buffer = EventBuffer()
    for event_class in (1, 2):  # one after the other, as after an outage
        for hour in (1, 2, 3):
            buffer.add(event_class, [point_event(32, 7, event_class, 1, hour, hour * 3_600_000)], 0)
    octets, _ = buffer.report([Choice(frozenset({1, 2}))], 2000)
    (reported,) = codec.decode(b"".join(octets), Function.RESPONSE)
    assert list(zip(reported.column("value"), reported.indexes, strict=True)) == [
        (1, 1), (1, 2), (2, 1), (2, 2), (3, 1), (3, 2)
    ]  # fmt: skip
