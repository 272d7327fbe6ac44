"""DNP3 point addresses, made of a point type and an index: `bi:4`, `ai:12`, `bo:2` …

Indexes count from 0, as in device profiles. The master and outstation roles use the same syntax.
"""

from __future__ import annotations

from types import MappingProxyType
from typing import Annotated, Final

import msgspec
from pydantic import PlainValidator, WithJsonSchema

from drivers.dnp3.quality import Flags
from gateway.config.parsing.scalars import did_you_mean, format_choices, format_value
from gateway.config.values import fault
from gateway.core.point import ValueType
from gateway.core.values.conversion import WireForm
from gateway.core.values.point_kind import PointKind

INDEX_MAX: Final = 0xFFFF  # limit of qualifiers 01 and 28; no known device goes beyond it
_KINDS: Final = {Flags.DOUBLE: PointKind.DOUBLE, Flags.COUNTER: PointKind.COUNTER}


class Family(msgspec.Struct, frozen=True, kw_only=True):
    """A point type. `static`, `events` and `command` are its object groups, or 0 if it has none.

    Types without `static` cannot be read: they report the commands that an output received from any source.
    `value_type` is the default type of its values.
    """

    key: str  # prefix in addresses
    words: str
    static: int
    events: int
    flags: Flags
    value_type: ValueType
    command: int = 0

    def __str__(self) -> str:
        return self.words

    @property
    def kind(self) -> PointKind:
        """The meaning of the type's values."""
        return _KINDS.get(self.flags) or PointKind.of_type(self.value_type)

    def wire_form(self, scale: float = 1.0) -> WireForm:
        """Return the type's form for conversions. `scale` is the value of one count; states ignore it.

        Analog values are floats, because each request chooses the variation to which they are rounded.
        """
        kind = self.kind
        if kind in {PointKind.SWITCH, PointKind.DOUBLE}:
            return WireForm(kind=kind, type=self.value_type)
        return WireForm(kind=kind, type=self.value_type, scale=scale, is_unsigned=kind is PointKind.COUNTER)

    @property
    def with_article(self) -> str:
        """The type's name with an article: `a counter`, `an analog input`."""
        return f"{'an' if self.words[0] in 'ao' else 'a'} {self.words}"


_ALL: Final = (
    Family(key="bi", words="binary input", static=1, events=2, flags=Flags.BINARY, value_type=ValueType.BOOL),
    Family(
        key="dbi", words="double-bit input", static=3, events=4, flags=Flags.DOUBLE, value_type=ValueType.INT
    ),
    Family(
        key="bo", words="binary output", static=10, events=11, flags=Flags.OUTPUT,
        value_type=ValueType.BOOL, command=12,
    ),
    Family(key="ctr", words="counter", static=20, events=22, flags=Flags.COUNTER, value_type=ValueType.INT),
    Family(
        key="fctr", words="frozen counter", static=21, events=23, flags=Flags.COUNTER,
        value_type=ValueType.INT,
    ),
    Family(
        key="ai", words="analog input", static=30, events=32, flags=Flags.ANALOG, value_type=ValueType.FLOAT
    ),
    Family(
        key="fai", words="frozen analog input", static=31, events=33, flags=Flags.ANALOG,
        value_type=ValueType.FLOAT,
    ),
    Family(
        key="ao", words="analog output", static=40, events=42, flags=Flags.ANALOG,
        value_type=ValueType.FLOAT, command=41,
    ),
    Family(
        key="os", words="octet string", static=110, events=111, flags=Flags.NONE,
        value_type=ValueType.STRING,
    ),
    Family(
        key="boc", words="binary output command", static=0, events=13, flags=Flags.NONE,
        value_type=ValueType.BOOL,
    ),
    Family(
        key="aoc", words="analog output command", static=0, events=43, flags=Flags.NONE,
        value_type=ValueType.FLOAT,
    ),
)  # fmt: skip
FAMILIES: Final = MappingProxyType({family.key: family for family in _ALL})
COMMANDS: Final = MappingProxyType({"bo": FAMILIES["boc"], "ao": FAMILIES["aoc"]})
"""The command event type for each output type."""
FAMILY_OF: Final = MappingProxyType(
    {group: family for family in _ALL for group in (family.static, family.events) if group}
)
"""The point type for each static or event object group."""
EXPECTED: Final = f"a point type and index, such as bi:4; the types are {format_choices(FAMILIES)}"


class PointAddress(msgspec.Struct, frozen=True):
    """The type and index of a point in an outstation."""

    family: Family
    index: int

    def __str__(self) -> str:
        return f"{self.family.key}:{self.index}"


def parse_point_address(value: object) -> PointAddress:
    """Parse an address such as `ai:12`. Raises a "found X, expected Y" error if it is invalid."""
    if isinstance(value, PointAddress):
        return value
    key, colon, digits = value.partition(":") if isinstance(value, str) else ("", "", "")
    family = FAMILIES.get(key)
    if family is None or not colon:
        hint = did_you_mean(key, FAMILIES) if key and colon else ""
        raise fault(format_value(value), f"{EXPECTED}{hint}")
    is_number = digits.isascii() and digits.isdigit() and len(digits) <= 5
    if not is_number or int(digits) > INDEX_MAX:
        raise fault(format_value(value), f"{key}: followed by an index from 0 to {INDEX_MAX}")
    return PointAddress(family, int(digits))


PointAddressField = Annotated[
    PointAddress,
    PlainValidator(parse_point_address),
    WithJsonSchema({"type": "string", "pattern": f"^({'|'.join(FAMILIES)}):[0-9]{{1,5}}$"}),
]
