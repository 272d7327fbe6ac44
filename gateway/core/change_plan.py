"""The change plan: what a new configuration does to the state that a gateway has."""

from __future__ import annotations

import enum

import msgspec


class Impact(enum.StrEnum):
    """How much attention a consequence needs."""

    NOTE = "note"  # nothing is lost, as when a total follows a rename
    WARNING = "warning"  # something loses its owner, expires or changes its meaning
    BLOCKED = "blocked"  # a reload is rejected; after a start, the owner stops the affected part


class Consequence(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One entry of a change plan."""

    subject: str  # the kind of state, in the plural and in lower case: "served addresses"
    impact: Impact
    summary: str  # a sentence that says what happens
    items: tuple[str, ...] = ()  # one line for each affected tag, address or backlog
    remedy: str = ""  # a sentence that says how to avoid or accept it
