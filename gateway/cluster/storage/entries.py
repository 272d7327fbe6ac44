"""The layout of labelled entries and objects in the store.

A value is stored under its own key, as `gateway cluster put` writes it. Its metadata is stored under an
internal key in the same transaction, and is valid only while both keys have the same revision.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final, TypeAlias

import msgspec

INTERNAL_PREFIX: Final = b"\x00"  # prefix of internal keys, which applications cannot read or write
DETAILS: Final = INTERNAL_PREFIX + b"details/"  # followed by the key that the metadata describes
VERSIONS: Final = INTERNAL_PREFIX + b"versions/"  # older versions of objects, see `version_key`
LOCKS: Final = INTERNAL_PREFIX + b"locks/"  # followed by a locked key; the value is the lock's expiry in ms
APPLICATIONS: Final = INTERNAL_PREFIX + b"applications/"  # applications and their permissions
KEYS: Final = INTERNAL_PREFIX + b"keys/"  # signing keys for tokens and receipts
LEASES: Final = INTERNAL_PREFIX + b"leases/"  # the owner of each lease
MEMBERS: Final = INTERNAL_PREFIX + b"members/"  # the address of each member's storage process
LEAVING: Final = INTERNAL_PREFIX + b"leaving/"  # followed by a member that is about to be removed
UNMOVED: Final = INTERNAL_PREFIX + b"objects/unmoved/"  # followed by a member; see `objects.s3_move`
IDENTITY: Final = INTERNAL_PREFIX + b"objects/identity"  # the random name of the store that owns the chunks
STAMPS: Final = INTERNAL_PREFIX + b"objects/stamps/"  # followed by a member; see `objects.ownership`
MOVE_MARK: Final = INTERNAL_PREFIX + b"move/mark"  # in the target of a move: a copy of its record
OLD_CHUNKS: Final = INTERNAL_PREFIX + b"move/chunks/"  # there too: the digests that the old copy refers to

# Limit (Storage platform): Size of one value.
# Beyond: The request is rejected as `Invalid`. Store it as an object.
VALUE_BYTES_MAX: Final = 256 << 10  # larger data must be stored as an object
CHUNK_BYTES: Final = 1 << 20
DIGEST_BYTES: Final = 32
_OBJECT_LINE: Final = re.compile(rb"object of [0-9]+ bytes, sha256 [0-9a-f]{64}, [^\n]+")


class Time(msgspec.Struct, frozen=True, array_like=True, tag="t"):
    """A timestamp as a label value."""

    ns: int  # since 1970


LabelValue: TypeAlias = str | int | float | bool | Time


class Manifest(msgspec.Struct, frozen=True, array_like=True):
    """The size, digest and chunk list of an object."""

    size: int
    sha256: bytes
    chunks: bytes  # concatenated SHA-256 digests; every chunk but the last has CHUNK_BYTES


class ValueClass(msgspec.Struct, frozen=True):
    """The class that a value was given when it was written, under a replication rule with `classify`."""

    name: str
    send: str  # the send mode with which the write was confirmed
    by: str  # the pattern or analyst that chose it


class Details(msgspec.Struct, frozen=True, omit_defaults=True, rename=None):
    """The metadata of an entry: everything except its value."""

    content_type: str = ""
    labels: dict[str, LabelValue] = {}
    written_ms: int = 0
    application: str = ""  # the application that wrote it
    manifest: Manifest | None = None  # set for objects
    delete_at_ms: int = 0
    locked_until_ms: int = 0
    value_class: ValueClass | None = None


decode_details: Final = msgspec.msgpack.Decoder(Details).decode


class Version(msgspec.Struct, frozen=True, array_like=True):
    """The record of an older version of a replaced object."""

    created: int  # revision at which the key was created
    details: Details


def digests_of(chunks: bytes) -> Iterator[bytes]:
    """Iterate in order over concatenated digests, such as a manifest's `chunks`."""
    return (chunks[at : at + DIGEST_BYTES] for at in range(0, len(chunks), DIGEST_BYTES))


def version_key(key: bytes, revision: int) -> bytes:
    """Return the store key of an older version.

    The versions of one key are adjacent and sorted by revision.
    """
    return versions_prefix(key) + revision.to_bytes(8, "big")


def versions_prefix(key: bytes) -> bytes:
    """Return the common prefix of the store keys of all older versions of `key`."""
    return VERSIONS + len(key).to_bytes(2, "big") + key


def split_version_key(key: bytes) -> tuple[bytes, int]:
    """Return the key and revision in a version key. The inverse of `version_key`."""
    return key[len(VERSIONS) + 2 : -8], int.from_bytes(key[-8:], "big")


def object_line(manifest: Manifest, content_type: str) -> bytes:
    """Return the human-readable value stored under an object's key, for clients that bypass the storage
    platform.
    """
    kind = content_type or "application/octet-stream"
    return f"object of {manifest.size} bytes, sha256 {manifest.sha256.hex()}, {kind}".encode()


def is_object_line(value: bytes) -> bool:
    """Return whether a value has the form of `object_line`, and so is not the key's content."""
    return _OBJECT_LINE.fullmatch(value) is not None


def quota_bytes(key: bytes, size: int, labels: Mapping[str, object]) -> int:
    """Return the bytes that an entry counts against a quota: its key, `size` bytes of content, and its
    labels.

    A label counts as its name plus its text, or plus 8 bytes if its value is not text.
    """
    size += len(key)
    for name, value in labels.items():
        size += len(name.encode()) + (len(value.encode()) if isinstance(value, str) else 8)
    return size
