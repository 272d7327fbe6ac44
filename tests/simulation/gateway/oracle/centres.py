"""A control centre ends with the gateway's state, and needs no further interrogation for that."""

from __future__ import annotations

from collections.abc import Iterator

from tests.simulation.gateway.oracle.timeline import Timeline, Violation
from tests.simulation.gateway.trace import Arrival

CENTRES = ("centre", "master")
DELIVERY_S = 4  # for the gateway's checks, which run once a second, and for a backlog
API_S = 0.1  # by which an event can overtake a response of the API


def centres_end_with_the_state(timeline: Timeline) -> Iterator[Violation]:
    """Whichever interrogation of a run was a centre's last, events bring it to each later state."""
    trace = timeline.trace
    for name in filter(trace.site.__contains__, CENTRES):
        for tag in trace.receivers[name].tags:
            arrivals = [a for a in trace.arrivals if a.tag == tag and a.receiver in {name, "api"}]
            received = [a for a in arrivals if a.receiver == name]
            received += [  # the tag's new address still has the state of another
                Arrival(note.at_s, name, tag, None, "of another tag", is_response=True)
                for note in trace.noted("readdressed", name)
            ]
            received.sort(key=lambda arrival: arrival.at_s)
            for shown in filter(_shows_state, arrivals):
                if _can_deliver(timeline, name, shown.at_s) and (
                    held := _outdated(timeline, received, shown)
                ):
                    yield Violation(f"{name} keeps another state", f"{held}, but the gateway shows {shown}")


def _shows_state(arrival: Arrival) -> bool:
    """Return whether this is the gateway's state. Each protocol has its own mapping of `uncertain`."""
    return arrival.is_response and not (arrival.receiver == "api" and arrival.quality.startswith("uncertain"))


def _can_deliver(timeline: Timeline, name: str, at_s: float) -> bool:
    to_s = at_s + DELIVERY_S
    return not (
        to_s > timeline.run_at(at_s).to_s
        or timeline.faults(name, at_s, to_s)
        or timeline.may_pause(at_s, to_s)
    )


def _outdated(timeline: Timeline, received: list[Arrival], shown: Arrival) -> Arrival | None:
    """Return a state that the centre can be left with, although the gateway shows another."""
    started_s = timeline.run_at(shown.at_s).from_s
    shown_s = shown.at_s - (API_S if shown.receiver == "api" else 0)
    held: list[Arrival] = []  # one for each interrogation that could have been the last
    for arrival in received:
        if started_s <= arrival.at_s < shown_s:
            if arrival.is_response:
                held.append(arrival)
            elif held:
                held = [arrival]
    for event in (a for a in received if shown_s <= a.at_s <= shown_s + DELIVERY_S and not a.is_response):
        # A point that has not been read yet may get its first value instead.
        if shown.number is None or _state(event) == _state(shown):
            return None
    is_connected = any(a.is_response and _is_recent(timeline, a, shown.at_s) for a in received)
    return next((a for a in held if is_connected and _state(a) != _state(shown)), None)


def _is_recent(timeline: Timeline, response: Arrival, at_s: float) -> bool:
    """Return whether a response came by then, on a connection that has had no fault since."""
    is_of_run = timeline.run_at(at_s).from_s <= response.at_s <= at_s
    return is_of_run and not timeline.faults(response.receiver, response.at_s, at_s)


def _state(arrival: Arrival) -> tuple[object, str]:
    return arrival.number, arrival.quality.partition("/")[0]
