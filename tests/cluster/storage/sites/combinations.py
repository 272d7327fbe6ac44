"""Every combination of rule, value kind, merge rule and event that the configuration accepts."""

from __future__ import annotations

import enum
import hashlib
import itertools
from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any, Final, NamedTuple

from gateway.cluster.settings.sites import SitesSection

SITES: Final = ("north", "south", "west")  # north leads, and has the keys of a site-only rule
WITNESS: Final = "east"
MATCH: Final = "data/*"
LABEL: Final = "urgency"

_WAIT: Final = {"send": "wait"}
_CONTINUE: Final = {"send": "wait", "alone": "continue"}
_BY_LABEL: Final = {"send_by": {"label": LABEL, "wait": ["alarm"], "never": ["private"]}}
_LEAD: Final = {"lead": "north"}
_AUTOMATIC: Final = {"lead": "north", "take_over": "automatic", "witness": WITNESS}
_KEEP: Final = {"keep": "3650d"}

# Some of these are currently rejected. They join the simulation as soon as validation accepts them.
RULES: Final[Mapping[str, Mapping[str, Any]]] = {
    "later": {},
    "wait": _WAIT,
    "wait-continue": _CONTINUE,
    "label": _BY_LABEL,
    "all_or_none": {"all_or_none": True},
    "all_or_none-label": {"all_or_none": True, **_BY_LABEL},
    "all_or_none-lead": {"all_or_none": True, **_LEAD},
    "undo": {"all_or_none": "undo"},
    "lead": _LEAD,
    "lead-wait": _LEAD | _WAIT,
    "lead-label": _LEAD | _BY_LABEL,
    "automatic": _AUTOMATIC,
    "automatic-wait": _AUTOMATIC | _WAIT,
    "keep": _KEEP,
    "keep-lead": _KEEP | _LEAD,
    "keep-all_or_none": {"all_or_none": True, **_KEEP},
    "site_only": {"at": ["north"]},
    "site_only-wait": {"at": ["north"], **_WAIT},
}
MERGES: Final = ("ask", "south", "newest", "fields", "sum", "set")


class Kind(enum.StrEnum):
    """The kind of value that clients write."""

    KEY = "key"
    FILE = "file"
    OBJECT = "object"


class Event(enum.StrEnum):
    """The event that hits one site in the middle of a run."""

    REPLACEMENT = "replacement"  # by an empty gateway
    RESTORE = "restore"  # from a backup
    RULE_CHANGE = "rule_change"  # this site gets the rule first
    OUTAGE = "outage"


class Combination(NamedTuple):
    """The scenario of a run. The seed decides the rest."""

    rule: str
    kind: Kind
    merge: str
    event: Event
    place: str  # the site of the event
    count: int  # number of sites with a copy, not counting a witness

    def __str__(self) -> str:
        return "/".join(map(str, self))

    @property
    def holders(self) -> Sequence[str]:
        """The sites at which clients write."""
        return SITES[: self.count]

    @property
    def sites(self) -> Sequence[str]:
        """All sites of the run."""
        return (*self.holders, WITNESS) if "witness" in RULES[self.rule] else self.holders

    def rule_text(self, name: str | None = None) -> dict[str, Any]:
        """Return the configuration of this combination's rule, or of the rule `name` in `RULES`."""
        shared = {"match": MATCH, "at": list(self.holders), "both_changed": self.merge}
        return {**shared, **RULES[name or self.rule]}


def make_sites_section(
    own_site: str, sites: Sequence[str], rules: Sequence[Mapping[str, Any]]
) -> SitesSection:
    """Return the `sites` section of one site."""
    others = {name: {"lines": {"line": {"addresses": [name]}}} for name in sites if name != own_site}
    files = {"ca": "sites.pem", "cert": "site.pem", "key_file": "site.key"}
    return SitesSection.model_validate({**files, "others": others, "rules": rules})


@cache
def rejection_reason(rule: str, merge: str, count: int) -> str:
    """Return why validation rejects this rule at some site, or an empty string if all accept it."""
    example = Combination(rule, Kind.KEY, merge, Event.OUTAGE, SITES[0], count)
    for own_site in example.sites:
        for problem in make_sites_section(own_site, example.sites, [example.rule_text()]).problems_at(
            own_site
        ):
            return f"found {problem.found}, expected {problem.expected}"
    return ""


@cache
def combinations() -> Sequence[Combination]:
    """Return all valid combinations, shuffled deterministically so that a few seeds vary in every respect."""
    product = itertools.product(RULES, Kind, MERGES, Event, SITES[:2], (2, 3))
    candidates = itertools.starmap(Combination, product)
    valid = [
        candidate
        for candidate in candidates
        if not rejection_reason(candidate.rule, candidate.merge, candidate.count)
    ]
    return sorted(valid, key=lambda each: hashlib.sha256(str(each).encode()).digest())


def combination_for_seed(seed: int) -> Combination:
    """Return the scenario of a seed. Any `len(combinations())` consecutive seeds cover all of them."""
    return combinations()[seed % len(combinations())]
