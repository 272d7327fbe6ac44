"""Estimates the load of lines that devices share, for `gateway plan`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple, Protocol, runtime_checkable


class Line(NamedTuple):
    """A connection or network whose requests wait for each other."""

    name: str = "connection"
    at_once: int = 1  # requests that can be in progress
    assumption: str = ""  # shown with the estimate, such as an assumed baud rate


class LineDemand(NamedTuple):
    """Requests that are sent periodically, such as those of one layout."""

    every_ns: int  # 0 if they have no period
    requests: int
    line: Line = Line()
    wire_ns: int = 0  # total time that they need in addition to the response times


@runtime_checkable
class SharedLineLink(Protocol):
    """A compiled link whose requests are queued. `gateway plan` shows the load of each line."""

    def line_demands(self) -> Iterable[LineDemand]:
        """Return the periodic requests of all devices."""
        ...


class LineLoad(NamedTuple):
    """The estimated load of one line."""

    link: str
    line: Line
    requests_per_s: float
    busy: float  # the fraction of the time that the periodic requests need; it can exceed 1
    round_ns: int  # the time to send every request once


def estimate_line_loads(link: str, demands: Iterable[LineDemand], *, response_ns: int) -> list[LineLoad]:
    """Return the load of each line. Requests without a period count only towards `round_ns`."""
    loads: dict[Line, LineLoad] = {}
    for every_ns, requests, line, wire_ns in demands:
        load = loads.get(line) or LineLoad(link, line, 0.0, 0.0, 0)
        duration_ns = (requests * response_ns + wire_ns) // line.at_once
        loads[line] = load._replace(
            requests_per_s=load.requests_per_s + (requests * 1e9 / every_ns if every_ns else 0),
            busy=load.busy + (duration_ns / every_ns if every_ns else 0),
            round_ns=load.round_ns + duration_ns,
        )
    return list(loads.values())
