"""Backfill requests to the history, for the part of a span before its first received value."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple, TypeAlias

import msgspec

from gateway.core.aggregates.time_functions import State
from gateway.core.history import Moment
from gateway.core.point import Layout
from gateway.pipeline.windows.plan import WindowGroup


class MissingTag(NamedTuple):
    """A tag to backfill, and the source of its values."""

    place: int  # column in the group
    source: Layout
    column: int  # column in the source
    function: str

    @classmethod
    def of(cls, group: WindowGroup, column: int) -> MissingTag:
        """Return the tag in a column of a group."""
        tag = group.tags[column]
        return cls(column, group.sources[tag.source], tag.column, tag.function)


class TagHistory(NamedTuple):
    """The history of one tag: the state of each step, and how much of each step has data."""

    states: Sequence[State]
    known_ns: Sequence[int]


BackfillCallback: TypeAlias = Callable[[Mapping[int, TagHistory]], None]
"""A callback that receives the history, keyed by `MissingTag.place`."""


class BackfillRequest(msgspec.Struct, frozen=True, eq=False):
    """A wall-clock time range that is missing for some tags of a group."""

    tags: Sequence[MissingTag]
    from_ns: int
    to_ns: int
    step_ns: int  # the last step may be shorter; 0 means a single step
    span_ns: int  # start of the span, which groups share even if they lack different ranges
    put: BackfillCallback
    counted_until: Moment | None = None  # when the state that the range continues was saved

    @property
    def steps(self) -> int:
        """The number of steps in the range."""
        return -((self.from_ns - self.to_ns) // self.step_ns) if self.step_ns else 1
