"""A value keeps its meaning and its receivers while the configuration changes."""

from __future__ import annotations

import math
import re
from collections import Counter, defaultdict
from collections.abc import Iterator
from itertools import pairwise

from tests.simulation.gateway.oracle.editions import Definition, Edition, Editions
from tests.simulation.gateway.oracle.health import FAILED
from tests.simulation.gateway.oracle.timeline import COMMIT_S, Timeline, Violation
from tests.simulation.gateway.trace import Arrival, Trace, Value

UNITS = {"W": ("power", 1), "kW": ("power", 1e3), "MW": ("power", 1e6), "bar": ("pressure", 1)}
EVENT_SERVERS = ("dispatch", "utility")
SET_ASIDE = re.compile("set aside|waiting for|rejected")
TRANSIT_S = 0.2
RECONNECT_S = 20  # for a client to return and fetch its events


def values_keep_their_meaning(timeline: Timeline) -> Iterator[Violation]:
    """A value arrives only where it was selected for, with its own name or address, scale and unit."""
    trace, editions = timeline.trace, Editions(timeline.trace)
    for arrival in trace.arrivals:
        receiver, value = arrival.receiver, trace.values.get(arrival.number)
        if value is None or not value.sent_s or arrival.at_s < value.sent_s[0]:
            yield Violation(f"wrong value at {receiver}", str(arrival))
            continue
        held = value.sent_s[0], min(arrival.at_s, _superseded_s(timeline, value))
        detail = f"{arrival} for {value.tag}, read from {held[0]:.1f} s"
        if not any(_has_meaning(arrival, tag) for tag in editions.definitions(value.tag, *held)):
            yield Violation(f"wrong scale or unit at {receiver}", detail)
        if receiver == "archive":
            (edition,) = editions.during(arrival.at_s, arrival.at_s)
            if edition.point_at(receiver, arrival.tag) not in editions.heirs(
                value.tag, held[0], arrival.at_s
            ):
                yield Violation("history of another field point", detail)
        elif "/" not in arrival.tag or receiver in {"api", "host"}:
            faults = timeline.faults(receiver, arrival.at_s - 5, arrival.at_s)
            sent_s = min([arrival.at_s, *(fault.from_s for fault in faults if fault.mode != "refuse")])
            current = editions.during(sent_s - TRANSIT_S, arrival.at_s)
            points = {edition.point_at(receiver, arrival.tag) for edition in current}
            if points == {None} and receiver == "host":
                points = _points_of_removed_rules(editions, arrival, held[0])
            if value.tag not in points and not _keeps_recorded_name(editions, arrival, value, current):
                yield Violation(f"value of another field point at {receiver}", detail)
        elif not _has_own_name(editions, arrival, value):
            yield Violation(f"wrong name at {receiver}", detail)
        # A rollback sends what only the previous rules selected (docs/operate/changes.md).
        if arrival.topic is not None and not any(
            rule.receiver == receiver
            and value.tag in rule.points
            and arrival.topic in _topics(editions, mark, value)
            for edition in editions.during(*held) + editions.restored(*held, by_s=arrival.at_s)
            for mark, rule in edition.rules.items()
        ):
            yield Violation(f"unselected value at {receiver}", detail)


def readings_arrive_as_read(timeline: Timeline) -> Iterator[Violation]:
    """A value of a working device is good, and has the time of a reading."""
    for arrival in timeline.trace.arrivals:
        value = timeline.trace.values.get(arrival.number)
        if value is None or not value.sent_s or arrival.is_response or arrival.receiver == "archive":
            continue
        from_s, to_s = value.sent_s[0], min(arrival.at_s, _superseded_s(timeline, value))
        if arrival.time_s is not None and not from_s - TRANSIT_S <= arrival.time_s <= to_s + TRANSIT_S:
            yield Violation(f"wrong time at {arrival.receiver}", f"{arrival} for {value}")
        if arrival.quality != "good" and not timeline.faults("pumps", from_s - 1, to_s):
            yield Violation(f"sound value is not good at {arrival.receiver}", str(arrival))


def values_arrive_once(timeline: Timeline) -> Iterator[Violation]:
    """Without a change or a fault, a value arrives once for each rule or address.

    Each time that a receiver may have become empty, it gets one value of each field point again.
    """
    resends: Counter[tuple[str, str]] = Counter()
    trace, editions = timeline.trace, Editions(timeline.trace)
    for name, deliveries in timeline.deliveries.items():
        for number, arrivals in deliveries.items() if name not in {"api", "archive"} else ():
            value = trace.values.get(number)
            if len(arrivals) == 1 or value is None or not value.sent_s:
                continue
            from_s, to_s = value.sent_s[0] - 1, arrivals[-1].at_s
            if name in EVENT_SERVERS:  # they repeat their current values after events that were set aside
                from_s -= RECONNECT_S
            edition, *later = editions.during(from_s, to_s)
            routes = sum(
                rule.receiver == name and value.tag in rule.points for rule in edition.rules.values()
            )
            routes += sum(
                server == name and point == value.tag for (server, _), point in edition.served.items()
            )
            if (
                len(arrivals) > routes
                and not later
                and timeline.run_at(from_s) is timeline.run_at(to_s)
                and not any(timeline.faults(part, from_s, to_s) for part in ("pumps", name))
            ):
                resends[name, value.tag] += len(arrivals) - routes
                if resends[name, value.tag] > routes * _resends_due(trace, name, to_s):
                    yield Violation(f"value repeated at {name}", str(arrivals))


def _resends_due(trace: Trace, receiver: str, until_s: float) -> int:
    """Return how often a receiver has moved or, if it retains messages, has reconnected."""
    causes = trace.noted("moved", receiver)
    if trace.noted("retains", receiver):
        causes += trace.noted("connection", receiver)[1:]
    return sum(note.at_s < until_s for note in causes)


def _superseded_s(timeline: Timeline, value: Value) -> float:
    """Return when the gateway certainly had a newer value."""
    number = value.number + 1
    while later := timeline.trace.values.get(number):
        for sent_s in later.sent_s:
            if not timeline.faults("pumps", sent_s - 1, sent_s + TRANSIT_S):
                return sent_s + TRANSIT_S
        number += 1
    return math.inf


def _has_meaning(arrival: Arrival, tag: Definition) -> bool:
    (quantity, size), (expected, expected_size) = UNITS[arrival.unit or tag.unit], UNITS[tag.unit]
    return quantity == expected and math.isclose(arrival.scale * size, tag.scale * expected_size)


def _points_of_removed_rules(editions: Editions, arrival: Arrival, from_s: float) -> set[str]:
    """Return what a name meant to each rule that was removed, whose births last as long as its backlog."""
    return {
        point
        for old, new in pairwise(editions.during(from_s, arrival.at_s))
        for mark, rule in old.rules.items()
        if mark not in new.rules and rule.receiver == arrival.receiver
        for point in rule.points
        if old.points[point].name == arrival.tag
    }


def _keeps_recorded_name(editions: Editions, arrival: Arrival, value: Value, current: list[Edition]) -> bool:
    """Return whether a value has the name or address of its reading, and an edit is not answered.

    Until the answer, the file gives the identity of the value's tag to another field point.
    """
    return any(
        old.point_at(arrival.receiver, arrival.tag) == value.tag
        and any(
            point != value.tag and tag.identity == old.points[value.tag].identity
            for edition in current
            for point, tag in edition.points.items()
        )
        for old in editions.during(value.sent_s[0], value.sent_s[-1] + TRANSIT_S)
        if value.tag in old.points
    )


def _has_own_name(editions: Editions, arrival: Arrival, value: Value) -> bool:
    """Return whether a value has a name of its field point, or parts of two that name no other point."""
    names = editions.names(value.tag, value.sent_s[0], arrival.at_s)
    device, tag = arrival.tag.replace("-removed", "").split("/")
    siblings = editions.definitions(f"{value.tag[0]}:rate", value.sent_s[0], arrival.at_s)  # never removed
    return arrival.tag in names or (
        any(sibling.name.startswith(f"{device}/") for sibling in siblings)
        and any(name.endswith(f"/{tag}") for name in names)
        and not editions.during(arrival.at_s, arrival.at_s)[0].point_at(arrival.receiver, arrival.tag)
    )


def _topics(editions: Editions, mark: str, value: Value) -> set[str]:
    """Return the topics of a rule, and those of each rule that replaces it with the same selection."""
    later = [edition.rules for edition in editions.during(value.sent_s[0])]
    own = [rules[mark] for rules in later if mark in rules]
    selections = {(rule.receiver, rule.text) for rule in own}
    marks = {mark} | {
        key
        for old, new in pairwise(later)
        if mark not in new
        for key, rule in new.items()
        if key not in old and (rule.receiver, rule.text) in selections
    }
    return {rules[key].topic for rules in later for key in marks & rules.keys()}


def _accepted(timeline: Timeline, editions: Editions) -> Iterator[tuple[Value, list[Edition]]]:
    """Yield each accepted value, and the editions under one of which it was accepted."""
    for value in timeline.trace.values.values():
        if timeline.is_due(value):
            possible = editions.during(value.sent_s[0], timeline.accepted_s(value) - COMMIT_S + 0.1)
            if all(value.tag in edition.points for edition in possible):
                yield value, possible


def waiting_values_arrive(timeline: Timeline) -> Iterator[Violation]:
    """Each accepted value arrives, unless a change has left it no place and health names its receiver."""
    trace, editions = timeline.trace, Editions(timeline.trace)
    arrived = defaultdict(set)
    for arrival in trace.arrivals:
        if not arrival.is_response:
            arrived[arrival.receiver, arrival.number].add(arrival.topic)
    for note in trace.noted("first reading"):  # only a Sparkplug birth has it
        arrived[note.part, note.data.number].add(note.data.topic)
    for value, possible in _accepted(timeline, editions):
        later, point, missing = editions.during(value.sent_s[0]), value.tag, []
        for mark, rule in possible[0].rules.items():
            is_owed = all(
                mark in edition.rules and point in edition.rules[mark].points for edition in possible
            )
            if is_owed and not arrived[rule.receiver, value.number] & _topics(editions, mark, value):
                has_place = rule.receiver in later[-1].names
                if rule.receiver == "host":  # Sparkplug can send only the metrics of its current births
                    has_place = all(
                        _metric(item, mark, point) == _metric(later[-1], mark, point) for item in possible
                    )
                missing.append((rule.receiver, has_place))
        for place in possible[0].served:
            is_owed = place[0] in EVENT_SERVERS and all(_event(edition, place, point) for edition in possible)
            if is_owed and not arrived[place[0], value.number]:
                missing.append(
                    (
                        place[0],
                        all(
                            _event(item, place, point) == _event(later[-1], place, point) for item in possible
                        ),
                    )
                )
        for receiver, has_place in missing:
            detail = f"{value.number} of {point}, read at {value.sent_s[0]:.1f} s; {final_reports(trace)}"
            if not any(names_backlog(editions, receiver, text) for text in final_reports(trace)):
                yield Violation(f"value lost for {receiver}", detail)
            elif has_place and not editions.returns_elsewhere(point, value.sent_s[0]):
                yield Violation(f"value set aside without cause for {receiver}", detail)


def has_lost_a_place(editions: Editions, receiver: str) -> bool:
    """Return whether the last edition cannot send a receiver something that an earlier one has selected."""
    last = editions.all[-1]
    if any(editions.returns_elsewhere(point, old.applied_s) for old in editions.all for point in old.wiring):
        return True
    if receiver == "host":
        return any(
            _metric(edition, mark, point) != _metric(last, mark, point)
            for edition in editions.all
            for mark, rule in edition.rules.items()
            if rule.receiver == receiver
            for point in rule.points
        )
    return receiver not in last.names or any(
        _event(edition, place, point) != _event(last, place, point)
        for edition in editions.all
        for place, point in edition.served.items()
        if place[0] == receiver
    )


def _metric(edition: Edition, mark: str, point: str) -> object:
    rule = edition.rules.get(mark)
    return rule and point in rule.points and (rule.text, edition.points[point])


def _event(edition: Edition, place: tuple[str, str], point: str) -> tuple[float, str] | None:
    """Return the scale and unit with which an address serves a field point, if it does."""
    if edition.served.get(place) != point or place in edition.moved:
        return None
    return edition.points[point].scale, edition.points[point].unit


def final_reports(trace: Trace) -> list[str]:
    sample = trace.samples[-1]
    failures = [f"{name}: {reason}" for name, (state, reason) in sample.components.items() if state in FAILED]
    return [*sample.reasons, *sample.warnings, *sample.notices, *failures]


def names_backlog(editions: Editions, receiver: str, text: str) -> bool:
    names = {edition.names.get(receiver) for edition in editions.all}
    return bool(SET_ASIDE.search(text) and names & set(re.findall(r"\w+", text)))


def history_continues(timeline: Timeline) -> Iterator[Violation]:
    """A query by the current name finds what was recorded for the same identity."""
    editions = Editions(timeline.trace)
    for note in timeline.trace.noted("query", "archive"):
        for value, possible in _accepted(timeline, editions):
            if (
                value.number not in note.data
                and not any(
                    gap.data - 1 < value.sent_s[0] < gap.at_s
                    for gap in timeline.trace.noted("unrecorded since")
                )
                and timeline.accepted_s(value) < note.at_s - 1
                and all(editions.continues(value.tag, edition.applied_s, note.at_s) for edition in possible)
            ):
                yield Violation("value missing from history", f"at {note.at_s:.1f} s: {value}")


def addresses_stay(timeline: Timeline) -> Iterator[Violation]:
    """A running gateway accepts no change with which a pattern gives an address to another field point."""
    for before, after in pairwise(Editions(timeline.trace).all):
        if after.how in {"form", "editor", "reload"} and (moved := after.moved.keys() - before.moved.keys()):
            yield Violation(f"addresses move by {after.how}", f"at {after.from_s:.1f} s: {sorted(moved)}")


def everything_recovers(timeline: Timeline) -> Iterator[Violation]:
    """In the end, each rule and address has good values, and health reports only what a change has caused."""
    trace, last = timeline.trace, Editions(timeline.trace).all[-1]
    reports = final_reports(trace)
    if last.moved and not any("address" in text for text in reports):
        yield Violation("moved addresses are not reported", str(last.moved))
    for name, (state, reason) in trace.samples[-1].components.items():
        if state in FAILED and not (SET_ASIDE.search(reason) or (last.moved and "address" in reason)):
            yield Violation(f"{name.partition('/')[0]} does not recover", f"{name}: {reason}")
    current = {
        (arrival.receiver, arrival.topic, arrival.tag, value.tag)
        for arrival in trace.arrivals
        if arrival.quality == "good" and (value := trace.values.get(arrival.number))
        if value.made_s > trace.healed_s
    }
    due = [
        (rule.receiver, rule.topic, last.points[point].name, point)
        for rule in last.rules.values()
        for point in rule.points
    ]
    due += [
        (place[0], None, place[1], point) for place, point in last.served.items() if place not in last.moved
    ]
    changing = trace.tags.keys() - {note.data for note in trace.noted("steady")}
    for route in due:
        if route[-1] in changing and route not in current:
            yield Violation(f"no good value at {route[0]} after the repair", str(route))


def nothing_is_dropped(timeline: Timeline) -> Iterator[Violation]:
    """Accounts balance, and have no drops, because these stories reach no limit."""
    for sample in timeline.trace.samples:
        for account in sample.accounts:
            terms, detail = (
                [account[term] for term in ("delivered", "waiting", "set_aside")],
                f"at {sample.at_s:.1f} s: {account}",
            )
            if account["dropped"]:
                yield Violation(f"{account['kind']} drops as {min(account['dropped_by'])}", detail)
            elif min(terms) < 0 or sum(terms) != account["accepted"]:
                yield Violation(f"account of a {account['kind']} does not balance", detail)


LAWS = (
    values_keep_their_meaning,
    readings_arrive_as_read,
    values_arrive_once,
    waiting_values_arrive,
    history_continues,
    addresses_stay,
    everything_recovers,
    nothing_is_dropped,
)
