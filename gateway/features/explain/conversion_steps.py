"""The steps of `encoding`, `invalid` and `scale`, for the drivers that leave these keys to the gateway."""

from __future__ import annotations

from gateway.core.contracts.explain_steps import Read, Step
from gateway.core.point import Value
from gateway.core.quality import INVALID
from gateway.core.values.raw_conversion import RawConversion
from gateway.pipeline.plan.descriptions import display_value


def with_conversion(read: Read, conversion: RawConversion | None) -> Read:
    """Continue a driver's steps with the conversion of its raw value."""
    steps, raw, quality = read
    if conversion is None or raw is None:
        return read
    value, quality = conversion.read(raw, quality)
    if raw_values := conversion.invalid if quality & INVALID else ():
        listed = ", ".join(map(repr, sorted(raw_values)))
        steps = [*steps, Step(name="invalid", how=f'the raw values {listed} mean "no value"')]
    if value is not None or not raw_values:
        steps = [*steps, *conversion_steps(conversion, value)]
    return Read(steps, value, quality)


def conversion_steps(conversion: RawConversion | None, result: Value, remark: str = "") -> list[Step]:
    """Return the step of a tag's scale, encoding or date, if it has one."""
    if conversion is None:
        return []
    keys = {"scale": conversion.scale, "encoding": conversion.encoding, "date": conversion.date}
    return [
        Step(name=key, how=f"{how}{remark}", value=display_value(result)) for key, how in keys.items() if how
    ]
