"""The recent spans of one calculated tag: their inputs, their results, and the state of `prev` after each."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence
from copy import copy
from operator import attrgetter
from typing import Final

import msgspec

from gateway.core.batch import BatchCause
from gateway.core.clock import NS_PER_S
from gateway.core.point import Value
from gateway.core.quality import BAD, NOT_YET_READ, PARTIAL, UNCERTAIN, Quality, worst
from gateway.pipeline.flow.calculated.counters import Count, count_of, saved_value
from gateway.pipeline.flow.calculated.estimates import other_ends
from gateway.pipeline.flow.calculated.kept_counts import is_sum
from gateway.pipeline.flow.calculated.memory import Memory, Sample
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPoint
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality

WAIT_NS: Final = 10 * NS_PER_S  # how long a span waits for its remaining inputs
MISSING: Final[ValueAndQuality] = (None, BAD | PARTIAL)
_MARK: Final = UNCERTAIN | PARTIAL
_start_ns: Final = attrgetter("start_ns")


class Arrival(msgspec.Struct, frozen=True, gc=False):
    """The span that a result belongs to, and when and why it was published."""

    start_ns: int
    cause: BatchCause  # HISTORY: a later span exists. INTEGRITY: repeated after a restart or reload
    time_quality: Quality
    received_ns: int
    monotonic_ns: int


class _Span(msgspec.Struct, gc=False):
    start_ns: int
    arrival: Arrival  # of the first input that was not a repetition
    inputs: list[ValueAndQuality | None]
    is_changed: bool = True
    result: ValueAndQuality | None = None
    memory: Memory | None = None  # after this span
    input_quality: Quality = 0
    proven_inputs: dict[int, Value] = {}  # what the readings prove of the estimates, by position
    proven: Value = None  # the result for those, if it is an estimate


class SpanSeries:
    """Calculates one tag for each span. A correction repeats the calculation from its span onwards."""

    __slots__ = ("_base", "_changed_ns", "_latest_ns", "_saved", "_spans", "point")

    def __init__(self, point: VirtualPoint) -> None:
        self.point = point
        self._saved: Count | None = None  # the value of `prev` from which it has resumed
        self._spans: list[_Span] = []  # oldest first
        self._base: _Span | None = None  # the last calculated span before those
        self._latest_ns = [-1] * len(point.inputs)  # the start of each input's current span
        self._changed_ns: int | None = None  # the start of the oldest span that needs a calculation

    @property
    def is_pending(self) -> bool:
        """Whether a span is waiting for inputs or for its calculation."""
        return self._changed_ns is not None

    def add(self, position: int, value: ValueAndQuality, arrival: Arrival, proven: Value = None) -> bool:
        """Store the result of one input, and return whether its span had no result yet.

        `proven` is what the readings prove if it is an estimate.
        """
        spans, start_ns = self._spans, arrival.start_ns
        if arrival.cause is not BatchCause.HISTORY:
            if start_ns < self._latest_ns[position]:  # the clock was set back, so start times will repeat
                self._retire(len(spans))
                self._latest_ns = [-1] * len(self._latest_ns)
            self._latest_ns[position] = start_ns
        index = bisect_left(spans, start_ns, key=_start_ns)
        if index == len(spans) or spans[index].start_ns != start_ns:
            if arrival.cause is BatchCause.HISTORY and not self._was_interrupted(index, start_ns):
                return False
            spans.insert(index, _Span(start_ns, arrival, [None] * len(self._latest_ns)))
        span = spans[index]
        if arrival.cause is BatchCause.INTEGRITY:
            if span.result is not None and self.point.is_stateful:
                return False
        elif span.arrival.cause is BatchCause.INTEGRITY:
            span.arrival = arrival
        span.inputs[position], span.is_changed = value, True
        span.proven_inputs.pop(position, None)
        if proven is not None:
            span.proven_inputs[position] = proven
        if self._changed_ns is None or start_ns < self._changed_ns:
            self._changed_ns = start_ns
        return span.result is None

    def _was_interrupted(self, index: int, start_ns: int) -> bool:
        """Return whether an unknown, older span may be that of a crash, and is not older than the tag."""
        if index == len(self._spans) or (self._base is not None and start_ns <= self._base.start_ns):
            return False
        saved_ns = None if self._saved is None else self._saved.span_ns
        return not self.point.is_stateful or (saved_ns is not None and start_ns > saved_ns)

    def calculate(
        self, now_ns: int, forced: Mapping[str, ValueAndQuality], *, is_unsaved: bool = False
    ) -> Iterator[tuple[Arrival, ValueAndQuality]]:
        """Yield the new and corrected results, oldest first. `forced` has the overrides by tag."""
        if self._changed_ns is None:
            return
        spans, is_stateful = self._spans, self.point.is_stateful
        first, end = bisect_left(spans, self._changed_ns, key=_start_ns), len(spans)
        while end > first and not _is_ready(spans[end - 1], now_ns):
            end -= 1
        self._changed_ns = None
        if end < len(spans) and spans[-1].arrival.cause is not BatchCause.INTEGRITY:
            self._changed_ns = spans[end].start_ns
        for index in range(first, end):
            span = spans[index]
            is_repeated = span.arrival.cause is BatchCause.INTEGRITY
            is_incomplete = None in span.inputs and (is_repeated or span.arrival.cause is BatchCause.HISTORY)
            if not (span.is_changed or is_stateful) or is_incomplete:
                continue
            inputs = [
                forced.get(source.tag) or value or MISSING
                for source, value in zip(self.point.inputs, span.inputs, strict=True)
            ]
            proven = {at: value for at, value in span.proven_inputs.items() if inputs[at] is span.inputs[at]}
            if is_stateful:
                result = self._with_memory(index, inputs, proven)
                span.proven = span.memory.proven if span.memory and not result[1] & BAD else None
            else:
                result, span.proven = evaluate(self.point, inputs), None
                if proven and result[1] & PARTIAL:
                    inputs = [(proven.get(at, value), quality) for at, (value, quality) in enumerate(inputs)]
                    span.proven = evaluate(self.point, inputs)[0]
            if is_unsaved and self.point.is_total and not is_repeated:  # a repetition keeps its quality
                result = result[0], worst(result[1], UNCERTAIN)
            is_new = span.is_changed or result != span.result
            span.result, span.is_changed = result, False
            if is_new and not (is_repeated and is_stateful and result[1] & NOT_YET_READ):
                cause = (
                    BatchCause.HISTORY
                    if index < end - 1
                    else BatchCause.INTEGRITY
                    if is_repeated
                    else BatchCause.EVENT
                )
                arrival = span.arrival
                yield (
                    arrival if arrival.cause is cause else msgspec.structs.replace(arrival, cause=cause),
                    result,
                )
        if end > self.point.spans_kept:
            self._retire(end - self.point.spans_kept)

    def _retire(self, count: int) -> None:
        self._base = self._before(count)
        del self._spans[:count]

    def _before(self, index: int) -> _Span | None:
        """Return the last calculated span before an index."""
        for earlier in range(index - 1, -1, -1):
            if self._spans[earlier].result is not None:
                return self._spans[earlier]
        return self._base

    def _with_memory(
        self, index: int, inputs: Sequence[ValueAndQuality], proven: Mapping[int, Value]
    ) -> ValueAndQuality:
        point, span, before = self.point, self._spans[index], self._before(index)
        memory = span.memory = None if before is None else copy(before.memory)
        quality = span.input_quality = _worst(inputs)
        arrival = span.arrival
        if quality & BAD:
            if memory is not None:
                memory.interrupt(arrival.received_ns, arrival.monotonic_ns)
            return None, quality
        values, qualities = zip(*inputs, strict=True)
        proven = other_ends(point, values, qualities, proven)
        sample = Sample(
            values, span.start_ns, arrival.received_ns, arrival.monotonic_ns, is_held=True, proven=proven
        )
        if memory is None or self._is_counted(arrival):
            return self._resume(span, sample)
        if before is not None and any(source.is_before for source in point.inputs):
            # After a bad span, `prev(tag)` is from an older one.
            quality = worst(quality, _MARK if before.input_quality & BAD else before.input_quality)
        return self._update(memory, sample, quality)

    def _update(self, memory: Memory, sample: Sample, quality: Quality) -> ValueAndQuality:
        """Calculate a span. Partial results add up, but a peak that is one of them stays marked."""
        before, result = memory.result, memory.update(sample, quality)
        if quality & PARTIAL and self.point.is_total and memory.result != before:
            memory.is_partial = not is_sum(self.point.shown.expression.tree)
        return result

    def proven(self, start_ns: int | None = None) -> tuple[Value, Value]:
        """Return the result of a span or the latest one, and what is proven of it if it is an estimate."""
        spans = self._spans
        span = self._before(
            len(spans) if start_ns is None else bisect_left(spans, start_ns + 1, key=_start_ns)
        )
        return (None, None) if span is None or span.result is None else (span.result[0], span.proven)

    def _is_counted(self, arrival: Arrival) -> bool:
        """Return whether the saved value includes a span."""
        saved = self._saved
        if saved is None or (self._base is not None and self._base.memory is not None):
            return False
        if saved.span_ns is None:
            return arrival.cause is BatchCause.INTEGRITY
        return arrival.start_ns == saved.span_ns or arrival.start_ns < saved.span_ns <= arrival.received_ns

    def _resume(self, span: _Span, sample: Sample) -> ValueAndQuality:
        """Calculate a span from the saved value, or from `start`."""
        point, saved, quality = self.point, self._saved, span.input_quality
        memory = span.memory = Memory(
            point, point.start if saved is None else saved_value(point, saved), sample
        )
        memory.is_partial = saved is not None and saved.is_partial
        if point.needs_previous_sample:
            return None, worst(quality, BAD | NOT_YET_READ)
        if saved is not None and self._is_counted(span.arrival):
            is_correction = span.start_ns == saved.span_ns and span.arrival.cause is not BatchCause.INTEGRITY
            if not is_correction or saved.before is None or "dt" in point.names:
                return point.shown.coerce(memory.result, worst(quality, _MARK if memory.is_partial else 0))
            memory.result = saved_value(point, msgspec.structs.replace(saved, value=saved.before))
        return self._update(memory, sample, quality)

    def exclude_repetitions(self) -> None:
        """Treat a repeated span as included in the initial value of `prev`."""
        self._saved = self._saved or self.count()

    def latest(self) -> tuple[Arrival, ValueAndQuality] | None:
        """Return the current result, if there is one."""
        span = self._before(len(self._spans))
        return None if span is None or span.result is None else (span.arrival, span.result)

    def count(self) -> Count:
        """Return the value of `prev` to save, with the last span that it includes."""
        point, saved, last = self.point, self._saved, self._before(len(self._spans))
        value = point.start if saved is None else saved_value(point, saved)
        span_ns, before = None if saved is None else saved.span_ns, None
        is_partial = saved is not None and saved.is_partial
        if saved is not None and saved.before is not None:
            before = saved_value(point, msgspec.structs.replace(saved, value=saved.before))
        if last is not None and last.memory is not None:
            if not self._is_counted(last.arrival):
                earlier = self._before(bisect_left(self._spans, last.start_ns, key=_start_ns))
                previous = value if earlier is None or earlier.memory is None else earlier.memory.result
                span_ns, before = last.start_ns, previous if isinstance(previous, int | float | str) else None
            value, is_partial = last.memory.result, last.memory.is_partial
        assert isinstance(value, int | float | str)
        count = count_of(point, value)
        return msgspec.structs.replace(count, span_ns=span_ns, before=before, is_partial=is_partial)

    def can_follow(self, partner: Count) -> bool:
        """Return whether a partner's value of `prev` differs, and has every span that is counted here."""
        own = self.count()
        return own != partner and not self.is_pending and (partner.span_ns or 0) >= (own.span_ns or 0)

    def resume(self, count: Count) -> None:
        """Continue from a value of `prev`, if it is of the same calculation."""
        if (value := saved_value(self.point, count)) is None:
            return
        last = self._before(len(self._spans))
        self._saved, self._base, self._spans = count, None, []
        if last is not None and last.memory is not None and last.start_ns == count.span_ns:
            last.memory.result, last.memory.is_partial = value, count.is_partial
            self._spans.append(last)  # for `prev(tag)` and for corrections

    def continue_as(self, point: VirtualPoint) -> bool:
        """Continue as the same tag after a reload. Return False if its inputs or spans differ."""
        old = self.point
        if (old.grid, old.input_keys or old.inputs) != (point.grid, point.input_keys or point.inputs):
            return False
        if not point.is_stateful and old.shown.point != point.shown.point:
            return False
        self.point = point
        for span in (self._base, *self._spans):
            if span is not None and span.memory is not None:
                span.memory = span.memory.for_point(point)
        return True


def evaluate(point: VirtualPoint, inputs: Sequence[ValueAndQuality]) -> ValueAndQuality:
    """Return the result of a tag without a state."""
    values = tuple([value for value, _ in inputs])
    if point.rule is not None:
        result, quality = point.rule.result(values, [quality for _, quality in inputs])
        return (result, quality) if quality & BAD else point.shown.coerce(result, quality)
    quality = _worst(inputs)
    return (None, quality) if quality & BAD else point.shown.evaluate(values, quality)


def _worst(inputs: Sequence[ValueAndQuality]) -> Quality:
    combined = 0
    for _, quality in inputs:
        if quality:
            combined = worst(combined, quality)
    return combined


def _is_ready(span: _Span, now_ns: int) -> bool:
    """Return whether a span can be calculated. An incomplete repetition must not replace the first result."""
    if span.result is not None or None not in span.inputs:
        return True
    return span.arrival.cause is not BatchCause.INTEGRITY and now_ns - span.arrival.monotonic_ns >= WAIT_NS
