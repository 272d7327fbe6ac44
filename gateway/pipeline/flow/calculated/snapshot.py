"""The state from which calculated tags continue after a reload, a restart or a takeover.

In each case, `snapshot(cause)` offers the state by identity, and `resume(snapshot, cause)` continues from it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from enum import Enum
from typing import TYPE_CHECKING, Any, Final

import msgspec

from gateway.core.point import Layout
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPoint

if TYPE_CHECKING:  # a site without calculated tags does not load them
    from gateway.pipeline.flow.calculated.calculated_tag import CalculatedTag
    from gateway.pipeline.flow.calculated.span_series import SpanSeries
    from gateway.pipeline.flow.conversion.expressions import ValueAndQuality

REPLAY_PAGE: Final = "replay "  # the start of the keys of `WaitingLog` among the journal's positions


class Cause(Enum):
    """Why state passes from one owner to another."""

    RELOAD = "reload"  # new tags get everything, so that unchanged ones do not notice
    RESTART = "restart"  # new tags get each `Count`: the value of `prev`, or what a detector has learned
    TAKEOVER = "takeover"  # running tags get the `Total` of each tag with `prev` from the other gateway


class Total(msgspec.Struct, frozen=True, array_like=True):
    """A tag's `Count`, and the last sample that it includes. The gateways of a pair exchange this form."""

    count: Count
    is_counting: bool = False  # its inputs are being read
    inputs: tuple[Any, ...] | None = None
    age_ns: int | None = None
    source_ns: int | None = None
    origin: str = ""  # as in `StateKey`; the partner may still have another configuration


class RunningTag(msgspec.Struct, frozen=True):
    """A tag at the time of a reload."""

    tag: CalculatedTag
    shown: ValueAndQuality
    hidden: ValueAndQuality | None  # its own result, while it is overridden
    bound: tuple[float, float] | None  # as in `Slots.bounds`


class RunningSpans(msgspec.Struct, frozen=True):
    """The tags with a span grid at the time of a reload. The fields are as in `SpanJoin`."""

    series: Collection[SpanSeries] = ()
    outputs: Mapping[str, tuple[Layout, int]] = {}
    current: Mapping[str, ValueAndQuality] = {}
    forced: Mapping[str, ValueAndQuality] = {}


class StateSnapshot(msgspec.Struct, frozen=True):
    """The state of calculated tags. Only `totals` can leave the process; the rest is for a reload."""

    totals: Mapping[str, Total] = {}  # by identity
    running: Mapping[tuple[object, ...], RunningTag] = {}  # by `VirtualPoint.reload_key`
    unread: Mapping[str, int | None] = {}  # by name: when the first reading is overdue, or None if it is
    published: Collection[Layout] = ()
    is_unsaved: bool = False
    spans: RunningSpans = RunningSpans()

    def total_of(self, point: VirtualPoint) -> Total | None:
        """Return the state with a tag's identity. It may be that of another calculation."""
        return None if point.key is None else self.totals.get(point.key.identity)


def by_identity(totals: Iterable[Total]) -> dict[str, Total]:
    """Return totals as `StateSnapshot` has them."""
    return {total.count.tag: total for total in totals}
