"""Entries between the store and the messages of the schema, with everything checked that programs send."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from gateway.cluster.storage.copy import LAST
from gateway.cluster.storage.entries import OWN, Details, LabelValue, Time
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

FIRST_KEY: Final = b"\x01"  # of those that programs may name
LABEL_TIME_NS_MIN: Final = -(1 << 63)  # both are the range of a MessagePack integer
# Limit (Storage platform): Time in a label.
# Beyond: The write is refused as `Invalid`.
# Value: 1677-09-22 to 2554-07-21
LABEL_TIME_NS_MAX: Final = (1 << 64) - 1


def key_of(text: str, field: str) -> bytes:
    """A key as the store has it. Raises `Failure`."""
    key = text.encode()
    if not 0 < len(key) <= KEY_BYTES_MAX:
        raise invalid(field, f"{len(key)} bytes", f"a key of 1 to {KEY_BYTES_MAX} bytes")
    if key.startswith(OWN):
        raise invalid(field, text, "a key that does not begin with a zero character")
    return key


def range_of(wanted: storage_service_pb2.KeyRange, field: str) -> tuple[bytes, bytes]:
    """(first, end) of a range; without one all keys. Raises `Failure`."""
    if wanted.WhichOneof("range") == "bounds":
        first, end = wanted.bounds.first.encode(), wanted.bounds.end.encode()
        if end and end <= first:
            raise invalid(f"{field}.bounds.end", wanted.bounds.end, "a key behind `first`")
    else:
        first = wanted.prefix.encode()
        end = end_of(first) if first else LAST
    return max(first, FIRST_KEY), end or LAST


def name_of(key: bytes) -> str | None:
    """A key as programs see it; None for bytes that are no text, which cannot be told in this schema."""
    try:
        return key.decode()
    except UnicodeDecodeError:
        return None


def entry_of(name: str, item: Item, details: Details | None, *, keys_only: bool = False) -> entry_pb2.Entry:
    """All that is known of a key."""
    entry = entry_pb2.Entry()
    fill(entry, name, item, details, keys_only=keys_only)
    return entry


def fill(
    entry: entry_pb2.Entry, name: str, item: Item, details: Details | None, *, keys_only: bool = False
) -> None:
    """As `entry_of`, in a new entry of a response: that takes half the time."""
    address = entry.address
    address.key, address.revision = name, item.changed
    entry.created_revision = item.created or item.changed
    if item.lease:
        entry.lease = item.lease
    if keys_only:
        return
    if details is None:
        _fill_plain(entry, item.value)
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


def _fill_plain(entry: entry_pb2.Entry, value: bytes) -> None:
    """What was written in another way: a value, or the line of a file."""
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


def labels_of(given: Mapping[str, entry_pb2.LabelValue], field: str) -> dict[str, LabelValue]:
    """As the store keeps them. Raises `Failure`."""
    if len(given) > LABELS_MAX:
        raise invalid(field, f"{len(given)} labels", f"at most {LABELS_MAX}")
    found: dict[str, LabelValue] = {}
    for name, value in sorted(given.items()):
        place = f"{field}[{name[:LABEL_NAME_BYTES_MAX]}]"
        if not 0 < len(name.encode()) <= LABEL_NAME_BYTES_MAX or name.startswith("@"):
            expected = f"a name of 1 to {LABEL_NAME_BYTES_MAX} bytes that does not begin with @"
            raise invalid(place, name, expected)
        kind = value.WhichOneof("kind")
        if kind is None:
            raise invalid(place, "nothing", "a value")
        if kind == "time":
            found[name] = _time_of(value, place)
            continue
        if kind == "text" and len(value.text.encode()) > LABEL_TEXT_BYTES_MAX:
            raise invalid(place, f"{len(value.text.encode())} bytes", f"at most {LABEL_TEXT_BYTES_MAX}")
        found[name] = getattr(value, kind)
    return found


def _time_of(value: entry_pb2.LabelValue, field: str) -> Time:
    seconds, nanos = value.time.seconds, value.time.nanos
    if not 0 <= nanos < NS_PER_S:
        raise invalid(f"{field}.time.nanos", nanos, "0 to 999999999")
    if not LABEL_TIME_NS_MIN <= seconds * NS_PER_S + nanos <= LABEL_TIME_NS_MAX:
        raise invalid(field, f"{seconds} seconds since 1970", "a time from 1677-09-22 to 2554-07-21")
    return Time(seconds * NS_PER_S + nanos)


def content_type_of(text: str, field: str) -> str:
    """Raises `Failure`."""
    if len(text.encode()) > CONTENT_TYPE_BYTES_MAX or not text.isprintable():
        raise invalid(field, text, f"a type such as image/png, of at most {CONTENT_TYPE_BYTES_MAX} bytes")
    return text


def page_size_of(wanted: int) -> int:
    """The entries of one page: the default for 0. Refuses a size beyond the limit."""
    if not 0 <= wanted <= PAGE_MAX:
        raise invalid("page_size", wanted, f"1 to {PAGE_MAX}")
    return wanted or PAGE_DEFAULT
