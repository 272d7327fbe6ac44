"""The steps from a variable's bytes to a tag's value and back, for `gateway explain`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, cast

from drivers.slmp.client import write_request
from gateway.kit import driver as kit
from gateway.kit.driver import Read, Step, quality

if TYPE_CHECKING:
    from drivers.slmp.assemble import LinkPlan
    from drivers.slmp.driver import SlmpDriver


def read_steps(parts: kit.CompiledLink, device: str, tag: str, data: bytes) -> Read:
    """Return the steps from the variable's bytes to its value. Raises `ValueError` for a wrong size."""
    plan = cast("LinkPlan", parts)
    layout, column = plan.locate(device, tag)
    variable = plan.variables[layout][column]
    if len(data) != (size := (variable.type.bits + 7) // 8):
        raise ValueError(f"found {len(data)} bytes, expected {size} for {variable.type}")
    steps = [Step(name="bytes", how=f"{variable.at}, low byte first", value=data.hex(" "))]
    try:
        value: Any = variable.decode(variable.data_in(data, 0))
    except ValueError as error:
        return Read([*steps, Step(name="invalid", how=str(error))], None, quality.BAD | quality.INVALID)
    steps.append(Step(name="raw", how=str(variable.type), value=value))
    limit = plan.limits[layout].get(column)
    return Read(steps, *(kit.apply_limit(value, quality.GOOD, limit) if limit else (value, quality.GOOD)))


def held(parts: kit.CompiledLink, driver: kit.LinkDriver, device: str, tag: str) -> bytes | None:
    """Return the variable's bytes from the last scan, or None if it was not read."""
    return cast("SlmpDriver", driver).last_bytes(*cast("LinkPlan", parts).locate(device, tag))


def write_steps(
    parts: kit.CompiledLink,
    device: str,
    tag: str,
    value: kit.Value,
    data: bytes | None,  # noqa: ARG001
) -> list[Step]:
    """Return the requests that would write `value`. Raises `ValueError`."""
    plan = cast("LinkPlan", parts)
    if (target := plan.targets.get((device, tag))) is None:
        raise ValueError(f"found a write to {tag}, expected a tag with write:")
    variable, series = target.variable, plan.model.series
    how = f"write {variable.at}" + " with the other bits as just read, here 0" * variable.is_part_of_word
    words = bytes(2 * len(variable.words(series)))
    return [
        Step(name="request", how=how, value=write_request(variable, series, data, words).hex(" "))
        for data in map(variable.encode, target.written_values(value))
    ]
