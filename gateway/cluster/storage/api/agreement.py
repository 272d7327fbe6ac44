"""API models for multi-site writes, leading sites, set-aside writes and draining."""

from __future__ import annotations

from typing import Literal

import msgspec


class PromiseView(msgspec.Struct, frozen=True, kw_only=True):
    """A multi-site write that this site has promised to apply, and whose outcome it does not know yet."""

    name: str
    coordinator: str  # the site that decides the outcome
    keys: tuple[str, ...]  # locked until the outcome is known
    since_ms: int


class ConflictView(msgspec.Struct, frozen=True, kw_only=True):
    """A write that an operator resolved differently from its coordinator, so that its keys differ between
    sites.
    """

    name: str
    coordinator: str
    keys: tuple[str, ...]
    was_written: bool  # whether it was applied at this site
    by: str


class PromisesView(msgspec.Struct, frozen=True, kw_only=True):
    """All undecided multi-site writes and conflicts at this site."""

    promises: tuple[PromiseView, ...] = ()
    conflicts: tuple[ConflictView, ...] = ()


class Settlement(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An operator's decision to apply or drop an undecided write."""

    name: str
    do: Literal["write", "drop"]


class LeaderView(msgspec.Struct, frozen=True, kw_only=True):
    """The leading site of a rule, which writes its keys."""

    match: str
    site: str
    epoch: int  # starts at 1 and increases with each change of the leading site
    is_own: bool  # this site currently writes the keys
    is_automatic: bool
    silent_s: float = 0.0  # time since the last contact with the leading site
    is_whole: bool = True  # the copy was complete at that contact
    missing: int | None = 0  # keys that the copy lacked at that contact; None until the sites are compared
    age_s: float = 0.0  # seconds of changes that the copy may lack; a lower bound if `missing` is None
    is_paused: bool = False  # the leading site has a different rule
    awaited: tuple[str, ...] = ()  # this site leads, but needs the keys of these sites before it writes


class SetAsideView(msgspec.Struct, frozen=True, kw_only=True):
    """A write that the leading site never received, or that a restore left in doubt."""

    key: str
    kind: Literal["value", "object", "deletion"]
    value: str  # the start of the value
    size: int  # bytes
    labels: dict[str, str | int | float | bool]
    site: str  # the site that wrote it; empty if the first 0.2.0 copied it here
    since_ms: int  # when it was set aside; 0 if unknown


class LeadsView(msgspec.Struct, frozen=True, kw_only=True):
    """All rules with `lead`, and the keys whose latest values only a former leading site had."""

    leads: tuple[LeaderView, ...] = ()
    beside: dict[str, str] = {}
    set_aside: tuple[SetAsideView, ...] = ()  # the same keys in detail, including deletions
    set_aside_count: int = 0  # including those that do not fit in the response


class SetAsideChange(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A request to recover or dismiss the set-aside writes of one key, or of all keys."""

    do: Literal["recover", "dismiss"]
    key: str = ""
    is_all: bool = False


class SetAsideOutcome(msgspec.Struct, frozen=True, kw_only=True):
    """The number of keys that were recovered or dismissed, and of those that failed or were not processed in
    time.
    """

    done: int
    left: int
    failed: dict[str, str]  # the reason, by key


class LeaderChange(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A request to take over or give back the leadership of a rule.

    `is_confirmed` means that the operator knows that the former leading site has stopped leading.
    """

    match: str
    do: Literal["take-over", "give-back"]
    is_confirmed: bool = False


class DrainChange(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request to start or stop draining this gateway."""

    is_drained: bool


class DrainView(msgspec.Struct, frozen=True, kw_only=True):
    """Whether this gateway is drained, whether it still serves applications, and the addresses of the other
    gateways.
    """

    is_drained: bool
    is_serving: bool
    elsewhere: tuple[str, ...] = ()
