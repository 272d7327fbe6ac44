"""The tags that each reading affects: those of a layout, a scan class, a joint scan or some events."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from operator import attrgetter
from typing import Final

from gateway.core.batch import Batch, ScanPart, columns_of
from gateway.core.point import Layout
from gateway.pipeline.flow.calculated.calculated_tag import CalculatedTag
from gateway.pipeline.flow.calculated.instants import Instant, JointScan, ScannedLayout
from gateway.pipeline.flow.calculated.slots import Slots
from gateway.pipeline.flow.conversion.expressions import FastPath, ValueAndQuality
from gateway.pipeline.flow.reporting.batch_rows import picker
from gateway.pipeline.flow.scans.schedule import ScanGrid

COMBINED_TAGS_MIN: Final = 8  # minimum number of tags for which a combined function is compiled
TOGETHER_SHARE: Final = 4  # tags are evaluated one by one if fewer than a quarter are outdated
ORDER: Final = attrgetter("order")
_IS_OUTDATED: Final = attrgetter("is_outdated")


class Dependants:
    """The tags to calculate for one trigger, in order, and the layouts of their results."""

    __slots__ = ("accumulators", "blocks", "combined", "others", "tags")

    def __init__(self, tags: Sequence[CalculatedTag], accumulators: Sequence[CalculatedTag] = ()) -> None:
        self.tags: Final = tags
        self.accumulators: Final = accumulators  # they have a scan class, but follow changes in between
        self.blocks: Final = sorted({tag.block for tag in tags}, key=ORDER)
        self.combined: CombinedTags | None = None
        self.others = tags  # not among the combined ones

    def combine(self, slots: Slots) -> None:
        """Compile the tags that depend only on current device values into one function, if there are many."""
        simple = [tag for tag in self.tags if tag.is_simple and slots.classes.keys() >= set(tag.slots)]
        if len(simple) >= COMBINED_TAGS_MIN:
            self.combined, together = CombinedTags(simple, slots), set(simple)
            self.others = [tag for tag in self.tags if tag not in together]


class CombinedTags:
    """Tags that are evaluated by one call, while all inputs and results are good."""

    __slots__ = ("_all", "_pick", "_slots", "tags")

    def __init__(self, tags: Sequence[CalculatedTag], slots: Slots) -> None:
        self.tags: Final = tags
        self._slots: Final = slots
        self._pick: Final = picker(sorted({slot for tag in tags for slot in tag.slots}))
        self._all: Final = FastPath(
            [({f"_{n}_": slot for n, slot in enumerate(tag.slots)}, tag.point.shown) for tag in tags]
        )

    def calculate(self) -> bool:
        """Evaluate the tags if that is possible and worthwhile. Return whether none is outdated."""
        slots, outdated = self._slots, sum(map(_IS_OUTDATED, self.tags))
        values, qualities, users, unreported = slots.values, slots.qualities, slots.users, slots.unreported
        if outdated * TOGETHER_SHARE < len(self.tags) or slots.hidden or any(self._pick(qualities)):
            return not outdated
        if slots.bounds and any(tag.index in slots.bounds for tag in self.tags):
            return False
        if (results := self._all.results(values)) is None:
            return False
        for tag, value in zip(self.tags, results, strict=True):
            tag.is_outdated, slot = False, tag.index
            if users[slot]:
                slots.set_result(slot, value, 0)
            elif value != values[slot] or qualities[slot]:
                values[slot], qualities[slot] = value, 0
                unreported.add(slot)
        return True


class JointTags:
    """The tags that use the same polled layouts, and wait for their scans."""

    def __init__(self, inputs: Mapping[Layout, InputLayout], grid: ScanGrid, slots: Slots) -> None:
        """`inputs` also has the layouts that are not polled, if their events wait for each other."""
        self.layouts: Final = frozenset(inputs)
        self.scan: Final = JointScan([source for source in inputs.values() if source.every_ns], grid)
        self.dependants = Dependants(())
        self.is_open = False  # some scans of an instant have arrived
        # For the tags that events or a scan class can trigger meanwhile, by slot: their scanned inputs at the
        # previous instant, and the inputs that are calculated from both these and events.
        self.before: dict[int, ValueAndQuality] = {}
        self.mixed: Final[dict[int, CalculatedTag]] = {}
        self._slots: Final = slots

    def open(self) -> None:
        """Remember the previous instant. Call it before the first scan is stored."""
        values, qualities = self._slots.values, self._slots.qualities
        self.before = {slot: (values[slot], qualities[slot]) for slot in self.before}
        self.is_open = True

    def continue_from(self, old: JointTags, instant: Instant) -> None:
        """Continue the instant that a reload has interrupted."""
        self.open()
        self.scan.open(instant)
        for old_slot, state in old.before.items():
            if (slot := self._slots.of.get(old._slots.names[old_slot], -1)) in self.before:
                self.before[slot] = state


class InputLayout(ScannedLayout):
    """A layout with inputs, and what its readings trigger."""

    __slots__ = ("_by_column", "_in_parts", "_slots", "dependants", "is_stale", "joints", "latest", "slot_of")

    def __init__(self, layout: Layout, every_ns: int, slots: Slots) -> None:
        """`every_ns` is 0 unless the layout is scanned periodically."""
        super().__init__(every_ns)
        self.slot_of: Final = {
            column: slots.of[point.name]
            for column, point in enumerate(layout.points)
            if point.name in slots.of
        }
        self.dependants = Dependants(())  # those that wait for no other layout
        self.joints: Final[list[JointTags]] = []  # each after those whose results it uses
        self.latest: Batch | None = None  # the last whole scan, while the slots still match it
        self.is_stale = False
        self._slots: Final = slots
        self._by_column: dict[int, Dependants] = {}
        self._in_parts: ScanInParts | None = None

    def rows_of(self, batch: Batch) -> list[tuple[int, int]]:
        """Return (row, slot) for the inputs in a batch."""
        slot_of = self.slot_of
        return [(row, slot_of[column]) for row, column in enumerate(columns_of(batch)) if column in slot_of]

    def users_of(self, column: int) -> Sequence[CalculatedTag]:
        """Return the tags that depend on a column."""
        if column not in self.slot_of:
            return ()
        found = self._of_column(column)
        return [*found.tags, *found.accumulators] if found.accumulators else found.tags

    def affected_by(self, columns: Iterable[int]) -> Dependants:
        """Return what the events of some columns trigger."""
        found = [self._of_column(column) for column in columns if column in self.slot_of]
        if len(found) == 1:
            return found[0]
        tags = sorted({tag for each in found for tag in each.tags}, key=ORDER)
        return Dependants(tags, list({tag: None for each in found for tag in each.accumulators}))

    def _of_column(self, column: int) -> Dependants:
        if (found := self._by_column.get(column)) is None:
            found = self._by_column[column] = dependants_of([self.slot_of[column]], self._slots)
        return found

    def due_in_part(self, part: ScanPart, read: set[int]) -> list[CalculatedTag]:
        """Return those of `dependants` that a part of a scan completes. It has read the slots `read`."""
        if self._in_parts is None:
            self._in_parts = ScanInParts(self.slot_of.values(), self.dependants.tags)
        return self._in_parts.due(part, read)


class ScanInParts:
    """Follows the parts of a layout's scans. A tag is due once in each scan, with its last input."""

    def __init__(self, slots: Iterable[int], tags: Sequence[CalculatedTag]) -> None:
        inputs = {slot: frozenset([slot]) for slot in slots}
        for tag in tags:
            inputs[tag.index] = frozenset[int]().union(*[inputs.get(slot, ()) for slot in tag.slots])
        self._inputs: Final = [(tag, inputs[tag.index]) for tag in tags]
        self._read: set[int] = set()

    def due(self, part: ScanPart, slots: set[int]) -> list[CalculatedTag]:
        """Record that `slots` were read, and return the tags to calculate now, in order."""
        affected = [(tag, inputs) for tag, inputs in self._inputs if not inputs.isdisjoint(slots)]
        if part is ScanPart.NAMED:  # a tag with a state must not take an old value for a new sample
            return [tag for tag, inputs in affected if tag.is_stateless or inputs <= slots]
        before = self._read if self._read.isdisjoint(slots) else set()  # or that scan was abandoned
        if part is ScanPart.LAST:
            self._read = set()
            return [tag for tag, inputs in self._inputs if not (inputs and inputs <= before)]
        self._read = before | slots
        return [tag for tag, inputs in affected if inputs <= self._read]


def dependants_of(changed: Iterable[int], slots: Slots) -> Dependants:
    """Return what depends on some slots, directly or not. A tag with its own scan class ends the chain."""
    tags, pending = set[CalculatedTag](), list(changed)
    while pending:
        new = set(slots.users[pending.pop()]) - tags
        tags |= new
        pending += [tag.index for tag in new if not tag.has_own_scan]
    ordered = sorted(tags, key=ORDER)
    return Dependants(
        [tag for tag in ordered if not tag.has_own_scan], [tag for tag in ordered if tag.follows_changes]
    )
