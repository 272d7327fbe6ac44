"""Where a value is on a CAN bus: each protocol has its own forms, collected here."""

from __future__ import annotations

from typing import Annotated, Final, NamedTuple, TypeAlias

from pydantic import PlainValidator, WithJsonSchema

from drivers.can.canopen import address as canopen
from drivers.can.j1939 import address as j1939
from drivers.can.signals import address as signals
from gateway.config.scalars import shown
from gateway.config.values import fault

TagAddress: TypeAlias = signals.SignalAddress | j1939.Address | canopen.CanopenAddress

EXPECTED: Final = (
    "a signal of a database such as EEC1.EngineSpeed, bits such as 0x123:24|16@1+, spn:100 on J1939, or an "
    "object such as 0x6041/0:uint16 on CANopen"
)
_PARSERS: Final = {"j1939": j1939.parse, "canopen": canopen.parse, "signals": signals.parse}
"""By the folder of the protocol."""


class Address(NamedTuple):
    """As users write it, and what its protocol made of it."""

    text: str
    protocol: str  # its folder
    place: TagAddress

    def __str__(self) -> str:
        return self.text


def parse_address(text: str) -> Address:
    """Raises a fault with what was found and expected."""
    text = text.strip()
    for protocol, parse in _PARSERS.items():
        place = parse(text)
        if place is not None:
            return Address(str(place), protocol, place)
    raise fault(shown(text), EXPECTED)


def _address(value: object) -> Address:
    if isinstance(value, Address):
        return value
    if not isinstance(value, str):
        raise fault(shown(value), EXPECTED)
    return parse_address(value)


AddressField = Annotated[
    Address, PlainValidator(_address), WithJsonSchema({"type": "string", "minLength": 3})
]
