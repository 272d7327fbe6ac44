"""States of windowed tags are packed while they are idle."""

from __future__ import annotations

import random

import msgspec
import pytest

from gateway.pipeline.windows.packed_states import index_groups_of, pack_states, unpack_states
from gateway.pipeline.windows.plan import WindowTag


def tags(*functions: str) -> tuple[WindowTag, ...]:
    return tuple(
        [
            WindowTag(function=name, source=0, column=0, inside="", text=str(n))
            for n, name in enumerate(functions)
        ]
    )


@pytest.mark.parametrize("seed", range(20))
def test_each_tag_gets_its_own_state_back(seed: int) -> None:
    dice = random.Random(seed)
    functions = [dice.choice(["mean", "min", "slope"]) for _ in range(dice.randrange(1, 30))]
    sizes = {"mean": 2, "min": 1, "slope": 7}
    unknown = dice.choice([0, 0.2, 1])
    states = [
        None if dice.random() < unknown else tuple(dice.choice([5, 5, 0.5, None]) for _ in range(sizes[name]))
        for name in functions
    ]
    positions = index_groups_of(tags(*functions))
    assert unpack_states(pack_states(states, positions), positions) == states


def test_values_common_to_all_states_are_stored_once() -> None:
    positions = index_groups_of(tags(*["mean"] * 100))
    alike = pack_states([(number * 0.1, 1234.5) for number in range(100)], positions)
    assert len(alike) < 100 * 9 + 20, "a number has nine bytes"


def test_integers_beyond_64_bits_raise_overflow_error() -> None:
    positions = index_groups_of(tags("min"))
    with pytest.raises(OverflowError):
        pack_states([(1 << 70,)], positions)


def test_nested_states_come_back_as_lists() -> None:
    positions = index_groups_of(tags("percentile"))
    state = (4, ((1.5, 2.0), (3.0, 4.0)))
    [unpacked] = unpack_states(pack_states([state], positions), positions)
    assert msgspec.json.encode(unpacked) == msgspec.json.encode(state)
