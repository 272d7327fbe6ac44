"""History queries and their results. The journal executes the queries."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from datetime import tzinfo
from typing import Final, NamedTuple, TypeAlias

import msgspec

from gateway.core.aggregates.time_functions import FunctionCall, State
from gateway.core.aggregates.time_spans import Every
from gateway.core.consumption import Billing, Consumption
from gateway.core.errors import GatewayError
from gateway.core.meter_entries import DatedEntry
from gateway.core.point import Point, Value
from gateway.core.samples import Gap, Sample

LIMIT_MAX: Final = 10_000  # maximum number of rows in a page

Pages: TypeAlias = "Generator[None, None, HistoryPage]"
"""A generator that reads a bounded amount on each `next`, and finally returns the page."""
PointPredicate: TypeAlias = Callable[[str, str], bool]
"""A predicate that selects points by (device, tag)."""


class HistoryError(GatewayError):
    """A history query is invalid or cannot be completed as requested."""


class RunningEpoch(msgspec.Struct, frozen=True):
    """The current run: its values are valid until `wall_ns`. Epoch 0 means that no run is active."""

    wall_ns: int
    epoch: int


class Moment(NamedTuple):
    """A moment in the gateway's life. Moments are ordered whatever the wall clock showed."""

    epoch: int
    monotonic_ns: int


class Calendar(NamedTuple):
    """Aggregation interval boundaries in local time, as used by windows."""

    every: Every
    zone: tzinfo
    is_rounded: bool = False  # each boundary is rounded down to a full hour of UTC


class Bucket(msgspec.Struct, frozen=True, gc=False):
    """Aggregates of one point over [start_ns, end_ns). They are None if it had no good numeric value."""

    point: Point
    start_ns: int
    end_ns: int
    count: int  # number of good values recorded in the span
    not_good: int  # number of uncertain or bad values recorded in the span
    minimum: float | None
    maximum: float | None
    mean: float | None
    first: Value  # first good value recorded in the span; if none, the value carried over from before
    last: Value
    good: float  # share of the span with a good value, 0 to 1
    good_ns: int = 0  # time with a good value, in nanoseconds
    states: tuple[State, ...] = ()  # states of the requested aggregate functions
    has_nan: bool = False  # whether NaN held for a part of the good time
    is_out_of_order: bool = False  # the clock was set back, so it mixes two periods, or a counter's steps
    consumption: Consumption | None = None  # the result of `delta`, unless the query has `own_ns`


class HistoryQuery(msgspec.Struct, frozen=True, kw_only=True):
    """A history query for the wall clock range [from_ns, to_ns).

    With `every_ns`, it returns aggregates per interval.
    """

    wanted: PointPredicate
    # False only if `wanted` selects no tag of the device, so that its layouts need not be read
    wanted_device: Callable[[str], bool] | None = None
    # returns a faster equivalent of `wanted` for the tags of one device
    wanted_tags: Callable[[str], Callable[[str], object]] | None = None
    from_ns: int
    to_ns: int
    every_ns: int | None = None
    calendar: Calendar | None = None  # spans end at its boundaries; `every_ns` is their usual length
    functions: tuple[FunctionCall, ...] = ()  # aggregate functions; their states are returned in the buckets
    limit: int = 1000  # rows of a page, 1 to `LIMIT_MAX`
    after: str = ""  # cursor: `HistoryPage.after` of the previous page
    recorded_from_ns: int = 0  # earliest recording time by the gateway's clock; applies to raw values
    may_widen_spans: bool = (
        False  # use whole hours where only hourly aggregates are kept; see `HistoryPage.widened`
    )
    own_ns: Mapping[str, tuple[int, int]] = {}
    """Per-device time ranges for aggregates that start later or end earlier, within the first and the last
    span.

    If set, points without any data have no rows.
    """
    continues: bool = False
    """Whether counters continue from the values before the range in `own_ns`.

    Without `own_ns` they always do.
    """
    counted_until: Moment | None = None
    """With `functions`: what happened up to this moment is omitted, even if it is dated within the range."""
    meters: frozenset[str] = frozenset()
    """The tags whose consumption is returned instead of rows; see `consumption_query`."""
    boundaries_ns: tuple[int, ...] = ()  # of the periods of `meters`, ascending
    entries: Mapping[str, Sequence[DatedEntry]] = {}  # by meter, oldest first; by default, all stored ones
    billing: Billing | None = None  # with it, `meters` follow the rule for the boundary of a bill


class HistoryPage(msgspec.Struct, frozen=True, kw_only=True):
    """One page of results: raw rows in recording order, aggregates by time.

    `after` is the next cursor, "" at the end.
    """

    rows: Sequence[Sample | Gap | Bucket]
    after: str
    widened: HistoryQuery | None = None  # the query that was answered, if its spans had to be changed
    # for raw rows: the range starts earlier, where only aggregates are kept
    values_from_ns: int | None = None
    consumption: Mapping[str, Sequence[Consumption]] = {}  # for each of the query's `meters`, by period


def consumption_query(meters: Iterable[str], boundaries_ns: Sequence[int]) -> HistoryQuery:
    """Return the query for the consumption of tags, named `device/tag`, between ascending boundaries.

    It has a single page. The period in progress is counted up to now, and later ones are unknown.
    """
    names = frozenset(meters)
    devices = {name.partition("/")[0] for name in names}
    return HistoryQuery(
        wanted=lambda device, tag: f"{device}/{tag}" in names,
        wanted_device=devices.__contains__,
        from_ns=boundaries_ns[0],
        to_ns=boundaries_ns[-1],
        meters=names,
        boundaries_ns=tuple(boundaries_ns),
    )
