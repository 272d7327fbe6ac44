"""The variables that the driver of one link reads and writes, computed without I/O."""

from __future__ import annotations

from typing import TypeAlias

from drivers.logix.access import Access
from drivers.logix.models import LogixTag
from drivers.logix.packets import plan_packets, plan_reads
from drivers.logix.variable import Variable
from drivers.logix.wire.messages import LARGE_BYTES
from gateway.core.formatting import format_count
from gateway.core.health.line_load import LineDemand
from gateway.kit.variable_plan import VariablePlan, VariableTarget

Target: TypeAlias = VariableTarget[Variable]


class LinkPlan(VariablePlan[Variable]):
    """The variables of one link. All of the link's devices are parts of the same controller."""

    tag_model = LogixTag

    def line_demands(self) -> list[LineDemand]:
        """Return the requests of each scan. Implements `SharedLineLink`."""
        size, demands = LARGE_BYTES - 2, []
        for layout, variables in self.variables.items():
            packets = plan_packets(plan_reads(map(Access.of, variables)), size)
            requests = sum(1 + packet.reads[0].size // size for packet in packets)
            demands.append(LineDemand(self.periods_ns[layout], requests))
        return demands

    def reports(self) -> str:
        """Return a summary of the link for `gateway plan`."""
        requests = sum(demand.requests for demand in self.line_demands())
        tags = format_count(sum(map(len, self.layouts)), "tag")
        return f"{tags}, read with about {format_count(requests, 'request')} of up to {LARGE_BYTES:,} bytes"
