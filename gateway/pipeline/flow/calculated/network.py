"""Connects the calculated tags of a plan with their inputs, triggers and layouts."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from itertools import islice
from typing import Final, TypeAlias

from gateway.core.batch import Batch
from gateway.core.point import Layout, Value
from gateway.pipeline.flow.calculated.calculated_tag import CalculatedTag
from gateway.pipeline.flow.calculated.edges import find_edges, inputs_behind
from gateway.pipeline.flow.calculated.evaluator import Evaluator
from gateway.pipeline.flow.calculated.instants import Instant
from gateway.pipeline.flow.calculated.results import ResultBlock
from gateway.pipeline.flow.calculated.slots import NEVER_READ, Slots, SlotState
from gateway.pipeline.flow.calculated.triggers import Dependants, InputLayout, JointTags
from gateway.pipeline.flow.calculated.virtual_plan import Source, VirtualPlan
from gateway.pipeline.flow.scans.schedule import ScanGrid

_ByTrigger: TypeAlias = defaultdict[Source | JointTags, list[CalculatedTag]]


class Network:
    """The calculated tags in the order of their dependencies, and the two ways to update them."""

    def __init__(self, plan: VirtualPlan, grid: ScanGrid) -> None:
        self.plan: Final = plan
        slots = self.slots = Slots(plan)
        self.evaluator: Final = Evaluator(plan, slots)
        self.blocks: Final = [ResultBlock(layout, slots, n) for n, layout in enumerate(plan.layouts)]
        block_of = {slot: block for block in self.blocks for slot in block.places}
        self.tags: Final = [CalculatedTag(point, n, slots, block_of) for n, point in enumerate(plan.points)]
        self.named: Final = {tag.point.shown.point.name: tag for tag in self.tags}
        self._stateful: Final = {tag.index: tag for tag in self.tags if tag.point.is_stateful}
        self.inputs: Final = {
            layout: InputLayout(layout, plan.every_ns.get(layout.scan, 0), slots) for layout in plan.read
        }
        self.scan_classes: Final[dict[str, Dependants]] = {}
        self.joints: Final[dict[frozenset[Layout], JointTags]] = {}
        self.evaluator.stateless.update({tag.index: tag for tag in self.tags if tag.is_stateless})
        find_edges(plan, self.tags, slots.names)
        self._connect(*self._find_triggers(grid))

    def _find_triggers(self, grid: ScanGrid) -> tuple[_ByTrigger, _ByTrigger]:
        """Return the tags that each trigger calculates, and the accumulators that follow its changes."""
        polled = frozenset(layout for layout, source in self.inputs.items() if source.every_ns)
        reporting = frozenset(layout for layout in self.inputs.keys() - polled if not layout.is_of_spans)
        sources: dict[int, Collection[Source]] = {tag.index: tag.point.sources for tag in self.tags}
        reported: dict[int, set[int]] = {}  # up to two of the inputs behind a slot that are not polled
        for layout, source in self.inputs.items():
            sources.update(dict.fromkeys(source.slot_of.values(), (layout,)))
            reported.update({} if source.every_ns else {slot: {slot} for slot in source.slot_of.values()})
        stateless = self.evaluator.stateless

        def watch(tag: CalculatedTag, joint: JointTags) -> None:
            for slot in inputs_behind(tag.slots, stateless) if tag.uses_bounds else tag.slots:
                if polled.issuperset(sources[slot]):
                    joint.before[slot] = None, NEVER_READ
                elif slot in stateless and slot not in joint.mixed and not polled.isdisjoint(sources[slot]):
                    joint.mixed[slot] = stateless[slot]
                    watch(stateless[slot], joint)

        triggered, following = _ByTrigger(list), _ByTrigger(list)
        for tag in self.tags:
            changed_by = triggers = frozenset[Source | JointTags](tag.point.sources)
            if tag.has_own_scan:
                changed_by = triggers.union(*[sources[slot] for slot in tag.slots]) - triggers
            scanned, timed = polled & changed_by, reporting & changed_by
            behind = set(islice({at for slot in tag.slots for at in reported.get(slot, ())}, 2))
            reported[tag.index] = set() if tag.has_own_scan else behind
            if scanned and len(layouts := scanned | timed if len(behind) > 1 else scanned) > 1:
                if layouts not in self.joints:
                    self.joints[layouts] = JointTags(
                        {at: self.inputs[at] for at in layouts}, grid, self.slots
                    )
                joint = tag.joint = self.joints[layouts]
                tag.is_only_scanned, changed_by = triggers <= scanned, changed_by - scanned | {joint}
                if not tag.is_only_scanned:
                    watch(tag, joint)
            for trigger in triggers if tag.has_own_scan else changed_by:
                triggered[trigger].append(tag)
            for trigger in changed_by if tag.follows_changes else ():
                following[trigger].append(tag)
        return triggered, following

    def _connect(self, triggered: _ByTrigger, following: _ByTrigger) -> None:
        def dependants(trigger: Source | JointTags) -> Dependants:
            found = Dependants(triggered.get(trigger, ()), following.get(trigger, ()))
            found.combine(self.slots)
            return found

        for layout, source in self.inputs.items():
            source.dependants = dependants(layout)
        self.scan_classes.update({name: dependants(name) for name in triggered if isinstance(name, str)})
        for layouts in sorted(self.joints, key=len):
            joint = self.joints[layouts]
            joint.dependants = dependants(joint)
            for source in map(self.inputs.__getitem__, layouts):
                source.joints.extend([joint] if source.every_ns else [])

    def proven(self, name: str) -> Value:
        """Return the infinity on the open side of a tag's bound, or the proven part of its estimate."""
        slot = self.slots.of.get(name, -1)
        if slot in self.slots.hidden:
            return None
        if slot in self.slots.bounds:
            return self.slots.bounds[slot][1]
        memory = self._stateful[slot].memory if slot in self._stateful else None
        return None if memory is None or memory.is_interrupted else memory.proven

    def calculate(self, dependants: Dependants, instant: Instant) -> Iterator[Batch]:
        """Calculate the tags of a trigger for one instant, and yield their results."""
        self.evaluate(dependants, instant)
        return report(dependants.blocks, instant)

    def evaluate(self, dependants: Dependants, instant: Instant) -> None:
        """As `calculate`, but leave the results unreported."""
        is_done = dependants.combined is not None and dependants.combined.calculate()
        has_rest = is_done and not self.slots.has_times
        self.evaluator.calculate(dependants.others if has_rest else dependants.tags, instant)
        for tag in dependants.accumulators:
            if tag.is_outdated:
                self._advance(tag, instant)

    def _advance(self, tag: CalculatedTag, instant: Instant) -> None:
        if tag.events is None or tag.events.instant is None:
            values, qualities = tag.pick(self.slots.values), tag.pick(self.slots.qualities)
            proven = self.evaluator.proven_inputs(tag, values, qualities) if any(qualities) else None
            tag.advance(values, qualities, instant, proven)

    @contextmanager
    def rewound(
        self, earlier: Mapping[int, SlotState], between: Iterable[CalculatedTag], instant: Instant
    ) -> Iterator[None]:
        """Let a block see earlier states of some slots, also through the stateless tags `between`."""
        slots, dates = self.slots, dict[CalculatedTag, int]()
        current, unreported = {slot: slots.state(slot) for slot in earlier}, set(slots.unreported)
        for slot, state in earlier.items():
            slots.restore(slot, state)
        joints = {tag.joint for slot in earlier for tag in slots.users[slot]} if self.joints else ()
        scans = {joint: joint.before for joint in joints if joint is not None and joint.is_open}
        for joint, before in scans.items():
            joint.before = before | {slot: earlier[slot][:2] for slot in before.keys() & earlier.keys()}
        for tag in between:
            is_affected = tag.is_outdated or not current.keys().isdisjoint(tag.slots)
            if is_affected and tag.is_stateless and tag.index not in slots.hidden:
                current[tag.index], dates[tag] = slots.state(tag.index), tag.gateway_time_ns
                self.evaluator.calculate((tag,), instant, skips_pending=False)
        slots.unreported.intersection_update(unreported)
        yield
        for joint, before in scans.items():
            joint.before = before
        for slot, state in current.items():
            slots.restore(slot, state)
        for tag, date_ns in dates.items():
            tag.is_outdated, tag.gateway_time_ns = True, date_ns

    def spread(
        self,
        changed: Iterable[int],
        update: Callable[[CalculatedTag], None],
        among: Iterable[CalculatedTag] | None = None,
    ) -> set[int]:
        """Pass on a change that is no reading: `update` each tag, in order, that uses a changed slot.

        Return the slots of the results that this has changed.
        """
        reached, results = set(changed), set[int]()
        for tag in self.tags if among is None else among:
            if not reached.isdisjoint(tag.slots):
                before = self.slots.result(tag.index)
                update(tag)
                if self.slots.result(tag.index) != before:
                    reached.add(tag.index)
                    results.add(tag.index)
        return results

    def propagate(self, changed: Iterable[int], instant: Instant) -> Iterator[Batch]:
        """Recalculate what uses the changed slots, as for a reading, and yield all unreported results."""

        def update(tag: CalculatedTag) -> None:
            if not tag.has_own_scan:
                tag.is_outdated = True
                self.evaluator.calculate((tag,), instant)
            elif tag.follows_changes:
                self._advance(tag, instant)

        self.spread(changed, update)
        return report(self.blocks, instant)


def report(blocks: Iterable[ResultBlock], instant: Instant) -> Iterator[Batch]:
    """Yield the results of some layouts. Each batch is built when the previous one has been put."""
    for block in blocks:
        if (batch := block.batch(instant)) is not None:
            yield batch
