"""Identifies the system to which an uplink sends, independently of the uplink's name."""

from __future__ import annotations

import hashlib
import re
from typing import Final

import msgspec

_CREDENTIALS: Final = re.compile(r"(?<=//)[^/?#]*@")
_ORIGIN: Final = re.compile(r"(?:[\w+.-]+://)?[^/?#]*")


class Receiver(msgspec.Struct, frozen=True):
    """An uplink's address. Both fields are empty for a kind that has neither `url` nor `brokers`."""

    address: str = ""  # for display: without credentials, path and query, which may contain secrets
    digest: str = ""  # also covers the path and query

    def describe(self, uplink: str) -> str:
        """Return the uplink's name with this address."""
        return f"uplink {uplink} at {self.address}" if self.address else f"uplink {uplink}"


def receiver_of(model: object) -> Receiver:
    """Return the receiver in an uplink's settings."""
    value = getattr(model, "url", None) or getattr(model, "brokers", None)
    if not value:
        return Receiver()
    urls = sorted(
        _CREDENTIALS.sub("", str(url)) for url in (value if type(value) in {list, tuple} else [value])
    )
    address = ", ".join(match[0] for url in urls if (match := _ORIGIN.match(url)))
    return Receiver(address, hashlib.sha256(" ".join(urls).encode()).hexdigest()[:16])
