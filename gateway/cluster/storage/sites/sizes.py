"""Sizes of keys, including the content of objects and files that is stored outside the key."""

from __future__ import annotations

from typing import Final

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import Details, decode_details
from gateway.cluster.wire.changes import Item
from gateway.cluster.wire.files import FileReference

REFERENCES: Final = (b"object of ", b"file of ")
"""The value of every object and file starts with one of these."""


def content_size(value: bytes | None, details: bytes) -> int:
    """Return the size in bytes of the object or file that a value refers to, or 0 for any other value."""
    if value is None or not value.startswith(REFERENCES):
        return 0
    return _referenced_size(value, decode_details(details) if details else None) or 0


def stored_size(copy: StoreCopy, key: bytes, item: Item) -> int:
    """Return the number of bytes that a client gets when it downloads a key."""
    size = (
        _referenced_size(item.value, copy.details(key, item)) if item.value.startswith(REFERENCES) else None
    )
    return len(item.value) if size is None else size


def _referenced_size(value: bytes, details: Details | None) -> int | None:
    if details is not None:
        return None if details.manifest is None else details.manifest.size
    file = FileReference.of(value)
    return None if file is None else file.size
