"""The values that a receiver is owed, and which of them the limits of its buffer may have removed."""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Iterator
from functools import cached_property

from tests.simulation.gateway.oracle.timeline import COMMIT_S, Timeline
from tests.simulation.gateway.trace import Arrival, Value

JITTER_S = 0.0008  # the one-way delay of a working network is between 0.2 and 1 ms


class Backlog:
    """The part of a trace that concerns the buffer of one receiver."""

    def __init__(self, timeline: Timeline, name: str) -> None:
        self._timeline, self._trace, self._name = timeline, timeline.trace, name
        self._receiver = timeline.trace.receivers[name]
        self._arrived = timeline.first_arrivals[name]
        rejections = self._trace.noted("rejected values", name)
        self._rejected_s = {number: note.at_s for note in rejections for number in note.data}

    def undelivered(self) -> Iterator[Value]:
        """Yield the owed values that have not arrived. With `min`, yield one for each missing report."""
        covered_s: dict[str, float] = {}
        for number, value in self._trace.values.items():
            if number in self._arrived or value.tag not in self._receiver.tags:
                continue
            if not self._timeline.is_due(value, spills=self._receiver.spills):
                continue
            if not self._min_s(value):
                yield value
            elif value.sent_s[0] > covered_s.get(value.tag, -1) and self._lacks_report(value):
                covered_s[value.tag] = value.sent_s[0] + self._min_s(value)
                yield value

    def _min_s(self, value: Value) -> float:
        """Return how long `report` may defer a value. It never defers an event."""
        return self._receiver.min_s if self._trace.tags[value.tag].scan_s else 0

    def _lacks_report(self, value: Value) -> bool:
        """Return whether nothing arrived that was read within the minimum interval after a change.

        The interval applies to the times of receipt, but the trace has those at which the device sent.
        """
        timeline, from_s = self._timeline, value.sent_s[0]
        to_s = from_s + self._min_s(value)
        return (
            to_s + COMMIT_S < min(timeline.run_at(from_s).to_s, timeline.end_s)
            and timeline.stored_s(to_s) < math.inf
            and not timeline.faults(self._trace.tags[value.tag].device, from_s - 1, to_s)
            and not any(
                later.sent_s and later.sent_s[0] <= to_s + JITTER_S for later in self._successors(value)
            )
        )

    def _successors(self, value: Value) -> Iterator[Value]:
        """Yield the later values of the same tag that have arrived, oldest first."""
        number = value.number + 1
        while later := self._trace.values.get(number):
            if number in self._arrived:
                yield later
            number += 1

    def _next_arrivals(self, value: Value) -> list[Arrival]:
        """Return the deliveries of the value that ends a gap."""
        later = next(self._successors(value), None)
        if later is None:
            return []
        return self._timeline.deliveries[self._name].get(later.number, [self._arrived[later.number]])

    def _gone_s(self, value: Value) -> float:
        """Return when a missing value had left the buffer, which is sent in order.

        Only a rejected value is overtaken ("Rejected messages" in docs/send/publishing.md). It has left when
        nothing is set aside any more.
        """
        gone_s = max((arrival.at_s for arrival in self._next_arrivals(value)), default=self._timeline.end_s)
        if value.number not in self._rejected_s:
            return gone_s
        after_s = max(gone_s, self._rejected_s[value.number])
        holding = {
            sample.at_s for sample, account in self._timeline.accounts(self._name) if account["set_aside"]
        }
        emptied = (s.at_s for s in self._trace.samples if s.at_s > after_s and s.at_s not in holding)
        return next(emptied, self._timeline.end_s)

    def thinned(self, missing: list[Value]) -> set[int]:
        """Return the numbers of the missing values that thinning explains.

        They are polled, they are counted, and the next message of their tag reports them, if its format can.
        """
        if self._receiver.full != "thin":
            return set()
        gaps: dict[tuple[Arrival, ...], list[int]] = {}
        for value in missing:
            is_polled = self._trace.tags[value.tag].scan_s
            if is_polled and self._timeline.may_overflow(self._name, self._gone_s(value)):
                gaps.setdefault(tuple(self._next_arrivals(value)), []).append(value.number)
        counted = max((note.data for note in self._trace.noted("thinned values", self._name)), default=0)
        numbers: set[int] = set()
        for arrivals, gap in reversed(gaps.items()):
            reported = [counted - len(numbers) if a.missing is None else a.missing for a in arrivals]
            numbers.update(gap[::-1][: max(reported, default=0)])
        return numbers

    def unthinnable(self, missing: list[Value]) -> list[Value]:
        """Return those of the missing values that thinning cannot have removed before a drop.

        It keeps all events, and the last value of each tag.
        """
        if not self._trace.noted("thinned values", self._name):
            return missing
        last = {value.tag: value for value in missing}
        return [v for v in missing if v is last[v.tag] or not self._trace.tags[v.tag].scan_s]

    def may_drop(self, value: Value, by_s: float = math.inf) -> bool:
        """Return whether a missing value can have exceeded a limit by some time, while it waited."""
        timeline, name, by_s = self._timeline, self._name, min(by_s, self._gone_s(value))
        if self._receiver.full != "block" and timeline.may_overflow(name, by_s, value.made_s):
            return True
        if timeline.running_s(value.made_s, by_s) < self._receiver.keep_s:
            return False
        accepted_s = timeline.accepted_s(value)
        return not timeline.is_calm(
            name, accepted_s - COMMIT_S, accepted_s + self._min_s(value) + COMMIT_S
        ) or timeline.may_pause(value.made_s, accepted_s)

    def dropped(self, after_s: float = -math.inf) -> int:
        """Return how many records were dropped after the sample at a given time, other than by thinning."""
        return self._dropped_total - self._counted(after_s).total()

    def _counted(self, by_s: float) -> Counter[float]:
        """Return the drops in the accounts of each run, by its start.

        The next run can start at the very time of the last sample.
        """
        last = {
            (self._timeline.run_at(sample.at_s - 1e-9).from_s, account["name"]): account["dropped"]
            - account["dropped_by"].get("thinned", 0)
            for sample, account in self._timeline.accounts(self._name)
            if sample.at_s <= by_s
        }
        counted: Counter[float] = Counter()
        for (run, _), records in last.items():
            counted[run] += records
        return counted

    @cached_property
    def _dropped_total(self) -> int:
        """The drops of all runs. Those during a stop, after the last sample, are only in the log."""
        logged: Counter[float] = Counter()
        for log in self._trace.logs:
            if "the disk could not be written" in log.message:
                continue  # these were never committed, so they excuse no missing value
            if "thinned out" in log.message:
                continue
            if match := re.match(rf"records dropped .*receiver={self._name}\b.* records=(\d+)", log.message):
                logged[self._timeline.run_at(log.at_s - 1e-9).from_s] += int(match[1])
        return (self._counted(math.inf) | logged).total()
