"""Events that are kept together are told, confirmed and lost as if each were by itself."""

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
ONE = 100_000  # ms; together they are further apart than one common time reaches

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
def test_blocks_of_events_are_told_as_single_ones(
    kept: list[tuple[tuple[int, int], int, list[tuple[int, int]], bool]],
    asked: list[tuple[list[tuple[set[int], int, int | None]], int, bool]],
    limit: int,
    are_of_one_class: bool,
) -> None:
    """Classes take turns by when their events happened, for which those of a block have one time."""
    together, apart = EventBuffer((limit,) * 3), EventBuffer((limit,) * 3)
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
            tuple(chain.from_iterable(column)) for column in zip(*[one[2:6] for one in single], strict=True)
        )
        events = Events(group, variation, indexes, flags, values, times, None, is_synchronized)
        together.add(event_class, [events], 0)
        apart.add(event_class, single, 0)
    for wanted, room, is_confirmed in asked:
        found = []
        for buffer in (together, apart):
            said, has_room = buffer.report(
                [Choice(frozenset(one), *more[:1], 0, more[1]) for one, *more in wanted], room
            )
            assert sum(map(len, said)) <= room
            found.append(
                (b"".join(said), has_room, buffer.indications(), buffer.waiting((1, 2, 3)), buffer.lost)
            )
            (buffer.confirm if is_confirmed else buffer.forget)()
            found[-1] += (buffer.capacity(1), buffer.capacity(2), buffer.capacity(3), buffer.indications())
        assert found[0] == found[1]


def told(buffer: EventBuffer, room: int) -> list[Objects]:
    octets, _ = buffer.report([Choice(frozenset({1}))], room)
    return codec.decode(b"".join(octets), Function.RESPONSE)


def test_a_token_comes_back_once_all_of_its_events_are_confirmed() -> None:
    buffer = EventBuffer()
    many = Events(32, 5, range(10), (1,) * 10, range(10), (0,) * 10, "many")
    buffer.add(1, [many, point_event(32, 5, 77, 1, token="one")], 0)
    (first,) = told(buffer, 40)
    assert first.indexes == (0, 1, 2, 3, 4)
    assert buffer.confirm() == []
    (second,) = told(buffer, 2000)
    assert second.indexes == (5, 6, 7, 8, 9, 77)
    assert buffer.forget() == ["many", "one"]
    (again,) = told(buffer, 2000)
    assert again == second
    assert buffer.confirm() == ["many", "one"]
    assert not buffer.waiting((1,))


def test_what_falls_out_of_a_response_is_not_taken_out_twice() -> None:
    buffer = EventBuffer((4, 4, 4))
    buffer.add(1, [Events(2, 1, range(4), (1,) * 4, (0,) * 4, (0,) * 4, "old")], 0)
    told(buffer, 2000)
    assert buffer.add(1, [Events(2, 1, range(3), (1,) * 3, (0,) * 3, (0,) * 3, "new")], 0) == []
    assert buffer.lost == 3
    assert buffer.confirm() == ["old"]
    assert buffer.capacity(1) == 1
    assert [one.indexes for one in told(buffer, 2000)] == [(0, 1, 2)]


def test_classes_take_turns_by_when_their_events_happened() -> None:
    buffer = EventBuffer()
    for event_class in (1, 2):  # one after the other, as after an outage
        for hour in (1, 2, 3):
            buffer.add(event_class, [point_event(32, 7, event_class, 1, hour, hour * 3_600_000)], 0)
    octets, _ = buffer.report([Choice(frozenset({1, 2}))], 2000)
    (found,) = codec.decode(b"".join(octets), Function.RESPONSE)
    assert list(zip(found.column("value"), found.indexes, strict=True)) == [
        (1, 1), (1, 2), (2, 1), (2, 2), (3, 1), (3, 2)
    ]  # fmt: skip
