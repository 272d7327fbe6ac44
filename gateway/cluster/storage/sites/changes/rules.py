"""Look up the rule of a key for the change stream. The first matching rule applies."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import Final, Protocol

import msgspec

from gateway.cluster.replication.intelligent import NEVER, WAIT, SendBy
from gateway.cluster.replication.rules import RuleFinder
from gateway.cluster.replication.semantic import KeySet
from gateway.cluster.storage.sites.changes.records import Content, Copies
from gateway.cluster.storage.sites.ports import Urgency
from gateway.cluster.storage.sites.send_choice import send_mode

URGENCIES: Final = {"urgent": Urgency.URGENT, "normal": Urgency.NORMAL, "bulk": Urgency.BULK}
LEVEL: Final = 2  # protocol level; 0.6.0 reads it in the messages, and it is part of the stored digest
PLAIN: Final = "plain"
LEAD: Final = "lead"
ALL_OR_NONE: Final = "all_or_none"


class RuleSummary(msgspec.Struct, frozen=True, array_like=True):
    """A rule as it is sent to other sites. `kind` is empty if the site does not share these keys."""

    match: str
    at: tuple[str, ...]
    kind: str


class Rule(Protocol):
    """The part of the configuration's `SiteRule` that the change stream needs."""

    @property
    def match(self) -> str: ...
    @property
    def at(self) -> Sequence[str]: ...
    @property
    def send(self) -> str: ...
    @property
    def send_by(self) -> SendBy | None: ...
    @property
    def classify(self) -> object | None: ...
    @property
    def may_send(self) -> bool: ...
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
    @property
    def keep_ns(self) -> int: ...
    @property
    def delete_after_ns(self) -> int: ...


class KeyRule:
    """A rule that is preprocessed for fast lookups per key."""

    def __init__(self, rule: Rule) -> None:
        self.match: Final = rule.match
        self.prefix: Final = rule.match.removesuffix("*").encode()
        self.at: Final = frozenset(rule.at)
        self.always_at: Final = tuple(rule.always_at or rule.at)
        self.urgency: Final = URGENCIES[rule.priority]
        self.both_changed: Final = rule.both_changed
        self.kind: Final = ALL_OR_NONE if rule.all_or_none else LEAD if rule.lead else PLAIN
        self.keep_ms: Final = rule.keep_ns // 1_000_000
        self.delete_after_ms: Final = rule.delete_after_ns // 1_000_000
        by = rule.send_by
        self.is_sent: Final = rule.may_send and len(self.at) > 1
        labels = () if by is None else (by.label, *map(tuple, (by.wait, by.later, by.never)))
        # the settings that give keys different send modes; a class is stored with its mode
        self.labels: Final[tuple[object, ...]] = labels if rule.classify is None else (*labels, "classify")
        self._rule: Final = rule
        self._together: Final = KeySet(rule.together) if rule.together else None

    def is_local_only(self, content: Content) -> bool:
        """Return whether this content has a label or class that keeps it at its site.

        A later value of the key may be sent.
        """
        return self.is_sent and content.value is not None and send_mode(self._rule, content.details) == NEVER

    def is_awaited(self, content: Content) -> bool:
        """Return whether the writer of this content waits until another site has it."""
        return send_mode(self._rule, content.details) == WAIT

    def group_of(self, key: bytes) -> bytes:
        """Return the name of the key's `together` group, or empty bytes if it has none."""
        return self._together.find(key) if self._together else b""


class KeyRules:
    """All rules, from the point of view of one site."""

    def __init__(self, rules: Sequence[Rule], own_site: str) -> None:
        self.own: Final = own_site
        self.all: Final = tuple(map(KeyRule, rules))
        self._finder: Final = RuleFinder([rule.match for rule in rules])
        self._kinds: Final = {PLAIN}
        self.set_evicted(Copies())

    def enable(self, kind: str) -> None:
        """Enable replication for a kind of rule."""
        self._kinds.add(kind)
        self.set_evicted(self._copies)

    def summaries(self) -> tuple[RuleSummary, ...]:
        """Return the summaries of all rules, for the handshake."""
        return tuple(
            RuleSummary(rule.match, tuple(sorted(rule.at)), rule.kind if self.is_shared(rule) else "")
            for rule in self.all
        )

    def find_by_match(self, match: str) -> KeyRule | None:
        """Return the first rule with this `match`, or None."""
        return next((rule for rule in self.all if rule.match == match), None)

    def set_evicted(self, copies: Copies) -> None:
        """Set the evicted copies, whose keys are not shared.

        Each change triggers a comparison with all sites.
        """
        self._copies = copies
        self.evicted = frozenset(copies.given_up)
        merging = [(rule.both_changed, *rule.labels) for rule in self.all]
        described = msgspec.msgpack.encode((LEVEL, self.summaries(), merging, copies.place))
        self.digest = hashlib.blake2b(described, digest_size=8).digest()

    def for_key(self, key: bytes) -> KeyRule | None:
        """Return the rule for a key, or None if no rule matches and the key stays at its site."""
        at = self._finder.find(key)
        return None if at is None else self.all[at]

    def replicated_rule(self, key: bytes) -> KeyRule | None:
        """Return the rule for a key if this site currently replicates it, otherwise None."""
        rule = self.for_key(key)
        return rule if rule is not None and self.is_shared(rule) and rule.prefix not in self.evicted else None

    def is_shared(self, rule: KeyRule) -> bool:
        """Return whether the configuration replicates the rule's keys to and from this site."""
        return rule.is_sent and self.own in rule.at and rule.kind in self._kinds

    def may_evict(self, rule: KeyRule) -> bool:
        """Return whether this site may evict its copy of the rule's keys."""
        return self.is_shared(rule) and self.own not in rule.always_at

    def partners(self) -> set[str]:
        """Return the other sites that share keys with this one."""
        shared = [rule.at for rule in self.all if self.is_shared(rule)]
        return {site for at in shared for site in at} - {self.own}
