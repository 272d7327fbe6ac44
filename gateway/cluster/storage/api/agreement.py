"""Writes of several sites that are not decided here, as people see them."""

from __future__ import annotations

from typing import Literal

import msgspec


class PromiseView(msgspec.Struct, frozen=True, kw_only=True):
    """A write that this site has promised, and whose decision it does not know."""

    name: str
    coordinator: str  # the site that decides
    keys: tuple[str, ...]  # locked until then
    since_ms: int


class ConflictView(msgspec.Struct, frozen=True, kw_only=True):
    """Somebody settled a write otherwise than its coordinator decided: these keys differ between sites."""

    name: str
    coordinator: str
    keys: tuple[str, ...]
    was_written: bool  # at this site
    by: str


class PromisesView(msgspec.Struct, frozen=True, kw_only=True):
    """All there are."""

    promises: tuple[PromiseView, ...] = ()
    conflicts: tuple[ConflictView, ...] = ()


class Settlement(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """What somebody decides."""

    name: str
    do: Literal["write", "drop"]


class LeadView(msgspec.Struct, frozen=True, kw_only=True):
    """Who writes the keys of a rule."""

    match: str
    site: str
    epoch: int  # so many sites led one after the other, and one
    is_own: bool  # this site writes them now
    is_automatic: bool
    silent_s: float = 0.0  # since the last word of the site that leads
    is_whole: bool = True  # this site had everything then
    missing: int | None = 0  # keys that the copy lacked then; None until the sites are compared
    age_s: float = 0.0  # seconds of changes that the copy may lack; a lower bound if `missing` is None
    is_paused: bool = False  # the leading site runs an older release, or has another rule
    awaited: tuple[str, ...] = ()  # this site leads, but needs the keys of these sites before it writes


class SetAsideView(msgspec.Struct, frozen=True, kw_only=True):
    """A write that the leading site never received."""

    key: str
    kind: Literal["value", "object", "deletion"]
    value: str  # its beginning
    size: int  # bytes
    labels: dict[str, str | int | float | bool]
    site: str  # that wrote it; empty if the previous release copied it here
    since_ms: int  # when it was set aside; 0 if unknown


class LeadsView(msgspec.Struct, frozen=True, kw_only=True):
    """All rules with `lead`, and keys whose last values only a site had that led before."""

    leads: tuple[LeadView, ...] = ()
    beside: dict[str, str] = {}
    set_aside: tuple[SetAsideView, ...] = ()  # the same in detail, with deletions
    set_aside_count: int = 0  # including those that do not fit the answer


class SetAsideChange(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """What to do with the set-aside writes of one key, or of all keys."""

    do: Literal["recover", "dismiss"]
    key: str = ""
    is_all: bool = False


class SetAsideOutcome(msgspec.Struct, frozen=True, kw_only=True):
    """How many keys were recovered or dismissed, and how many failed or were not reached in time."""

    done: int
    left: int
    failed: dict[str, str]  # the reason, by key


class LeadChange(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """What somebody wants. `is_confirmed`: he knows that the site that led does not any more."""

    match: str
    do: Literal["take-over", "give-back"]
    is_confirmed: bool = False


class DrainChange(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Whether programs are to leave this gateway."""

    is_drained: bool


class DrainView(msgspec.Struct, frozen=True, kw_only=True):
    """Whether programs leave this gateway, whether some are still here, and where the others are."""

    is_drained: bool
    is_serving: bool
    elsewhere: tuple[str, ...] = ()
