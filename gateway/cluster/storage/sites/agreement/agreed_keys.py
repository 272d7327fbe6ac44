"""How keys under `all_or_none` take part in the stream of changes.

All sites store the same version with an agreed write. The stream only brings it to a site that lacks it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from gateway.cluster.keyvalue.guards import guard_key
from gateway.cluster.keyvalue.rejections import KEPT
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.sites.agreement.records import open_step
from gateway.cluster.storage.sites.changes.arbiter import Arbiter, Arrival, LocalChange, Merged
from gateway.cluster.storage.sites.changes.records import Content, Version
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.changes.versioning import versions
from gateway.cluster.storage.sites.changes.versioning.versions import ASK, Side


class AgreedKeys(Arbiter):
    """The arbiter for `all_or_none` keys.

    It holds back undecided writes and leaves conflicts to an operator.
    """

    def __init__(self, copy: StoreCopy) -> None:
        self._copy: Final = copy

    def hold(self, key: bytes) -> str:
        """Return why the stream must hold a key back, or an empty string. See `Arbiter.hold`."""
        guard = self._copy.get(guard_key(key))
        if guard is not None and not guard.value.startswith(KEPT):
            return guard.value.decode(errors="replace")
        step = open_step(self._copy, (key,))
        return step and f"{step} may still be rolled back"

    def stamp(self, change: LocalChange) -> Version:
        """Return the version for a local change that got none with its write. See `Arbiter.stamp`."""
        before = Side(change.before, Content())
        version = versions.write(before, change.content, ASK, origin=change.origin, now_ms=change.now_ms)
        return msgspec.structs.replace(version, is_expiry=True) if change.is_expiry else version

    def merge(self, arrival: Arrival) -> Merged:
        """Merge a received version with the local one. See `Arbiter.merge`.

        Agreed writes are never concurrent, so `both_changed` does not apply.
        """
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


def recorded_version(stream: ChangeStream, key: bytes) -> Version:
    """Return the version that this site has of a key; an empty one if it has none."""
    entry = stream.entry(key)
    return Version() if entry is None else entry.record.version


def union(first: Mapping[str, int], second: Mapping[str, int]) -> dict[str, int]:
    """Return the higher number for each origin."""
    return {origin: max(first.get(origin, 0), second.get(origin, 0)) for origin in {**first, **second}}
