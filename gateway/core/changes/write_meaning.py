"""The meaning of a value that is written to a tag. A value that waits is valid only for that meaning."""

from __future__ import annotations

import msgspec

from gateway.core.point import ValueType


class WriteMeaning(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The field point, type and unit of a writable tag. This is a stored format."""

    place: str  # a digest; it includes the host, because a corrected one may be another device
    type: ValueType
    unit: str


def meaning_change(old: WriteMeaning | None, new: WriteMeaning | None) -> str:
    """Return how two meanings differ, or "" if they do not or one is unknown."""
    if old is None or new is None or old == new:
        return ""
    if old.place != new.place:
        return "the field point changes"
    if old.unit != new.unit:
        return f"the unit changes from {old.unit or 'none'} to {new.unit or 'none'}"
    return f"the type changes from {old.type.value} to {new.type.value}"
