"""How keys with labels, and objects, lie in the store.

A value is under its own key, as `gateway cluster put` writes it. What else is known of it is under a key of
our own, written in the same transaction: it holds only while both have the same revision.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, TypeAlias

import msgspec

OWN: Final = b"\x00"  # begins the keys that no application reads or writes
DETAILS: Final = OWN + b"details/"  # and the key that they are about
VERSIONS: Final = OWN + b"versions/"  # older versions of objects, see `version_key`
LOCKS: Final = OWN + b"locks/"  # and a key that nobody may replace before the time in ms that this holds
APPLICATIONS: Final = OWN + b"applications/"  # who may what
KEYS: Final = OWN + b"keys/"  # by which tokens and receipts are signed
LEASES: Final = OWN + b"leases/"  # whose each one is
MEMBERS: Final = OWN + b"members/"  # where each member's process is reached

# Limit (Storage platform): One value.
# Beyond: The request is refused as `Invalid`. Store it as an object.
VALUE_BYTES_MAX: Final = 256 << 10  # above that it is an object
CHUNK_BYTES: Final = 1 << 20


class Time(msgspec.Struct, frozen=True, array_like=True, tag="t"):
    """A moment as a label says it."""

    ns: int  # since 1970


LabelValue: TypeAlias = str | int | float | bool | Time


class Manifest(msgspec.Struct, frozen=True, array_like=True):
    """What an object consists of."""

    size: int
    sha256: bytes
    chunks: bytes  # SHA-256 of each, one behind the other; all have CHUNK_BYTES, the last one may have less


class Details(msgspec.Struct, frozen=True, omit_defaults=True, rename=None):
    """Everything about a key but its value."""

    content_type: str = ""
    labels: dict[str, LabelValue] = {}
    written_ms: int = 0
    application: str = ""  # who wrote it
    manifest: Manifest | None = None  # of an object
    delete_at_ms: int = 0
    locked_until_ms: int = 0


class Version(msgspec.Struct, frozen=True, array_like=True):
    """What is kept of an object that was replaced."""

    created: int  # revision at which the key came into being
    details: Details


def version_key(key: bytes, revision: int) -> bytes:
    """Where an older version lies: those of one key side by side, in the order of their revisions."""
    return versions_prefix(key) + revision.to_bytes(8, "big")


def versions_prefix(key: bytes) -> bytes:
    """With which the keys of all older versions begin."""
    return VERSIONS + len(key).to_bytes(2, "big") + key


def split_version_key(key: bytes) -> tuple[bytes, int]:
    """The other way: key and revision."""
    return key[len(VERSIONS) + 2 : -8], int.from_bytes(key[-8:], "big")


def object_line(manifest: Manifest, content_type: str) -> bytes:
    """What the key of an object holds, for people who read it without this interface."""
    kind = content_type or "application/octet-stream"
    return f"object of {manifest.size} bytes, sha256 {manifest.sha256.hex()}, {kind}".encode()


def quota_bytes(key: bytes, size: int, labels: Mapping[str, object]) -> int:
    """Return what an entry counts against a quota: its key, `size` bytes of content, and its labels.

    A label counts as its name plus its text, or plus 8 bytes if it is not a text.
    """
    size += len(key)
    for name, value in labels.items():
        size += len(name.encode()) + (len(value.encode()) if isinstance(value, str) else 8)
    return size
