"""What the driver of one bus needs to know, worked out without I/O."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

import msgspec

from drivers.can.bus.interface import ANSWERS_S, GATHER_S, QUICK_S
from drivers.can.database.model import Database
from drivers.can.protocol import CompiledProtocol
from gateway.config.site import CONTINUOUS, DeviceSpec, LinkSpec
from gateway.core.alarms import FaultReportingLink
from gateway.core.errors import Problem
from gateway.core.figures import counted
from gateway.core.point import Layout

SIGNALS: Final = "signals"
J1939: Final = "j1939"
CANOPEN: Final = "canopen"


class LinkPlan(msgspec.Struct, frozen=True):
    """Everything of one bus that needs no I/O."""

    link: LinkSpec
    devices: tuple[DeviceSpec, ...]
    layouts: tuple[Layout, ...]  # one for each device and scan class
    protocols: Mapping[str, CompiledProtocol]
    protocol_of: Mapping[tuple[str, str], str]  # by device and tag
    periods_ns: Mapping[str, int]  # by scan class
    problems: tuple[Problem, ...] = ()
    warnings: tuple[str, ...] = ()  # faults of its databases, and tags that may not work as meant
    database: Database = Database()

    def reports(self) -> str:
        """What comes over the bus, for people who plan."""
        points, devices = sum(map(len, self.layouts)), len(self.devices)
        tags = counted(points, "point")
        return f"{tags} of {counted(devices, 'device')}, which send by themselves"

    @property
    def fault_devices(self) -> Collection[str]:
        """As `FaultReportingLink.fault_devices`."""
        reporting = [one for one in self.protocols.values() if isinstance(one, FaultReportingLink)]
        return tuple(name for one in reporting for name in one.fault_devices)

    def described(self) -> Database:
        """All messages that are known: on J1939 also the common ones."""
        if J1939 not in self.protocols:
            return self.database
        from drivers.can.j1939.parameters import common_parameters

        return Database([*self.database.messages, *common_parameters().messages])

    @property
    def gather_s(self) -> float:
        """How long frames of a busy bus may wait for others."""
        if any(self.periods_ns[layout.scan] == CONTINUOUS for layout in self.layouts):
            return QUICK_S
        return ANSWERS_S if CANOPEN in self.protocols else GATHER_S

    def filters(self) -> list[tuple[int, int]] | None:
        """What the protocols want, as `CompiledProtocol.filters`."""
        wanted: list[tuple[int, int]] = []
        for protocol in self.protocols.values():
            filters = protocol.filters()
            if filters is None:
                return None
            wanted += filters
        return wanted
