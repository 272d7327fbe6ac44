"""Parses CAN tag addresses. Each protocol has its own address forms, which are combined here."""

from __future__ import annotations

from typing import Annotated, Final, NamedTuple, TypeAlias

from pydantic import PlainValidator, WithJsonSchema

from drivers.can.canopen import address as canopen
from drivers.can.j1939 import address as j1939
from drivers.can.signals import address as signals
from gateway.config.parsing.scalars import format_value
from gateway.config.values import fault

TagAddress: TypeAlias = signals.SignalAddress | j1939.Address | canopen.CanopenAddress

EXPECTED: Final = (
    "a database signal such as EEC1.EngineSpeed, bits such as 0x123:24|16@1+, spn:100 on J1939, or an object "
    "such as 0x6041/0:uint16 on CANopen"
)
_PARSERS: Final = {"j1939": j1939.parse, "canopen": canopen.parse, "signals": signals.parse}
"""The address parsers, keyed by the protocol's package name."""


class Address(NamedTuple):
    """A tag address: its text, its protocol, and the parsed form."""

    text: str
    protocol: str  # the protocol's package name
    place: TagAddress

    def __str__(self) -> str:
        return self.text


def parse_address(text: str) -> Address:
    """Parse a tag address of any protocol. Raises a validation error with what was found and expected."""
    text = text.strip()
    for protocol, parse in _PARSERS.items():
        parsed = parse(text)
        if parsed is not None:
            return Address(str(parsed), protocol, parsed)
    raise fault(format_value(text), EXPECTED)


def _address(value: object) -> Address:
    if isinstance(value, Address):
        return value
    if not isinstance(value, str):
        raise fault(format_value(value), EXPECTED)
    return parse_address(value)


AddressField = Annotated[
    Address, PlainValidator(_address), WithJsonSchema({"type": "string", "minLength": 3})
]
