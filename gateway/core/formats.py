"""Versions of the formats that two releases share: on disk after a rollback, or between members during a
roll-out.

For a change that the previous release cannot read, raise the newest version here, keep writing the previous
version where `gateway.disk.written_formats` requires it, and raise the oldest only in a later release.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final, NamedTuple


class Versions(NamedTuple):
    """The inclusive range of format versions that a release can read."""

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
