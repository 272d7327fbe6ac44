"""Keeps the cached values up to date. See `gateway.cluster.subscriptions` for the member's side."""

from __future__ import annotations

import os
from bisect import bisect_left
from collections.abc import Iterable
from typing import Final

from gateway.cluster.cache.copies import Copies
from gateway.cluster.cache.file import CachedValue
from gateway.cluster.cache.remote import RemoteStore
from gateway.cluster.keyvalue.paused_rules import PausedRules
from gateway.cluster.wire.caching import (
    COMPARED_KEYS_MAX,
    KEYS_END,
    Fingerprint,
    Sync,
    Synced,
    digest_of,
)

_HASHED_BYTES_MAX: Final = 4 << 20  # per request, since the member hashes them on its event loop
_FINGERPRINT_BYTES: Final = 22  # without the key


class Subscriber:
    """A subscription to the cached and pinned keys. It begins by comparing them all, in key order."""

    def __init__(self, copies: Copies, remote: RemoteStore) -> None:
        self._copies: Final = copies
        self._remote: Final = remote
        self._id: Final = os.urandom(8)
        self._position = b""
        self._uncompared: list[bytes] = []  # sorted
        self._compared_to = b""
        self._has_backlog = False  # the member has more values to send
        self._reported: Final[set[bytes]] = set()  # keys that are current once the backlog has arrived
        self.has_compared = False  # the first comparison has ended, and its differences have arrived

    async def step(self) -> None:
        """Exchange one piece with a member, or wait up to 2 s for a change. Raises `NoAnswer`."""
        copies = self._copies
        if not self._position:
            self._uncompared = sorted(entry.key for entry in copies.sieve)
            self._compared_to, self._has_backlog = b"", False
            self._reported.clear()
        keys, span = self._next_keys()
        reported = {key: copies.unreported.pop(key) for key in keys if key in copies.unreported}
        try:
            response, read_ns = await self._remote.sync(await self._request(keys, span))
        except BaseException:
            copies.unreported.update(reported)
            raise
        self._position = response.position
        if not response.position:
            self.has_compared = False
            return
        if span is not None:
            self._compared_to = response.compared_to
            del self._uncompared[: bisect_left(self._uncompared, response.compared_to)]
        self._reported.update(keys)
        await self._apply(response, read_ns)

    def _next_keys(self) -> tuple[list[bytes], tuple[bytes, bytes] | None]:
        """Return the keys to report next, and the span of the comparison that they cover."""
        if self._compared_to == KEYS_END or self._has_backlog:
            return self._one_piece(self._copies.unreported), None
        keys = self._one_piece(self._uncompared)
        end = self._uncompared[len(keys)] if len(keys) < len(self._uncompared) else KEYS_END
        return keys, (self._compared_to, end)

    def _one_piece(self, keys: Iterable[bytes]) -> list[bytes]:
        piece, size, hashed = [], 0, 0
        for key in keys:
            entry = self._copies.sieve.get(key)
            piece.append(key)
            size += len(key) + _FINGERPRINT_BYTES
            hashed += 0 if entry is None else entry.size
            if (
                size >= self._remote.upload.bytes
                or hashed >= _HASHED_BYTES_MAX
                or len(piece) >= COMPARED_KEYS_MAX
            ):
                break
        return piece

    async def _request(self, keys: list[bytes], span: tuple[bytes, bytes] | None) -> Sync:
        copies = self._copies
        cached = [key for key in keys if copies.sieve.get(key) is not None]
        dropped = tuple(key for key in keys if copies.sieve.get(key) is None)

        def read() -> dict[bytes, Fingerprint]:
            values = filter(None, map(copies.file.read, cached))
            return {copy.key: Fingerprint(copy.key, digest_of(copy.value), copy.revision) for copy in values}

        readable = (await copies.on_disk(read) if cached else None) or {}
        added = tuple(readable.get(key) or Fingerprint(key, b"unreadable", 0) for key in cached)
        pinned = () if self._position else copies.pinned
        return Sync(self._id, self._position, self._remote.download.bytes, pinned, added, dropped, span)

    def _accepts(self, key: bytes) -> bool:
        """Return whether to apply a response to a key. An unreported value may be newer than the response."""
        copies = self._copies
        return copies.is_pinned(key) if copies.sieve.get(key) is None else key not in copies.unreported

    async def _apply(self, response: Synced, read_ns: int) -> None:
        copies = self._copies
        values = [
            CachedValue(item.key, item.value, item.revision)
            for item in response.values
            if self._accepts(item.key)
        ]
        for copy in values:
            copies.outdated.pop(copy.key, None)
            self._reported.add(copy.key)
        for key in filter(self._accepts, response.large):
            copies.outdated[key] = None
            if copies.sieve.get(key) is not None:
                copies.read_ns.setdefault(key, copies.confirmed_ns)
        self._has_backlog = not response.is_complete
        must_save = bool(values or response.large) or response.programs != copies.programs
        copies.programs = response.programs
        if response.paused or response.is_complete:  # a mark ends only after the resumed changes have arrived
            copies.paused = None if response.paused is None else PausedRules(response.paused)
        if response.is_complete and self._compared_to == KEYS_END:
            must_save |= not self.has_compared
            for key in self._reported:
                if key not in copies.unreported and key not in copies.outdated:
                    copies.read_ns.pop(key, None)
            self._reported.clear()
            copies.revision, copies.confirmed_ns, copies.loaded = response.revision, read_ns, copies.pinned
            self.has_compared = True
        if must_save:
            await copies.save(values)
