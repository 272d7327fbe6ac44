"""The observations of a redundant pair, which its trace holds as notes."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

from tests.simulation.gateway.trace import Trace

ABSENCES = frozenset({"kill", "power_cut", "stop", "pause"})
PARTITIONS = frozenset({"members", "all"})
FAULTS = ABSENCES | PARTITIONS | {"plc", "meter", "actuator", "broker", "disk"}
SCANS_PER_COUNT = 3
SPAN_S = 10
ESTABLISHED = 5000  # the part of the total that a gateway counts before its conversion
CALM_S = 45  # after an upset, for the longest reconnect and a takeover


class Reading(NamedTuple):
    """A device's response to a gateway."""

    at_s: float
    member: int
    device: str
    value: int


class Message(NamedTuple):
    """A value that has reached the broker and passed `examples/deduplicate.py`."""

    at_s: float
    member: int
    device: str
    value: int | None
    is_retained: bool


class Figure(NamedTuple):
    """The result of a span at the broker."""

    at_s: float
    member: int
    device: str
    start_s: float
    value: float | None
    is_good: bool


class Total(NamedTuple):
    """A good value of the meter's total at the broker."""

    at_s: float
    member: int
    read_s: float  # its timestamp
    value: float


class AlarmEvent(NamedTuple):
    """A state of an alarm at the broker."""

    at_s: float
    member: int
    name: str
    sequence: int
    is_active: bool


class Request(NamedTuple):
    """The start of a write, or of any request on the serial line."""

    at_s: float
    member: int
    output: str
    value: int
    in_command: tuple[int, ...]  # the gateways whose gate was open
    is_forced: bool


class Command(NamedTuple):
    at_s: float
    route: str
    output: str
    value: int

    @property
    def id(self) -> str:
        return f"c{self.value}"


class Role(NamedTuple):
    """A change of role in a gateway's log."""

    at_s: float
    member: int
    role: str


@dataclass
class Override:
    """A request to inhibit or release an output."""

    member: int
    output: str
    from_s: float
    to_s: float = math.inf
    status: int | None = None  # None without a response
    is_confirmed: bool = False


@dataclass
class Upset:
    """A fault or a change. For a cut, `kind` names the destination."""

    kind: str
    member: int
    from_s: float
    to_s: float = math.inf


class Facts:
    """An index of a pair's trace."""

    def __init__(self, trace: Trace) -> None:
        self.trace = trace
        self.scan_s: float = trace.site["pair"].get("scan", 1)
        self.ready_s, self.end_s = trace.noted("ready")[0].at_s, trace.noted("duties")[-1].at_s
        self.readings: list[Reading] = self.all("reading")
        self.messages: list[Message] = self.all("message")
        self.requests: list[Request] = self.all("request")
        self.takeovers: list[Role] = sorted(role for role in self.all("role") if role.role == "active")
        self._upsets: list[Upset] = self.all("upset")

    def all(self, kind: str) -> list[Any]:
        return [note.data for note in self.trace.noted(kind)]

    def upsets(
        self, kinds: Collection[str], from_s: float, to_s: float, member: int | None = None
    ) -> list[Upset]:
        """Return the upsets of some kinds that touch a period, optionally only those of one member."""
        return [
            upset
            for upset in self._upsets
            if upset.kind in kinds
            and upset.from_s <= to_s
            and from_s <= upset.to_s
            and member in {None, upset.member}
        ]

    def is_undisturbed(self, from_s: float, to_s: float) -> bool:
        """Return whether the pair was ready and had recovered from every upset throughout a period."""
        return from_s > self.ready_s and not any(
            upset.from_s <= to_s and from_s <= upset.to_s + CALM_S for upset in self._upsets
        )

    def isolations(self) -> Iterator[tuple[float, float]]:
        """Yield the periods in which a gateway, after a fault, has reported that it has no majority."""
        for member in (1, 2):
            roles = sorted(role for role in self.all("role") if role.member == member)
            absences = self.upsets(ABSENCES - {"pause"}, 0, self.end_s, member)
            ends = [*(role.at_s for role in roles), *(upset.to_s for upset in absences)]
            for role in roles:
                if role.role.startswith("isolated") and self.upsets(FAULTS, 0, role.at_s):
                    yield role.at_s, min((end_s for end_s in ends if end_s > role.at_s), default=self.end_s)
