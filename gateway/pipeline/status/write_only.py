"""Finds the tags that show only what the gateway has sent, so that a missing value is no fault."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol, runtime_checkable


@runtime_checkable
class LinkWithWriteOnlyTags(Protocol):
    """A compiled link that knows which tags its devices never send."""

    def write_only_tags(self) -> Iterable[tuple[str, str]]:
        """Return each such tag with its device. It is neutral while it is unread or stale."""
        ...


def write_only_tags(links: Iterable[object]) -> list[tuple[str, str]]:
    """Return the device and the tag of each write-only tag of these compiled links."""
    return [
        tag for link in links if isinstance(link, LinkWithWriteOnlyTags) for tag in link.write_only_tags()
    ]
