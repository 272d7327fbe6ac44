"""The variables that the driver of one link reads and writes, computed without I/O."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Final, TypeAlias

from drivers.s7.blocks import pack, plan_blocks
from drivers.s7.items import READ_OVERHEAD_BYTES, items_per_request, step_of
from drivers.s7.models import S7Link, S7Tag
from drivers.s7.variable import Variable
from gateway.core.formatting import format_count
from gateway.core.health.line_load import Line, LineDemand
from gateway.kit.variable_plan import VariablePlan, VariableTarget

Target: TypeAlias = VariableTarget[Variable]

PDU_BYTES_MIN: Final = 240  # every CPU supports this size


def _requests_for(variable: Variable, bytes_max: int) -> int:
    """Return the requests for a variable that is larger than one response. A long string is read twice."""
    if variable.stride > bytes_max:
        return 2 * math.ceil(variable.stride / bytes_max) * math.prod(variable.shape)
    return math.ceil(variable.size / step_of(variable, bytes_max))


class LinkPlan(VariablePlan[Variable]):
    """The variables of one link. All of the link's devices are parts of the same controller."""

    tag_model = S7Tag

    def _count_requests(self, variables: Sequence[Variable]) -> int:
        link, bytes_max = self.link.model, PDU_BYTES_MIN - READ_OVERHEAD_BYTES
        assert isinstance(link, S7Link)
        items_max = min(link.max_items, items_per_request(PDU_BYTES_MIN))
        blocks = plan_blocks(variables, bytes_max, items_max)
        sizes = [block.size for block in blocks if block.size <= bytes_max]
        large = [block.first for block in blocks if block.size > bytes_max]
        return len(pack(sizes, bytes_max, items_max)) + sum(_requests_for(item, bytes_max) for item in large)

    def line_demands(self) -> list[LineDemand]:
        """Return the requests of each scan. Implements `SharedLineLink`."""
        line = Line(assumption=f"the smallest PDU, {PDU_BYTES_MIN} bytes")
        return [
            LineDemand(self.periods_ns[layout], self._count_requests(variables), line)
            for layout, variables in self.variables.items()
        ]

    def reports(self) -> str:
        """Return a summary of the link for `gateway plan`."""
        requests = sum(map(self._count_requests, self.variables.values()))
        variables = format_count(sum(map(len, self.layouts)), "variable")
        return f"{variables}, read with at most {format_count(requests, 'request')}"
