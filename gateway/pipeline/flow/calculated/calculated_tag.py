"""The runtime state of one calculated tag."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final, TypeGuard

import msgspec

from gateway.core.batch import BatchCause
from gateway.core.point import Layout, Value
from gateway.core.quality import BAD, CONFIG_FAULT, INVALID, Quality, worst
from gateway.pipeline.flow.calculated.counters import Count, count_of, saved_value
from gateway.pipeline.flow.calculated.instants import Instant
from gateway.pipeline.flow.calculated.memory import Memory, Sample
from gateway.pipeline.flow.calculated.results import ResultBlock
from gateway.pipeline.flow.calculated.slots import NEVER_READ, Slots, worst_of
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPoint
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality, is_arithmetic, is_time_a_factor
from gateway.pipeline.flow.reporting.batch_rows import picker

if TYPE_CHECKING:  # detectors and tallies are loaded only when they are used
    from gateway.pipeline.flow.calculated.detectors import DetectorRunner
    from gateway.pipeline.flow.calculated.event_queue import JointEvents
    from gateway.pipeline.flow.calculated.tallies import TalliedExpression
    from gateway.pipeline.flow.calculated.triggers import JointTags

_RESPONSES: Final = frozenset({BatchCause.INTERROGATION, BatchCause.INTEGRITY})


class UnseenChanges(msgspec.Struct):
    """The device tags behind a counter of edges, and how they have changed since it became bad."""

    layouts: dict[int, Layout]  # by slot
    states: list[int]  # the slots of those whose changes it may miss
    last: dict[int, Value] = {}  # of those that were not bad
    count: int = 0


class CalculatedTag:
    """The triggers and the state of one calculated tag."""

    __slots__ = (
        "_is_arithmetic", "_is_rate", "_last_count", "_scanned_ns", "adds_each_value", "block", "detector",
        "edges", "events", "follows_changes", "gateway_time_ns", "has_missed_input",
        "has_own_scan", "has_scan", "has_scanned_dt", "held", "index", "is_discrete", "is_only_scanned",
        "is_outdated", "is_simple", "is_stateless", "is_unsettled", "joint", "lacks_events", "memory",
        "order", "pick", "point", "remembers", "saved", "slots", "tallied", "unseen", "uses_bounds",
        "wait_ns",
    )  # fmt: skip

    def __init__(
        self, point: VirtualPoint, order: int, slots: Slots, block_of: Mapping[int, ResultBlock]
    ) -> None:
        self.point: Final = point
        self.order: Final = order  # it follows the tags that it uses
        self.index: Final = slots.of[point.shown.point.name]
        self.block: Final = block_of[self.index]
        self.slots: Final = tuple([slots.of[source.tag] for source in point.inputs])
        self.pick: Final = picker(self.slots)
        for slot in set(self.slots):
            slots.users[slot].append(self)
        self.joint: JointTags | None = None  # set if it has inputs in several polled layouts
        self.is_only_scanned = False  # nothing but the scans of `joint` triggers it
        self.events: JointEvents | None = None  # set if it has several inputs that are not polled
        self.wait_ns = 0  # as in `events`, for a reload
        self.held: Mapping[int, ValueAndQuality] = {}  # its inputs before the instant of `events`
        self.remembers = point.is_stateful  # or it uses such a tag; complete only with `events`
        self.lacks_events = False  # a crash would lose those of the pending instant
        with_class = [isinstance(source, str) for source in point.sources]
        self.has_scan: Final = any(with_class)
        self.has_own_scan = all(with_class)  # only scan classes trigger it
        # Whether the result depends only on the current inputs, and is recalculated on each change.
        self.is_stateless = not (any(with_class) or point.is_stateful)
        self.uses_bounds: Final = point.alarm is not None or point.is_latch  # see `JustifiedAlarms`
        self.tallied: TalliedExpression | None = None
        expression = point.shown.expression
        if self.is_stateless and expression.reduced and point.rule is expression.quality_rule:
            from gateway.pipeline.flow.calculated.tallies import TalliedExpression

            self.tallied = TalliedExpression(expression.reduced, self.slots, slots)
        self.is_simple = self.is_stateless and not (point.rule or self.tallied or point.reports_repeats)
        self.has_scanned_dt = any(with_class) and "dt" in point.names
        self.follows_changes = self.has_own_scan and "dt" in point.names and "prev" in point.names
        self._is_rate = (
            self.has_scanned_dt
            and "prev" not in point.names
            and not is_time_a_factor(point.shown.expression.tree)
        )
        self._scanned_ns: int | None = None  # the device time of its inputs at the last calculation
        self.is_outdated = True  # an input has changed since the last calculation
        self.gateway_time_ns = 0  # of its result, if that has no device time
        # Of a total that compares states with `prev(tag)`: the device of each, by slot. None if calculated.
        self.edges: Mapping[int, str | None] = {}
        self.is_discrete = "prev" in point.names and not point.is_total  # a latch, or a counter of edges
        # as in `prev + weight`
        self.adds_each_value: Final = (
            point.is_total and not point.needs_previous_sample and "dt" not in point.names
        )
        self._is_arithmetic: Final = "prev" in point.names and is_arithmetic(expression.tree)
        self.is_unsettled = False  # a total that may lack events which wait for the end of a replay
        self.unseen: UnseenChanges | None = None  # only if `edges` has a calculated or polled input
        self.memory: Memory | None = None
        self.saved: Count | None = None  # from which it continues while it has no memory
        self._last_count: Count | None = None  # of an integral; only for speed
        self.has_missed_input = False  # since `saved`
        self.detector: DetectorRunner | None = None
        if point.detector is not None:
            from gateway.pipeline.flow.calculated.detectors import DetectorRunner

            self.detector = DetectorRunner(point.detector)

    @property
    def prev(self) -> Value:
        """The last result that was not bad, or else the saved one, or else `start`."""
        if self.memory is not None:
            return self.memory.result
        value = saved_value(self.point, self.saved)
        return self.point.start if value is None else value

    @property
    def is_partial(self) -> bool:
        """Whether `prev` may lack edges, or have too many."""
        if self.memory is not None:
            return self.memory.is_partial
        return (
            self.saved is not None
            and self.saved.is_partial
            and saved_value(self.point, self.saved) is not None
        )

    def count(self, *, is_for_restart: bool = True) -> Count | None:
        """Return the record from which a tag with `prev` continues, or None if it cannot be saved."""
        point, memory, saved = self.point, self.memory, self._last_count
        if saved is not None and memory is not None and not memory.is_partial and not self.is_unsettled:
            return msgspec.structs.replace(saved, value=memory.result)
        if point.key is None or not isinstance(value := self.prev, int | float | str):
            return None
        count = count_of(point, value)
        # A partial count gets no readings, because it may already include the edge that is still open.
        if self.is_partial or ((self.is_unsettled or self.lacks_events) and is_for_restart):
            return msgspec.structs.replace(count, is_partial=True)
        if self.adds_each_value:
            return msgspec.structs.replace(count, span_ns=self._counted_ns)
        if "dt" in point.names and point.is_total:  # it omits the time in between, so only its value changes
            self._last_count = count
        if not is_for_restart or memory is None or "dt" in point.names:
            return count
        # After a restart, a device may repeat older events. A plain difference undoes that drop, but a
        # condition can take it for a reset.
        if memory.sample.is_held and not (self.edges or self._is_arithmetic):
            return count
        inputs = zip(point.input_keys, point.inputs, memory.sample.values, strict=True)
        readings = [(key, old) for key, source, old in inputs if source.is_before and _is_storable(old)]
        return msgspec.structs.replace(count, readings=tuple(readings))

    @property
    def _counted_ns(self) -> int | None:
        """The device time of the last value that such a total has added."""
        if self.memory is None:
            return None if self.saved is None else self.saved.span_ns
        return self.memory.sample.source_ns

    def is_repeated(self, sample: Sample, instant: Instant) -> bool:
        """Return whether a device or a broker only shows a value again that a total may have added."""
        if not (instant.is_retained or instant.cause in _RESPONSES) or not self.adds_each_value:
            return False
        return instant.is_retained if sample.source_ns is None else sample.source_ns == self._counted_ns

    def since_counted_ns(self, sample: Sample) -> int | None:
        """Return how much newer a sample is than the last one that the total has added, if that is known.

        The times of several devices, or of a scan class, do not show which message was added.
        """
        counted_ns = self._counted_ns if len(self.point.sources) == 1 and not self.has_own_scan else None
        return None if counted_ns is None or sample.source_ns is None else sample.source_ns - counted_ns

    def latch(self, *, state: bool) -> None:
        """Set `prev` of a boolean, if it has any, without a complete sample."""
        if self.memory is not None:
            self.memory.result = state
        elif self.point.names:
            self.saved = count_of(self.point, state)

    def mark_partial(self) -> None:
        """Set `is_partial` of a total."""
        if self.memory is not None:
            self.memory.is_partial = True
        elif isinstance(value := self.prev, int | float):
            self.saved = msgspec.structs.replace(count_of(self.point, value), is_partial=True)

    def begin(self, sample: Sample) -> Memory:
        """Create the memory, which continues from the saved state."""
        memory = Memory(self.point, self.prev, sample)
        memory.is_partial, self.memory = self.is_partial, memory
        if self.has_missed_input and saved_value(self.point, self.saved) is not None:
            memory.continue_after_gap(is_lost=memory.is_partial and self.adds_each_value)
        return memory

    def update(self, sample: Sample, quality: Quality) -> ValueAndQuality:
        """Return the result of a tag with a memory for a sample that is not bad."""
        if (memory := self.memory) is None:
            memory = self.begin(sample)
            # A device that reports changes may send no second sample for months.
            is_known = sample.is_held and self.point.is_total and memory.is_at_rest()
            if self.point.needs_previous_sample and not is_known:
                return None, worst(quality, NEVER_READ)
        return memory.update(sample, quality, counts_edges=bool(self.edges))

    def detect(self, values: Sequence[Value], quality: Quality, instant: Instant) -> ValueAndQuality:
        """Run the detector. Only good inputs are passed to it, so that it does not learn from others."""
        detector = self.detector
        assert detector is not None
        if self.point.names or self.point.needs_previous_sample:  # a detector has no `prev`, `dt` or `now`
            return None, BAD | CONFIG_FAULT
        if quality:
            detector.interrupt()
            return None, worst(quality, BAD)
        try:
            watched = self.point.shown.expression.call(*values)
        except (ArithmeticError, ValueError):  # a division by zero, the root of a negative number
            detector.interrupt()
            return None, BAD | INVALID
        score, quality = detector.evaluate(
            watched, instant.received_ns, instant.monotonic_ns, is_held=instant.is_change_driven
        )
        return (None, quality) if score is None else self.point.shown.coerce(score, quality)

    def skips_unchanged(self, instant: Instant) -> bool:
        """Return whether it has a detector that already counts the time for which a value is held."""
        return self.detector is not None and self.detector.is_change_driven and instant.is_change_driven

    def keeps_device_time(self, source_ns: int | None) -> bool:
        """Return whether the device time of the inputs can measure `dt` for a tag that has a scan class.

        That time stands still between events, so only a rate can use it, and only when it is new.
        """
        is_new, self._scanned_ns = source_ns != self._scanned_ns, source_ns
        return is_new and self._is_rate

    def advance(
        self,
        values: tuple[Value, ...],
        qualities: Sequence[Quality],
        instant: Instant,
        proven: Mapping[int, Value] | None,
    ) -> None:
        """Pass a change of the inputs to an accumulator that waits for its next scan."""
        self.is_outdated = False
        if self.memory is not None:
            sample = Sample(
                values, None, instant.received_ns, instant.monotonic_ns, instant.is_change_driven, proven
            )
            self.memory.advance(sample, worst_of(qualities))

    def interrupt(self, instant: Instant) -> None:
        """Record that an input is bad."""
        if self.memory is not None:
            self.memory.interrupt(instant.received_ns, instant.monotonic_ns)
        if self.detector is not None:
            self.detector.interrupt()


def _is_storable(value: Value) -> TypeGuard[bool | int | float | str]:
    return math.isfinite(value) if isinstance(value, float) else isinstance(value, int | str)
