"""No write leaves a machine after it was given up, or after a newer write."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from tests.simulation.gateway.oracle.pair_facts import Facts
from tests.simulation.gateway.oracle.timeline import Timeline, Violation

TIMEOUT_S, EDITED_TIMEOUT_S = 1, 2  # of a Modbus link; `pair edit` sets the second
SLOWEST_CLOCK = 0.98


class Departure(NamedTuple):
    """One transmission of a write by a machine's kernel. It may be lost."""

    machine: object
    connection: int
    port: int
    unit: int
    output: str
    word: int
    age_s: float  # since the gateway passed it to the kernel
    is_closed: bool  # whether the gateway has closed the connection, or is dead


def no_write_leaves_late(index: Timeline | Facts) -> Iterator[Violation]:
    """The gateway gives a write up when its time is over, when it closes the connection, and when it dies."""
    trace = index.trace
    is_edited = any(step.startswith("pair edit") for _, step in trace.steps)
    timeout_s = (EDITED_TIMEOUT_S if is_edited else TIMEOUT_S) / SLOWEST_CLOCK
    latest: dict[tuple[int, int, str], Departure] = {}
    for at_s, _, _, write in trace.noted("departure"):
        output = write.port, write.unit, write.output
        if not write.age_s:
            latest[output] = write
        elif latest[output].connection != write.connection:
            yield Violation("write leaves after a newer one", f"{write} at {at_s:.3f} s")
        elif write.is_closed or write.age_s > timeout_s:
            yield Violation("write leaves after it was given up", f"{write} at {at_s:.3f} s")
