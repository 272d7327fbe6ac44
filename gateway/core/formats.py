"""The formats that two releases share: on one disk after a return, or between members during a roll-out.

To change one in a way that the release before cannot read, raise its newest version here, keep writing the
version before where `gateway.disk.written_formats` says so, and raise the oldest only in a later release.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final, NamedTuple


class Versions(NamedTuple):
    """A release reads these two versions of a format, and those between them."""

    oldest: int
    newest: int


FORMATS: Final[Mapping[str, Versions]] = MappingProxyType(
    {
        # Files and records of the journal and of the cluster's log. 1 had neither blocks nor flags.
        "log": Versions(1, 2),
        # Operations in the cluster's log. 1 had no transactions with needs, or of over 128 operations.
        "store": Versions(1, 2),
        # Frames between members, and between a member and its clients.
        "members": Versions(1, 1),
    }
)
