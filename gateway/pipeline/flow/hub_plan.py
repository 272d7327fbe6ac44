"""The arguments of `Hub.configure`: a configuration, and the state from which it continues."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

import msgspec

from gateway.core.point import Layout
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.flow.calculated.resettable_counters import ResettableCounters
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.streams.last_values import LastValuePlan
from gateway.pipeline.flow.streams.stream import Stream, Subscriber
from gateway.pipeline.flow.times.source_times import TimePolicy
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.flow.values.overrides import OverrideValue
from gateway.pipeline.flow.windows import Windows

if TYPE_CHECKING:  # a site without expressions does not load them
    from gateway.pipeline.flow.conversion.expressions import BlockExpressions


class HubPlan(msgspec.Struct, frozen=True, kw_only=True):
    """What the stages need to know of a configuration."""

    image: Image  # empty; it takes over the values of the previous one
    kept_tags: Mapping[str, Collection[str]] = {}  # by device; see `KeepingLink`
    streams: Iterable[tuple[Stream, Sequence[Subscriber]]] = ()
    history: str = ""  # see `StreamReports.connect`
    supplied: Collection[Layout] = ()  # see `CompiledSite.supplied`; each batch is independent
    time_policies: Mapping[Layout, TimePolicy] = {}
    stale_after_ns: Mapping[Layout, int] = {}
    expressions: Mapping[Layout, BlockExpressions] = {}
    intermediate_ns: Mapping[Layout, Mapping[int, int]] = {}  # see `IntermediateStates`
    last_values: LastValuePlan | None = None
    calculated: VirtualPlan = msgspec.field(default_factory=VirtualPlan)


class EarlierState(msgspec.Struct, frozen=True, kw_only=True):
    """The state that is kept outside the hub.

    Each function is called when the hub has applied everything on which its result depends.
    """

    counts: Sequence[Count] = ()  # the saved totals and detectors that belong to the new tags
    positions: Mapping[str, bytes] = {}  # those of the journal, at a start
    overrides: Callable[[], Mapping[str, OverrideValue]] | None = None  # by their tags' new names
    are_totals_unsaved: bool = False
    windows: Callable[[], Windows | None] = lambda: None
    counters: Callable[[], ResettableCounters] = ResettableCounters
