"""Counts up the names and addresses of a series of devices."""

from __future__ import annotations

import re
from typing import Final

from gateway.config.parsing.scalars import format_value

_MARKED: Final = re.compile(r"\{([0-9]{1,18})\}")
_NUMBER: Final = re.compile(r"(?<![0-9])([0-9]{1,18})(?![0-9])")
_IPV4: Final = re.compile(r"(?:^|//)(?:[0-9]{1,3}\.){3}([0-9]{1,3})(?=$|[:/])")
_PORT: Final = re.compile(r":[0-9]+(?=$|/)")
_LAST_OCTET: Final = 255


def count_up(first: str | int, steps: int, *, is_peer: bool = False) -> str | int:
    """Add `steps` to the numbers in braces, or else to the last number. Leading zeros are kept.

    In the address of a peer, the port does not count. Raises `ValueError` with a message for the user.
    """
    if isinstance(first, int):
        return first + steps

    def increased(match: re.Match[str]) -> str:
        return str(int(match[1]) + steps).zfill(len(match[1]))

    if _MARKED.search(first):
        text = _MARKED.sub(increased, first)
    elif steps:
        number = _peer_number(first) if is_peer else _last_number(first)
        if number is None:
            expected = "a number that counts up: mark it with braces, as in {2}"
            raise ValueError(f"found {format_value(first)}, expected {expected}")
        text = first[: number.start(1)] + increased(number) + first[number.end(1) :]
    else:
        text = first
    if is_peer and (octet := _IPV4.search(text)) and int(octet[1]) > _LAST_OCTET:
        raise ValueError(f"found a series that reaches {format_value(text)}, expected valid IP addresses")
    return text


def _last_number(text: str) -> re.Match[str] | None:
    return next(reversed(list(_NUMBER.finditer(text))), None)


def _peer_number(address: str) -> re.Match[str] | None:
    if "[" in address or "::" in address:  # IPv6 is hexadecimal
        return None
    if octet := _IPV4.search(address):
        return octet
    numbers = list(_NUMBER.finditer(_PORT.sub(lambda port: " " * len(port[0]), address)))
    return numbers[0] if len(numbers) == 1 else None
