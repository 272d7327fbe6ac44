"""J1939-specific configuration keys of CAN links, devices and tags."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Annotated, Final, Literal

from pydantic import Field, PlainValidator, WithJsonSchema

from drivers.can.wire.j1939.identifier import ADDRESS_MAX, GLOBAL
from drivers.can.wire.j1939.name import FIELDS, FUNCTIONS, NAME_MAX, NamePattern, compose
from gateway.config.model import Model
from gateway.config.parsing.scalars import choice, format_value
from gateway.config.values import Duration, fault
from gateway.core.errors import Problem

_AT: Final = re.compile(
    r"(?P<function>[A-Za-z][A-Za-z0-9_ -]*)@\s*(?P<address>0[xX][0-9A-Fa-f]{1,2}|[0-9]{1,3})"
)
_EXPECTED: Final = (
    "a function and its usual address such as engine@0x00, a complete NAME such as 0x8000FF0012C00001, or "
    "NAME fields such as {function: 0, manufacturer: 17}"
)


def _address(value: object) -> int:
    number = _number(value)
    if number is None or not 0 <= number <= ADDRESS_MAX:
        raise fault(format_value(value), f"an address from 0 to 0x{ADDRESS_MAX:02X}")
    return number


def _number(value: object) -> int | None:
    if isinstance(value, bool):
        return None
    if isinstance(value, int):
        return value
    try:  # some editors quote values such as 0x0B
        return int(value.strip(), 0) if isinstance(value, str) else None
    except ValueError:
        return None


def _name(value: object) -> int:
    """Parse the gateway's own NAME, given as a number or as fields."""
    if isinstance(value, dict):
        return _fields(value).value
    number = _number(value)
    if number is None or not 0 <= number <= NAME_MAX:
        raise fault(format_value(value), "a 64-bit NAME such as 0x80001C0000000001, or its fields")
    return number


def _pattern(value: object) -> NamePattern:
    if isinstance(value, NamePattern):
        return value
    if isinstance(value, dict) and value:
        return _fields(value)
    number = _number(value)
    if number is not None and 0 <= number <= NAME_MAX:
        return NamePattern(number)
    matched = _AT.fullmatch(value.strip()) if isinstance(value, str) else None
    if matched is None:
        raise fault(format_value(value), _EXPECTED)
    mask = compose(function=0xFF)
    return NamePattern(compose(function=_function(matched["function"])), mask, _address(matched["address"]))


def _function(text: str) -> int:
    """Return the function code for a name such as `engine`."""
    function = re.sub("[ _]+", "-", text.strip().lower())
    if function not in FUNCTIONS:
        raise fault(f"the function {format_value(function)}", choice(function, FUNCTIONS))
    return FUNCTIONS[function]


def _fields(value: dict[object, object]) -> NamePattern:
    name = mask = 0
    for key, field_value in value.items():
        if key not in FIELDS:
            raise fault(f"the field {format_value(key)}", choice(str(key), FIELDS))
        field, highest = str(key), (1 << FIELDS[str(key)][1]) - 1
        number = int(field_value) if isinstance(field_value, bool) else _number(field_value)
        if number is None and field == "function" and isinstance(field_value, str):
            number = _function(field_value)
        if number is None or not 0 <= number <= highest:
            raise fault(f"{key}: {format_value(field_value)}", f"a number from 0 to {highest}")
        name |= compose(**{field: number})
        mask |= compose(**{field: highest})
    return NamePattern(name, mask)


_ADDRESS_SCHEMA: Final = {
    "anyOf": [
        {"type": "integer", "minimum": 0, "maximum": ADDRESS_MAX},
        {"type": "string", "pattern": "^(0[xX][0-9A-Fa-f]{1,2}|[0-9]{1,3})$"},
    ]
}
_FIELDS_SCHEMA: Final = {
    "type": "object",
    "properties": {field: {"type": ["integer", "boolean", "string"]} for field in FIELDS},
    "additionalProperties": False,
}
_NAME_SCHEMA: Final = {"anyOf": [{"type": "integer", "minimum": 0}, {"type": "string"}, _FIELDS_SCHEMA]}

AddressNumber = Annotated[int, PlainValidator(_address), WithJsonSchema(_ADDRESS_SCHEMA)]
OwnName = Annotated[int, PlainValidator(_name), WithJsonSchema(_NAME_SCHEMA)]
NameField = Annotated[NamePattern, PlainValidator(_pattern), WithJsonSchema(_NAME_SCHEMA)]


class J1939LinkKeys(Model):
    """The gateway's settings as a node on the bus. Without an address, it only listens."""

    address: AddressNumber | None = Field(
        None,
        description="J1939: address that the gateway claims on the bus, such as 0xF9. Without an address the "
        "gateway only listens: it sends no commands or requests.",
    )
    name: OwnName | None = Field(
        None,
        description="J1939: the gateway's own NAME, as a number or as fields: `{identity: 7, function: 28}`. "
        "Default: an arbitrary-address-capable off-vehicle gateway whose identity number is derived from the "
        "machine ID.",
    )

    def j1939_problems(self) -> Iterable[Problem]:
        """Yield the J1939 configuration errors of the link."""
        if self.name is not None and self.address is None:
            yield Problem(("name",), "name without address", "both name and address")


class J1939DeviceKeys(Model):
    """A node on the bus, identified by its address or its NAME."""

    source: AddressNumber | None = Field(
        None, description="J1939: source address of the device, such as 0x00 for the first engine."
    )
    name: NameField | None = Field(
        None,
        description="J1939: NAME of the device, by which the gateway tracks it when its address changes. "
        "Give its function and usual address (`engine@0x00`), the complete NAME as a number, or some fields "
        "(`{function: 0, function_instance: 1}`).",
    )

    spn_version: Literal[1, 2, 3] = Field(
        3,
        description="J1939: SPN conversion method of a device that does not use version 4; see its manual. "
        "Newer devices use version 4 and indicate that in each fault.",
    )

    @property
    def is_j1939(self) -> bool:
        """Whether the device is a J1939 node, that is, has `source` or `name`."""
        return self.source is not None or self.name is not None

    def j1939_problems(self) -> Iterable[Problem]:
        """Yield the J1939 configuration errors of the device."""
        if self.source is not None and self.name is not None:
            yield Problem(
                ("source",),
                "both source and name",
                "only one of them; name: engine@0x00 includes the address",
            )
        if "spn_version" in self.model_fields_set and not self.is_j1939:
            yield Problem(
                ("spn_version",), "spn_version on a device without source or name", "source or name"
            )


class J1939TagKeys(Model):
    """Settings for how a tag's J1939 message is requested and received."""

    request_ns: Annotated[int, Duration("100ms", "30d")] | None = Field(
        None,
        alias="request",
        description="J1939: interval at which the message is requested, unless the device sends it "
        "unsolicited. Default: every minute for on-request messages such as `dm2` and operating hours, and "
        "for identification until it is received; other messages are not requested.",
    )
    destination: Annotated[int, Field(ge=0, le=GLOBAL)] | None = Field(
        None,
        description="J1939: read only the messages that the device sends to this address. Default: the "
        "destination in the database if it distinguishes messages by destination, otherwise any address.",
    )
    fast_packet: bool | None = Field(
        None,
        description="J1939: whether the message arrives as NMEA 2000 fast packets. Default: true for the "
        "standard's fast-packet PGNs, and for its other PGNs with more than 8 bytes.",
    )
