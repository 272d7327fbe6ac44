"""The definition of a method, and validation of its input and output arguments."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

from drivers.opcua import structures
from drivers.opcua.commanding import has_invalid_utf8
from drivers.opcua.services import Session
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, LocalizedText, NodeId, Variant
from gateway.core.role import Role

SCALAR: Final = -1
ARRAY: Final = 1


class Argument(msgspec.Struct, frozen=True, kw_only=True):
    """An input or output argument of a method. A `type` of VARIANT accepts a value of any type."""

    name: str
    type: BuiltInType
    rank: int = SCALAR
    description: str = ""

    def accepts(self, variant: Variant | None) -> bool:
        """Return whether a value has this argument's type and rank."""
        if variant is None or variant.type is BuiltInType.NULL or has_invalid_utf8(variant.value):
            return False
        is_array = isinstance(variant.value, list) and variant.dimensions is None
        if is_array != (self.rank == ARRAY) or variant.dimensions is not None:
            return False
        return self.type in {variant.type, BuiltInType.VARIANT}

    @property
    def definition(self) -> structures.Argument:
        """The standard Argument structure that describes this argument to clients."""
        return structures.Argument(
            name=self.name,
            data_type=NodeId(0, int(self.type)),
            value_rank=self.rank,
            array_dimensions=[0] if self.rank == ARRAY else [],
            description=LocalizedText(self.description or None),
        )


class Result(NamedTuple):
    """The result of a method call. There are outputs only if the status is Good."""

    status: int = StatusCode.Good
    outputs: Sequence[Variant] = ()
    arguments: Sequence[int] = ()  # for BadInvalidArgument: the status of each input argument


Call: TypeAlias = Callable[[Session, Sequence[Any]], Awaitable[Result]]
"""A method's implementation, called with the session and the validated argument values."""


class Method(msgspec.Struct, frozen=True, kw_only=True):
    """A callable method of an object node."""

    name: str  # identifier of its NodeId: `device/method`
    owner: str  # NodeId identifier of the object that owns it
    call: Call
    inputs: tuple[Argument, ...] = ()
    outputs: tuple[Argument, ...] = ()
    description: str = ""
    role: Role = Role.OPERATOR  # minimum role required to call it

    @property
    def label(self) -> str:
        """The method's browse name."""
        return self.name.rpartition("/")[2]

    def validate_arguments(self, arguments: Sequence[Variant | None]) -> Result | None:
        """Return the error result for invalid input arguments, or None if they are valid (Part
        4, 5.12.2.4).
        """
        if len(arguments) != len(self.inputs):
            is_short = len(arguments) < len(self.inputs)
            return Result(StatusCode.BadArgumentsMissing if is_short else StatusCode.BadTooManyArguments)
        statuses = [
            StatusCode.Good if expected.accepts(variant) else StatusCode.BadTypeMismatch
            for expected, variant in zip(self.inputs, arguments, strict=True)
        ]
        return Result(StatusCode.BadInvalidArgument, arguments=statuses) if any(statuses) else None

    def values(self, arguments: Sequence[Variant]) -> list[Any]:
        """Unwrap the arguments for `call`. An argument that accepts any type stays a Variant."""
        return [
            variant if expected.type is BuiltInType.VARIANT else variant.value
            for expected, variant in zip(self.inputs, arguments, strict=True)
        ]

    def is_valid_result(self, result: Result) -> bool:
        """Return whether `result` matches the method's declared outputs."""
        if result.status:
            return not result.outputs
        return len(result.outputs) == len(self.outputs) and all(
            expected.accepts(variant) for expected, variant in zip(self.outputs, result.outputs, strict=True)
        )
