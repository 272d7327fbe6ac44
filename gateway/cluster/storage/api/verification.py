"""The options and the result of a verification that all sites hold the same keys and content."""

from __future__ import annotations

import enum
from collections.abc import Iterable
from typing import Annotated, Final

import msgspec

PATH: Final = "/sites/verify"


class Cause(enum.StrEnum):
    """The reason why a key differs between sites."""

    MISSING = "missing"
    NO_CONTENT = "no_content"
    VALUE = "value"
    LABELS = "labels"
    DELETED = "deleted"
    OTHER_RULE = "other_rule"
    STUCK = "stuck"
    IN_FLIGHT = "in_flight"
    CONFLICT = "conflict"
    PAUSED = "paused"
    NEVER = "never"

    @property
    def is_expected(self) -> bool:
        """Whether such a difference occurs in normal operation."""
        return self in {Cause.IN_FLIGHT, Cause.CONFLICT, Cause.PAUSED, Cause.NEVER}


class Verdict(enum.StrEnum):
    """The result of a verification."""

    RUNNING = "running"
    SAME = "same"  # apart from `never` labels, and from paused and dropped copies
    PENDING = "pending"  # changes are in flight, or conflicts wait for a decision
    DIFFERENT = "different"
    INCOMPLETE = "incomplete"  # no unexpected difference was found, but a site could not be compared


class VerifyOptions(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Verification options.

    `keys` is one key or `PREFIX*`. Without `content`, objects and files are not read.
    """

    keys: Annotated[str, msgspec.Meta(min_length=1, max_length=2000)] = "*"
    repair: bool = False
    content: bool = True


class KeyDifference(msgspec.Struct, frozen=True, kw_only=True):
    """A key that differs between sites. `sites` lists the sites that `detail` mentions."""

    key: str
    rule: str
    cause: Cause
    is_expected: bool
    sites: tuple[str, ...]
    detail: str
    is_repaired: bool = False


class SiteCopy(msgspec.Struct, frozen=True, kw_only=True):
    """One site's copy of a rule's keys. `keys` and `size` (bytes) exclude the `private` keys."""

    site: str
    state: str  # compared, given_up, no_rule or not_verified
    keys: int = 0
    size: int = 0
    private: int = 0  # keys that stay at the site because of a `never` label
    reason: str = ""  # with no_rule: why the site's rule with this match, if it has one, shares nothing


class RuleResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result for one rule. `differences` counts the keys that still differ, by cause."""

    match: str
    copies: tuple[SiteCopy, ...]
    differences: dict[Cause, int] = {}
    repaired: int = 0
    may_differ: bool = False  # the rule allows copies to have different keys


class UnverifiedSite(msgspec.Struct, frozen=True, kw_only=True):
    """A site that could not be compared."""

    site: str
    reason: str
    is_outdated: bool = False  # always false: a site that is too old is not connected, and `reason` says so


class Verification(msgspec.Struct, frozen=True, kw_only=True):
    """The state of a verification. While it is running, poll it by its `id`."""

    id: str
    verdict: Verdict
    scanned: int = 0  # keys scanned so far, across all sites
    rules: tuple[RuleResult, ...] = ()
    differences: tuple[KeyDifference, ...] = ()  # the first few of each cause; `rules` has the full counts
    unverified: tuple[UnverifiedSite, ...] = ()
    elsewhere: tuple[str, ...] = ()  # rules that only other sites share; verify them at one of those sites
    is_local: bool = False  # there are no other sites, so only this site's objects and files were checked
    missing_copies: int = 0  # with `is_local`: copies of object chunks that repair has yet to make


def verdict_of(rules: Iterable[RuleResult], *, is_complete: bool) -> Verdict:
    """Return the verdict of a verification that has ended."""
    causes: set[Cause] = set()
    for rule in rules:
        causes.update(rule.differences)
        if any(copy.state == "no_rule" for copy in rule.copies):
            causes.add(Cause.OTHER_RULE)
    if not all(cause.is_expected for cause in causes):
        return Verdict.DIFFERENT
    if not is_complete:
        return Verdict.INCOMPLETE
    return Verdict.PENDING if causes & {Cause.IN_FLIGHT, Cause.CONFLICT} else Verdict.SAME
