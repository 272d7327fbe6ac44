"""Selects the programs' data in the embedded store, and divides it into pages for copying."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final, TypeAlias, TypeVar

import msgspec

from gateway.cluster.keyvalue.shadow_keys import is_shadow_state
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.entries import (
    APPLICATIONS,
    DETAILS,
    IDENTITY,
    INTERNAL_PREFIX,
    KEYS,
    LOCKS,
    MEMBERS,
    OLD_CHUNKS,
    STAMPS,
    VERSIONS,
    Version,
    decode_details,
    digests_of,
    split_version_key,
)
from gateway.cluster.wire.changes import Item, end_of
from gateway.cluster.wire.commands import Put
from gateway.cluster.wire.frames import KeyValue
from gateway.core.encoding.decoding import DECODE_ERRORS

T = TypeVar("T")
FIRST_KEY: Final = b"\x01"  # the lowest key that programs use
LAST_KEY: Final = end_of(b"")
# The internal keys that move, besides `DETAILS`. The owners of leases stay, so no program can renew one.
MOVED_PREFIXES: Final = (APPLICATIONS, KEYS, LOCKS, MEMBERS, IDENTITY, STAMPS, VERSIONS)
PAGE_KEYS: Final = 1000
_DIGESTS_PER_KEY: Final = 8192
_decode_version: Final = msgspec.msgpack.Decoder(Version).decode

Entry: TypeAlias = tuple[Put, ...]
"""A key and its metadata, which must be written at the same revision."""


class Page(msgspec.Struct, frozen=True):
    """Some key ranges, and all entries that the target must have in them."""

    ranges: tuple[tuple[bytes, bytes], ...]
    entries: list[Entry]


class Content:
    """The programs' data in one state of the embedded store."""

    def __init__(self, store: Store) -> None:
        self._store: Final = store
        self.revision: Final = store.revision
        self.files: Final = sorted(key for key in store.files if key >= FIRST_KEY)
        self.applications: Final = {key: item.value for key, item in self._prefixed(APPLICATIONS)}
        self.pages: Final[list[Page]] = []
        self.leased: Final[dict[int, list[Entry]]] = {}  # by lease; they are in no page
        self.keys = 0  # including objects
        self.objects = 0
        self.shadows = 0  # keys that stay in the embedded store
        self._chunks: Final[set[bytes]] = set()
        self._add_keys()
        self._add_internal_keys()

    def ttl_ms(self, lease: int) -> int:
        """Return the time to live of a lease."""
        return self._store.leases()[lease].ttl_ms

    def entries(self) -> Iterator[Entry]:
        """Yield all entries."""
        for entries in (*(page.entries for page in self.pages), *self.leased.values()):
            yield from entries

    def _prefixed(self, prefix: bytes) -> list[tuple[bytes, Item]]:
        return self._store.range(prefix, end_of(prefix), limit=sys.maxsize)

    def _add_keys(self) -> None:
        first = FIRST_KEY
        while first != LAST_KEY:
            items = self._store.range(first, LAST_KEY, limit=PAGE_KEYS + 1)
            end = items.pop()[0] if len(items) > PAGE_KEYS else LAST_KEY
            ranges = (first, end), (DETAILS + first, DETAILS + end)
            metadata = dict(self._store.range(*ranges[1], limit=sys.maxsize))
            entries: list[Entry] = []
            for key, item in items:
                entry: Entry = (Put(key, item.value),)
                details = metadata.get(DETAILS + key)
                if details is not None and details.changed == item.changed:
                    entry += (Put(DETAILS + key, details.value),)
                    if item.value.startswith(b"object of "):
                        self._add_object(details.value)
                elif is_shadow_state(item.value):
                    self.shadows += 1
                    continue
                self.keys += 1
                (self.leased.setdefault(item.lease, []) if item.lease else entries).append(entry)
            self.pages.append(Page(ranges, entries))
            first = end

    def _add_object(self, details: bytes) -> None:
        try:
            manifest = decode_details(details).manifest
        except DECODE_ERRORS:  # copied as it is; the label index reports it
            return
        if manifest is not None:
            self.objects += 1
            self._chunks.update(digests_of(manifest.chunks))

    def _add_internal_keys(self) -> None:
        puts = [
            Put(key, item.value)
            for prefix in MOVED_PREFIXES
            for key, item in self._prefixed(prefix)
            if prefix != VERSIONS or self._add_version(key, item)
        ]
        for number, digests in enumerate(_batches(sorted(self._chunks), _DIGESTS_PER_KEY)):
            puts.append(Put(OLD_CHUNKS + b"%d" % number, b"".join(digests)))
        puts.sort(key=lambda put: put.key)
        for first, last in ((INTERNAL_PREFIX, DETAILS), (end_of(DETAILS), FIRST_KEY)):
            batches = list(_batches([put for put in puts if first <= put.key < last], PAGE_KEYS)) or [[]]
            bounds = [first, *(batch[0].key for batch in batches[1:]), last]
            for number, batch in enumerate(batches):
                self.pages.append(Page(((bounds[number], bounds[number + 1]),), [(put,) for put in batch]))

    def _add_version(self, stored_key: bytes, item: Item) -> bool:
        """Note the chunks of an older version. Return False if an unfinished commit has left it."""
        key, revision = split_version_key(stored_key)
        current = self._store.get(key)
        if current is not None and current.changed == revision:
            return False
        try:
            manifest = _decode_version(item.value).details.manifest
        except DECODE_ERRORS:  # as in `_add_object`
            return True
        self._chunks.update(digests_of(b"" if manifest is None else manifest.chunks))
        return True


def size_of(entry: Entry) -> int:
    """Return the bytes of an entry's keys and values."""
    return sum([len(put.key) + len(put.value) for put in entry])


async def read_range(engine: Engine, first: bytes, end: bytes) -> dict[bytes, KeyValue]:
    """Return all keys of a range."""
    items: dict[bytes, KeyValue] = {}
    while True:
        result = await engine.look(first, end)
        items.update({item.key: item for item in result.held})
        if result.is_all:
            return items
        first = result.held[-1].key + b"\0"


def _batches(values: Iterable[T], size: int) -> Iterator[list[T]]:
    remaining = iter(values)
    while batch := list(islice(remaining, size)):
        yield batch
