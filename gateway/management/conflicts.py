"""Keys that several sites changed without knowing of each other, as people see them and decide."""

from __future__ import annotations

import msgspec


class Choice(msgspec.Struct, frozen=True, omit_defaults=True):
    """What one site has."""

    site: str
    changed_ms: int
    value: str | None = None  # how it begins; None where that is not known here
    is_removed: bool = False


class Unapplied(msgspec.Struct, frozen=True):
    """A change from another site that this site could not apply."""

    site: str
    reason: str


class Conflict(msgspec.Struct, frozen=True, omit_defaults=True):
    """A key, and what each site has in its place."""

    key: str
    shown: str  # the site whose value this one has
    choices: tuple[Choice, ...]
    unapplied: Unapplied | None = None


class Decision(msgspec.Struct, frozen=True):
    """What this site has of the key counts for all."""

    key: str
    site: str
