"""API models for viewing and resolving conflicts: keys that several sites changed concurrently."""

from __future__ import annotations

import msgspec


class Choice(msgspec.Struct, frozen=True, omit_defaults=True):
    """One site's version of a conflicting key."""

    site: str
    changed_ms: int
    value: str | None = None  # the start of the value; None if it is not known here
    is_removed: bool = False


class StuckChange(msgspec.Struct, frozen=True):
    """A change that cannot be delivered to `site` or, with `is_incoming`, one from `site` that cannot be
    applied.
    """

    site: str
    since_ms: int
    reason: str
    is_incoming: bool


class FieldConflict(msgspec.Struct, frozen=True):
    """A field of a JSON value that several sites changed. The latest change wins."""

    field: str  # a JSON Pointer
    winner: Choice
    losers: tuple[Choice, ...]


class Conflict(msgspec.Struct, frozen=True, omit_defaults=True):
    """A conflicting key and each site's version of it."""

    key: str
    shown: str  # the site whose value is currently stored here
    choices: tuple[Choice, ...]
    stuck: tuple[StuckChange, ...] = ()
    fields: tuple[FieldConflict, ...] = ()


class Decision(msgspec.Struct, frozen=True):
    """The resolution of a conflict: the version of `key` at `site` applies to all sites."""

    key: str
    site: str
    together: tuple[str, ...] = ()  # keys that may be decided too, because they were written with `key`
