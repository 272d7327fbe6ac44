"""What a configuration will cost on each wire, before it is deployed."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.core.driver import PolledLink, ReportingLink
from gateway.pipeline.flow.uplink import OwnMessages
from gateway.pipeline.plan.compiled import Compiled

WARN_ABOVE: Final = 0.70  # of what a wire can carry: above it late scans are a matter of time
ANSWER_NS_DEFAULT: Final = 10_000_000  # what a device on a local network takes for one request, cautiously


class ClassCost(msgspec.Struct, frozen=True):
    """One scan class on one link. `every_ns` 0 is continuous: it takes what the wire has left."""

    name: str
    every_ns: int
    devices: int
    requests: int  # for one scan of all devices
    registers: int
    bits: int
    bytes: int  # both ways, without TCP/IP
    wire_ns: int = 0  # what the frames of one scan take on a serial line
    gap_ns: int = 0  # pauses behind the answers of one scan

    @property
    def requests_per_s(self) -> float:
        """0 for a continuous class."""
        return self.requests * 1e9 / self.every_ns if self.every_ns else 0.0

    @property
    def bytes_per_s(self) -> float:
        """0 for a continuous class."""
        return self.bytes * 1e9 / self.every_ns if self.every_ns else 0.0


class LinkCost(msgspec.Struct, frozen=True):
    """One wire."""

    name: str
    peer: str
    in_flight: int
    answer_ns: int
    classes: tuple[ClassCost, ...]

    @property
    def requests_per_s(self) -> float:
        """Of all classes with a period."""
        return sum(one.requests_per_s for one in self.classes)

    @property
    def is_continuous(self) -> bool:
        """Whether some class takes all that is left."""
        return any(not one.every_ns for one in self.classes)

    @property
    def remedy(self) -> str:
        """What makes this kind of wire faster."""
        is_line = any(one.wire_ns for one in self.classes)
        return "raise the baud rate" if is_line else "allow more in flight"

    @property
    def utilisation(self) -> float:
        """Share of the time that the wire is busy: the devices' answering, frames on a line, pauses."""
        if self.is_continuous:
            return 1.0
        waiting = self.requests_per_s * self.answer_ns / 1e9 / self.in_flight
        return waiting + sum((one.wire_ns + one.gap_ns) / one.every_ns for one in self.classes)


def link_costs(compiled: Compiled, *, answer_ns: int = ANSWER_NS_DEFAULT) -> list[LinkCost]:
    """What each link of a configuration costs whose devices are asked for each scan."""
    return [
        _link_cost(parts, answer_ns) for parts in compiled.links.values() if isinstance(parts, PolledLink)
    ]


def report_lines(compiled: Compiled) -> list[str]:
    """A line for each link whose devices report by themselves."""
    return [
        f"link {parts.link.name} ({parts.link.model.peer()}): {parts.reports()}"
        for parts in compiled.links.values()
        if isinstance(parts, ReportingLink)
    ]


def _link_cost(parts: PolledLink, answer_ns: int) -> LinkCost:
    return LinkCost(
        name=parts.link.name,
        peer=parts.link.model.peer(),
        in_flight=parts.in_flight_max,
        answer_ns=answer_ns,
        classes=tuple(
            ClassCost(
                name=cost.name,
                every_ns=cost.every_ns,
                devices=cost.devices,
                requests=cost.requests,
                registers=cost.registers,
                bits=cost.bits,
                bytes=cost.bytes,
                wire_ns=cost.wire_ns,
                gap_ns=cost.gap_ns,
            )
            for cost in parts.costs()
        ),
    )


def uplink_lines(compiled: Compiled) -> list[str]:
    """A line for each uplink that makes its own messages: what it announces."""
    site, uplinks = compiled.site, compiled.uplinks.values()
    return [one.reports(site, compiled.layouts) for one in uplinks if isinstance(one, OwnMessages)]


def server_lines(compiled: Compiled) -> list[str]:
    """A line for each server: what it shows, and to how many. It costs no wire: it answers from memory."""
    return [
        f"server {name} ({parts.link.model.peer()}): {parts.shows()}"
        for name, parts in compiled.servers.items()
    ]
