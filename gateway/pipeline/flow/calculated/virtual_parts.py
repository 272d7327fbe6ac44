"""Runtime state of calculated tags, and the groups in which they are evaluated."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.point import Layout, Value
from gateway.core.quality import Quality, worst
from gateway.pipeline.flow.calculated.counters import Count, count_of, saved_value
from gateway.pipeline.flow.calculated.virtual_memory import Memory, Sample
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPoint
from gateway.pipeline.flow.conversion.expressions import FastPath, is_time_a_factor
from gateway.pipeline.flow.reporting.batch_rows import picker

if TYPE_CHECKING:
    from gateway.pipeline.flow.calculated.detectors import DetectorRunner

COMBINED_TAGS_MIN: Final = 8  # minimum number of tags for which a combined function is compiled


class UpdateContext(msgspec.Struct):
    """The time and cause of a recalculation."""

    received_ns: int
    monotonic_ns: int
    cause: BatchCause = BatchCause.CYCLIC
    kind: BatchKind = BatchKind.SCAN
    is_retained: bool = False  # as in `Batch`

    @property
    def is_change_driven(self) -> bool:
        """Whether the values stay valid until the device reports a change, instead of being polled again."""
        return self.cause is not BatchCause.CYCLIC


class PastStates(msgspec.Struct, frozen=True):
    """The inputs of tags with a memory at the time of a late event, by device/tag."""

    time_ns: int | None
    time_quality: Quality
    changed: Mapping[str, tuple[Value, Quality]]
    others: Mapping[str, tuple[Value, Quality]]  # any further input keeps its current state


class UnseenChanges(msgspec.Struct):
    """The device tags behind a counter of edges, and how they have changed since it became bad."""

    layouts: dict[int, Layout]  # by slot
    states: list[int]  # the slots of the booleans and named states among them
    last: dict[int, Value] = {}  # of those that were not bad
    count: int = 0


class CalculatedTag:
    """The runtime state of one calculated tag."""

    __slots__ = (
        "_is_rate",
        "_scanned_ns",
        "detector",
        "edges",
        "has_scanned_dt",
        "index",
        "is_new",
        "is_scan_only",
        "is_simple",
        "is_stateless",
        "memory",
        "point",
        "saved",
        "slots",
        "unseen",
    )

    def __init__(self, point: VirtualPoint, index: int, slots: tuple[int, ...]) -> None:
        self.point = point
        self.index = index
        self.slots = slots
        with_class = [isinstance(source, str) for source in point.sources]
        self.is_scan_only = all(with_class)  # evaluated only on scan classes
        # Whether the result depends only on the current inputs, and is recalculated on each change.
        self.is_stateless = not (any(with_class) or point.is_stateful)
        self.is_simple = self.is_stateless and point.rule is None  # has a result only if no input is bad
        self.has_scanned_dt = any(with_class) and "dt" in point.names
        self._is_rate = (
            self.has_scanned_dt
            and "prev" not in point.names
            and not is_time_a_factor(point.shown.expression.tree)
        )
        self._scanned_ns: int | None = None  # the device time of its inputs at the last calculation
        self.is_new = True  # must be evaluated even if no input has changed
        # Of a total that compares states with `prev(tag)`: the device of each, by slot. None if calculated.
        self.edges: Mapping[int, str | None] = {}
        self.unseen: UnseenChanges | None = None  # only if `edges` has a calculated or polled input
        self.memory: Memory | None = None
        self.saved: Count | None = None  # from which it continues while it has no memory
        self.detector: DetectorRunner | None = None
        if point.detector is not None:
            from gateway.pipeline.flow.calculated.detectors import DetectorRunner  # imported only when used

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
        return memory

    def keeps_device_time(self, source_ns: int | None) -> bool:
        """Return whether the device time of the inputs can measure `dt` for a tag that has a scan class.

        That time stands still between events, so only a rate can use it, and only when it is new.
        """
        is_new, self._scanned_ns = source_ns != self._scanned_ns, source_ns
        return is_new and self._is_rate

    def advance(self, values: Sequence[Value], qualities: Sequence[Quality], moment: UpdateContext) -> None:
        """Pass a change of the inputs to an accumulator that waits for its next scan."""
        if self.memory is None:
            return
        quality = 0
        for slot in self.slots:
            quality = worst(quality, qualities[slot])
        used = tuple([values[slot] for slot in self.slots])
        sample = Sample(used, None, moment.received_ns, moment.monotonic_ns, moment.is_change_driven)
        self.memory.advance(sample, quality)

    def interrupt(self, moment: UpdateContext) -> None:
        """Record that an input is bad."""
        if self.memory is not None:
            self.memory.interrupt(moment.received_ns, moment.monotonic_ns)
        if self.detector is not None:
            self.detector.interrupt()


class ResultBlock:
    """One layout of calculated tags."""

    __slots__ = ("has_published", "latest", "layout", "pick", "places")

    def __init__(self, layout: Layout, places: tuple[int, ...]) -> None:
        self.layout = layout
        self.places = places
        self.pick = picker(places)
        self.latest: tuple[Value, ...] | None = None
        self.has_published = False  # whether any result other than "not yet read" has been published


class UpdateSteps:
    """The tags and result blocks to update when one source (a layout or scan class) triggers."""

    __slots__ = (
        "blocks",
        "fast_path",
        "is_stale",
        "latest",
        "monotonic_ns",
        "slot_by_column",
        "slow_path_tags",
        "tags",
        "waiting",
    )

    def __init__(self, picks: Iterable[tuple[int, int]]) -> None:
        self.slot_by_column = dict(picks)  # maps a layout column to its value slot
        self.latest: Batch | None = None  # the last complete batch, while the slots still match it
        self.fast_path: CombinedTags | None = None
        self.slow_path_tags: list[CalculatedTag] = []  # tags that are not on the fast path
        self.tags: list[CalculatedTag] = []
        # accumulators on a scan class whose inputs this source changes
        self.waiting: list[CalculatedTag] = []
        self.blocks: list[ResultBlock] = []
        self.monotonic_ns = 0  # when the source was last read
        self.is_stale = False

    def build_fast_path(self, alone: list[CalculatedTag]) -> None:
        """Set up the fast path. `alone` lists the tags that depend only on current device values."""
        together = set(alone) if len(alone) >= COMBINED_TAGS_MIN else set[CalculatedTag]()
        self.fast_path = CombinedTags(alone) if together else None
        self.slow_path_tags = [tag for tag in self.tags if tag not in together]


class CombinedTags:
    """Tags that depend only on current device values, compiled into one function."""

    __slots__ = ("all", "inputs", "places", "tags")

    def __init__(self, tags: Sequence[CalculatedTag]) -> None:
        self.tags = tags
        self.places = [tag.index for tag in tags]
        self.inputs = sorted({slot for tag in tags for slot in tag.slots})
        self.all = FastPath(
            [
                ({f"_{number}_": slot for number, slot in enumerate(tag.slots)}, tag.point.shown)
                for tag in tags
            ]
        )
