"""What the rules say of a key: the first one that matches counts."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from gateway.cluster.replication.intelligent import WAIT
from gateway.cluster.replication.rules import RuleFinder
from gateway.cluster.rule_guards import ReadKey
from gateway.cluster.storage.entries import DETAILS
from gateway.cluster.storage.sites.agreement.records import Changes, keys_of, subject_of
from gateway.cluster.storage.sites.config import SiteRule
from gateway.cluster.storage.sites.send_choice import send_of
from gateway.cluster.wire.commands import Delete, Put


class AgreementRules:
    """Those of one site."""

    def __init__(
        self, rules: Sequence[SiteRule], own: str, advised: Callable[[str], str] = lambda _match: ""
    ) -> None:
        """`advised`: as `Advisor.send_of`."""
        self._advised: Final = advised
        self.all: Final = tuple(rules)
        self.own: Final = own
        self._finder: Final = RuleFinder([rule.match for rule in rules])

    def of(self, key: bytes) -> SiteRule | None:
        """None where it stays at its site."""
        at = self._finder.find(key)
        return None if at is None else self.all[at]

    def others_of(self, key: bytes) -> Sequence[str]:
        """Where else the key is written at the same time, or nowhere."""
        rule = self.of(key)
        if rule is None or not rule.all_or_none or self.own not in rule.at:
            return ()
        return [site for site in rule.at if site != self.own]

    def waits(self, rule: SiteRule, details: bytes = b"") -> bool:
        """Whether a write is confirmed only once another site has it. `details`: of the key."""
        return self._is_shared(rule) and (self._advised(rule.match) or send_of(rule, details)) == WAIT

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
            subject_of(change.key): change.value
            for change in changes
            if isinstance(change, Put) and change.key.startswith(DETAILS)
        }
        found = {key: self.of(key) for key in keys_of(changes)}
        return {
            key: rule
            for key, rule in found.items()
            if rule is not None
            and (
                self.waits(rule, details.get(key, b"")) or (key in deleted and self.waits(rule, deleted[key]))
            )
        }

    def waits_by_label(self) -> Callable[[Changes, ReadKey], bool]:
        """Says of a write whether a label makes it wait. Rules whose keys all wait have guards for that."""
        if not any(rule.send_by is not None and rule.send_by.wait for rule in self.all):
            return lambda _changes, _read: False
        return lambda changes, read: bool(self.waiting(changes, read))
