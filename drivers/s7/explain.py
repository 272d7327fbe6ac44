"""The steps from a variable's bytes to a tag's value and back, for `gateway explain`."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from drivers.s7.items import write_items, write_request
from drivers.s7.link_plan import PDU_BYTES_MIN, LinkPlan
from gateway.core import quality as q
from gateway.core.contracts.explain_steps import Read, Step, StepValue
from gateway.core.driver import CompiledLink, LinkDriver
from gateway.core.point import Value
from gateway.core.values.limit import apply_limit

if TYPE_CHECKING:  # it imports python-snap7
    from drivers.s7.driver import S7Driver


def read_steps(parts: CompiledLink, device: str, tag: str, data: bytes) -> Read:
    """Return the steps from the variable's bytes to its value. Raises `ValueError` for a wrong size."""
    plan = cast("LinkPlan", parts)
    layout, column = plan.locate(device, tag)
    variable = plan.variables[layout][column]
    if len(data) != variable.size:
        raise ValueError(f"found {len(data)} bytes, expected {variable.size} for {variable.data_type}")
    steps = [Step(name="bytes", how=str(variable), value=data.hex(" "))]
    how = f"bit {variable.bit}" if variable.type == "bool" and not variable.shape else str(variable.data_type)
    try:
        value = variable.decode(data)
        steps.append(Step(name="raw", how=how, value=cast("StepValue", value)))
    except ValueError as error:
        return Read([*steps, Step(name="invalid", how=str(error))], None, q.BAD | q.INVALID)
    if mismatch := variable.header_mismatch(data):
        return Read([*steps, Step(name="invalid", how=mismatch)], value, q.UNCERTAIN | q.CONFIG_FAULT)
    limit = plan.limits[layout].get(column)
    return Read(steps, *(apply_limit(value, q.GOOD, limit) if limit else (value, q.GOOD)))


def held(parts: CompiledLink, driver: LinkDriver, device: str, tag: str) -> bytes | None:
    """Return the variable's bytes from the last scan, or None if it was not read."""
    return cast("S7Driver", driver).last_bytes(*cast("LinkPlan", parts).locate(device, tag))


def write_steps(parts: CompiledLink, device: str, tag: str, value: Value, data: bytes | None) -> list[Step]:  # noqa: ARG001
    """Return the requests that would write `value` with the smallest PDU. Raises `ValueError`."""
    target = cast("LinkPlan", parts).targets.get((device, tag))
    if target is None:
        raise ValueError(f"found a write to {tag}, expected a tag with write:")
    return [
        Step(name="request", how=f"write {item}", value=write_request(0, [(item, part)]).hex(" "))
        for written in target.written_values(value)
        for item, part in write_items(target.variable, target.variable.encode(written), PDU_BYTES_MIN)
    ]
