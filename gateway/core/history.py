"""Queries for past values, and their results. The journal answers them."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from datetime import tzinfo
from typing import NamedTuple, TypeAlias

import msgspec

from gateway.core.point import Point, Value
from gateway.core.samples import Gap, Sample
from gateway.core.time_functions import FunctionCall, State
from gateway.core.time_spans import Every

Wanted: TypeAlias = Callable[[str, str], bool]
"""Whether (device, tag) is asked for."""


class Calendar(NamedTuple):
    """Span boundaries in local time, as windows have them."""

    every: Every
    zone: tzinfo


class Bucket(msgspec.Struct, frozen=True, kw_only=True):
    """One point in [start_ns, end_ns). None where there was nothing good, or no number."""

    point: Point
    start_ns: int
    end_ns: int
    count: int  # good values recorded in it
    not_good: int  # others recorded in it
    minimum: float | None
    maximum: float | None
    mean: float | None
    first: Value  # of the good values recorded in it; without any, the value that held
    last: Value
    good: float  # share of the span with a good value, 0 to 1
    good_ns: int = 0  # the same as a length
    states: tuple[State, ...] = ()  # of the functions asked for
    has_nan: bool = False  # whether NaN held for a part of the good time


class Question(msgspec.Struct, frozen=True, kw_only=True):
    """Which values of [from_ns, to_ns), by wall clock. With `every_ns` aggregates over spans of so long."""

    wanted: Wanted
    from_ns: int
    to_ns: int
    every_ns: int | None = None
    calendar: Calendar | None = None  # spans end at its boundaries; `every_ns` is their usual length
    functions: tuple[FunctionCall, ...] = ()  # their states are in the buckets
    limit: int = 1000  # rows of a page, 1 to `LIMIT_MAX`
    after: str = ""  # `Page.after` of the page before
    recorded_from_ns: int = 0  # by our clock; for raw values
    own_ns: Mapping[str, tuple[int, int]] = {}
    """Of devices whose aggregates begin later or end earlier, within the first and the last span.

    With it, points of which nothing is known have no rows.
    """
    continues: bool = False
    """With `own_ns`: whether counters continue from the values before it. Without it they always do."""


class Page(msgspec.Struct, frozen=True, kw_only=True):
    """Rows in the order of recording; aggregates by time. `after` asks for the next page, "" at the end."""

    rows: Sequence[Sample | Gap | Bucket]
    after: str
