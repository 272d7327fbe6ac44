"""Compares what a control centre has received with the devices' own logs."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final, NamedTuple

from tests.support.data_checks import data_check
from tests.support.timeouts import scaled_timeout
from tests.system.substation.station_rig import GROUP, SIGNALS, Centre, Device

UNCONFIRMED_S: Final = 15  # c104 confirms within its t2 of 10 s, and the gateway then has to store that
IN_TRANSIT_S: Final = 2  # between reading a state and dating it


class Change(NamedTuple):
    name: str
    value: float
    time_ms: int


class Outage(NamedTuple):
    """From a disturbance until both centres were up to date again."""

    kind: str  # start, cut, restart or kill
    devices: Collection[str]
    start_ms: int
    end_ms: int


def logged(devices: Mapping[str, Device], *kinds: str) -> list[Change]:
    """Return the lines of the devices' logs, by time."""
    names = {(signal.device, signal.source): name for name, signal in SIGNALS.items()}
    lines = [(name, line) for name, device in devices.items() for line in device.log(*kinds)]
    changes = [Change(names[name, line["at"]], line["value"], line["time_ms"]) for name, line in lines]
    return sorted(changes, key=lambda change: change.time_ms)


def with_group(changes: Sequence[Change]) -> list[Change]:
    """Add the changes of the group signal. No two trips of the job overlap."""
    trips = [change._replace(name=GROUP) for change in changes if "/trip-" in change.name]
    return sorted([*changes, *trips], key=lambda change: change.time_ms)


def received(centre: Centre) -> list[tuple[Change, dict[str, Any]]]:
    """Return a centre's events in the order of their arrival, each with its line."""
    names = {signal.address(centre.name): name for name, signal in SIGNALS.items()}
    return [(Change(names[line["at"]], line["value"], line["time_ms"]), line) for line in centre.log("event")]


def outstanding(centre: Centre, devices: Mapping[str, Device]) -> list[Any]:
    """Return the changes whose times the centre lacks, and the signals that it does not show as they are."""
    times = {(event.name, event.time_ms) for event, _ in received(centre)}
    state = {change.name: change.value for change in with_group(logged(devices, "start", "change"))}
    missing = [c for c in with_group(logged(devices, "change")) if (c.name, c.time_ms) not in times]
    return missing + [(name, value) for name, value in centre.shown().items() if value != state[name]]


@data_check()
def check_events(centre: Centre, devices: Mapping[str, Device], outages: Sequence[Outage]) -> None:
    """Check that each change has arrived with its time, and that the manual explains every other event."""
    changes, starts = with_group(logged(devices, "change")), set(logged(devices, "start"))
    expected, history = set(changes), defaultdict(list)
    for change in with_group(logged(devices, "start", "change")):
        history[change.name].append(change)
    arrived = []
    for event, line in _without_repeats(centre, outages):
        during = _outages_of(event, outages)
        if line["is_good"] and event in expected:
            arrived.append(event)
        elif line["is_good"] and event not in starts:  # the current state, with the gateway's time
            assert during, f"{centre.name} has {event} outside any outage"
            assert event.value in _recent_values(history[event.name], event), f"{centre.name} has {event}"
        elif not line["is_good"]:
            assert during, f"{centre.name} has an invalid {event} outside any outage"
            # A trip's end is invalid if another input's state at that time is unknown.
            if event.name == GROUP and during & {"restart", "kill"}:
                arrived += {event._replace(value=0)} & expected
    assert sorted(arrived) == sorted(changes), (centre.name, sorted(expected.symmetric_difference(arrived)))
    for sequence in {_sequence_of(change) for change in changes} - {GROUP}:
        times = [event.time_ms for event in arrived if _sequence_of(event) == sequence]
        assert times == sorted(times), f"{centre.name} has the events of {sequence} out of order"


def _without_repeats(centre: Centre, outages: Sequence[Outage]) -> list[tuple[Change, dict[str, Any]]]:
    """Return the first arrival of each event. Only those from just before a kill may arrive a second time."""
    arrivals = defaultdict(list)
    for event, line in received(centre):
        arrivals[event, line["is_good"]].append(line)
    kills = [outage for outage in outages if outage.kind == "kill"]
    for (event, is_good), lines in arrivals.items():
        if event.name == GROUP and is_good and not event.value and _outages_of(event, outages):
            continue  # after late results, the current one is published again
        first_ms, *later = (line["arrival_ms"] for line in lines)
        assert not later or any(
            len(later) == 1
            and kill.start_ms - scaled_timeout(UNCONFIRMED_S) * 1000 <= first_ms
            and kill.start_ms <= later[0] <= kill.end_ms
            for kill in kills
        ), f"{centre.name} has {event} at {first_ms}, and again at {later}"
    return [(event, lines[0]) for (event, _), lines in arrivals.items()]


def _outages_of(event: Change, outages: Sequence[Outage]) -> set[str]:
    device = SIGNALS[event.name].device
    return {
        outage.kind
        for outage in outages
        if outage.start_ms <= event.time_ms <= outage.end_ms
        and (event.name == GROUP or device in outage.devices)
    }


def _recent_values(history: Sequence[Change], event: Change) -> set[float]:
    since_ms = event.time_ms - scaled_timeout(IN_TRANSIT_S) * 1000
    before = [change.value for change in history if change.time_ms <= since_ms][-1:]
    return {*before, *(change.value for change in history if since_ms < change.time_ms <= event.time_ms)}


def _sequence_of(change: Change) -> str:
    """Return a name for the events that keep their order: those of one report block, or of the station."""
    signal = SIGNALS[change.name]
    return (
        GROUP
        if change.name == GROUP
        else f"{signal.device} {'values' if signal.kind == 'float' else 'status'}"
    )
