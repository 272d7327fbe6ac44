"""Configuration type for the IP networks from which peers may connect."""

from __future__ import annotations

import ipaddress
from typing import Annotated, Final, TypeAlias

from pydantic import PlainValidator, WithJsonSchema

from gateway.config.parsing.scalars import format_value
from gateway.config.values import fault

Network: TypeAlias = ipaddress.IPv4Network | ipaddress.IPv6Network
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


def is_local(host: str) -> bool:
    """Return whether a host is a loopback address or name."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost" or host.endswith(".localhost")
