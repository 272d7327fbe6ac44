"""By default, no command begins after the gateway's connection has held it beyond its limit."""

from __future__ import annotations

from collections.abc import Iterator

from tests.simulation.gateway.oracle.timeline import Timeline, Violation

LIMIT_S = 10
SLACK_S = 0.5  # for the latency of a slow line


def _held_s(timeline: Timeline, sender: str, sent_s: float) -> float:
    """Return for how long a cut of the sender's uplink has held a transmission, at least."""
    if sender not in {"cloud", "scada"}:
        return 0
    cuts = [fault for fault in timeline.faults(sender, sent_s, sent_s) if fault.mode == "silent"]
    return max((cut.to_s - sent_s for cut in cuts), default=0)


def no_held_command_begins(timeline: Timeline) -> Iterator[Violation]:
    """A wrong clock can make the time in an old command look fresh, so such stories are not judged."""
    trace = timeline.trace
    if any(setting.is_synchronised and abs(setting.offset_s) > SLACK_S for setting in trace.clock):
        return
    commands = trace.noted("command")
    for at_s, _, _, (tag, value) in trace.noted("output", "actuator"):
        held_s = [
            _held_s(timeline, command.sender, sent_s)
            for sent_s, _, _, command in commands
            if sent_s <= at_s and command.values.get(tag) == value
        ]
        if held_s and min(held_s) > LIMIT_S + SLACK_S:
            yield Violation("held command is executed", f"{tag}={value} at {at_s:.3f} s, after {held_s} s")
