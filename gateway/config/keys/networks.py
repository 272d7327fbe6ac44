"""Configuration type for the IP networks from which peers may connect."""

from __future__ import annotations

import ipaddress
from typing import Annotated, Final, TypeAlias

from pydantic import BeforeValidator, PlainValidator, WithJsonSchema

from gateway.config.parsing.scalars import format_value
from gateway.config.values import fault, wrap_in_list

Network: TypeAlias = ipaddress.IPv4Network | ipaddress.IPv6Network
ANY: Final = "any"
_EXPECTED: Final = "an address or a network such as 10.0.0.5 or 10.0.0.0/24"


def read_network(value: object) -> Network:
    """Parse an IP address or network. Raise a validation error if it is invalid."""
    if isinstance(value, ipaddress.IPv4Network | ipaddress.IPv6Network):
        return value
    try:
        return ipaddress.ip_network(value if isinstance(value, str) else "")
    except ValueError as error:
        hint = " (host bits are set)" if "host bits" in str(error) else ""
        raise fault(f"{format_value(value)}{hint}", _EXPECTED) from None


NetworkField = Annotated[Network, PlainValidator(read_network), WithJsonSchema({"type": "string"})]


def _expand_any(value: object) -> object:
    items = wrap_in_list(value)
    return ["0.0.0.0/0", "::/0"] if items == [ANY] else items


AllowField = Annotated[
    list[NetworkField],
    BeforeValidator(_expand_any),
    WithJsonSchema({"anyOf": [{"type": "string"}, {"type": "array", "items": {"type": "string"}}]}),
]
"""The key `allow`. If it is empty, every address is admitted too, but nobody has decided so."""


def is_local(host: str) -> bool:
    """Return whether a host is a loopback address or name."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost" or host.endswith(".localhost")
