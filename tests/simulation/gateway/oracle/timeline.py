"""Facts that several laws derive from a trace: what was accepted, and when a part had to work."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator
from functools import cached_property
from typing import Any, NamedTuple

from tests.simulation.gateway.trace import Arrival, ClockSetting, Fault, Run, Sample, Trace, Value

COMMIT_S = 2.5  # a value is on disk after this time, also with `spill` or after a full disk
TRANSIT_S = 1.5  # from the gateway to a working receiver, including the wait for a batch
RECOVERY_S = 100  # the longest backoff, and a timeout before it
STARTUP_S = 20  # until the clients have noticed a restart and reconnected
HEARTBEAT_S = 5
RECORD_BYTES_PER_S = 1000  # more than the small values of a site take


class Violation(NamedTuple):
    """A broken law. Failures of the same `kind` are grouped, and shrinking preserves it."""

    kind: str
    detail: str


class Timeline:
    """An index of a trace."""

    def __init__(self, trace: Trace) -> None:
        self.trace = trace

    def run_at(self, at_s: float) -> Run:
        """Return the last run that had started by then."""
        return next((run for run in reversed(self.trace.runs) if run.from_s <= at_s), self.trace.runs[0])

    def running_s(self, from_s: float, to_s: float) -> float:
        """Return how long the gateway ran within a period."""
        return sum(max(0, min(to_s, run.exited_s) - max(from_s, run.from_s)) for run in self.trace.runs)

    def clocks(self, from_s: float, to_s: float) -> list[ClockSetting]:
        """Return the settings that the clock had within a period."""
        earlier = [setting for setting in self.trace.clock if setting.at_s < from_s]
        return earlier[-1:] + [setting for setting in self.trace.clock if from_s <= setting.at_s <= to_s]

    def faults(self, part: str, from_s: float, to_s: float) -> list[Fault]:
        """Return the faults of a part that overlap a period."""
        return [f for f in self.trace.faults if f.part == part and f.from_s <= to_s and f.to_s >= from_s]

    def is_calm(self, part: str, from_s: float, to_s: float) -> bool:
        """Return whether the gateway ran throughout a period, and the part had recovered from any fault."""
        run = self.run_at(from_s)
        if to_s > run.to_s:
            return False
        if run is not self.trace.runs[0] and from_s < run.from_s + STARTUP_S:
            return False
        return not self.faults(part, max(run.from_s, from_s - RECOVERY_S), to_s)

    def may_pause(self, from_s: float, to_s: float) -> bool:
        """Return whether a full disk or a buffer with `full: block` may have paused reading in a period."""
        return bool(self.faults("disk", from_s, to_s)) or any(
            self.may_overflow(name, to_s)
            or (receiver.keep_s < math.inf and self.faults(name, from_s - RECOVERY_S, to_s))
            for name, receiver in self.trace.receivers.items()
            if receiver.full == "block"
        )

    def may_overflow(self, name: str, to_s: float, from_s: float = 0) -> bool:
        """Return whether a receiver's own values of a period may have reached its size limit."""
        limit = 0.7 * self.trace.receivers[name].max_bytes  # thinning starts at three quarters
        return limit < math.inf and self.size(name, from_s, to_s) >= limit

    def size(self, name: str, from_s: float, to_s: float) -> float:
        """Return an upper bound of the bytes that count towards a receiver's limit in a period."""
        receiver, running_s = self.trace.receivers[name], self.running_s(from_s, to_s)
        large = [value for value in self._large if value.tag in receiver.tags and value.made_s <= to_s]
        size = RECORD_BYTES_PER_S * running_s + sum(value.size for value in large if value.made_s >= from_s)
        if large and self.trace.site[name].get("report") == "heartbeat":
            size += large[0].size * (1 + running_s / HEARTBEAT_S)
        if receiver.kind == "history":  # its limit is that of the whole journal
            size += sum(self.size(other, from_s, to_s) for other in self.trace.receivers if other != name)
        return size

    def accounts(self, name: str) -> Iterator[tuple[Sample, dict[str, Any]]]:
        """Yield each report on the account of a receiver."""
        for sample in self.trace.samples:
            for account in sample.accounts:
                if self.owner(account) == name:
                    yield sample, account

    def owner(self, account: dict[str, Any]) -> str:
        """Return the name of the part that an account belongs to."""
        return account["name"].removeprefix("server ").replace("/", " ").split()[0]

    @cached_property
    def deliveries(self) -> dict[str, dict[int, list[Arrival]]]:
        """The deliveries of each value to each receiver. A response to a request is no delivery."""
        deliveries: dict[str, dict[int, list[Arrival]]] = defaultdict(dict)
        for arrival in self.trace.arrivals:
            if not arrival.is_response:
                deliveries[arrival.receiver].setdefault(arrival.number, []).append(arrival)
        return deliveries

    @cached_property
    def first_arrivals(self) -> dict[str, dict[int, Arrival]]:
        """The first delivery of each value to each receiver."""
        first: dict[str, dict[int, Arrival]] = defaultdict(dict)
        for name, deliveries in self.deliveries.items():
            first[name] = {number: arrivals[0] for number, arrivals in deliveries.items()}
        for note in self.trace.noted("first reading"):  # only a Sparkplug birth has it
            if note.data.number not in first[note.part]:
                arrivals = sorted([*first[note.part].values(), note.data], key=lambda arrival: arrival.at_s)
                first[note.part] = {arrival.number: arrival for arrival in arrivals}
        return first

    @property
    def end_s(self) -> float:
        """The time of the last observation of the running gateway."""
        return self.trace.samples[-1].at_s

    def is_due(self, value: Value, *, spills: bool = False) -> bool:
        """Return whether a value was accepted, and cannot still be on its way when the story ends."""
        accepted_s, tag = self.accepted_s(value, spills=spills), self.trace.tags[value.tag]
        if value.made_s <= self.trace.healed_s:
            return accepted_s < math.inf
        if tag.scan_s:
            return accepted_s - COMMIT_S + TRANSIT_S < self.end_s
        return value.made_s + tag.poll_s + TRANSIT_S < self.end_s  # its acknowledgement may come later

    def accepted_s(self, value: Value, *, spills: bool = False) -> float:
        """Return when a value was certainly accepted, or infinity."""
        if value.acknowledged_s < math.inf:
            return self.stored_s(value.acknowledged_s) if spills else value.acknowledged_s
        tag = self.trace.tags[value.tag]
        is_interrogated = not value.made_s and not value.size  # a device has no event for its first value
        if not tag.scan_s and not is_interrogated:
            return math.inf
        shown_s = self._shown_s.get(value.number, math.inf)
        for sent_s in value.sent_s:
            run = self.run_at(sent_s)
            if sent_s + 0.1 < run.to_s and not self.faults(tag.device, sent_s - 1, sent_s + 0.1):
                received_s = sent_s
            elif sent_s <= shown_s < run.to_s:
                received_s = shown_s
            else:
                continue
            if (stored_s := self.stored_s(received_s)) < math.inf:
                return stored_s
        return math.inf

    def stored_s(self, received_s: float) -> float:
        """Return when a value that the gateway had in memory was certainly committed, or infinity."""
        run, at_s = self.run_at(received_s), received_s
        for fault in self.faults("disk", received_s, run.exited_s):
            if fault.from_s <= at_s + COMMIT_S:
                at_s = fault.to_s
        is_stored = at_s + (COMMIT_S if run.is_cut else 0) < run.to_s
        return at_s + COMMIT_S if is_stored else math.inf

    @cached_property
    def _shown_s(self) -> dict[int, float]:
        return {arrival.number: arrival.at_s for arrival in reversed(self.trace.arrivals)}

    @cached_property
    def _large(self) -> list[Value]:
        return [value for value in self.trace.values.values() if value.size]
