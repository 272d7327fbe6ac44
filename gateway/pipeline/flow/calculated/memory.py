"""Calculated tags that use `prev`, `prev(tag)`, `dt` or `now`: their state, and which time `dt` covers.

An expression with both `prev` and `dt` is an accumulator, such as `prev + power * dt`. Time during which an
input was bad or stale is never part of its `dt`. A total marks the step that lacks such input: its
first result after the gap is `uncertain/partial`, and the next ones are good again.
"""

from __future__ import annotations

from collections.abc import Mapping
from copy import copy
from typing import TypeAlias

import msgspec

from gateway.core.clock import NS_PER_S
from gateway.core.point import Value
from gateway.core.quality import BAD, NOT_YET_READ, PARTIAL, REPLACED, STALE, UNCERTAIN, Quality, worst
from gateway.pipeline.flow.calculated.estimates import kept_result
from gateway.pipeline.flow.calculated.kept_counts import is_sum
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPoint
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality, is_time_a_factor

Inputs: TypeAlias = tuple[Value, ...]


class Sample(msgspec.Struct, gc=False):
    """The inputs of a tag at one time."""

    values: Inputs
    source_ns: int | None
    received_ns: int
    monotonic_ns: int
    is_held: bool  # the device reports changes, so the values are valid until the next sample
    proven: Mapping[int, Value] | None = None  # by position, for the estimates: see `other_ends`

    def proven_values(self) -> Inputs:
        """Return the values with the proven part of each estimate."""
        return tuple([(self.proven or {}).get(at, value) for at, value in enumerate(self.values)])

    def scaled_values(self, factor: int) -> Inputs:
        """Return the values with a multiple of each estimate."""
        return tuple(
            [
                value * factor if at in (self.proven or ()) and isinstance(value, int | float) else value
                for at, value in enumerate(self.values)
            ]
        )


class Memory:
    """The last result of one tag that was not bad, and the sample that `prev(tag)` and `dt` refer to."""

    __slots__ = (
        "_accumulates", "_has_gap", "_is_interrupted", "_lacks_step", "_point", "_spans_outages",
        "is_partial", "proven", "result", "sample", "shows_gap",
    )  # fmt: skip

    def __init__(self, point: VirtualPoint, result: Value, sample: Sample) -> None:
        self._point = point
        self._accumulates = "prev" in point.names and "dt" in point.names
        self._spans_outages = not is_time_a_factor(point.shown.expression.tree)
        self._is_interrupted = False  # an input was unknown at some time since `sample`
        self._has_gap = False  # an input was unknown at some time since the last good result
        self._lacks_step = False  # the `prev(tag)` from before the gap is lost
        self.shows_gap = False  # the last result was marked for it
        self.is_partial = False  # `result` may lack edges, or have too many
        self.proven: Value = None  # what the readings prove of the last result, if that is an estimate
        self.result = result
        self.sample = sample

    @property
    def is_interrupted(self) -> bool:
        """Whether an input has been unknown at some time since `sample`."""
        return self._is_interrupted

    def continue_after_gap(self, *, is_lost: bool = False) -> None:
        """Record that the step from `result` may be incomplete, as when its last sample is lost.

        With `is_lost`, values may be missing although the device reports each one.
        """
        self._has_gap, self._lacks_step = True, is_lost or self._point.needs_previous_sample

    def doubt_step(self) -> None:
        """Record that the last result is marked, because a message may have counted twice or not at all."""
        self.shows_gap, self._has_gap = True, False

    def end_mark(self) -> bool:
        """Return whether the last result was marked for a gap that has ended, and forget that."""
        has_ended, self.shows_gap = self.shows_gap and not self._has_gap, False
        return has_ended

    def is_at_rest(self) -> bool:
        """Return whether the result stays the same while no input changes and no time passes."""
        return self._evaluate(self.sample, self.sample.values, 0.0, 0) == (self.result, 0)

    def for_point(self, point: VirtualPoint) -> Memory | None:
        """Return the state for the same tag after a reload, or None if it lacks a `prev(tag)` of `point`."""
        values = dict(zip(self._point.input_keys, self.sample.values, strict=True))
        inputs = zip(point.input_keys, point.inputs, strict=True)
        if not all(key in values for key, source in inputs if source.is_before):
            return None
        proven = {self._point.input_keys[at]: value for at, value in (self.sample.proven or {}).items()}
        sample = msgspec.structs.replace(
            self.sample,
            proven={at: proven[key] for at, key in enumerate(point.input_keys) if key in proven},
            values=tuple([values.get(key) for key in point.input_keys]),
            is_held=self.sample.is_held and all(key in values for key in point.input_keys),
        )
        memory = Memory(point, self.result, sample)
        memory._is_interrupted, memory.is_partial = self._is_interrupted, self.is_partial
        memory.proven = self.proven
        memory._has_gap, memory._lacks_step, memory.shows_gap = (
            self._has_gap,
            self._lacks_step,
            self.shows_gap,
        )
        return memory

    def interrupt(self, received_ns: int, monotonic_ns: int) -> None:
        """Record that an input is unknown from now on. Held values are accumulated up to this time."""
        if self._accumulates and self.sample.is_held and not self._is_interrupted:
            self._accumulate_previous(
                Sample(self.sample.values, None, received_ns, monotonic_ns, is_held=True)
            )
        self._is_interrupted = self._has_gap = True

    def update(self, sample: Sample, quality: Quality, *, counts_edges: bool = True) -> ValueAndQuality:
        """Return the result for a sample whose `quality` is not bad, and remember both."""
        if quality & STALE:
            self.interrupt(sample.received_ns, sample.monotonic_ns)
        seconds = self._seconds_until(sample)
        if self._is_interrupted:
            if self._accumulates:
                seconds = 0.0
            elif not self._spans_outages:  # `power * dt`: like the first reading
                self.sample, self._is_interrupted = sample, bool(quality & STALE)
                return None, worst(quality, BAD | NOT_YET_READ)
        elif sample.is_held and self._accumulates and self.sample.is_held and not self._is_rate():
            seconds = 0.0 if self._accumulate_previous(sample) else seconds
        value, result_quality = self._evaluate(sample, sample.values, seconds, quality)
        self.proven = None
        if not result_quality & BAD:
            estimated = value
            if sample.proven or self.sample.proven:
                value, proven = self._settle(sample, sample, seconds, estimated)
                if sample.proven or proven != estimated:
                    self.proven = proven
                    value, result_quality = self._point.shown.coerce(
                        value, worst(quality, UNCERTAIN | PARTIAL)
                    )
            if self.is_partial and (value == self.result or self._is_interrupted):  # an outage hid the mark
                self.result, result_quality = value, worst(result_quality, UNCERTAIN | PARTIAL)
            else:
                self.result, self.is_partial = value, False
            if value != estimated and self._point.is_total:
                self.is_partial |= not is_sum(self._point.shown.expression.tree)  # a count marks its step
            if self._has_gap or self.shows_gap or quality:
                result_quality = worst(result_quality, self._mark(sample, quality, counts_edges=counts_edges))
        elif not self._accumulates:
            return value, result_quality
        self.sample, self._is_interrupted = sample, bool(quality & STALE)
        return value, result_quality

    def _mark(self, sample: Sample, quality: Quality, *, counts_edges: bool) -> Quality:
        """Return the mark for a step across a gap. A difference of two readings spans it without loss."""
        point, is_missing_input = self._point, bool(quality & STALE) or quality & REPLACED == REPLACED
        misses_scans = not sample.is_held and (counts_edges or not point.needs_previous_sample)
        is_lossy = point.is_total and (self._accumulates or misses_scans or self._lacks_step)
        self.shows_gap = self._has_gap and is_lossy and not is_missing_input
        self._has_gap, self._lacks_step = is_missing_input, self._lacks_step and is_missing_input
        return UNCERTAIN | PARTIAL if self.shows_gap else 0

    def advance(self, sample: Sample, quality: Quality) -> None:
        """Account for a change of the inputs between two scans of an accumulator.

        An event or the start or end of an outage closes the interval of the previous values. Polled values
        are only sampled at the scans, and so is an expression that does not depend on elapsed time alone.
        """
        if quality & (BAD | STALE):
            self._is_interrupted = self._is_interrupted or self._accumulate_previous(sample)
            self._has_gap = True
        elif sample.is_held or self._is_interrupted:
            unchanged, result_quality = self._evaluate(sample, sample.values, 0.0, 0)
            is_integral = not result_quality & BAD and unchanged == self.result
            if is_integral and (self._is_interrupted or self._accumulate_previous(sample)):
                self.sample, self._is_interrupted = sample, False

    def _is_rate(self) -> bool:
        """Return whether the expression compares two samples without multiplying anything by `dt`."""
        return self._spans_outages and self._point.needs_previous_sample

    def _accumulate_previous(self, until: Sample) -> bool:
        """Advance the result to `until` with the previous values, which were valid until then.

        Return False without a change unless the expression depends on elapsed time alone. One that also
        counts its evaluations, such as `prev + 1 + dt`, must be evaluated once for each sample.
        """
        values = self.sample.values
        unchanged, quality = self._evaluate(until, values, 0.0, 0)
        if quality & BAD:
            return True  # the values had no result, so their time adds nothing
        if unchanged != self.result:
            return False
        seconds = self._seconds_until(until)
        value, quality = self._evaluate(until, values, seconds, 0)
        if quality & BAD:
            return False
        self.result = self._settle(until, self.sample, seconds, value)[0] if self.sample.proven else value
        return True

    def _settle(self, at: Sample, now: Sample, seconds: float, estimated: Value) -> tuple[Value, Value]:
        """Return the result for inputs with estimates, and what the readings prove of it."""

        def result_of(prev: Value, before: Inputs, values: Inputs) -> Value:
            trial = copy(self)
            trial.result, trial.sample = prev, msgspec.structs.replace(self.sample, values=before)
            value, quality = trial._evaluate(at, values, seconds, 0)  # noqa: SLF001 - a copy of `self`
            return None if quality & BAD else value

        def step(prev: Value, factor: int) -> Value:
            return result_of(prev, self.sample.scaled_values(factor), now.scaled_values(factor))

        proven = result_of(self.result, self.sample.proven_values(), now.proven_values())
        if "prev" not in self._point.names or proven == estimated:
            return estimated, proven
        kept = kept_result(self.result, estimated, proven, step)
        return kept, kept

    def _seconds_until(self, sample: Sample) -> float:
        before = self.sample
        if sample.source_ns is not None and before.source_ns is not None:
            passed_ns = sample.source_ns - before.source_ns
            if passed_ns >= 0 or not self._accumulates:  # a clock that is set back must not subtract
                return passed_ns / NS_PER_S
        return (sample.monotonic_ns - before.monotonic_ns) / NS_PER_S

    def _evaluate(self, at: Sample, values: Inputs, seconds: float, quality: Quality) -> ValueAndQuality:
        point = self._point
        arguments: list[Value] = []
        for name in point.names:
            if name == "prev":
                arguments.append(self.result)
            elif name == "dt":
                arguments.append(seconds)
            else:
                arguments.append((at.received_ns if at.source_ns is None else at.source_ns) / 1e9)
        arguments += [
            old if source.is_before else new
            for source, old, new in zip(point.inputs, self.sample.values, values, strict=True)
        ]
        return point.shown.evaluate(tuple(arguments), quality)
