"""The simulator's dashboard: request counts per unit and recent activity."""

from __future__ import annotations

from collections import deque
from typing import Final

import msgspec
from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from drivers.modbus.tools.simulator.faults import Fault, Faults
from drivers.modbus.wire.describe import describe_exchange, describe_request
from drivers.modbus.wire.pdu import EXCEPTION_FLAG, describe_exception
from gateway.core.formatting import count, duration, rate

LATEST_SHOWN: Final = 6  # number of recent exchanges and faults that are shown
DESCRIPTION_LENGTH_MAX: Final = 2000  # maximum characters of one description
_UNITS_SHOWN_MAX: Final = 40
_READS: Final = frozenset({1, 2, 3, 4})


class UnitCounters(msgspec.Struct):
    """The request counters of one unit."""

    name: str
    link: str
    reads: int = 0
    writes: int = 0
    others: int = 0
    refused: int = 0
    unanswered: int = 0
    faults: int = 0


class Activity(msgspec.Struct):
    """A recent exchange or injected fault. It is formatted only when it is drawn."""

    at_s: float
    unit: int
    request: bytes
    answer: bytes | None
    fault: str = ""

    def describe(self) -> str:
        """Return a one-line description."""
        if self.fault:
            return f"fault on unit {self.unit}: {self.fault}"
        if self.answer is not None and self.answer[0] & EXCEPTION_FLAG and len(self.answer) == 2:
            return (
                f"unit {self.unit} {describe_request(self.request)} → "
                f"rejected: {describe_exception(self.answer[1])}"
            )
        return describe_exchange(self.unit, self.request, self.answer)


class Board:
    """The simulator's dashboard.

    It counts requests by link and unit, and shows the injected faults of all links.
    """

    def __init__(self, addresses: dict[str, str], *, began_s: float) -> None:
        """`addresses` maps each link to its listening address, and is filled in as the links start."""
        self.units: Final[dict[tuple[str, int], UnitCounters]] = {}
        self.latest: Final[deque[Activity]] = deque(maxlen=LATEST_SHOWN)
        self.addresses: Final = addresses
        self.requests = 0
        self.last_reply = ""  # the last reply to a typed command
        self._began_s: Final = began_s
        self._rate = 0.0
        self._rated = (began_s, 0)

    def add_unit(self, link: str, unit: int, name: str) -> None:
        """Register a simulated unit."""
        self.units[link, unit] = UnitCounters(name=name, link=link)

    def record_exchange(
        self, link: str, unit: int, request: bytes, response: bytes | None, *, at_s: float
    ) -> None:
        """Record one request and its response."""
        self.requests += 1
        self.latest.append(Activity(at_s, unit, request, response))
        counters = self.units.get((link, unit))
        if counters is None:
            return
        if request[0] in _READS:
            counters.reads += 1
        elif request[0] in {5, 6, 15, 16, 21, 22, 23}:
            counters.writes += 1
        else:
            counters.others += 1
        if response is None:
            counters.unanswered += 1
        elif response[0] & EXCEPTION_FLAG:
            counters.refused += 1

    def record_fault(self, link: str, fault: Fault, unit: int, *, at_s: float) -> None:
        """Record one injected fault."""
        self.latest.append(Activity(at_s, unit, b"", None, str(fault)))
        counters = self.units.get((link, unit))
        if counters is not None:
            counters.faults += 1

    def draw(self, faults: Faults, *, now_s: float, typed: str | None) -> RenderableType:
        """Render the dashboard. `typed` is the command being typed, or None if input is not available."""
        table = Table(box=None, pad_edge=False, header_style="dim", expand=False)
        table.add_column(" unit", justify="right")
        table.add_column("device", overflow="ellipsis", no_wrap=True, min_width=12)
        table.add_column("address", overflow="ellipsis", no_wrap=True, style="dim")
        for name in ("reads", "writes", "rejected", "no reply", "faults"):
            table.add_column(name, justify="right", no_wrap=True)
        for (_link, unit), counters in list(self.units.items())[:_UNITS_SHOWN_MAX]:
            table.add_row(
                f" {unit}", counters.name, self.addresses.get(counters.link, ""),
                count(counters.reads), count(counters.writes), _count_or_dash(counters.refused, "yellow"),
                _count_or_dash(counters.unanswered, "yellow"), _count_or_dash(counters.faults, "red"),
            )  # fmt: skip
        parts: list[RenderableType] = [self._head(faults, now_s), Text(""), table]
        hidden = len(self.units) - _UNITS_SHOWN_MAX
        if hidden > 0:
            parts.append(Text(f" … {hidden} more units", style="dim"))
        parts += [Text(""), *(self._line(activity) for activity in self.latest)]
        if faults.rules:
            parts.append(Text(""))
            parts += [
                Text(f" fault {rule.number}  {rule.fault}  injected {rule.injected}", style="red")
                for rule in faults.rules
            ]
        if typed is not None:
            parts += [
                Text(""),
                Text.assemble((" > ", "bold"), typed, ("▏", "dim")),
                Text(f"   {self.last_reply}", style="dim"),
            ]
        return Group(*(part if isinstance(part, Table) else _disable_wrap(part) for part in parts))

    def _head(self, faults: Faults, now_s: float) -> Text:
        since_s, before = self._rated
        if now_s - since_s >= 1:
            self._rate = (self.requests - before) / (now_s - since_s)
            self._rated = (now_s, self.requests)
        return Text.assemble(
            (" simulator", "bold"),
            f"  up {duration(now_s - self._began_s)} · {count(self.requests)} requests "
            f"({rate(self._rate)}/s) · {count(faults.total)} faults",
        )

    def _line(self, activity: Activity) -> Text:
        at = f" {duration(max(0.0, activity.at_s - self._began_s)):>7}  "
        return Text.assemble(
            (at, "dim"), (activity.describe()[:DESCRIPTION_LENGTH_MAX], "red" if activity.fault else "")
        )

    def summary(self, faults: Faults, *, now_s: float) -> str:
        """Return a one-line summary for the end of a run."""
        all_counters = self.units.values()
        rejected, unanswered = (
            sum(counters.refused for counters in all_counters),
            sum(counters.unanswered for counters in all_counters),
        )
        return (
            f"{self.requests} requests in {duration(now_s - self._began_s)}: {rejected} "
            f"rejected, {unanswered} unanswered, {faults.total} faults injected"
        )


def _count_or_dash(number: int, style: str) -> Text:
    return Text(count(number) if number else "-", style=style if number else "dim")


def _disable_wrap(part: RenderableType) -> RenderableType:
    if isinstance(part, Text):
        part.no_wrap = True
        part.overflow = "ellipsis"
    return part
