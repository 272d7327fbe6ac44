"""Look up the replication rule of a key. The first matching rule applies."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from gateway.cluster.replication.intelligent import WAIT
from gateway.cluster.replication.rules import RuleFinder
from gateway.cluster.rule_guards import ReadKey
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.entries import DETAILS
from gateway.cluster.storage.sites.agreement.records import Changes, changed_keys, user_key_of
from gateway.cluster.storage.sites.send_choice import send_mode
from gateway.cluster.wire.commands import Delete, Put


class AgreementRules:
    """The replication rules from the point of view of one site."""

    def __init__(
        self, rules: Sequence[SiteRule], own_site: str, advised: Callable[[str], str] = lambda _match: ""
    ) -> None:
        """Create the lookup. `advised` returns the advised send mode, like `Advisor.send_mode`."""
        self._advised: Final = advised
        self.all: Final = tuple(rules)
        self.own: Final = own_site
        self._finder: Final = RuleFinder([rule.match for rule in rules])

    def for_key(self, key: bytes) -> SiteRule | None:
        """Return the rule for a key, or None if no rule matches and the key stays at its site."""
        at = self._finder.find(key)
        return None if at is None else self.all[at]

    def other_participants(self, key: bytes) -> Sequence[str]:
        """Return the other sites that take part in an all-or-none write of the key; empty under any other
        rule.
        """
        rule = self.for_key(key)
        if rule is None or not rule.all_or_none or self.own not in rule.at:
            return ()
        return [site for site in rule.at if site != self.own]

    def waits(self, rule: SiteRule, details: bytes = b"") -> bool:
        """Return whether a write is confirmed only once another site has it.

        `details` are the key's encoded details.
        """
        return self._is_shared(rule) and (self._advised(rule.match) or send_mode(rule, details)) == WAIT

    def _is_shared(self, rule: SiteRule) -> bool:
        return not rule.all_or_none and self.own in rule.at and {*rule.at} != {self.own}

    def waiting(self, changes: Changes, read: ReadKey) -> dict[bytes, SiteRule]:
        """Return the keys that another site must confirm, with their rules. Call it before the write.

        A deletion waits if the rule says so, or if the labels of the deleted value do.
        """
        deleted = {
            change.key: stored.value
            for change in changes
            if isinstance(change, Delete)
            and (item := read(change.key)) is not None
            and (stored := read(DETAILS + change.key)) is not None
            and stored.changed == item.changed
        }
        details = {
            user_key_of(change.key): change.value
            for change in changes
            if isinstance(change, Put) and change.key.startswith(DETAILS)
        }
        rule_by_key = {key: self.for_key(key) for key in changed_keys(changes)}
        return {
            key: rule
            for key, rule in rule_by_key.items()
            if rule is not None
            and (
                self.waits(rule, details.get(key, b"")) or (key in deleted and self.waits(rule, deleted[key]))
            )
        }

    def waits_by_label(self) -> Callable[[Changes, ReadKey], bool]:
        """Return a function that tests whether a label makes a write wait for another site.

        Rules whose keys always wait use guards instead.
        """
        if not any(rule.send_by is not None and rule.send_by.wait for rule in self.all):
            return lambda _changes, _read: False
        return lambda changes, read: bool(self.waiting(changes, read))
