"""What the laws for outputs know about the way between the gateway and a peer."""

from __future__ import annotations

import json
from typing import Any

from tests.simulation.gateway.oracle.timeline import RECOVERY_S, Timeline

LATENCY_S, SLOW_LATENCY_S = 0.005, 0.41
CONNECT_S = 2


def departure_s(timeline: Timeline, part: str, arrival_s: float) -> float:
    """Return the earliest time at which data can have been sent, given the faults of the part's network."""
    at_s = arrival_s - LATENCY_S
    for fault in reversed(timeline.faults(part, 0, arrival_s)):
        if fault.mode in {"silent", "slow"} and fault.to_s + SLOW_LATENCY_S >= at_s:
            at_s = min(at_s, fault.from_s if fault.mode == "silent" else at_s) - SLOW_LATENCY_S
    return at_s


def is_working(timeline: Timeline, parts: tuple[str, ...], from_s: float, to_s: float) -> bool:
    """Return whether the gateway was connected to these peers throughout a period, and could use its disk."""
    run = timeline.run_at(from_s)
    since_s = max(run.from_s, from_s - RECOVERY_S)
    return (
        run.from_s + CONNECT_S < from_s
        and to_s < run.to_s
        and not any(timeline.faults(part, since_s, to_s) for part in parts)
        and not timeline.may_pause(since_s, to_s)
    )


def messages(timeline: Timeline, topic: str) -> list[tuple[float, Any]]:
    """Return the time and content of each message on a topic, without retransmissions."""
    first: dict[bytes, float] = {}
    for note in timeline.trace.noted("message", "cloud"):
        if note.data[0] == topic:
            first.setdefault(note.data[1], note.at_s)
    return [(at_s, json.loads(payload)) for payload, at_s in first.items()]
