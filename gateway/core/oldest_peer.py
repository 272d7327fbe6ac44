"""The oldest release that this one works with: in a cluster or pair, between sites and in a fleet."""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Final

OLDEST_PEER: Final = "0.6.0"
UNNAMED_RELEASE: Final = "0.4.0 or earlier"  # their handshakes have no version


@lru_cache(maxsize=16)  # a member asks for each message
def is_too_old(version: str) -> bool:
    """Return whether a version is before `OLDEST_PEER`. One without a number, such as `source`, is not."""
    numbers = _major_and_minor(version)
    return bool(numbers) and numbers < _major_and_minor(OLDEST_PEER)


def describe_too_old(peer: str, version: str) -> str:
    """Return the sentence about a gateway that is too old, with the remedy."""
    return (
        f"{peer} runs {version}, but the oldest supported release is {OLDEST_PEER}: upgrade that gateway to "
        f"{OLDEST_PEER} first, or stop all gateways and upgrade them together"
    )


def _major_and_minor(version: str) -> tuple[int, ...]:
    match = re.match(r"(\d+)\.(\d+)", version)
    return () if match is None else tuple(map(int, match.groups()))
