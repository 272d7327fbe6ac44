"""The other sites' values of a key in conflict, which are stored in full until the conflict is resolved."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from typing import Final

import msgspec

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import Details, digests_of
from gateway.cluster.storage.sites.changes.records import Content, digest_of
from gateway.cluster.storage.sites.ports import SITES
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Put
from gateway.core.crdt.replica import Change

CONFLICTING: Final = SITES + b"conflicting/1/"  # format version 1
_VALUES: Final = CONFLICTING + b"v/"  # stored unchanged, so that the store keeps a file that one refers to
_DETAILS: Final = CONFLICTING + b"d/"


def _names(key: bytes, digest: object) -> tuple[bytes, bytes]:
    name = hashlib.blake2b(msgspec.msgpack.encode((key, digest)), digest_size=16).hexdigest().encode()
    return _VALUES + name, _DETAILS + name


def store_operations(key: bytes, content: Content) -> tuple[Put, ...]:
    """Return the operations that store a conflicting value. A deletion needs none."""
    if content.value is None:
        return ()
    value, details = _names(key, digest_of(content))
    return Put(details, content.details), Put(value, content.value)


def read(copy: StoreCopy, key: bytes, change: Change) -> Content | None:
    """Return the content of a conflicting change, or None if it is not stored here."""
    if change.is_removed:
        return Content()
    value, details = map(copy.get, _names(key, change.value))
    return None if value is None or details is None else Content(value.value, details.value)


def obsolete_keys(copy: StoreCopy, changes: Iterable[tuple[bytes, Change]]) -> list[bytes]:
    """Return the store's keys for all values other than those of the given keys and changes."""
    needed = {name for key, change in changes for name in _names(key, change.value)}
    return [name for name, _ in copy.range(CONFLICTING, end_of(CONFLICTING)) if name not in needed]


def conflicting_chunks(copy: StoreCopy) -> set[bytes]:
    """Return the digests of the chunks that conflicting objects use."""
    stored = [item.value for _, item in copy.range(_DETAILS, end_of(_DETAILS)) if item.value]
    manifests = [msgspec.msgpack.decode(details, type=Details).manifest for details in stored]
    return {digest for manifest in filter(None, manifests) for digest in digests_of(manifest.chunks)}
