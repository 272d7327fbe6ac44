"""Calculates a tag's value, quality and time from its inputs. `engine.py` decides when."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Final

from gateway.core.batch import BatchCause
from gateway.core.point import Layout, Value
from gateway.core.quality import BAD, GOOD, PARTIAL, STALE, UNCERTAIN, Quality, worst
from gateway.pipeline.flow.calculated.calculated_tag import CalculatedTag
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.flow.calculated.edges import count_despite_bad_input, inputs_behind, note_unseen_changes
from gateway.pipeline.flow.calculated.estimates import other_ends
from gateway.pipeline.flow.calculated.instants import Instant
from gateway.pipeline.flow.calculated.justified_alarms import JustifiedAlarms
from gateway.pipeline.flow.calculated.memory import Sample
from gateway.pipeline.flow.calculated.slots import NEVER_READ, Slots, worst_of
from gateway.pipeline.flow.calculated.triggers import JointTags
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality, is_time_a_factor

IN_TRANSIT_NS: Final = 1_000_000_000  # an event delayed by up to this long does not count as late
_READINGS: Final = frozenset({BatchCause.EVENT, BatchCause.INTERROGATION})
_NOTHING_HIDDEN: Final[Mapping[int, ValueAndQuality]] = {}


class Evaluator:
    """Stores the results of tags in their slots."""

    def __init__(self, plan: VirtualPlan, slots: Slots) -> None:
        self._awaiting_drivers: Final = plan.awaiting_drivers
        self._slots: Final = slots
        self.is_unsaved = False  # totals cannot be saved, so a restart would set them back
        self.replays: Callable[[Layout], bool] = lambda _: False  # its device sends the events of an outage
        self.proven_input: Callable[[str, Value], Value] = lambda _name, _value: None  # of an estimate
        self.awaited_ns: Final[dict[int, int]] = {}  # by slot: when it is overdue if unread; monotonic
        self.showing_gaps: Final[set[CalculatedTag]] = set()  # totals whose mark no scan will end
        self.older: Collection[str] = ()  # this and the next are as in `Repeats`
        self.probably_older: Collection[str] = ()
        self.stateless: Final[dict[int, CalculatedTag]] = {}  # by slot
        self._alarms: Final = JustifiedAlarms(plan, slots, self.stateless)
        # the tags with `prev` whose state may have changed since it was last taken for the journal
        self._unsaved_totals: Final[dict[CalculatedTag, None]] = {}
        self._unsaved_edges: Final[dict[CalculatedTag, None]] = {}  # those that are discrete

    def calculate(
        self, tags: Iterable[CalculatedTag], instant: Instant, *, skips_pending: bool = True
    ) -> None:
        """Calculate tags, which must be in order, for an instant at which an input of each was read."""
        slots = self._slots
        for tag in tags:
            if tag.events is not None and tag.events.instant is not None and skips_pending:
                if tag.has_own_scan:
                    self._scan_held_inputs(tag, instant)
                continue
            joint = tag.joint
            is_waiting = joint is not None and joint.is_open and instant.cause is not BatchCause.HISTORY
            if is_waiting and tag.is_only_scanned:
                continue
            if slots.has_times:
                self._set_source_time(tag)
            # Its own inputs do not show what has changed behind a bad one, or behind an unfinished instant.
            is_hidden = is_waiting or (tag.uses_bounds and slots.qualities[tag.index])
            if tag.is_outdated or is_hidden or not (tag.is_stateless or tag.skips_unchanged(instant)):
                tag.is_outdated, before = is_waiting, _NOTHING_HIDDEN
                if is_waiting:
                    assert joint is not None
                    joint.scan.follow(instant)
                    before = mixed = joint.before.copy()
                    result = self._result_before(tag, joint, mixed, instant)
                elif tag.tallied is None:
                    result = self._result(tag, tag.pick(slots.values), tag.pick(slots.qualities), instant)
                else:
                    result = self._coerce(tag, *tag.tallied.result())
                if tag.uses_bounds and result[1] & BAD:
                    self._alarms.set_result(tag, result, before)
                else:
                    slots.set_result(tag.index, *result)
            if tag.point.reports_repeats and instant.cause in _READINGS and not instant.is_retained:
                slots.unreported.add(tag.index)
            if slots.has_times:
                is_ours = slots.source_ns[tag.index] is None and not slots.qualities[tag.index] & BAD
                tag.gateway_time_ns = instant.received_ns if is_ours else 0

    def _scan_held_inputs(self, tag: CalculatedTag, instant: Instant) -> None:
        """Calculate a tag at its own scan, without the events of a pending instant."""
        values, qualities = zip(*map(tag.held.__getitem__, tag.slots), strict=True)
        self._slots.set_gateway_time(tag.index)
        result = self._result(tag, values, qualities, instant)
        if tag.uses_bounds and result[1] & BAD:
            self._alarms.set_result(tag, result, tag.held)
        else:
            self._slots.set_result(tag.index, *result)
        tag.is_outdated, tag.gateway_time_ns = True, instant.received_ns

    def requalify(self, tag: CalculatedTag, instant: Instant, *, ended: Quality = STALE) -> None:
        """Follow the quality of inputs that were not read again: `prev + x` must not count a value twice.

        The tag loses the reason `ended`, unless an input has it.
        """
        if tag.is_stateless:
            self.calculate((tag,), instant)
            return
        value, quality = self._slots.result(tag.index)
        if not quality & BAD:
            quality = GOOD if quality & ~ended == UNCERTAIN else quality & ~ended
            for own in tag.pick(self._slots.qualities):  # the tag becomes bad when it is next calculated
                quality = worst(quality, UNCERTAIN if own & BAD else own)
            self._slots.set_result(tag.index, value, self._with_marks(tag, quality))

    def _with_marks(self, tag: CalculatedTag, quality: Quality) -> Quality:
        return worst(quality, UNCERTAIN) if self.is_unsaved and tag.point.is_total else quality

    def _set_source_time(self, tag: CalculatedTag) -> None:
        """Give a tag the newest device time of its inputs, if all have one."""
        slots = self._slots
        times = tag.pick(slots.source_ns)
        is_overridden = slots.hidden and not slots.hidden.keys().isdisjoint(tag.slots)
        newest_ns = None if None in times or is_overridden else max(times, default=None)
        if tag.has_scanned_dt and not tag.keeps_device_time(newest_ns):
            slots.set_gateway_time(tag.index)
            return
        # An event that was in transit would date this result before the one that it replaces, and
        # the time of a value does not say when it became stale.
        if newest_ns is not None and (
            0 < tag.gateway_time_ns - newest_ns <= IN_TRANSIT_NS
            or (tag.point.shown.expression.quality_rule and any(tag.pick(slots.qualities)))
        ):
            newest_ns = None
        doubts = tag.pick(slots.time_quality)
        slots.source_ns[tag.index] = newest_ns
        slots.time_quality[tag.index] = worst_of(doubts) if any(doubts) else GOOD

    def _result_before(
        self, tag: CalculatedTag, joint: JointTags, before: dict[int, ValueAndQuality], instant: Instant
    ) -> ValueAndQuality:
        """Return a tag's result without the scans of an unfinished instant. Add its inputs to `before`."""
        slots = self._slots
        for slot in tag.slots if joint.mixed else ():
            if (inner := joint.mixed.get(slot)) and slot not in slots.hidden and slot not in before:
                result = self._result_before(inner, joint, before, instant)
                is_open = inner.uses_bounds and result[1] & BAD
                before[slot] = self._alarms.settled(inner, result, before) if is_open else result
        states = [before.get(slot) or (slots.values[slot], slots.qualities[slot]) for slot in tag.slots]
        values, qualities = zip(*states, strict=True)
        return self._result(tag, values, qualities, instant)

    def _result(
        self, tag: CalculatedTag, values: tuple[Value, ...], qualities: Sequence[Quality], instant: Instant
    ) -> ValueAndQuality:
        if tag.point.rule is not None:
            return self._coerce(tag, *tag.point.rule.result(values, qualities))
        quality = worst_of(qualities) if any(qualities) else GOOD
        if quality & BAD:
            self._interrupt(tag, instant)
            return None, quality
        if tag.is_stateless:
            return tag.point.shown.evaluate(values, quality)
        if tag.detector is not None:
            return tag.detect(values, quality, instant)
        is_unsure = bool(self.probably_older) and self._would_doubt_step(tag)
        if is_unsure or (self.older and self._would_count(tag, self.older)):
            tag.interrupt(instant)
            if is_unsure and tag.memory is not None:  # the meter may have restarted instead
                tag.memory.continue_after_gap()
            if "prev" not in tag.point.names:
                return None, worst(quality, BAD | STALE)
            return tag.point.shown.coerce(tag.prev, worst(quality, UNCERTAIN | STALE))
        sample = Sample(
            values,
            self._slots.source_ns[tag.index],
            instant.received_ns,
            instant.monotonic_ns,
            instant.is_change_driven,
            self.proven_inputs(tag, values, qualities) if quality & PARTIAL else None,
        )
        if tag.is_repeated(sample, instant):
            return tag.point.shown.coerce(tag.prev, self._with_marks(tag, quality))
        if instant.is_redelivered and tag.adds_each_value:
            value, quality = self._add_redelivered(tag, sample, quality)
        elif instant.is_redelivered and tag.edges and sample.source_ns is None:
            before, (value, quality) = tag.prev, tag.update(sample, quality)
            quality = quality if value == before else _doubted(tag, sample, quality)
        else:
            value, quality = tag.update(sample, quality)
        self.note_unsaved(tag)
        if sample.is_held and tag.memory is not None and tag.memory.shows_gap:
            self.showing_gaps.add(tag)
        return value, self._with_marks(tag, quality)

    def proven_inputs(
        self, tag: CalculatedTag, values: Sequence[Value], qualities: Sequence[Quality]
    ) -> Mapping[int, Value]:
        """Return `Sample.proven` for the inputs of a tag."""
        found = {
            at: self.proven_input(source.tag, values[at])
            for at, source in enumerate(tag.point.inputs)
            if qualities[at] & (BAD | PARTIAL) == PARTIAL
        }
        proven = {at: value for at, value in found.items() if value is not None}
        return other_ends(tag.point, values, qualities, proven)

    def _add_redelivered(self, tag: CalculatedTag, sample: Sample, quality: Quality) -> ValueAndQuality:
        """Add a message unless the total has reached its time. Mark the step if that proves nothing."""
        since_ns = tag.since_counted_ns(sample)
        if since_ns is not None and since_ns < 0:
            return self._slots.result(tag.index)
        if since_ns == 0:  # with a coarse clock, it may be another message
            value, quality = tag.point.shown.coerce(tag.prev, quality)
        else:
            value, quality = tag.update(sample, quality)
        return value, quality if since_ns else _doubted(tag, sample, quality)

    def _would_doubt_step(self, tag: CalculatedTag) -> bool:
        """Return whether a total waits for another reading. Others would lose the one that they skip."""
        point = tag.point
        return point.is_total and point.needs_previous_sample and self._would_count(tag, self.probably_older)

    def _would_count(self, tag: CalculatedTag, older: Collection[str]) -> bool:
        """Return whether a tag must wait for a newer reading. Counters of edges and integrals need not."""
        if tag.edges or not (tag.point.needs_previous_sample or tag.adds_each_value):
            return False
        if "prev" in tag.point.names and is_time_a_factor(tag.point.shown.expression.tree):
            return False
        return any(self._slots.names[slot] in older for slot in inputs_behind(tag.slots, self.stateless))

    def note_unsaved(self, tag: CalculatedTag, *, is_urgent: bool = False) -> None:
        """Record that the state of a tag may have changed. An urgent one is written like an edge."""
        if "prev" in tag.point.names:
            (self._unsaved_edges if tag.is_discrete or is_urgent else self._unsaved_totals)[tag] = None

    def take_unsaved(self, *, only_edges: bool) -> list[Count]:
        """Return the state of the tags that were noted since they were last returned."""
        counts: list[Count] = []
        for tags in (self._unsaved_edges, *(() if only_edges else (self._unsaved_totals,))):
            counts += [count for tag in tags if (count := tag.count()) is not None]
            tags.clear()
        return counts

    def _coerce(self, tag: CalculatedTag, value: Value, quality: Quality) -> ValueAndQuality:
        if (self.awaited_ns or self._awaiting_drivers) and self._awaits_input(tag):
            return None, NEVER_READ
        return (value, quality) if quality & BAD else tag.point.shown.coerce(value, quality)

    def _awaits_input(self, tag: CalculatedTag) -> bool:
        """Return whether a tag would take an input for bad whose first reading is not overdue yet."""
        qualities = self._slots.qualities
        if tag.point.shown.point.name in self._awaiting_drivers and all(
            qualities[slot] == NEVER_READ for slot in tag.slots
        ):
            return True
        return (
            bool(self.awaited_ns and tag.point.shown.expression.quality_rule)
            and NEVER_READ in tag.pick(qualities)
            and any(qualities[slot] == NEVER_READ and slot in self.awaited_ns for slot in tag.slots)
        )

    def _interrupt(self, tag: CalculatedTag, instant: Instant) -> None:
        """Record that an input is bad. A counter of edges must not lose the events of the others."""
        values, qualities = self._slots.values, self._slots.qualities
        if tag.unseen is not None and instant.cause is not BatchCause.HISTORY:
            note_unseen_changes(tag, values, qualities, self.replays)
        if tag.edges and instant.cause in {BatchCause.EVENT, BatchCause.HISTORY}:
            if tag.memory is not None:
                count_despite_bad_input(tag, values, qualities, instant)
            elif instant.cause is BatchCause.HISTORY:  # a live event may be the input's first value
                tag.mark_partial()
        tag.interrupt(instant)
        self.note_unsaved(tag)


def _doubted(tag: CalculatedTag, sample: Sample, quality: Quality) -> Quality:
    """Mark the step of a total that may have counted a message twice, or not at all."""
    if quality & BAD:
        return quality
    (tag.memory or tag.begin(sample)).doubt_step()
    return worst(quality, UNCERTAIN | PARTIAL)
