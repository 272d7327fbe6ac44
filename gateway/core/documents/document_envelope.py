"""The envelope of a document: facts about its transfer that are not part of its content.

Routes, edit conditions and searches refer to them with the reserved field paths below. They are stored among
the document's fields, so they are still known when the document is replayed or rerouted.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Mapping
from functools import lru_cache
from types import MappingProxyType
from typing import Final, TypeAlias

from gateway.core.errors import FoundExpectedError
from gateway.core.matching.pattern import EXCLUDE

DECLARATIONS: Final = ("whole_reports", "complete_lists", "result_category", "ucum_units")
"""The keys of a route that describe its sender. Each is a placeholder in maps: `true`, a text, or absent."""
SENDER_ADDRESS: Final = "$sender_address"
CALLING_AE: Final = "$calling_ae"
CALLED_AE: Final = "$called_ae"
ENVELOPE_PATHS: Final = (SENDER_ADDRESS, CALLING_AE, CALLED_AE)
NO_ENVELOPE: Final[Mapping[str, str]] = MappingProxyType({})

_Address: TypeAlias = ipaddress.IPv4Address | ipaddress.IPv6Address
_Network: TypeAlias = ipaddress.IPv4Network | ipaddress.IPv6Network
_MAPPED: Final = ipaddress.IPv6Network("::ffff:0:0/96")


def envelope_of(fields: Mapping[str, str]) -> dict[str, str]:
    """Return the envelope entries among the fields of a stored document."""
    return {path: fields[path] for path in ENVELOPE_PATHS if path in fields}


@lru_cache(maxsize=1024)
def sender_envelope(sender: str) -> Mapping[str, str]:
    """Return the envelope for a sender written as `ADDRESS` or `NAME at ADDRESS`.

    It is empty if the text contains no IP address.
    """
    address = _parse_address(sender.rpartition(" at ")[2])
    return NO_ENVELOPE if address is None else MappingProxyType({SENDER_ADDRESS: str(address)})


class AddressFilter:
    """Matches IP addresses against addresses and CIDR ranges. A leading `!` excludes.

    IPv4-mapped IPv6 addresses are treated as IPv4 addresses.
    """

    def __init__(self, patterns: Iterable[str]) -> None:
        """Raise `ValueError` if a pattern is neither an address nor a range."""
        texts = tuple(patterns)
        self._included: Final = [_parse_network(text) for text in texts if not text.startswith(EXCLUDE)]
        self._excluded: Final = [_parse_network(text[1:]) for text in texts if text.startswith(EXCLUDE)]

    def matches(self, text: str | None) -> bool:
        """Return whether an address is selected. An unknown address matches if there are only exclusions."""
        address = None if text is None else _parse_address(text)
        if address is None:
            return not self._included
        is_included = not self._included or any(address in network for network in self._included)
        return is_included and not any(address in network for network in self._excluded)

    def is_disjoint(self, other: AddressFilter) -> bool:
        """Return whether no address, known or unknown, can match both filters."""
        if not self._included and not other._included:
            return False
        common = [
            max(first, second, key=lambda network: network.prefixlen)
            for first in self._included or other._included
            for second in other._included or self._included
            if _contains(first, second) or _contains(second, first)
        ]
        excluded = [*self._excluded, *other._excluded]
        merged: list[_Network] = [
            *ipaddress.collapse_addresses(net for net in excluded if isinstance(net, ipaddress.IPv4Network)),
            *ipaddress.collapse_addresses(net for net in excluded if isinstance(net, ipaddress.IPv6Network)),
        ]
        return all(any(_contains(outer, network) for outer in merged) for network in common)


def _contains(outer: _Network, inner: _Network) -> bool:
    return inner.network_address in outer and outer.prefixlen <= inner.prefixlen


@lru_cache(maxsize=1024)
def _parse_address(text: str) -> _Address | None:
    try:
        address = ipaddress.ip_address(text.partition("%")[0])
    except ValueError:
        return None
    return (address.ipv4_mapped or address) if isinstance(address, ipaddress.IPv6Address) else address


def _parse_network(text: str) -> _Network:
    try:
        network = ipaddress.ip_network(text)
    except ValueError as error:
        hint = " (host bits are set)" if "host bits" in str(error) else ""
        raise FoundExpectedError(
            f"{text!r}{hint}", "an IP address or a range such as 10.0.3.7 or 10.0.3.0/24"
        ) from None
    if isinstance(network, ipaddress.IPv6Network) and network.subnet_of(_MAPPED):
        return ipaddress.IPv4Network((int(network.network_address) & 0xFFFF_FFFF, network.prefixlen - 96))
    return network
