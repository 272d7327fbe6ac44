"""A method: what it takes and returns, and the check of both."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

from drivers.opcua import structures
from drivers.opcua.commanding import is_garbled
from drivers.opcua.services import Session
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, LocalizedText, NodeId, Variant
from gateway.core.role import Role

SCALAR: Final = -1
ARRAY: Final = 1


class Argument(msgspec.Struct, frozen=True, kw_only=True):
    """Of a method, in or out. `type` VARIANT is a value of any type."""

    name: str
    type: BuiltInType
    rank: int = SCALAR
    description: str = ""

    def accepts(self, given: Variant | None) -> bool:
        """Whether a value has its type and rank."""
        if given is None or given.type is BuiltInType.NULL or is_garbled(given.value):
            return False
        is_array = isinstance(given.value, list) and given.dimensions is None
        if is_array != (self.rank == ARRAY) or given.dimensions is not None:
            return False
        return self.type in {given.type, BuiltInType.VARIANT}

    @property
    def definition(self) -> structures.Argument:
        """As clients read it."""
        return structures.Argument(
            name=self.name,
            data_type=NodeId(0, int(self.type)),
            value_rank=self.rank,
            array_dimensions=[0] if self.rank == ARRAY else [],
            description=LocalizedText(self.description or None),
        )


class Result(NamedTuple):
    """What a call gave. Without a good status there are no outputs."""

    status: int = StatusCode.Good
    outputs: Sequence[Variant] = ()
    arguments: Sequence[int] = ()  # of BadInvalidArgument: the status of each


Call: TypeAlias = Callable[[Session, Sequence[Any]], Awaitable[Result]]
"""`(session, values of the arguments)`, which were checked."""


class Method(msgspec.Struct, frozen=True, kw_only=True):
    """One method of one object."""

    name: str  # its NodeId, `device/method`
    owner: str  # the NodeId of its object
    call: Call
    inputs: tuple[Argument, ...] = ()
    outputs: tuple[Argument, ...] = ()
    description: str = ""
    role: Role = Role.OPERATOR  # who may call it

    @property
    def label(self) -> str:
        """Its browse name."""
        return self.name.rpartition("/")[2]

    def objection(self, given: Sequence[Variant | None]) -> Result | None:
        """Why these arguments cannot be taken; None if they can (Part 4, 5.12.2.4)."""
        if len(given) != len(self.inputs):
            is_short = len(given) < len(self.inputs)
            return Result(StatusCode.BadArgumentsMissing if is_short else StatusCode.BadTooManyArguments)
        each = [
            StatusCode.Good if expected.accepts(one) else StatusCode.BadTypeMismatch
            for expected, one in zip(self.inputs, given, strict=True)
        ]
        return Result(StatusCode.BadInvalidArgument, arguments=each) if any(each) else None

    def values(self, given: Sequence[Variant]) -> list[Any]:
        """What `call` gets: an argument of any type keeps its type."""
        return [
            one if expected.type is BuiltInType.VARIANT else one.value
            for expected, one in zip(self.inputs, given, strict=True)
        ]

    def is_sound(self, result: Result) -> bool:
        """Whether what it returned is what it promised."""
        if result.status:
            return not result.outputs
        return len(result.outputs) == len(self.outputs) and all(
            expected.accepts(one) for expected, one in zip(self.outputs, result.outputs, strict=True)
        )
