"""The compiled plan that the driver of one CAN bus runs. No I/O."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

import msgspec

from drivers.can.bus.interface import GATHER_S, QUICK_S, REQUEST_GATHER_S
from drivers.can.database.model import Database
from drivers.can.protocol import CompiledProtocol
from gateway.config.site import CONTINUOUS, DeviceSpec, LinkSpec
from gateway.core.alarms import FaultReportingLink
from gateway.core.errors import Problem
from gateway.core.formatting import first_few, format_count
from gateway.core.point import Layout

SIGNALS: Final = "signals"
J1939: Final = "j1939"
CANOPEN: Final = "canopen"


class LinkPlan(msgspec.Struct, frozen=True):
    """The compiled configuration of one CAN bus: its devices, layouts and protocols."""

    link: LinkSpec
    devices: tuple[DeviceSpec, ...]
    layouts: tuple[Layout, ...]  # one for each device and scan class
    protocols: Mapping[str, CompiledProtocol]
    protocol_of: Mapping[tuple[str, str], str]  # by device and tag
    periods_ns: Mapping[str, int]  # by scan class
    problems: tuple[Problem, ...] = ()
    warnings: tuple[str, ...] = ()  # errors in its databases, and tags that may not work as intended
    database: Database = Database()
    sendable: tuple[str, ...] = ()  # messages that can be composed from the configuration alone
    unsupervised: tuple[str, ...] = ()  # received messages that have no cycle and are not declared as events
    outputs: Mapping[str, tuple[str, ...]] = {}  # the bits that each writable `device/tag` sets
    write_only: frozenset[tuple[str, str]] = frozenset()  # by device and tag

    def write_only_tags(self) -> frozenset[tuple[str, str]]:
        """Return the tags in messages that only the gateway sends. Implements `LinkWithWriteOnlyTags`."""
        return self.write_only

    def resolved_outputs(self, tag: str) -> tuple[str, ...]:
        """Return the bits that a tag's commands set. Implements `OutputResolvingLink`."""
        return self.outputs.get(tag, ())

    def remark(self) -> str:
        """Return the note of `gateway check` on the messages that are sent, and on those without a cycle."""
        notes = []
        if self.sendable:
            notes.append(f"can send {', '.join(self.sendable)} with every signal within its limits")
        if self.unsupervised:
            notes.append(
                f"no cycle time for {first_few(self.unsupervised, 3)}: values stay good if a message stops "
                "before its cycle is learned. Set `cycle` or `on_change: true` on one of its tags"
            )
        return "; ".join(notes)

    def reports(self) -> str:
        """Return a description of the bus traffic for the planning report."""
        points, devices = sum(map(len, self.layouts)), len(self.devices)
        tags = format_count(points, "tag")
        return f"{tags} of {format_count(devices, 'device')}, which send unsolicited"

    @property
    def fault_devices(self) -> Collection[str]:
        """The names of the devices that report faults. See `FaultReportingLink.fault_devices`."""
        reporting = [
            protocol for protocol in self.protocols.values() if isinstance(protocol, FaultReportingLink)
        ]
        return tuple(name for protocol in reporting for name in protocol.fault_devices)

    def known_messages(self) -> Database:
        """Return all known messages, including the common J1939 parameters if the link uses J1939."""
        if J1939 not in self.protocols:
            return self.database
        from drivers.can.j1939.parameters import common_parameters

        return Database([*self.database.messages, *common_parameters().messages])

    @property
    def gather_s(self) -> float:
        """How long frames on a busy bus may be buffered before they are processed together."""
        if any(self.periods_ns[layout.scan] == CONTINUOUS for layout in self.layouts):
            return QUICK_S
        return REQUEST_GATHER_S if CANOPEN in self.protocols else GATHER_S

    def filters(self) -> list[tuple[int, int]] | None:
        """Return the combined receive filters of all protocols, or None to receive all frames."""
        combined: list[tuple[int, int]] = []
        for protocol in self.protocols.values():
            filters = protocol.filters()
            if filters is None:
                return None
            combined += filters
        return combined
