"""Which rule a key has: the first one that matches."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import Final, Protocol

from gateway.cluster.replication.intelligent import NEVER, WAIT, SendBy
from gateway.cluster.replication.rules import RuleFinder
from gateway.cluster.replication.semantic import KeySet
from gateway.storage.sites.changes.records import Content, Copies
from gateway.storage.sites.ports import Urgency
from gateway.storage.sites.send_choice import send_of

URGENCIES: Final = {"urgent": Urgency.URGENT, "normal": Urgency.NORMAL, "bulk": Urgency.BULK}


class Rule(Protocol):
    """As the configuration has it: `SiteRule`."""

    @property
    def match(self) -> str: ...
    @property
    def at(self) -> Sequence[str]: ...
    @property
    def send(self) -> str: ...
    @property
    def send_by(self) -> SendBy | None: ...
    @property
    def priority(self) -> str: ...
    @property
    def both_changed(self) -> str: ...
    @property
    def all_or_none(self) -> bool | str: ...
    @property
    def together(self) -> str: ...
    @property
    def lead(self) -> str: ...
    @property
    def always_at(self) -> Sequence[str]: ...


class KeyRule:
    """A rule, made ready to be asked for each key."""

    def __init__(self, rule: Rule) -> None:
        self.match: Final = rule.match
        self.prefix: Final = rule.match.removesuffix("*").encode()
        self.at: Final = frozenset(rule.at)
        self.always_at: Final = tuple(rule.always_at or rule.at)
        self.urgency: Final = URGENCIES[rule.priority]
        self.both_changed: Final = rule.both_changed
        # Those who agree on it write what goes to all sites or none, and what one site leads.
        is_agreed = rule.all_or_none or bool(rule.lead)
        by = rule.send_by
        is_shared = rule.send != NEVER or (by is not None and bool(by.wait or by.later))
        self.is_sent: Final = is_shared and len(self.at) > 1 and not is_agreed
        self.labels: Final = () if by is None else (by.label, *map(tuple, (by.wait, by.later, by.never)))
        self._rule: Final = rule
        self._together: Final = KeySet(rule.together) if rule.together else None

    def stays(self, content: Content) -> bool:
        """Whether a key that holds this never leaves its site. What becomes of it later is another matter."""
        return (
            bool(self.labels) and content.value is not None and send_of(self._rule, content.details) == NEVER
        )

    def is_awaited(self, content: Content) -> bool:
        """Whether its writer waits until another site has it."""
        return send_of(self._rule, content.details) == WAIT

    def set_of(self, key: bytes) -> bytes:
        """What a key belongs to, of which all shows up together; empty for none."""
        return self._together.find(key) if self._together else b""


class KeyRules:
    """All rules, as one site has them."""

    def __init__(self, rules: Sequence[Rule], own: str) -> None:
        self.own: Final = own
        self.all: Final = tuple(map(KeyRule, rules))
        self._finder: Final = RuleFinder([rule.match for rule in rules])
        told = [(one.match, sorted(one.at), one.both_changed, one.is_sent, *one.labels) for one in self.all]
        self._told: Final = repr(told).encode()
        self.use(Copies())

    def use(self, copies: Copies) -> None:
        """Keys that are given up are shared with nobody. With each change all sites are compared anew."""
        self.given_up = frozenset(copies.given_up)
        since = b"%d" % copies.place if copies.place else b""
        self.digest = hashlib.blake2b(self._told + since, digest_size=8).digest()

    def of(self, key: bytes) -> KeyRule | None:
        """Of a key; None where it has none, and stays at its site."""
        at = self._finder.find(key)
        return None if at is None else self.all[at]

    def shared(self, key: bytes) -> KeyRule | None:
        """The rule of a key that goes from here to others, or comes from them."""
        rule = self.of(key)
        return (
            rule if rule is not None and self.is_shared(rule) and rule.prefix not in self.given_up else None
        )

    def is_shared(self, rule: KeyRule) -> bool:
        """Whether the configuration has its keys go from here to others, and come from them."""
        return rule.is_sent and self.own in rule.at

    def may_give_up(self, rule: KeyRule) -> bool:
        """Whether this site needs no copy of its keys."""
        return self.is_shared(rule) and self.own not in rule.always_at

    def partners(self) -> set[str]:
        """Other sites that share keys with this one."""
        shared = [rule.at for rule in self.all if self.is_shared(rule)]
        return {site for at in shared for site in at} - {self.own}
