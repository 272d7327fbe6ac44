"""Conversion of entries between the store and the protobuf messages, with validation of client input."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from gateway.cluster.storage.copy import LAST
from gateway.cluster.storage.entries import INTERNAL_PREFIX, Details, LabelValue, Time
from gateway.cluster.storage.errors import invalid
from gateway.cluster.storage.generated import entry_pb2, storage_service_pb2
from gateway.cluster.storage.limits import (
    CONTENT_TYPE_BYTES_MAX,
    KEY_BYTES_MAX,
    LABEL_NAME_BYTES_MAX,
    LABEL_TEXT_BYTES_MAX,
    LABELS_MAX,
    PAGE_DEFAULT,
    PAGE_MAX,
)
from gateway.cluster.wire.changes import Item, end_of
from gateway.cluster.wire.files import FileReference
from gateway.core.clock import NS_PER_S

FIRST_KEY: Final = b"\x01"  # lowest key that applications may use
LABEL_TIME_NS_MIN: Final = -(1 << 63)  # MIN and MAX are the range of a MessagePack integer
# Limit (Storage platform): Timestamp in a label.
# Beyond: The write is rejected as `Invalid`.
LABEL_TIME_NS_MAX: Final = (1 << 64) - 1


def encode_key(text: str, field: str) -> bytes:
    """Validate and encode a key. Raise `Failure` if it is invalid."""
    key = text.encode()
    if not 0 < len(key) <= KEY_BYTES_MAX:
        raise invalid(field, f"{len(key)} bytes", f"a key of 1 to {KEY_BYTES_MAX} bytes")
    if key.startswith(INTERNAL_PREFIX):
        raise invalid(field, text, "a key that does not start with a NUL character")
    return key


def range_bounds(key_range: storage_service_pb2.KeyRange, field: str) -> tuple[bytes, bytes]:
    """Return the (first, end) bounds of a key range; an empty range means all keys.

    Raise `Failure` if invalid.
    """
    if key_range.WhichOneof("range") == "bounds":
        first, end = key_range.bounds.first.encode(), key_range.bounds.end.encode()
        if end and end <= first:
            raise invalid(f"{field}.bounds.end", key_range.bounds.end, "a key after `first`")
    else:
        first = key_range.prefix.encode()
        end = end_of(first) if first else LAST
    return max(first, FIRST_KEY), end or LAST


def decode_key(key: bytes) -> str | None:
    """Decode a key for applications. Return None if it is not UTF-8, which the schema cannot represent."""
    try:
        return key.decode()
    except UnicodeDecodeError:
        return None


def build_entry(
    name: str, item: Item, details: Details | None, *, keys_only: bool = False
) -> entry_pb2.Entry:
    """Return the `Entry` message for a key."""
    entry = entry_pb2.Entry()
    fill(entry, name, item, details, keys_only=keys_only)
    return entry


def fill(
    entry: entry_pb2.Entry, name: str, item: Item, details: Details | None, *, keys_only: bool = False
) -> None:
    """As `build_entry`, but fill a new entry of a response in place, which takes half the time."""
    address = entry.address
    address.key, address.revision = name, item.changed
    entry.created_revision = item.created or item.changed
    if item.lease:
        entry.lease = item.lease
    if keys_only:
        return
    if details is None:
        _fill_without_metadata(entry, item.value)
        return
    if details.manifest is None:
        entry.value = item.value
    else:
        entry.object.sha256, entry.object.size = details.manifest.sha256, details.manifest.size
    if details.content_type:
        entry.content_type = details.content_type
    if details.written_ms:
        seconds, ms = divmod(details.written_ms, 1000)
        written_at = entry.written_at
        written_at.seconds, written_at.nanos = seconds, ms * 1_000_000
    for label, value in details.labels.items():
        _set(entry.labels[label], value)


def _fill_without_metadata(entry: entry_pb2.Entry, value: bytes) -> None:
    """Fill in an entry that has no metadata: a plain value or a file reference."""
    file = FileReference.of(value) if value.startswith(b"file of ") else None
    if file is None:
        entry.value = value
    else:
        entry.object.sha256, entry.object.size = bytes.fromhex(file.digest), file.size
        entry.content_type = file.content_type


def _set(message: entry_pb2.LabelValue, value: LabelValue) -> None:
    if isinstance(value, bool):
        message.truth = value
    elif isinstance(value, str):
        message.text = value
    elif isinstance(value, int):
        message.integer = value
    elif isinstance(value, float):
        message.number = value
    else:
        message.time.FromNanoseconds(value.ns)


def parse_labels(labels: Mapping[str, entry_pb2.LabelValue], field: str) -> dict[str, LabelValue]:
    """Validate labels and convert them to their stored form. Raise `Failure` if they are invalid."""
    if len(labels) > LABELS_MAX:
        raise invalid(field, f"{len(labels)} labels", f"at most {LABELS_MAX}")
    converted: dict[str, LabelValue] = {}
    for name, value in sorted(labels.items()):
        field_path = f"{field}[{name[:LABEL_NAME_BYTES_MAX]}]"
        if not 0 < len(name.encode()) <= LABEL_NAME_BYTES_MAX or name.startswith("@"):
            expected = f"a name of 1 to {LABEL_NAME_BYTES_MAX} bytes that does not start with @"
            raise invalid(field_path, name, expected)
        kind = value.WhichOneof("kind")
        if kind is None:
            raise invalid(field_path, "nothing", "a value")
        if kind == "time":
            converted[name] = _parse_time(value, field_path)
            continue
        if kind == "text" and len(value.text.encode()) > LABEL_TEXT_BYTES_MAX:
            raise invalid(field_path, f"{len(value.text.encode())} bytes", f"at most {LABEL_TEXT_BYTES_MAX}")
        converted[name] = getattr(value, kind)
    return converted


def _parse_time(value: entry_pb2.LabelValue, field: str) -> Time:
    seconds, nanos = value.time.seconds, value.time.nanos
    if not 0 <= nanos < NS_PER_S:
        raise invalid(f"{field}.time.nanos", nanos, "0 to 999999999")
    if not LABEL_TIME_NS_MIN <= seconds * NS_PER_S + nanos <= LABEL_TIME_NS_MAX:
        raise invalid(field, f"{seconds} seconds since 1970", "a time from 1677-09-22 to 2554-07-21")
    return Time(seconds * NS_PER_S + nanos)


def content_type_of(text: str, field: str) -> str:
    """Validate and return a content type. Raise `Failure` if it is invalid."""
    if len(text.encode()) > CONTENT_TYPE_BYTES_MAX or not text.isprintable():
        raise invalid(field, text, f"a type such as image/png, of at most {CONTENT_TYPE_BYTES_MAX} bytes")
    return text


def page_size_of(requested: int) -> int:
    """Return the page size, or the default for 0. Raise `Failure` if it exceeds the limit."""
    if not 0 <= requested <= PAGE_MAX:
        raise invalid("page_size", requested, f"1 to {PAGE_MAX}")
    return requested or PAGE_DEFAULT
