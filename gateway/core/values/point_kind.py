"""Kinds of points: what a value means beyond its type, and which operations a point performs."""

from __future__ import annotations

import enum
from typing import Final

import msgspec

from gateway.core.command import Operation
from gateway.core.point import ValueType

# States of a double point: IEC 60870-5-101 §7.2.6.2.
DOUBLE_INTERMEDIATE: Final = 0
DOUBLE_OFF: Final = 1
"""The value of a double point that is off, such as an open breaker."""
DOUBLE_ON: Final = 2
"""The value of a double point that is on, such as a closed breaker."""
DOUBLE_FAULTY: Final = 3

STEP_CODES: Final = {Operation.LOWER: 1, Operation.RAISE: 2}
"""The value of a step command in payloads, registers and `Command.value`: IEC 60870-5-101 §7.2.6.17."""


class PointKind(enum.Enum):
    """The meaning of a point's value. Values and commands are converted by kind, not by type alone."""

    SWITCH = "switch"  # a bool
    DOUBLE = "double point"  # one of the `DOUBLE_…` states
    STEP = "step position"  # read as a position, and commanded with raise and lower
    COUNTER = "counter"  # only its differences have a meaning, so it may wrap
    MEASUREMENT = "measurement"  # any other value, including set-points and text

    @classmethod
    def of_type(cls, value_type: ValueType) -> PointKind:
        """Return the kind of a point of which only the type is known."""
        return cls.SWITCH if value_type is ValueType.BOOL else cls.MEASUREMENT


class PointTraits(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The meaning of a point's values and commands.

    It is not part of `Point`, because the journal identifies a layout by the stored form of its points.
    """

    type: ValueType
    kind: PointKind
    command_kind: PointKind  # differs from `kind` if, for example, a step position takes a set-point
    can_pulse: bool = False  # the point performs `Operation.PULSE`
    takes_duration: bool = True  # false if the device alone defines the duration of that pulse
    is_repeatable: bool = True  # false if a write reaches the device as a pulse, a step or a double command
    is_trigger: bool = False  # true starts something, and false is rejected
    qualifiers: tuple[str, ...] = ()  # the names of the `Qualifier`s that it accepts

    @classmethod
    def of_type(cls, value_type: ValueType) -> PointTraits:
        """Return the traits of a point of which only the type is known, such as a calculated one."""
        kind = PointKind.of_type(value_type)
        return cls(type=value_type, kind=kind, command_kind=kind)

    def performs(self, operation: Operation) -> bool:
        """Return whether the point can perform `operation` exactly."""
        if operation is Operation.PULSE:
            return self.can_pulse
        return (operation in STEP_CODES) == (self.command_kind is PointKind.STEP)
