"""Checks that the source of a bridge suits its target, and selects the conversion between their kinds."""

from __future__ import annotations

from typing import Final

from gateway.core.point import Value, ValueType
from gateway.core.values.conversion import Conversion, WireForm
from gateway.core.values.point_kind import PointKind, PointTraits

_CLASSES: Final[dict[ValueType, type | tuple[type, ...]]] = {
    ValueType.BOOL: bool,
    ValueType.INT: int,
    ValueType.FLOAT: (int, float),
    ValueType.STRING: str,
    ValueType.BYTES: (),
    ValueType.STRUCTURE: (),
}
TYPE_DESCRIPTIONS: Final = {
    ValueType.BOOL: "true or false",
    ValueType.INT: "an integer",
    ValueType.FLOAT: "a number",
    ValueType.STRING: "a string",
    ValueType.BYTES: "bytes",
    ValueType.STRUCTURE: "an array or a structure",
}
_CONVERSION_HINTS: Final = {  # (source type, target type) → suggested conversion expression
    (ValueType.FLOAT, ValueType.INT): "expr: round(value)",
    (ValueType.BOOL, ValueType.INT): "expr: int(value)",
    (ValueType.BOOL, ValueType.FLOAT): "expr: float(value)",
    (ValueType.INT, ValueType.BOOL): "expr: value != 0",
    (ValueType.FLOAT, ValueType.BOOL): "expr: value > 0",
}
CODE_REMEDIES: Final = {  # by the kind of the target's commands
    PointKind.DOUBLE: "an expr that yields 1 (off) or 2 (on), such as 2 if value > 0 else 1",
    PointKind.STEP: "an expr that yields 1 (lower), 2 (raise) or 0 (no step), or a set-point as the target",
}
_TWO_STATES: Final = frozenset({PointKind.SWITCH, PointKind.DOUBLE})


def type_remedy(source: PointTraits, target: PointTraits) -> str:
    """Return what a bridge without `expr` needs to connect these points, or "" if it needs nothing."""
    types = (source.type, target.type)
    if source.type is target.type or types == (ValueType.INT, ValueType.FLOAT):
        return ""
    if {source.kind, target.command_kind} == _TWO_STATES:
        return ""
    if target.command_kind in CODE_REMEDIES:
        return CODE_REMEDIES[target.command_kind]
    return _CONVERSION_HINTS.get(types, f"a tag that is {TYPE_DESCRIPTIONS[target.type]}")


def state_conversion(source: PointTraits, target: PointTraits) -> Conversion | None:
    """Return the conversion between switches and double points, or None for other kinds."""
    if not {source.kind, target.command_kind} <= _TWO_STATES:
        return None
    return Conversion(point=source, wire=WireForm(kind=target.command_kind, type=target.type))


def kind_problem(source: PointTraits, target: PointTraits) -> str:
    """Return why the source's values are no commands for the target, or an empty string.

    A number without a kind carries the codes of double points and steps.
    """
    as_target = WireForm(kind=target.command_kind, type=target.type)
    has_codes = source.kind is PointKind.MEASUREMENT
    as_command = WireForm(kind=PointKind.MEASUREMENT, type=source.type, has_codes=has_codes)
    return (
        Conversion(point=source, wire=as_target).read_problem()
        or Conversion(point=target, wire=as_command).write_problem()
    )


def is_operated(device: PointTraits) -> bool:
    """Return whether a write reaches the device as a pulse, a step or a double command."""
    return not device.is_repeatable and device.command_kind is not PointKind.MEASUREMENT


def is_impulse(device: PointTraits) -> bool:
    """Return whether a write reaches the device as a pulse, a trigger or a step, which no reading shows."""
    return is_operated(device) and (
        device.can_pulse or device.is_trigger or device.command_kind is PointKind.STEP
    )


def is_value_of(value: Value, kind: ValueType) -> bool:
    """Return whether `value` is None or has the given type."""
    if value is None:
        return True
    return isinstance(value, _CLASSES[kind]) and (kind is ValueType.BOOL or not isinstance(value, bool))
