"""Windows with `over`: a window advances in steps, each of which is a short span."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Self

from gateway.core.aggregates.delta import outdated_rise, starts_below
from gateway.core.aggregates.time_functions import (
    State,
    end_input,
    upgrade_state,
)
from gateway.core.batch import Batch
from gateway.core.clock import NS_PER_S
from gateway.core.quality import LEVEL_MASK
from gateway.pipeline.flow.calculated.virtual_plan import StateKey
from gateway.pipeline.windows.missing import TagHistory
from gateway.pipeline.windows.past_state import Past, Steps
from gateway.pipeline.windows.plan import WindowGroup, WindowPlan
from gateway.pipeline.windows.saved import SavedTag, span_result
from gateway.pipeline.windows.snapshot import Resumption, SharedTag, sliding_tag
from gateway.pipeline.windows.span_group import SpanGroup

RESULTS_MAX: Final = 3000  # inner spans that are saved for one window: a month of quarters of an hour


class SlidingGroup(SpanGroup):
    """Tags with the same `over`. `start_ns` and `end_ns` are those of the current step."""

    def __init__(self, plan: WindowGroup, site: WindowPlan, *, wall_ns: int, monotonic_ns: int) -> None:
        self._slides: Final = max(1, plan.over_ns // plan.step_ns)
        super().__init__(plan, site, clock_offset_ns=wall_ns - monotonic_ns, slides=self._slides)
        self.has_early_result = False  # there is something to publish before the next step
        self._start_first_span(wall_ns)

    def _start_span(self, wall_ns: int, *, is_partial: bool = False) -> None:  # noqa: ARG002
        self.start_ns = wall_ns // self.plan.step_ns * self.plan.step_ns
        self.end_ns = self.next_ns = self.start_ns + self.plan.step_ns
        begins_ns = self.start_ns - self.clock_offset_ns - self.plan.over_ns
        for running in self.running:
            running.begins_ns = begins_ns

    def due(self, wall_ns: int, monotonic_ns: int) -> Batch:
        """As `Group.due`."""
        until_ns, self.has_early_result = self.end_ns - self.clock_offset_ns, False
        self.aggregate_until(until_ns)
        for running in self.running:
            running.slide(until_ns)
            if running.spans is not None:
                running.lacks_spans = not running.spans.slide(self.end_ns, self.plan.over_ns)
        return super().due(wall_ns, monotonic_ns)

    def early_batch(self, wall_ns: int, monotonic_ns: int) -> Batch | None:
        """Return the values without waiting for the next step, or None if there are none."""
        self.has_early_result = False
        batch = self._batch(wall_ns, monotonic_ns, is_finished=False, is_early=True)
        return None if all(value is None for value in batch.values) else batch

    def _missing_range(self, _unknown_from_ns: int | None, to_ns: int) -> tuple[int, int, int]:
        step_ns = self.plan.step_ns
        from_ns = (to_ns // step_ns + 1 - self._slides) * step_ns
        return from_ns, step_ns, from_ns

    def _fill(
        self, span_ns: int, steps: range, history: Mapping[int, TagHistory], *, keeps_apart: bool = False
    ) -> None:
        super()._fill(span_ns, steps, history, keeps_apart=keeps_apart)
        self.has_early_result = True

    # State

    def snapshot(self, _monotonic_ns: int) -> dict[int, SharedTag]:
        """Return only what a backfill may not restore: inner spans, and the level of a counter."""
        tags = {}
        for column, running in enumerate(self.running):
            if running.spans is not None and running.spans.count <= RESULTS_MAX:
                is_whole = not (running.is_partial or any(running.partials)) and running.known_from_ns is None
                inner = [span_result(*entry) for entry in running.spans.results()]
                tags[column] = SharedTag(
                    sliding_tag(self.plan.state_key(column), None), is_whole, inner=inner
                )
            elif running.tag.function == "delta" and running.state:
                tags[column] = SharedTag(
                    sliding_tag(self.plan.state_key(column), outdated_rise(running.state))
                )
        return tags

    def _resume_span(self, first: SavedTag, saved: Mapping[int, SavedTag], at: Resumption) -> None:
        """Do nothing: the clock decides which step is current."""

    def _resume_tag(self, column: int, tag: SharedTag, at: Resumption) -> None:
        running, over_ns = self.running[column], self.plan.over_ns
        running.state = tag.saved.state
        if running.spans is None or tag.inner is None:
            return
        for inner in tag.inner:
            running.spans.add(inner.start_ns, inner.value, inner.quality)
            running.spans.mark_estimate(inner.start_ns, inner.proven)
        running.lacks_spans = not running.spans.slide(at.wall_ns, over_ns)
        # `lacks_spans` shows what was missed, but not a batch.
        if tag.is_whole and NS_PER_S < running.span_s * NS_PER_S <= over_ns:
            running.is_partial, running.partials = False, (False,) * len(running.partials)

    def adopt(self, old: Self, columns: Mapping[int, int]) -> None:
        """As `Group.adopt`."""
        super().adopt(old, columns)
        # A new layout has no values yet.
        self.has_early_result = old.has_early_result or self.plan.layout is not old.plan.layout

    def lacks_past(self, column: int) -> bool:
        """Return whether an `over` window has a gap that the partner's may not have."""
        running = self.running[column]
        return running.sliding is not None and (any(running.partials) or bool(running.quality & LEVEL_MASK))

    def past(self, column: int, key: StateKey) -> Past:
        """Return the contents of an `over` window."""
        running = self.running[column]
        if running.sliding is None:
            return Past(key)
        return Past(key, Steps(self.start_ns, running.state, *running.sliding.export(), running.partials))

    def follow_past(self, column: int, past: Past) -> None:
        """Take the partner's finished steps if they have fewer gaps. Without readings, take all of them."""
        running, steps = self.running[column], past.steps
        if steps is None or running.sliding is None or steps.start_ns != self.start_ns:
            return
        is_reading, function = not running.quality & LEVEL_MASK, running.function
        if is_reading and sum(steps.partials) >= sum(running.partials):
            return
        newer = [upgrade_state(function, state) for state in steps.newer]
        if not is_reading:
            running.state, running.is_partial = upgrade_state(function, steps.current), True
        elif running.tag.function == "delta" and newer and _starts_below(running.state, newer[-1]):
            newer[-1] = end_input(function, newer[-1])  # an earlier scan would look like a reset
        running.sliding.follow([upgrade_state(function, state) for state in steps.older], newer)
        running.partials = steps.partials


def _starts_below(rise: State, earlier: State) -> bool:
    """Return whether a counter's rise may start below the end of an earlier one."""
    return earlier is not None and (rise is None or starts_below(rise, earlier))
