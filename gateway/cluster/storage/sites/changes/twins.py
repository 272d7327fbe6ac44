"""Concurrent writes of the same value.

Under `keep` they are not a conflict, because neither replaces any data.
"""

from __future__ import annotations

import msgspec

from gateway.cluster.storage.entries import Details
from gateway.cluster.storage.sites.changes.records import Content
from gateway.cluster.storage.sites.changes.versioning.versions import Side, covers, overrule
from gateway.core.encoding.decoding import DECODE_ERRORS


def merge_twins(local: Side, remote: Side) -> Side | None:
    """Return the later of two concurrent writes of the same value, or None for any other pair."""
    first, second = local.version, remote.version
    if first.is_in_conflict or second.is_in_conflict or covers(first, second) or covers(second, first):
        return None
    if not are_twins(local.content, remote.content):
        return None
    earlier, later = sorted(
        (local, remote), key=lambda side: (side.version.last.number, side.version.last.site)
    )
    return overrule(later, earlier)


def are_twins(first: Content, second: Content) -> bool:
    """Return whether two contents differ at most in their write time, application and class."""
    if first.value is None or first.value != second.value:
        return False
    try:
        return _without_writer(first.details) == _without_writer(second.details)
    except DECODE_ERRORS:
        return False


def _without_writer(encoded: bytes) -> Details:
    details = msgspec.msgpack.decode(encoded, type=Details) if encoded else Details()
    return msgspec.structs.replace(details, written_ms=0, application="", value_class=None)
