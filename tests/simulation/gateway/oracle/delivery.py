"""The gateway never loses a value that it accepted, and accounts for each one that it may drop."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator

from tests.simulation.gateway.oracle.backlog import Backlog
from tests.simulation.gateway.oracle.timeline import COMMIT_S, RECOVERY_S, Timeline, Violation
from tests.simulation.gateway.trace import Value

CONFIGURED_DROPS = {"expired", "thinned"}
COMPACTION_S = 30
RESERVE_S = 60
FILES_PER_LIMIT = 32  # a history with `max` has files of this fraction of it


def accepted_values_arrive(timeline: Timeline) -> Iterator[Violation]:
    """Each accepted value arrives, unless its receiver's own limit was reached and the drop was counted."""
    trace = timeline.trace
    for name, receiver in trace.receivers.items():
        if receiver.kind == "history":
            continue
        backlog = Backlog(timeline, name)
        missing = list(backlog.undelivered())
        thinned = backlog.thinned(missing)
        missing = [value for value in missing if value.number not in thinned]
        for value in missing:
            if not backlog.may_drop(value):
                yield Violation(f"value lost for {name}", f"{value}, one of {len(missing)}")
        missing = backlog.unthinnable(missing)
        # A drop excuses only a value that was beyond a limit when the drop was counted.
        for at_s in (0, *(sample.at_s for sample in trace.samples)):
            if not (missing := [value for value in missing if not backlog.may_drop(value, at_s)]):
                break
            if (counted := backlog.dropped(at_s)) < (records := _records_min(timeline, missing)):
                detail = f"{counted} of {records} records after {at_s:.1f} s: {missing[0]}"
                yield Violation(f"drop too early or not counted for {name}", detail)


def _records_min(timeline: Timeline, values: list[Value]) -> int:
    """Return the fewest records that can hold accepted values, which are in the order of their making.

    A record is of one device. It has one value of a polled tag, and no event from after its acknowledgement.
    """
    by_tag, by_device, closed_s = Counter[str](), Counter[str](), dict[str, float]()
    for value in values:
        tag = timeline.trace.tags[value.tag]
        if not tag.scan_s and value.acknowledged_s == math.inf:  # it may share any record of its device
            by_device[tag.device] = max(by_device[tag.device], 1)
        elif tag.scan_s or value.sent_s[0] > closed_s.get(value.tag, -1):
            closed_s[value.tag] = value.acknowledged_s
            by_tag[value.tag] += 1
            by_device[tag.device] = max(by_device[tag.device], by_tag[value.tag])
    return by_device.total()


def accounts_balance(timeline: Timeline) -> Iterator[Violation]:
    """Each receiver has an account that balances at all times, and each drop has a cause in the story."""
    trace = timeline.trace
    for name in trace.receivers.keys() - set(map(timeline.owner, trace.samples[-1].accounts)):
        yield Violation(f"no account for {name}", str(trace.samples[-1].accounts))
    for sample in trace.samples:
        for account in sample.accounts:
            name, detail = timeline.owner(account), f"at {sample.at_s:.1f} s: {account}"
            terms = [account[term] for term in ("delivered", "waiting", "set_aside", "dropped")]
            by_reason = account["dropped_by"]
            if min(terms) < 0 or sum(terms) != account["accepted"] or sum(by_reason.values()) != terms[-1]:
                yield Violation(f"account of {name} does not balance", detail)
            for reason, count in by_reason.items():
                if count and not _has_cause(timeline, name, reason, sample.at_s):
                    yield Violation(f"{name} drops as {reason} without cause", detail)


def _has_cause(timeline: Timeline, name: str, reason: str, at_s: float) -> bool:
    receiver = timeline.trace.receivers.get(name)
    if receiver is None:
        return False
    return {
        "expired": timeline.running_s(0, at_s) >= receiver.keep_s,
        "buffer_full": receiver.full != "block" and timeline.may_overflow(name, at_s),
        "thinned": receiver.full == "thin" and timeline.may_overflow(name, at_s),
        "disk_full": receiver.kind == "history" and bool(timeline.faults("disk", 0, at_s)),
    }.get(reason, False)


def losses_are_reported(timeline: Timeline) -> Iterator[Violation]:
    """A drop that the user did not configure is logged, and stays in the health report across restarts."""
    trace = timeline.trace
    for name in trace.receivers:
        losses = [
            s for s, account in timeline.accounts(name) if account["dropped_by"].keys() - CONFIGURED_DROPS
        ]
        if not losses:
            continue
        lost_s = losses[0].at_s
        if not any(name in log.message and "dropped" in log.message for log in trace.logs):
            yield Violation(f"loss of {name} is not logged", f"it was counted by {lost_s:.1f} s")
        until_s = math.inf if timeline.stored_s(lost_s) < math.inf else timeline.run_at(lost_s).to_s
        until_s = min([until_s, *(note.at_s for note in trace.noted("losses acknowledged"))])
        for sample in trace.samples:
            is_named = any(name in warning and " lost " in warning for warning in sample.warnings)
            if lost_s + 1 < sample.at_s < until_s and not is_named:
                yield Violation(
                    f"loss of {name} is not in health", f"at {sample.at_s:.1f} s: {sample.warnings}"
                )


def history_is_complete(timeline: Timeline) -> Iterator[Violation]:
    """A query finds each accepted value within `keep` and `max`.

    A full disk may delete the oldest values of a tag, if each of their records is counted as dropped.
    """
    trace = timeline.trace
    for note in trace.noted("query", "history"):
        started_s, numbers = note.data
        oldest_s, deleted = dict[str, float](), list[Value]()
        for value in filter(None, map(trace.values.get, numbers)):
            oldest_s[value.tag] = min(oldest_s.get(value.tag, math.inf), max(value.sent_s, default=math.inf))
        for number in sorted(trace.values.keys() - set(numbers)):
            value = trace.values[number]
            clocks = timeline.clocks(value.made_s, started_s)
            latest_s = timeline.accepted_s(value) + max(0, *(clock.offset_s for clock in clocks))
            if (
                latest_s < started_s + clocks[-1].offset_s  # a query ends at the gateway's present
                and timeline.running_s(value.made_s, note.at_s) < trace.receivers["history"].keep_s
                and not timeline.may_overflow("history", note.at_s, value.made_s)
            ):
                is_oldest = value.made_s <= oldest_s.get(value.tag, math.inf)
                if is_oldest and timeline.faults("disk", value.made_s, note.at_s):
                    deleted.append(value)
                else:
                    yield Violation("value missing from history", f"at {note.at_s:.1f} s: {value}")
        if (counted := Backlog(timeline, "history").dropped()) < (records := _records_min(timeline, deleted)):
            detail = f"at {note.at_s:.1f} s, {counted} of {records} records are counted: {deleted[0]}"
            yield Violation("value missing from history", detail)


def history_is_not_thinned(timeline: Timeline) -> Iterator[Violation]:
    """Thinning the backlog of a rule leaves no gap in the history."""
    for note in timeline.trace.noted("thinned", "history"):
        yield Violation("history is thinned", f"at {note.at_s:.1f} s: {note.data}")


def history_gives_way_sparingly(timeline: Timeline) -> Iterator[Violation]:
    """A disk that is full for less than a minute costs one file of history, and the space of new values."""
    trace = timeline.trace
    history = trace.receivers.get("history")
    for sample in trace.samples if history else ():
        faults = timeline.faults("disk", timeline.run_at(sample.at_s).from_s, sample.at_s)
        if not faults or sample.at_s - faults[0].from_s > RESERVE_S:
            continue
        sizes = [note.data for note in trace.noted("largest file")]  # the last commit overfills a file
        needed = len(faults) * max(1.8 * history.max_bytes / FILES_PER_LIMIT, *sizes)
        needed += 2 * timeline.size("history", faults[0].from_s - COMMIT_S, sample.at_s)
        if sample.history["gave_way_bytes_total"] > needed:
            yield Violation("too much history is deleted", f"at {sample.at_s:.1f} s: {sample.history}")


def history_is_compacted(timeline: Timeline) -> Iterator[Violation]:
    """Complete files are compacted, even while a receiver with a small backlog is absent."""
    trace = timeline.trace
    history = trace.receivers.get("history")
    for sample in trace.samples if history else ():
        from_s = sample.at_s - COMPACTION_S
        large = [value for value in trace.values.values() if value.size and value.acknowledged_s < from_s]
        if (
            sum(value.size for value in large) > 4 * history.max_bytes / FILES_PER_LIMIT
            and timeline.running_s(0, sample.at_s) < history.keep_s
            and timeline.run_at(sample.at_s).from_s < from_s
            and not timeline.faults("disk", 0, sample.at_s)
            and not any(
                large[0].tag in receiver.tags and timeline.faults(name, from_s - RECOVERY_S, sample.at_s)
                for name, receiver in trace.receivers.items()
            )
            and not sample.history["compacted_bytes"]
        ):
            yield Violation("history is not compacted", f"at {sample.at_s:.1f} s: {sample.history}")
