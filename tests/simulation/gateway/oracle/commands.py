"""A command reaches only its own output, at most once, and its response is true."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator
from itertools import dropwhile
from typing import NamedTuple

from tests.simulation.gateway.oracle.timeline import Timeline, Violation
from tests.simulation.gateway.oracle.transit import departure_s, is_working, messages

LIMIT = 10_000  # of the device's set-points; the gateway's limit is twice as high
VALUE_S = 15  # the time to live of a value, its write and its verification
RESPONSE_S = 40
IDLE_S = 4  # enough for a value that waits for no other command
PULSE_S = 0.5
PULSED = {"horn": "horn", "flash": "lamp"}  # the output of each tag with `pulse`
CONFIRMED, NOT_EXECUTED = {"sent", "verified"}, {"rejected", "expired"}
FAILURES_SHOWN = 20


class Command(NamedTuple):
    id: str
    sender: str
    values: dict[str, int]


class Order(NamedTuple):
    """One value of a command, with the times of its transmissions and its final responses."""

    command: Command
    tag: str
    value: int
    sent_s: list[float]
    responses: list[tuple[float, str]]

    @property
    def output(self) -> str:
        return PULSED.get(self.tag, self.tag)

    @property
    def end_s(self) -> float:
        """When the sender knew that nothing more would happen."""
        is_answered = len(self.responses) >= len(self.sent_s)
        return min(self.confirmed_s, self.responses[-1][0] if is_answered else math.inf)

    @property
    def confirmed_s(self) -> float:
        return next((at_s for at_s, outcome in self.responses if outcome in CONFIRMED), math.inf)

    def allows(self, from_s: float, to_s: float) -> bool:
        """Return whether a write in this period agrees with all that the sender was told."""
        denials = sum(outcome in NOT_EXECUTED for _, outcome in self.responses)
        return denials < sum(at_s <= to_s for at_s in self.sent_s) and from_s <= self.end_s


def _orders(timeline: Timeline) -> list[Order]:
    by_id: dict[str, list[Order]] = {}
    for at_s, _, _, command in timeline.trace.noted("command"):
        new = [Order(command, tag, value, [], []) for tag, value in command.values.items()]
        for order in by_id.setdefault(command.id, new):
            order.sent_s.append(at_s)
    results = [
        (note.at_s, {"id": note.data[0], "outcome": note.data[1]}) for note in timeline.trace.noted("result")
    ]
    for at_s, response in messages(timeline, "ack") + results:
        orders = by_id[response["id"]]
        if response["outcome"] != "accepted":
            for order, part in zip(orders, response.get("values") or [response] * len(orders), strict=True):
                order.responses.append((at_s, part["outcome"]))
    return [order for orders in by_id.values() for order in orders]


def _states(timeline: Timeline, tag: str, from_s: float, to_s: float) -> list[int]:
    notes = timeline.trace.noted("state", "actuator")
    before = [note.data[tag] for note in notes if note.at_s < from_s]
    return before[-1:] + [note.data[tag] for note in notes if from_s <= note.at_s <= to_s]


def _has_arrived(timeline: Timeline, order: Order, by_s: float) -> bool:
    if order.tag.startswith("b") or (order.command.sender == "modbus" and order.tag.startswith("c")):
        return order.value in _states(timeline, order.tag, order.sent_s[0], by_s)  # a bit of a register
    writes = timeline.trace.noted("output", "actuator")
    return any(w.data == (order.output, order.value) and order.sent_s[0] <= w.at_s <= by_s for w in writes)


def each_write_has_its_own_command(timeline: Timeline) -> Iterator[Violation]:
    """No output is written unasked, twice, despite a rejection, after the response, or by a later process."""
    unused = [order for order in _orders(timeline) if max(order.command.values.values()) <= 2 * LIMIT]
    for at_s, _, _, write in timeline.trace.noted("output", "actuator"):
        if write in {(output, 0) for output in PULSED.values()}:
            continue
        left_s = departure_s(timeline, "actuator", at_s)
        causes = [
            order
            for order in unused
            if (order.output, order.value) == write and order.allows(left_s, at_s)
            if any(_oldest_s(timeline, order.command, left_s) <= sent_s <= at_s for sent_s in order.sent_s)
        ]
        if not causes:
            yield Violation("write without a command", f"{write} at {at_s:.3f} s")
            return
        unused.remove(min(causes, key=lambda o: min(o.end_s, timeline.run_at(o.sent_s[-1]).exited_s)))


def inputs_are_not_written(timeline: Timeline) -> Iterator[Violation]:
    """A device without a writable tag gets no write."""
    for note in timeline.trace.noted("write"):
        yield Violation(f"write to the read-only {note.part}", f"{note.data} at {note.at_s:.3f} s")


def _oldest_s(timeline: Timeline, command: Command, at_s: float) -> float:
    """Return the earliest transmission of a command that the gateway may still execute."""
    received_s = at_s - VALUE_S * len(command.values)
    return max(timeline.run_at(at_s).from_s, departure_s(timeline, command.sender, received_s))


def confirmed_commands_arrived(timeline: Timeline) -> Iterator[Violation]:
    """A confirmed value reached the device, and no earlier command overtook it."""
    orders = _orders(timeline)
    for index, order in enumerate(orders):
        if order.confirmed_s == math.inf:
            continue
        is_limited = order.value > LIMIT and any(outcome == "verified" for _, outcome in order.responses)
        if is_limited or not _has_arrived(timeline, order, order.confirmed_s):
            yield Violation("false confirmation", str(order))
        earlier = [
            other
            for other in orders[:index]
            if other.command.sender == order.command.sender == "cloud" and other.tag == order.tag
            if len(other.sent_s) == 1 and other.confirmed_s < math.inf
        ]
        from_s, to_s = order.sent_s[0], max(other.confirmed_s for other in (order, *earlier))
        rivals = [
            o for o in orders if o.output == order.output and o not in earlier and o.allows(from_s, to_s)
        ]
        remains = _states(timeline, order.output, to_s, to_s)[-1]
        is_reset = any(o.tag in PULSED for o in (order, *rivals)) or timeline.faults("actuator", from_s, to_s)
        if not is_reset and remains not in {min(rival.value, LIMIT) for rival in rivals}:
            yield Violation("command undone", f"{remains} remains after {order}")


def a_failure_stops_the_rest(timeline: Timeline) -> Iterator[Violation]:
    """Of several values, none is written after one that failed."""
    for _, response in messages(timeline, "ack"):
        outcomes = [part["outcome"] for part in response.get("values", ())]
        failed = list(dropwhile(CONFIRMED.__contains__, outcomes))
        if CONFIRMED.intersection(failed) or (failed and response["outcome"] in CONFIRMED):
            yield Violation("command continues after a failure", str(response))


def recipes_are_whole(timeline: Timeline) -> Iterator[Violation]:
    """While the device's line works, no value of a recipe expires after another was written."""
    sent_s = {note.data.id: note.at_s for note in reversed(timeline.trace.noted("command"))}
    for at_s, response in messages(timeline, "ack"):
        outcomes = {part["outcome"] for part in response.get("values", ())}
        is_halved = "expired" in outcomes and not CONFIRMED.isdisjoint(outcomes)
        if is_halved and is_working(timeline, ("actuator",), sent_s[response["id"]], at_s):
            yield Violation("recipe expires halfway", str(response))


def _missed_its_server(timeline: Timeline, order: Order) -> bool:
    """Return whether a command was on its way when a reload restarted its server, and was not written."""
    sent_s = order.sent_s[0]
    restarts = [fault.to_s for fault in timeline.faults("actuator", sent_s, sent_s) if fault.mode == "retune"]
    return (
        order.command.sender not in {"cloud", "scada"}
        and any(end_s - sent_s < 0.01 for end_s in restarts)
        and not _has_arrived(timeline, order, sent_s + 0.01)
    )


def commands_succeed_or_fail_visibly(timeline: Timeline) -> Iterator[Violation]:
    """A command gets a response, fails only for a cause, and the status shows its failure."""
    trace, commands = timeline.trace, defaultdict(list)
    for order in _orders(timeline):
        commands[order.command.id].append(order)
    for orders in commands.values():
        command, from_s, responses = orders[0].command, orders[0].sent_s[0], orders[0].responses
        due_s = responses[0][0] if responses else from_s + RESPONSE_S
        if not is_working(timeline, (command.sender,), from_s, due_s):
            continue
        if not responses and _missed_its_server(timeline, orders[0]):
            continue
        if not responses and command.sender not in {"scada", "dnp3"}:  # a DNP3 master gives up early
            yield Violation(f"no response over {command.sender}", str(orders[0]))
        if all(o.confirmed_s <= due_s if responses else _has_arrived(timeline, o, due_s) for o in orders):
            continue
        if not _may_fail(timeline, command, from_s, due_s):
            yield Violation(f"command over {command.sender} fails without cause", str(orders))
        for at_s, _, _, failures in trace.noted("failures"):
            shown = {tag.removeprefix("actuator/") for issuer, tag, _ in failures if command.sender in issuer}
            is_due = due_s + 0.1 < at_s <= timeline.run_at(from_s).to_s and len(failures) < FAILURES_SHOWN
            if is_due and shown.isdisjoint(command.values):
                yield Violation(f"failure over {command.sender} is not shown", f"{orders}: {failures}")


def _may_fail(timeline: Timeline, command: Command, from_s: float, to_s: float) -> bool:
    trace = timeline.trace
    return (
        max(command.values.values()) > LIMIT
        or not is_working(timeline, ("actuator",), from_s, to_s)
        or any(
            note.data.tag in command.values and note.data.asked_s < to_s for note in trace.noted("override")
        )
        or any(
            other.id != command.id and from_s - IDLE_S * len(other.values) < at_s < to_s
            for at_s, _, _, other in trace.noted("command")
        )
        or any(from_s - IDLE_S < note.at_s < from_s for note in trace.noted("output", "actuator"))
    )


def outputs_end_as_last_commanded(timeline: Timeline) -> Iterator[Violation]:
    """A confirmed value stays until the next command for its output, and a confirmed pulse leaves it off."""
    orders, writes = _orders(timeline), timeline.trace.noted("output", "actuator")
    for order in orders:
        others = [o for o in orders if o is not order and o.output == order.output]
        next_s = min((o.sent_s[0] for o in others if o.end_s > order.sent_s[0]), default=math.inf)
        if order.tag not in PULSED:
            for at_s, _, _, (output, value) in writes:
                if output == order.output and value != order.value and order.confirmed_s < at_s < next_s:
                    yield Violation("output does not end as last commanded", f"{order} at {at_s:.3f} s")
        elif order.confirmed_s < next_s == math.inf and _states(timeline, order.output, next_s, next_s)[-1]:
            yield Violation("output does not end as last commanded", str(order))


def pulses_end(timeline: Timeline) -> Iterator[Violation]:
    """Each pulse ends: on time if nothing fails, and otherwise after the repair."""
    for at_s, _, _, write in timeline.trace.noted("output", "actuator"):
        if write != ("horn", 1):
            continue
        due_s = at_s + PULSE_S + 1
        if not is_working(timeline, ("actuator",), at_s, due_s):
            due_s = math.inf
        elif 0 in _states(timeline, "horn", at_s + 1e-6, at_s + 0.99 * PULSE_S):
            yield Violation("pulse ends early", f"it began at {at_s:.3f} s")
        if 0 not in _states(timeline, "horn", at_s + 1e-6, due_s):
            yield Violation("pulse does not end", f"it began at {at_s:.3f} s")


LAWS = (
    each_write_has_its_own_command,
    inputs_are_not_written,
    confirmed_commands_arrived,
    a_failure_stops_the_rest,
    recipes_are_whole,
    commands_succeed_or_fail_visibly,
    outputs_end_as_last_commanded,
    pulses_end,
)
