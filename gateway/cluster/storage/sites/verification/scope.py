"""Determine which rules and keys a verification covers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from gateway.cluster.replication.intelligent import NEVER
from gateway.cluster.replication.rules import RuleFinder
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.entries import Details
from gateway.cluster.storage.sites.send_choice import select_mode
from gateway.cluster.wire.changes import end_of

FIRST: Final = b"\x01"  # lower keys are internal


class SharedRules:
    """Those rules of one site that allow keys to be sent to another site."""

    def __init__(self, rules: Sequence[SiteRule]) -> None:
        self._all: Final = tuple(rules)
        self._finder: Final = RuleFinder([rule.match for rule in rules])
        first = {rule.match: rule for rule in reversed(rules)}
        self.by_match: Final = {
            rule.match: rule for rule in rules if first[rule.match] is rule and _is_shared(rule)
        }

    def applies(self, rule: SiteRule, key: bytes) -> bool:
        """Return whether `rule` is the first one that matches the key."""
        number = self._finder.find(key)
        return number is not None and self._all[number] is rule and key >= FIRST

    def why_not_shared(self, match: str, sites: Sequence[str]) -> str:
        """Return why the rule with this match shares nothing among `sites`; empty without such a rule."""
        rule = next((rule for rule in self._all if rule.match == match), None)
        if rule is None:
            return ""
        if absent := [site for site in dict.fromkeys(sites) if site not in rule.at]:
            return f"its rule does not list {' and '.join(absent)}"
        return "its rule has `send: never`"

    def local_rule(self, keys: str) -> SiteRule | None:
        """Return the first rule that matches some of these keys and shares none of them."""
        first, end = self.select(keys)
        for rule in self._all:
            start, stop = range_of(rule.match)
            if max(first, start) < min(end, stop) and not _is_shared(rule):
                return rule
        return None

    def select(self, keys: str) -> tuple[bytes, bytes]:
        """Return the key range for `keys`, which is a rule's match or else a prefix, with or without `*`."""
        return range_of(keys if keys in self.by_match else keys.removesuffix("*") + "*")

    def within(self, first: bytes, end: bytes) -> list[SiteRule]:
        """Return the rules that match keys in a range."""
        ranges = [(rule, range_of(rule.match)) for rule in self.by_match.values()]
        return [rule for rule, (start, stop) in ranges if max(first, start) < min(end, stop)]


def range_of(match: str) -> tuple[bytes, bytes]:
    """Return the first key of a match, and the key after its last one."""
    prefix = match.removesuffix("*").encode()
    return max(prefix, FIRST), end_of(prefix) if match.endswith("*") else prefix + b"\x00"


def is_private(rule: SiteRule, details: Details | None) -> bool:
    """Return whether a key with these details must stay at its site."""
    return rule.may_send and select_mode(rule, details or Details()) == NEVER


def _is_shared(rule: SiteRule) -> bool:
    is_sent = rule.may_send or bool(rule.lead or rule.all_or_none)
    return is_sent and len(set(rule.at)) > 1
