"""Laws for disabled and copied devices (docs/connect/devices.md)."""

from __future__ import annotations

from collections.abc import Iterator

from tests.simulation.gateway.oracle.timeline import Timeline, Violation

TRANSIT_S, SHOWN_S = 0.1, 2.5


def _last_s(timeline: Timeline, kind: str, name: str | None, at_s: float) -> float:
    notes = timeline.trace.noted(kind, "bank")
    return max((note.at_s for note in notes if note.data == name and note.at_s <= at_s), default=-1)


def _is_disabled(timeline: Timeline, name: str, at_s: float, for_s: float) -> bool:
    return _last_s(timeline, "enabled", name, at_s) < _last_s(timeline, "disabled", name, at_s) < at_s - for_s


def disabled_devices_get_no_traffic(timeline: Timeline) -> Iterator[Violation]:
    """No scan, heartbeat or write reaches a disabled device."""
    for at_s, _, _, name in timeline.trace.noted("request", "bank"):
        if _is_disabled(timeline, name, at_s, TRANSIT_S):
            yield Violation("request to a disabled device", f"{name} at {at_s:.3f} s")


def enabling_replays_nothing(timeline: Timeline) -> Iterator[Violation]:
    """A bell rings only for a press since its drive was enabled."""
    for at_s, _, _, name in timeline.trace.noted("bell", "bank"):
        pressed_s = _last_s(timeline, "pressed", None, at_s)
        if pressed_s < _last_s(timeline, "enabled", name, at_s) and not timeline.may_pause(pressed_s, at_s):
            yield Violation("command replayed after enabling", f"{name} at {at_s:.3f} s")


def drives_show_their_own_state(timeline: Timeline) -> Iterator[Violation]:
    """A copy shows its own values. A disabled drive shows none, and keeps only its process alarm."""
    alarmed = set()
    for at_s, _, _, (name, speed, double, alarms) in timeline.trace.noted("drive", "bank"):
        unit, run, detail = (
            int(name[-1]),
            timeline.run_at(at_s),
            f"{name} at {at_s:.1f} s: {speed}, {double}, {alarms}",
        )
        if speed[0] not in {None, unit} or double[0] not in {None, 2 * unit}:
            yield Violation("value of another device", detail)
        if (high := f"{name}/speed:high") in alarms:
            alarmed.add((name, run.from_s))
        elif (name, run.from_s) in alarmed:
            yield Violation("process alarm cleared", detail)
        is_shown = run.from_s < at_s - SHOWN_S and not timeline.may_pause(at_s - SHOWN_S, at_s)
        if is_shown and _is_disabled(timeline, name, at_s, SHOWN_S):
            if {speed, double} != {(None, "bad/comm-lost+blocked")}:
                yield Violation("disabled device has another quality", detail)
            if set(alarms) - {high}:
                yield Violation("connection alarm of a disabled device", detail)


LAWS = (disabled_devices_get_no_traffic, enabling_replays_nothing, drives_show_their_own_state)
