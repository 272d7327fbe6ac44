"""A member's record of the keys that each cache holds, and of those that have changed since.

A position is a random token that each response replaces, and it exists only in this member's memory. A store
that went back in time, by whatever means, therefore does not know it, and the cache compares its keys again.
"""

from __future__ import annotations

import os
from typing import Final

from gateway.cluster.incomplete_copies import evicted_in
from gateway.cluster.keyvalue.paused_rules import PausedKeys
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.programs_store import programs_store
from gateway.cluster.wire.caching import (
    COMPARED_KEYS_MAX,
    KEYS_END,
    PIECE_BYTES_MAX,
    CurrentValue,
    Fingerprint,
    Sync,
    Synced,
    digest_of,
)
from gateway.cluster.wire.changes import end_of, prefix_start

# Limit (Cluster): Caches whose keys a member remembers.
# Beyond: The cache that has been idle longest compares its keys again when it returns.
SUBSCRIPTIONS_MAX: Final = 256
# Limit (Cluster): Memory at a member for the names of cached keys that are not pinned.
# Beyond: A cache that adds a key receives the changes to all keys.
SUBSCRIBED_BYTES_MAX: Final = 64 << 20
# Limit (Cluster): Changed keys that a member has yet to send to one cache.
# Beyond: The cache compares its keys again.
UNSENT_KEYS_MAX: Final = 20_000
IDLE_NS_MAX: Final = 3600 * 10**9
_KEY_OVERHEAD_BYTES: Final = 80  # in a set
_VALUE_OVERHEAD_BYTES: Final = 12  # in a response


class Subscription:
    """The keys of one cache."""

    def __init__(self, pinned: tuple[bytes, ...], revision: int) -> None:
        self.revision = revision  # the changes up to this revision are sent or in `_unsent`
        self.used_ns = 0
        self.latest_request: Sync | None = None
        self.size_bytes = 0
        self._pinned: Final = pinned
        self._keys: set[bytes] | None = set()  # None stands for all keys
        self._unsent: dict[bytes, None] = {}
        self._unacknowledged: dict[bytes, None] = {}  # the keys in the last response
        self._position = self._previous_position = b""

    def selects(self, key: bytes) -> bool:
        """Return whether the cache follows a key."""
        if self._keys is None or key in self._keys:
            return True
        return key.startswith(self._pinned) and not key.startswith(b"\0")

    def is_idle(self, request: Sync) -> bool:
        """Return whether a request has nothing to do but wait for changes."""
        return request.position == self._position and not (self._unsent or request.added or request.span)

    def advance(self, position: bytes, store: Store) -> bool:
        """Collect the keys that changed after a position. Return False if they cannot be determined."""
        changes = store.changes_after(self.revision)
        if changes is None or position not in {self._position, self._previous_position}:
            return False
        if position != self._position:  # the last response was lost
            self._unsent = self._unacknowledged | self._unsent
        self._unsent.update({change.key: None for change in changes if self.selects(change.key)})
        self._previous_position, self._position = position, os.urandom(8)
        self.revision = store.revision
        return len(self._unsent) <= UNSENT_KEYS_MAX

    def respond(self, request: Sync, store: Store, *, has_room: bool, waited_ns: int) -> Synced:
        """Apply a request after `advance`, and return the next piece of the keys that differ."""
        for key in request.dropped:
            if self._keys is not None and key in self._keys:
                self._keys.remove(key)
                self._unsent.pop(key, None)
                self.size_bytes -= len(key) + _KEY_OVERHEAD_BYTES
        for fingerprint in request.added:
            self._add(fingerprint, store, has_room=has_room)
        compared_to = self._find_missing(request, store)
        values, large = self._take_unsent(store, min(request.bytes_max, PIECE_BYTES_MAX))
        evicted = tuple((f"{prefix.decode()}*", True) for prefix in evicted_in(store, b"\x01", KEYS_END))
        return Synced(
            self._position,
            store.revision,
            values,
            large,
            compared_to,
            not self._unsent,
            waited_ns,
            programs_store(store),
            PausedKeys(store.get).rules().sites | ({"": evicted} if evicted else {}),
        )

    def _add(self, cached: Fingerprint, store: Store, *, has_room: bool) -> None:
        if self._keys is not None and not self.selects(cached.key):
            self._keys.add(cached.key)
            self.size_bytes += len(cached.key) + _KEY_OVERHEAD_BYTES
            if not has_room:
                self._keys, self.size_bytes = None, 0
        item = store.get(cached.key)
        value, changed = (None, 0) if item is None else (item.value, item.changed)
        if changed <= cached.revision <= store.revision and digest_of(value) == cached.digest:
            self._unsent.pop(cached.key, None)
        else:
            self._unsent[cached.key] = None

    def _find_missing(self, request: Sync, store: Store) -> bytes:
        """Collect the pinned keys of the request's span that the cache lacks. Return where this stopped."""
        if request.span is None:
            return b""
        first, end = request.span
        cached = {fingerprint.key for fingerprint in request.added}
        for prefix in self._pinned:
            start, stop = max(first, prefix_start(prefix)), min(end, end_of(prefix))
            items = store.range(start, stop, limit=COMPARED_KEYS_MAX + 1) if start < stop else []
            if len(items) > COMPARED_KEYS_MAX:
                end = items.pop()[0]
            self._unsent.update({key: None for key, _ in items if key not in cached})
            if len(self._unsent) > COMPARED_KEYS_MAX and items:
                end = min(end, stop)
        return end

    def _take_unsent(
        self, store: Store, bytes_max: int
    ) -> tuple[tuple[CurrentValue, ...], tuple[bytes, ...]]:
        values, large, size = [], [], 0
        self._unacknowledged = {}
        for key in self._unsent:
            item = store.get(key)
            if item is None:
                values.append(CurrentValue(key, None, store.revision))
            elif len(item.value) > bytes_max:
                large.append(key)
            else:
                values.append(CurrentValue(key, item.value, item.changed))
                size += len(item.value)
            self._unacknowledged[key] = None
            size += len(key) + _VALUE_OVERHEAD_BYTES
            if size >= bytes_max:
                break
        for key in self._unacknowledged:
            del self._unsent[key]
        return tuple(values), tuple(large)


class Subscriptions:
    """The subscriptions at one member."""

    def __init__(self) -> None:
        self._by_id: Final[dict[bytes, Subscription]] = {}  # least recently used first

    def receive(self, request: Sync) -> Subscription | None:
        """Record the arrival of a request, and return the subscription that it continues, or None."""
        if (subscription := self._find(request)) is not None:
            subscription.latest_request = request
        return subscription

    def _find(self, request: Sync) -> Subscription | None:
        return self._by_id.get(request.subscription) if request.position else None

    def sync(self, request: Sync, store: Store, now_ns: int, *, waited_ns: int) -> Synced:
        """Execute a request after `receive`. `store` must include every acknowledged write."""
        if (current := self._find(request)) is not None and current.latest_request is not request:
            return Synced(b"")  # it was waiting on a lost connection, and the cache has repeated it
        subscription = self._by_id.pop(request.subscription, None)
        if not request.position:
            subscription = Subscription(tuple(sorted(request.pinned)), store.revision)
        if subscription is None or not subscription.advance(request.position, store):
            return Synced(b"")
        for id_, oldest in list(self._by_id.items()):
            if len(self._by_id) < SUBSCRIPTIONS_MAX and now_ns - oldest.used_ns < IDLE_NS_MAX:
                break
            del self._by_id[id_]
        self._by_id[request.subscription], subscription.used_ns = subscription, now_ns
        has_room = sum(other.size_bytes for other in self._by_id.values()) < SUBSCRIBED_BYTES_MAX
        return subscription.respond(request, store, has_room=has_room, waited_ns=waited_ns)
