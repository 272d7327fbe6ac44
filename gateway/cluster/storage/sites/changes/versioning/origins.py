"""Find the origin of a local write from the markers in the store. See `gateway.cluster.origin_markers`."""

from __future__ import annotations

from bisect import bisect_left
from typing import Final, NamedTuple

import msgspec

from gateway.cluster.origin_markers import MARKERS, OVERWRITTEN, Marker, Overwritten, overwritten_prefix
from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.changes.records import PER_START, RECORDS
from gateway.cluster.wire.changes import end_of

MARKERS_KEPT: Final = 16  # older markers are deleted once their writes are recorded

_marker: Final = msgspec.msgpack.Decoder(Marker).decode
_overwritten: Final = msgspec.msgpack.Decoder(Overwritten).decode


class Origin(NamedTuple):
    """The origin of the writes after `revision`."""

    revision: int
    name: str
    since_ms: int
    marker: bytes


class Origins:
    """The origins of this site's changes."""

    def __init__(self, store: AgentStore, site: str, run: str) -> None:
        self._store: Final = store
        self._prefix: Final = site + PER_START
        self.agent: Final = self._prefix + run  # for versions that the agent stores together with the value
        self._origins: list[Origin] = []
        self._has_overwritten = False
        self._read_at = -1

    def _refresh(self) -> None:
        copy = self._store.copy
        if self._read_at == copy.revision:
            return
        self._read_at, self._origins = copy.revision, []
        for key, item in copy.range(MARKERS, end_of(MARKERS)):
            marker, name = _marker(item.value), self._prefix + key[len(MARKERS) :].decode()
            self._origins.append(Origin(marker.revision or item.created, name, marker.since_ms, key))
        self._origins.sort()
        self._has_overwritten = any(copy.range(OVERWRITTEN, end_of(OVERWRITTEN)))

    def at(self, revision: int) -> Origin | None:
        """Return the origin of the write at a revision, or None if it is older than all markers."""
        self._refresh()
        count = bisect_left(self._origins, revision, key=lambda origin: origin.revision)
        return self._origins[count - 1] if count else None

    def since_ms(self, name: str) -> int:
        """Return when an origin of this site began, or 0 if it has no marker."""
        self._refresh()
        return next((origin.since_ms for origin in self._origins if origin.name == name), 0)

    def has_ended(self, name: str) -> bool:
        """Return whether `name` is an origin of this site that no further write will get."""
        if not name.startswith(self._prefix) or name == self.agent:
            return False
        current = self.at(self._store.copy.revision + 1)
        return current is not None and name != current.name

    def overwritten(self, key: bytes) -> list[Overwritten]:
        """Return the unrecorded writes of earlier origins to a key, oldest first."""
        self._refresh()
        if not self._has_overwritten:
            return []
        copy, prefix = self._store.copy, overwritten_prefix(key)
        record = copy.get(RECORDS + key)
        writes = [_overwritten(item.value) for _, item in copy.range(prefix, end_of(prefix))]
        return [write for write in writes if write.record_revision == (record.changed if record else 0)]

    def obsolete_keys(self, recorded_upto: int) -> list[bytes]:
        """Return the keys that are no longer needed, given that all writes up to a revision are recorded."""
        self._refresh()
        markers = [origin.marker for origin in self._origins if origin.revision <= recorded_upto]
        writes = self._store.copy.range(OVERWRITTEN, end_of(OVERWRITTEN))
        return [*markers[:-MARKERS_KEPT], *[key for key, item in writes if item.changed <= recorded_upto]]
