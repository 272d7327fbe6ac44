"""Keys that several sites changed without knowing of each other, as people see them and decide."""

from __future__ import annotations

import msgspec


class Choice(msgspec.Struct, frozen=True, omit_defaults=True):
    """What one site has."""

    site: str
    changed_ms: int
    value: str | None = None  # how it begins; None where that is not known here
    is_removed: bool = False


class StuckChange(msgspec.Struct, frozen=True):
    """A change that does not reach `site`, or with `is_incoming` one from `site` that cannot be applied."""

    site: str
    since_ms: int
    reason: str
    is_incoming: bool


class FieldConflict(msgspec.Struct, frozen=True):
    """A field of a JSON value that several sites changed. The latest change has won."""

    field: str  # a JSON Pointer
    winner: Choice
    losers: tuple[Choice, ...]


class Conflict(msgspec.Struct, frozen=True, omit_defaults=True):
    """A key, and what each site has in its place."""

    key: str
    shown: str  # the site whose value this one has
    choices: tuple[Choice, ...]
    stuck: tuple[StuckChange, ...] = ()
    fields: tuple[FieldConflict, ...] = ()


class Decision(msgspec.Struct, frozen=True):
    """What this site has of the key counts for all."""

    key: str
    site: str
