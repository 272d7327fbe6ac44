"""Set-aside writes: those that lost to the leading site's version of a key, or that a restore left in doubt.

They are kept until recovered or dismissed.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from typing import Final

import msgspec

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import INTERNAL_PREFIX, Details, digests_of
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Delete, Put
from gateway.cluster.wire.files import FileReference

SET_ASIDE: Final = INTERNAL_PREFIX + b"sites/agreement/aside/"  # followed by a hash of key and content
# followed by the same hash; the store keeps files that a value refers to
_FILES: Final = INTERNAL_PREFIX + b"sites/agreement/aside-files/"


class SetAside(msgspec.Struct, frozen=True, array_like=True):
    """A write that was replaced, although the other sites may never have had it."""

    key: bytes
    value: bytes | None  # None for a deletion
    details: bytes = b""  # labels, and the manifest of an object
    site: str = ""  # the site that wrote it; empty if only a backup or an old copy had it
    since_ms: int = 0  # when it was set aside; 0 if unknown

    def decoded_details(self) -> Details:
        """Return the decoded metadata of the write."""
        return msgspec.msgpack.decode(self.details, type=Details) if self.details else Details()


def set_aside_operations(write: SetAside) -> tuple[Put, ...]:
    """Return the operations that store a write. Repeating them adds no second entry."""
    name = hashlib.blake2b(msgspec.msgpack.encode((write.key, write.value, write.details)), digest_size=16)
    stored = Put(SET_ASIDE + name.hexdigest().encode(), msgspec.msgpack.encode(write))
    if write.value is not None and FileReference.of(write.value):
        return stored, Put(_FILES + name.hexdigest().encode(), write.value)
    return (stored,)


def dismiss_operations(name: bytes) -> list[Delete]:
    """Return the operations that remove the write stored under a key."""
    may_have_file = name.startswith(SET_ASIDE)
    return [Delete(name), Delete(_FILES + name[len(SET_ASIDE) :])] if may_have_file else [Delete(name)]


def iter_set_aside(copy: StoreCopy) -> Iterator[tuple[bytes, SetAside]]:
    """Yield each set-aside write with the key under which it is stored."""
    for name, item in copy.range(SET_ASIDE, end_of(SET_ASIDE)):
        yield name, msgspec.msgpack.decode(item.value, type=SetAside)


def set_aside_chunks(copy: StoreCopy) -> set[bytes]:
    """Return the digests of the chunks that set-aside objects use."""
    manifests = [write.decoded_details().manifest for _, write in iter_set_aside(copy)]
    return {digest for manifest in filter(None, manifests) for digest in digests_of(manifest.chunks)}
