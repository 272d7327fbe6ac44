"""What the history is asked for: the part of spans before the first values that came in."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, TypeAlias

import msgspec

from gateway.core.point import Layout
from gateway.core.time_functions import State


class MissingTag(NamedTuple):
    """Where a tag of the group has its values from."""

    place: int  # in the group
    source: Layout
    column: int  # there
    function: str


class Known(NamedTuple):
    """What the history has of one tag: of each step, and for how long it is known."""

    states: Sequence[State]
    known_ns: Sequence[int]


Put: TypeAlias = Callable[[Mapping[int, Known]], None]
"""By `MissingTag.place`."""


class Missing(msgspec.Struct, frozen=True, eq=False):
    """Of the tags of a group that miss the same time, by the clock on the wall."""

    tags: Sequence[MissingTag]
    from_ns: int
    to_ns: int
    step_ns: int  # the last one may be shorter; 0: all of it is one
    span_ns: int  # the beginning of the span, which groups have in common whatever each of them misses
    put: Put

    @property
    def steps(self) -> int:
        """How many."""
        return -((self.from_ns - self.to_ns) // self.step_ns) if self.step_ns else 1
