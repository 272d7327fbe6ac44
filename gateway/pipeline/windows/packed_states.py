"""Compact encoding for the states of many window tags.

Fields shared by all tags with a function are stored once.

These are mostly the times, which depend on when a device was read.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import repeat
from typing import Any, Final, TypeAlias

import msgspec

from gateway.core.aggregates.time_functions import Function, State
from gateway.core.aggregates.time_functions import join_states as joined
from gateway.pipeline.windows.plan import WindowTag

IndexGroups: TypeAlias = tuple[tuple[int, ...], ...]
"""The indices of the tags, grouped by function."""
_encode: Final = msgspec.msgpack.Encoder().encode
_unpack: Final = msgspec.msgpack.Decoder(list[tuple[bool, list[Any]]]).decode


@lru_cache(maxsize=64)
def index_groups_of(tags: tuple[WindowTag, ...]) -> IndexGroups:
    """Return the tag indices grouped by function. Cached, because devices of one template share them."""
    return indices_by_function([tag.function for tag in tags])


def indices_by_function(functions: Iterable[str]) -> IndexGroups:
    """Return the tag indices grouped by function, given each tag's function name."""
    by_function: dict[str, list[int]] = {}
    for index, name in enumerate(functions):
        by_function.setdefault(name, []).append(index)
    return tuple(map(tuple, by_function.values()))


def pack_states(states: Sequence[State], groups: IndexGroups) -> bytes:
    """Encode the states compactly. Raises `OverflowError` if an integer has more than 64 bits."""
    return _pack([_packed([states[index] for index in indices]) for indices in groups])


def _pack(functions: list[tuple[bool, Sequence[Any]]]) -> bytes:
    """Encode and copy the result, because the encoder's buffer has up to 50% spare capacity."""
    return bytes(memoryview(_encode(functions)))


def _packed(states: list[State]) -> tuple[bool, Sequence[Any]]:
    """Return (True, fields), each field with one shared value or one per tag, or (False, states) if any is
    None.
    """
    present = [state for state in states if state is not None]
    if len(present) < len(states):
        return False, states if present else ()
    fields = zip(*present, strict=True)
    return True, [(field[0],) if field.count(field[0]) == len(field) else field for field in fields]


def unpack_states(packed: bytes, groups: IndexGroups) -> list[State]:
    """Decode packed states. Lists and tuples within a state both become lists."""
    return _in_tag_order(_unpacked(packed, groups), groups)


def _in_tag_order(grouped_states: Iterable[Iterable[State]], groups: IndexGroups) -> list[State]:
    states: list[State] = [None] * sum(map(len, groups))
    for indices, group_states in zip(groups, grouped_states, strict=True):
        for index, state in zip(indices, group_states, strict=True):
            states[index] = state
    return states


def _unpacked(packed: bytes, groups: IndexGroups) -> Iterator[Iterable[State]]:
    """Yield the decoded states of each function's tags."""
    for indices, (are_fields, stored) in zip(groups, _unpack(packed), strict=True):
        if are_fields:
            yield zip(
                *[repeat(field[0], len(indices)) if len(field) == 1 else field for field in stored],
                strict=True,
            )
        elif stored:
            yield [None if state is None else tuple(state) for state in stored]
        else:
            yield repeat(None, len(indices))


def join_states(
    packed: bytes, groups: IndexGroups, newer: Sequence[list[State]], functions: Sequence[Function]
) -> bytes | list[State]:
    """Merge newer states, grouped by function, into the packed states.

    If an integer has more than 64 bits, return them unpacked, in the form of `unpack_states`.
    """
    together = [
        _join_states(function, list(older), new)
        for function, older, new in zip(functions, _unpacked(packed, groups), newer, strict=True)
    ]
    try:
        return _pack([_packed(states) for states in together])
    except OverflowError:
        return _in_tag_order(together, groups)


def _join_states(function: Function, older: list[State], newer: list[State]) -> list[State]:
    if None in older or None in newer:
        return [joined(function, *pair) for pair in zip(older, newer, strict=True)]
    return list(map(function.join, older, newer))
