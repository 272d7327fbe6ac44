"""The `at` address of a tag, such as `point:temperature`, `task:control.stack_free` or
`job:control.missed`.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Annotated, Final, NamedTuple

from pydantic import PlainValidator, WithJsonSchema

from gateway.config.parsing.scalars import format_choices, format_value
from gateway.config.values import fault
from gateway.core.point import ValueType

_INT: Final = ValueType.INT
_FLOAT: Final = ValueType.FLOAT
_TEXT: Final = ValueType.STRING

FIGURES: Final[Mapping[str, Mapping[str, ValueType]]] = MappingProxyType(
    {
        "task": {
            "load": _FLOAT, "priority": _INT, "rank": _INT, "stack_free": _INT, "stack_size": _INT,
            "stack_used": _INT, "state": _TEXT, "suspended": ValueType.BOOL,
        },
        "heap": {"free": _INT, "largest_free": _INT, "lowest_free": _INT, "size": _INT},
        "pool": {"block_size": _INT, "blocks": _INT, "free": _INT, "lowest_free": _INT},
        "interrupt": {"count": _INT, "longest": _FLOAT, "masked": ValueType.BOOL},
        "job": {
            "can_be_late": ValueType.BOOL, "deadline": _FLOAT, "latest_start": _FLOAT, "longest": _FLOAT,
            "missed": _INT, "period": _FLOAT, "runs": _INT, "start": ValueType.BOOL, "worst": _FLOAT,
        },
        "timer": {"left": _INT, "period": _INT},
        "lock": {"inversions": _INT, "longest_wait": _FLOAT, "owner": _TEXT, "waiting": _INT},
    }
)  # fmt: skip
"""The figures and their types for each kind of named object.

Counters (`statistic`) are named by the firmware instead.
"""
SINGLETON_FIGURES: Final[Mapping[str, Mapping[str, ValueType]]] = MappingProxyType(
    {
        "board": {"boot": _INT, "reset": _TEXT, "unfed": _INT, "uptime": _INT},
        "firmware": {"update": _TEXT, "version": _TEXT},
    }
)
"""The figures and their types for the objects that exist once per board."""
LEASED: Final = frozenset({("task", "suspended"), ("task", "priority"), ("interrupt", "masked")})
"""The figures that can be changed temporarily, for the duration of a lease."""
KINDS: Final = ("point", *FIGURES, "statistic", *SINGLETON_FIGURES)
_EXPECTED: Final = "an address such as point:NAME, task:NAME.stack_free or board:uptime"


class Address(NamedTuple):
    """A parsed tag address: an application point, or a diagnostic figure of a task, heap or other object."""

    kind: str  # one of `KINDS`
    name: str  # name of the point, object or statistics group; empty for the board
    figure: str  # empty for a point

    @property
    def value_type(self) -> ValueType:
        """The type of the value at this address. For a point, the tag's `type` applies instead."""
        if self.kind in SINGLETON_FIGURES:
            return SINGLETON_FIGURES[self.kind][self.figure]
        return FIGURES.get(self.kind, {}).get(self.figure, _INT)

    @property
    def reverts_after_lease(self) -> bool:
        """Whether the board automatically reverts a write to this address when its lease ends."""
        return (self.kind, self.figure) in LEASED

    @property
    def is_start(self) -> bool:
        """Whether writing true to this address starts a job."""
        return (self.kind, self.figure) == ("job", "start")

    @property
    def is_image(self) -> bool:
        """Whether writing a version to this address updates the firmware."""
        return (self.kind, self.figure) == ("firmware", "version")

    @property
    def is_writable(self) -> bool:
        """Whether a tag at this address may have `write`. The firmware can still reject the write."""
        return self.kind == "point" or self.reverts_after_lease or self.is_start or self.is_image

    def __str__(self) -> str:
        return f"{self.kind}:{'.'.join(filter(None, (self.name, self.figure)))}"


def parse_address(value: object) -> Address:
    """Parse a tag address, raising a validation error if it is invalid.

    Names may contain dots; figures may not.
    """
    if isinstance(value, Address):
        return value
    kind, _, rest = value.partition(":") if isinstance(value, str) else ("", "", "")
    if kind not in KINDS or not rest:
        raise fault(format_value(value), _EXPECTED)
    if kind == "point":
        return Address(kind, rest, "")
    name, _, figure = ("", "", rest) if kind in SINGLETON_FIGURES else rest.rpartition(".")
    figures = SINGLETON_FIGURES.get(kind) or FIGURES.get(kind)
    if figures is not None and figure not in figures:
        raise fault(f"{figure!r} in {format_value(value)}", format_choices(figures))
    if kind not in SINGLETON_FIGURES and not name:
        raise fault(format_value(value), _EXPECTED)
    return Address(kind, name, figure)


AddressField = Annotated[
    Address,
    PlainValidator(parse_address),
    WithJsonSchema({"type": "string", "pattern": f"^({'|'.join(KINDS)}):."}),
]
