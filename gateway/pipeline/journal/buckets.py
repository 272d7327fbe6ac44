"""Aggregates over spans of time, for the history, OPC UA aggregates and windows with `late`.

Values are held (stepped). As in OPC UA Part 13: the value recorded last before a span holds at its start
unless it is bad (simple bounding values, §3.1.9); Count counts good raw values (§5.4.3.21); minimum and
maximum include the value held at the start (MinimumActualTime2, §5.4.3.17); the mean weights good values by
the time they held; uncertain counts as not good (TreatUncertainAsBad, §4.2.1.2). Further functions are those
of `gateway/core/aggregates/time_functions.py`.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from itertools import chain
from typing import Final

import msgspec

from gateway.core.aggregates.delta_state import CounterRule
from gateway.core.aggregates.meter import may_fall
from gateway.core.aggregates.time_functions import (
    Function,
    State,
    Times,
    begin_input,
    carry_state,
    detach_input,
    end_input,
    function_for,
    join_states,
)
from gateway.core.changes.past_points import is_redefined
from gateway.core.history import Bucket, Moment
from gateway.core.point import Point
from gateway.core.samples import Sample
from gateway.pipeline.journal.restarts import NO_DOWNTIMES, Downtimes, Restarts
from gateway.pipeline.journal.segment_index import STEP_NS
from gateway.pipeline.journal.span_grid import Spans
from gateway.pipeline.journal.span_summary import Elided, Run, Summary, is_outage, is_usable, to_number

__all__ = ["LONG_AGO_NS", "STEP_NS", "Bucket", "Spans", "Track", "held_until_ns", "is_late"]

LONG_AGO_NS: Final = -(1 << 63)


class SpanOrder:
    """Finds the spans whose readings are not consecutive, because the gateway's clock was set back.

    It follows one point through the spans, in recording order.
    A span that is entered again counts what a counter rose in between, and the next one then continues from
    a reading that is newer than its own.
    """

    def __init__(self, spans: Spans) -> None:
        self.out_of_order: Final[set[int]] = set()
        self._spans: Final = spans
        self._visited: Final[set[int]] = set()
        self._current = 0, 0  # start and end; empty outside the spans

    def visit(self, sample: Sample, until_ns: int) -> None:
        """Record that a sample was read, and held until `until_ns`."""
        if sample.is_device_time:
            return
        spans, from_ns, last_ns = self._spans, sample.time_ns, max(sample.time_ns, until_ns - 1)
        if self._current[0] <= from_ns < self._current[1]:
            from_ns = self._current[1]
        if from_ns > last_ns:
            return
        from_ns = max(from_ns, spans.from_ns)
        while from_ns <= last_ns and from_ns < spans.to_ns:
            index = spans.index(from_ns)
            self.out_of_order.update(self._visited & {index, index + 1})
            self._visited.add(index)
            self._current = spans.bounds(index)
            from_ns = self._current[1]
        if not spans.from_ns <= last_ns < spans.to_ns:
            self._current = 0, 0


class SpanRedefinitions:
    """Finds the steps of a counter that a redefinition of its tag caused, for the backfill of windows.

    It follows the good readings of one tag, in the order in which `delta` compares them.
    """

    def __init__(self, spans: Spans) -> None:
        self._spans: Final = spans
        self.starts_outdated = False  # the input changed between the last earlier reading and the spans
        self._latest: Sample | None = None
        self._before_outage: Sample | None = None

    def add(self, sample: Sample) -> bool:
        """Add the tag's next value, and return whether it is the first reading of a changed input."""
        if not _is_reading(sample) or sample.time_ns >= self._spans.to_ns:
            return False
        if sample.time_ns < self._spans.from_ns:
            self.starts_outdated = is_redefined(sample.point, sample.received_ns, self._spans.from_ns + 1)
        previous, self._latest = self._latest, sample
        return self._check_step(previous, sample)

    def start_outage(self) -> None:
        """Note that stored events may later be inserted after the latest value."""
        self._before_outage = self._latest

    def fill_outage(self, sample: Sample) -> bool:
        """As `add`, for a stored event from the latest outage."""
        if not _is_reading(sample):
            return False
        previous, self._before_outage = self._before_outage, sample
        return self._check_step(previous, sample)

    def is_outdated(self) -> bool:
        """Return whether the input has changed between its latest reading and the end of the spans."""
        latest = self._latest
        return latest is not None and is_redefined(latest.point, latest.received_ns, self._spans.to_ns)

    @staticmethod
    def _check_step(previous: Sample | None, sample: Sample) -> bool:
        return previous is not None and is_redefined(sample.point, previous.received_ns, sample.received_ns)


def _is_reading(sample: Sample) -> bool:
    return is_usable(sample) and to_number(sample.value) is not None


def is_late(current: Sample, sample: Sample) -> bool:
    """Return whether a device's event is older than the current value.

    A current value dated in the future makes no event late, because the device's clock was wrong.
    """
    if not (sample.is_device_time and sample.time_ns < current.time_ns):
        return False
    return current.time_ns <= current.received_ns + STEP_NS


class _Outage(msgspec.Struct):
    """The latest time without values. Stored events that arrive after it has ended still fill it."""

    # the value before it, or the newest stored event; its duration is not added yet
    last: Sample | None = None
    start_ns: int = LONG_AGO_NS
    end_ns: int | None = None
    is_filled: bool = False

    @property
    def last_until_ns(self) -> int:
        """The time until which `last` is known to be valid."""
        return self.end_ns if self.is_filled and self.end_ns is not None else self.start_ns

    def contains(self, time_ns: int) -> bool:
        """Return whether a stored event continues the values before the outage."""
        after_ns = LONG_AGO_NS if self.last is None else self.last.time_ns
        return after_ns <= time_ns < (self.start_ns if self.end_ns is None else self.end_ns)


class Track:
    """Accumulates the aggregates of one point over the spans. Samples are added in recording order."""

    def __init__(
        self,
        spans: Spans,
        point: Point,
        functions: Sequence[str] = (),
        *,
        summary: type[Summary] = Summary,
        continues: bool = True,
        counted_until: Moment | None = None,
        downtimes: Downtimes = NO_DOWNTIMES,
        rule: CounterRule | None = None,
    ) -> None:
        """Initialise the track.

        `summary` can be a subclass that collects more. With `continues`, counters start from earlier values.
        `counted_until` is as in `HistoryQuery`. `rule` is that of `delta`; by default the point decides.
        """
        self.point = point
        self.held: Sample | None = None  # the current sample, valid from its timestamp on
        self.since_ns = LONG_AGO_NS  # pages that end before this time omit the point
        self.restarts: Final = Restarts(downtimes)
        self._spans: Final = spans
        if rule is None:
            rule = CounterRule.SIGNED if "delta" in functions and may_fall(point) else CounterRule.RISING
        self._functions: Final = _functions(tuple(functions), rule)
        self._summary: Final = summary
        self._no_states: Final = (None,) * len(functions)
        self._carries: Final = any(function.carry for function in self._functions)
        self._continues: Final = continues and self._carries
        self._order: Final = SpanOrder(spans) if self._carries else None
        self._redefinitions: Final = SpanRedefinitions(spans) if "delta" in functions else None
        self._counted_until: Final = counted_until
        self._last_counted: Sample | None = None
        self._outage = _Outage()
        self._earlier: dict[int, Summary] = {}  # by span: up to the end of `_outage`
        self._later: dict[int, Summary] = {}  # by span: after the end of `_outage`
        self._span = 0, 0, 0  # index, start and end of the span that was used last
        # function states from values before the first span
        self._before: list[State] = [None] * len(self._functions)
        self._prior: Sample | None = None  # the last of these values
        self._covered: set[int] = set()  # spans at whose start a good value still held, if `_carries`
        self._carried: tuple[int, list[State]] | None = None  # cache: states before a span

    @property
    def has_data(self) -> bool:
        """Whether any span has data, or a state is carried into the first span."""
        return any(self._before) or self._has_reached_spans()

    @property
    def final_gap_ns(self) -> int:
        """The start of an outage that lasts to the end of the spans, or else that end."""
        outage, to_ns = self._outage, self._spans.to_ns
        if outage.end_ns is not None and outage.end_ns < to_ns:
            return to_ns
        return max(self._spans.from_ns, min(outage.last_until_ns, to_ns))

    def _has_reached_spans(self) -> bool:
        last, spans = self._outage.last, self._spans
        until_ns = min(self._outage.last_until_ns, spans.to_ns)
        from_ns = self.restarts.holds_from_ns(last) if last is not None and is_usable(last) else until_ns
        if max(from_ns, spans.from_ns) < until_ns:
            return True
        summaries = chain(self._earlier.values(), self._later.values())
        return any(part.count or part.not_good or part.good_ns for part in summaries)

    def add_prior_sample(self, sample: Sample) -> None:
        """Add a good value from before the first span, oldest first, for functions that carry a state."""
        if self._redefinitions is not None:
            self._redefinitions.add(sample)
            self._redefinitions.start_outage()  # the range can start within one
        self._add_prior_value(sample)

    def _add_prior_value(self, sample: Sample) -> None:
        if self._prior is not None and sample.is_stored and is_late(self._prior, sample):
            return  # it belongs to an outage that ended before the first span
        prior, number = self._prior, to_number(sample.value)
        if prior is not None and is_redefined(sample.point, prior.received_ns, sample.received_ns):
            self._before = list(map(end_input, self._functions, self._before))
        self._prior = sample
        for index, function in enumerate(self._functions):
            if function.carry is not None and number is not None:
                state = function.of((number,), Times((0.0,)), ())
                self._before[index] = join_states(function, self._before[index], state)

    def start(self, sample: Sample) -> None:
        """Set the initial value: the last one recorded before the samples that will be added."""
        if not self._skip_counted(sample):
            self._start(sample)

    def _skip_counted(self, sample: Sample) -> bool:
        """Return whether a sample is omitted for `counted_until`. Its value still holds from then on."""
        until = self._counted_until
        if until is None or (sample.key[0], sample.monotonic_ns) > until:
            return False
        if sample.key[0] < until.epoch:
            return True
        by_ns = until.monotonic_ns - sample.monotonic_ns
        if not sample.monotonic_ns or sample.time_ns + by_ns <= self._spans.from_ns + STEP_NS:
            return False  # the range excludes it already
        moved = msgspec.structs.replace(
            sample,
            time_ns=sample.time_ns + by_ns,
            received_ns=sample.received_ns + by_ns,
            monotonic_ns=until.monotonic_ns,
        )
        if self._last_counted is None or not is_late(self._last_counted, sample):
            self._last_counted = sample
            self._start(moved)
        return True

    def _start(self, sample: Sample) -> None:
        self.held = sample
        self.restarts.resume(sample)
        if self._redefinitions is not None and self._redefinitions.add(sample):
            self._before = list(map(end_input, self._functions, self._before))
        if not is_outage(sample.quality):
            self._outage.end_ns = sample.time_ns

    def add_sample(self, sample: Sample) -> None:
        """Add the next value of the run. End the previous run with `hold_until` first."""
        if self._counted_until is not None and self._skip_counted(sample):
            return
        current, outage, is_lost = self.held, self._outage, is_outage(sample.quality)
        self._carried = None
        if current is not None and is_late(current, sample):
            if sample.is_stored and not is_lost and outage.contains(sample.time_ns):
                self._fill(sample)
            else:
                self._record(self._later, sample, is_late=True)
            return
        if current is None or outage.end_ns is None:
            self.restarts.resume(sample)
            outage.end_ns = None if is_lost else sample.time_ns
        else:
            # With `missing`, the values in between were dropped and are unknown.
            end_ns = current.time_ns if sample.missing else held_until_ns(current, sample)
            if self._order is not None:
                self._order.visit(current, end_ns)
            if is_lost:
                self._interrupt(current, end_ns)
            else:
                self._hold(self._later, current, end_ns, sample)
        if self._order is not None:
            self._order.visit(sample, sample.time_ns)
        if self._redefinitions is not None and self._redefinitions.add(sample):
            self._begin_input(self._later, sample)
        is_delayed = sample.is_device_time and self.restarts.holds_from_ns(sample) > sample.time_ns
        is_superseded = is_delayed and outage.last is not None and is_late(outage.last, sample)
        self._record(self._later, sample, is_late=is_superseded)
        self.held = sample

    def add_without_duration(self, sample: Sample) -> None:
        """Add an event that replaces no value, whatever its time."""
        self._record(self._later, sample, is_late=True)

    def add_run(self, run: Run, last: Sample) -> None:
        """Add a run that starts with the current sample and ends with `last`. The track has no functions."""
        run.add_to(self._later, self._spans)
        self.held = last

    def add_late(self, first: Sample, elided: Elided) -> None:
        """Add the aggregates of the late events that follow `first`, which has been added."""
        if self._spans.from_ns <= first.time_ns < self._spans.to_ns:
            self._summary_at(self._later, first.time_ns).add_late(first, elided)

    def hold_until(self, end_ns: int) -> None:
        """End the current value at `end_ns`. The point is unknown from then until the next sample."""
        if self.held is not None and self._outage.end_ns is not None:
            if self._order is not None:
                self._order.visit(self.held, end_ns)
            self._interrupt(self.held, end_ns)
        if self.held is not None and self._outage.last is not None:
            self.restarts.end(self.held, self._outage.start_ns)
        self.held = self._carried = None

    def look_ahead(self, sample: Sample) -> None:
        """End the current value if the next sample, beyond the spans, shows that the clock was set."""
        current = self.held
        if (
            current is not None
            and current.key[0] == sample.key[0]
            and held_until_ns(current, sample) < sample.time_ns
        ):
            self.hold_until(held_until_ns(current, sample))

    def bucket(self, index: int) -> Bucket:
        """Return the aggregates of one span. It is fastest in ascending order."""
        return self._bucket(*self._spans.bounds(index), index, self.summary(index))

    def buckets(self, spans: Sequence[tuple[int, int, int]]) -> list[Bucket]:
        """Return the aggregates of spans, given as index, start and end. It is faster than `bucket`."""
        earlier, later, last, buckets = self._earlier, self._later, self._outage.last, []
        pending_ns = self._spans.to_ns if last is None else last.time_ns
        for index, start_ns, end_ns in spans:
            summary = earlier.get(index)
            if summary is None or index in later or pending_ns < end_ns:
                summary = self.summary(index)  # otherwise there is nothing to combine
            buckets.append(self._bucket(start_ns, end_ns, index, summary))
        return buckets

    def summary(self, index: int, until_ns: int | None = None) -> Summary:
        """Return the summary of one span. With `until_ns`, the current value counts up to that time."""
        start_ns, end_ns = self._spans.bounds(index)
        combined = self._summary(self._functions, self._no_states)
        if index in self._earlier:
            combined.join(self._earlier[index])
        last = self._outage.last
        if last is not None:
            self._hold_within(combined, last, start_ns, min(end_ns, self._outage.last_until_ns))
        if index in self._later:
            combined.join(self._later[index])
        if until_ns is not None and self.held is not None:
            self._hold_within(combined, self.held, start_ns, min(end_ns, until_ns))
        return combined

    def _bucket(self, start_ns: int, end_ns: int, index: int, summary: Summary) -> Bucket:
        good_ns, length_ns, count = summary.good_ns, end_ns - start_ns, summary.count
        mean = summary.area_per(summary.number_ns) if summary.number_ns else None
        first, last = summary.first if count else summary.held, summary.last if count else summary.held
        good = 1.0 if good_ns >= length_ns > 0 else min(1.0, good_ns / max(1, length_ns))
        states = tuple(self._merge_carried_states(index, summary) if self._carries else summary.states)
        if not index and self._redefinitions is not None and self._redefinitions.starts_outdated:
            states = tuple(map(detach_input, self._functions, states))  # they may continue a window
        if (
            self._redefinitions is not None
            and end_ns >= self._spans.to_ns
            and self._redefinitions.is_outdated()
        ):
            states = tuple(map(end_input, self._functions, states))  # a window may continue from them
        has_nan = summary.number_ns < good_ns and isinstance(summary.held, float)
        is_out_of_order = good_ns > length_ns or (
            self._order is not None and index in self._order.out_of_order
        )
        return Bucket(  # keywords would take longer than all of the above
            self.point, start_ns, end_ns, count, summary.not_good, summary.minimum, summary.maximum,
            mean, first, last, good, good_ns, states, has_nan, is_out_of_order,
        )  # fmt: skip

    def _merge_carried_states(self, index: int, summary: Summary) -> list[State]:
        """Return the states of a span, each joined to what the spans before it carry over."""
        done, states = self._carried if self._carried and self._carried[0] <= index else (0, self._before)
        for earlier in range(done, index):
            states = self._states_after(states, earlier, self.summary(earlier))
        states = self._states_after(states, index, summary)
        self._carried = index + 1, states
        return states

    def is_covered(self, index: int) -> bool:
        """Return whether a good value, since replaced, held up to the start of a span. Needs `_carries`."""
        start_ns, last = self._spans.bounds(index)[0], self._outage.last
        return index in self._covered or (
            last is not None
            and is_usable(last)
            and self.restarts.holds_from_ns(last) < start_ns < self._outage.last_until_ns
        )

    def _states_after(self, before: Sequence[State], index: int, summary: Summary) -> list[State]:
        is_covered = self.is_covered(index)
        return [
            join_states(function, carry_state(function, older, is_stale=not is_covered), state)
            for function, older, state in zip(self._functions, before, summary.states, strict=True)
        ]

    def _interrupt(self, current: Sample, at_ns: int) -> None:
        """Start a new outage. The previous one can no longer be filled."""
        outage = self._outage
        if outage.last is not None:
            self._hold(self._earlier, outage.last, outage.last_until_ns)
        for index, summary in self._later.items():
            if self._earlier.setdefault(index, summary) is not summary:
                self._earlier[index].join(summary)
        if self._redefinitions is not None:
            self._redefinitions.start_outage()
        self._later, self._outage = {}, _Outage(current, at_ns)

    def _fill(self, sample: Sample) -> None:
        outage = self._outage
        if outage.last is not None:
            end_ns = sample.time_ns if outage.is_filled else min(sample.time_ns, outage.start_ns)
            self._hold(self._earlier, outage.last, end_ns, sample)
        if self._redefinitions is not None and self._redefinitions.fill_outage(sample):
            self._begin_input(self._earlier, sample)
        self._record(self._earlier, sample, is_late=False)
        self.restarts.fill(sample)
        outage.last, outage.is_filled = sample, True

    def _begin_input(self, summaries: dict[int, Summary], sample: Sample) -> None:
        """Leave out the step to the first reading of a changed input."""
        if self._spans.from_ns <= sample.time_ns < self._spans.to_ns:
            summary, number = self._summary_at(summaries, sample.time_ns), to_number(sample.value)
            pairs = zip(self._functions, summary.states, strict=True)
            summary.states = [begin_input(function, state, number) for function, state in pairs]

    def _summary_at(self, summaries: dict[int, Summary], time_ns: int) -> Summary:
        index, start_ns, end_ns = self._span
        if not start_ns <= time_ns < end_ns:
            index = self._spans.index(time_ns)
            self._span = index, *self._spans.bounds(index)
        if index not in summaries:
            summaries[index] = self._summary(self._functions, self._no_states)
        return summaries[index]

    def _record(self, summaries: dict[int, Summary], sample: Sample, *, is_late: bool) -> None:
        if sample.time_ns < self._spans.from_ns:
            # After the clock was set back, an earlier time does not mean an earlier reading.
            is_prior = self._continues and not is_late and is_usable(sample)
            if is_prior and (sample.is_stored or not self._has_reached_spans()):
                self._add_prior_value(sample)
        elif sample.time_ns < self._spans.to_ns:
            self._summary_at(summaries, sample.time_ns).record(sample, is_late=is_late)

    def _hold(
        self, summaries: dict[int, Summary], current: Sample, until_ns: int, following: Sample | None = None
    ) -> None:
        spans = self._spans
        if following is not None and following.time_ns != until_ns:
            following = None
        from_ns = self.restarts.holds_from_ns(current) if current.is_device_time else current.time_ns
        start_ns, end_ns = max(from_ns, spans.from_ns), min(until_ns, spans.to_ns)
        if self._carries and is_usable(current):
            self._cover(from_ns, min(until_ns - (following is None), spans.to_ns))
        while start_ns < end_ns:
            summary = self._summary_at(summaries, start_ns)
            upto_ns = min(end_ns, self._span[2])
            summary.hold(current, start_ns, upto_ns, following)
            start_ns = upto_ns

    def _cover(self, after_ns: int, until_ns: int) -> None:
        """Mark the spans that start in (after_ns, until_ns] as covered by a good value."""
        spans = self._spans
        if (
            after_ns < until_ns
            and until_ns >= spans.from_ns
            and not self._span[1] <= after_ns <= until_ns < self._span[2]
        ):
            first = 0 if after_ns < spans.from_ns else spans.index(min(after_ns, spans.to_ns)) + 1
            self._covered.update(range(first, spans.index(until_ns) + 1))

    def _hold_within(self, summary: Summary, sample: Sample, start_ns: int, end_ns: int) -> None:
        start_ns = max(start_ns, self.restarts.holds_from_ns(sample))
        if start_ns < end_ns:
            summary.hold(sample, start_ns, end_ns, None)


def held_until_ns(current: Sample, sample: Sample) -> int:
    """Return when a value ended, according to the clock as it was set when the value was recorded."""
    if current.monotonic_ns and sample.monotonic_ns and not (current.is_device_time or sample.is_device_time):
        end_ns = current.time_ns + sample.monotonic_ns - current.monotonic_ns
        if abs(end_ns - sample.time_ns) > STEP_NS:
            return end_ns
    return sample.time_ns


@lru_cache(maxsize=16)
def _functions(names: tuple[str, ...], rule: CounterRule) -> tuple[Function, ...]:
    """Return the functions with these names, cached so that all points of a query share one tuple."""
    return tuple([function_for(name, rule) for name in names])
