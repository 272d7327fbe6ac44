"""How keys under `all_or_none` take part in the stream of changes.

All sites store the same version with an agreed write. The stream only brings it to a site that lacks it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from gateway.cluster.guards import guard_of
from gateway.cluster.refusals import KEPT
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.sites.agreement.records import open_step
from gateway.cluster.storage.sites.changes import versions
from gateway.cluster.storage.sites.changes.arbiter import Arbiter, Arrival, LocalChange, Merged
from gateway.cluster.storage.sites.changes.records import Content, Version
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.changes.versions import ASK, Side


class AgreedKeys(Arbiter):
    """Keeps the stream away from undecided writes, and lets a person decide between different values."""

    def __init__(self, copy: StoreCopy) -> None:
        self._copy: Final = copy

    def hold(self, key: bytes) -> str:
        """As `Arbiter.hold`."""
        guard = self._copy.get(guard_of(key))
        if guard is not None and not guard.value.startswith(KEPT):
            return guard.value.decode(errors="replace")
        step = open_step(self._copy, (key,))
        return step and f"{step} may still be undone"

    def stamp(self, change: LocalChange) -> Version:
        """As `Arbiter.stamp`, for keys that got no version with their write."""
        before = Side(change.before, Content())
        version = versions.write(before, change.content, ASK, origin=change.origin, now_ms=change.now_ms)
        return msgspec.structs.replace(version, is_expiry=True) if change.is_expiry else version

    def merge(self, arrival: Arrival) -> Merged:
        """As `Arbiter.merge`. Agreed writes are never concurrent, so `both_changed` does not apply."""
        return Merged(versions.merge(arrival.mine, arrival.theirs, ASK, has_time=False))


def is_after(version: Version, other: Version) -> bool:
    """Return whether the version of a new write replaces `other`."""
    change = version.last
    return versions.covers(version, other) and change.number > other.seen.get(change.site, 0)


def after(version: Version, seen: Mapping[str, int]) -> Version:
    """Return the version of a new write, renumbered so that it also replaces the changes in `seen`."""
    last = version.last
    change = msgspec.structs.replace(last, number=max(last.number, seen.get(last.site, 0) + 1))
    united = union(version.seen, seen) | {change.site: change.number}
    return msgspec.structs.replace(version, seen=united, paths={"": (change,)})


def recorded(stream: ChangeStream, key: bytes) -> Version:
    """Return the version that this site has of a key; an empty one if it has none."""
    entry = stream.entry(key)
    return Version() if entry is None else entry.record.version


def union(first: Mapping[str, int], second: Mapping[str, int]) -> dict[str, int]:
    """Return the higher number for each origin."""
    return {origin: max(first.get(origin, 0), second.get(origin, 0)) for origin in {**first, **second}}
