"""States of many tags over time in little room: what all tags with a function have in common is there once.

These are mostly the times, which follow from when a device was read.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import repeat
from typing import Any, Final, TypeAlias

import msgspec

from gateway.core.time_functions import Function, State, joined
from gateway.pipeline.windows.plan import WindowTag

Places: TypeAlias = tuple[tuple[int, ...], ...]
"""Of the tags with each function."""
_encode: Final = msgspec.msgpack.Encoder().encode
_unpack: Final = msgspec.msgpack.Decoder(list[tuple[bool, list[Any]]]).decode


@lru_cache(maxsize=64)
def places_of(tags: tuple[WindowTag, ...]) -> Places:
    """Devices of a template share it."""
    return places_by_function([tag.function for tag in tags])


def places_by_function(functions: Iterable[str]) -> Places:
    """The same by the functions of the tags."""
    found: dict[str, list[int]] = {}
    for place, name in enumerate(functions):
        found.setdefault(name, []).append(place)
    return tuple(map(tuple, found.values()))


def pack_states(states: Sequence[State], places: Places) -> bytes:
    """Raises `OverflowError` where an integer has more than 64 bits."""
    return _pack([_packed([states[place] for place in own]) for own in places])


def _pack(functions: list[tuple[bool, Sequence[Any]]]) -> bytes:
    """A copy: what the encoder gives keeps the room that it had for growing, up to half as much again."""
    return bytes(memoryview(_encode(functions)))


def _packed(states: list[State]) -> tuple[bool, Sequence[Any]]:
    """Whether these are fields, each a value for all or one for each tag; else states."""
    known = [state for state in states if state is not None]
    if len(known) < len(states):
        return False, states if known else ()
    fields = zip(*known, strict=True)
    return True, [(one[0],) if one.count(one[0]) == len(one) else one for one in fields]


def unpack_states(packed: bytes, places: Places) -> list[State]:
    """As they were; what was a list or a tuple within a state is a list."""
    return _placed(_unpacked(packed, places), places)


def _placed(found: Iterable[Iterable[State]], places: Places) -> list[State]:
    states: list[State] = [None] * sum(map(len, places))
    for own, made in zip(places, found, strict=True):
        for place, state in zip(own, made, strict=True):
            states[place] = state
    return states


def _unpacked(packed: bytes, places: Places) -> Iterator[Iterable[State]]:
    """By function."""
    for own, (are_fields, given) in zip(places, _unpack(packed), strict=True):
        if are_fields:
            yield zip(*[repeat(one[0], len(own)) if len(one) == 1 else one for one in given], strict=True)
        elif given:
            yield [None if state is None else tuple(state) for state in given]
        else:
            yield repeat(None, len(own))


def join_states(
    packed: bytes, places: Places, newer: Sequence[list[State]], functions: Sequence[Function]
) -> bytes | list[State]:
    """What followed, by function, is added to what is known of each tag.

    Not packed, as `unpack_states` has them, where an integer has more than 64 bits.
    """
    together = [
        _joined(function, list(older), new)
        for function, older, new in zip(functions, _unpacked(packed, places), newer, strict=True)
    ]
    try:
        return _pack([_packed(states) for states in together])
    except OverflowError:
        return _placed(together, places)


def _joined(function: Function, older: list[State], newer: list[State]) -> list[State]:
    if None in older or None in newer:
        return [joined(function, *both) for both in zip(older, newer, strict=True)]
    return list(map(function.join, older, newer))
