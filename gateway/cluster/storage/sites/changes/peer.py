"""Which keys another site takes, according to its greeting."""

from __future__ import annotations

from typing import Final

from gateway.cluster.replication.rules import RuleFinder
from gateway.cluster.storage.sites.changes.messages import Greeting
from gateway.cluster.storage.sites.changes.rules import ALL_OR_NONE, LEAD, PLAIN, KeyRule, KeyRules

_WORDS: Final = {PLAIN: "neither `lead` nor `all_or_none`", LEAD: "`lead`", ALL_OR_NONE: "`all_or_none`"}


class Peer:
    """The rules of another site. Before the first greeting they are assumed to equal ours."""

    def __init__(self, site: str, rules: KeyRules, greeting: Greeting | None = None) -> None:
        self._site: Final = site
        self._rules: Final = rules
        self._theirs: Final = () if greeting is None else greeting.shared
        self._finder: Final = RuleFinder([rule.match for rule in self._theirs])
        self._is_alike: Final = greeting is None or self._theirs == rules.summaries()
        self._given_up: Final = () if greeting is None else greeting.given_up
        self.level: Final = None if greeting is None else greeting.level
        self.unshared: Final[set[str]] = set()  # rules that a site of level 0 has denied having
        self.paused: Final[dict[str, str]] = {}  # by match: why keys of that rule are not sent
        for rule in rules.all:
            sample = rule.prefix + b"\x01" * rule.match.endswith("*")
            if rules.of(sample) is rule:
                self.rule_for(sample)

    def rule_for(self, key: bytes) -> KeyRule | None:
        """Our rule of a key, if the key goes to this site."""
        rule = self._rules.shared(key)
        if rule is None or self._site not in rule.at or rule.prefix in self._given_up:
            return None
        if self._is_alike:
            return rule
        if self.level == 0 and rule.kind == ALL_OR_NONE:
            return None  # the two-phase commit carries the values
        if reason := self._objection(key, rule):
            self.paused[rule.match] = f"{rule.match} is not sent to {self._site}: {reason}"
            return None
        return rule

    def _objection(self, key: bytes, rule: KeyRule) -> str:
        site = self._site
        if self.level == 0:
            return "" if rule.kind == PLAIN else f"it runs an older release; upgrade {site}"
        at = self._finder.find(key)
        theirs = None if at is None else self._theirs[at]
        if theirs is None or not theirs.kind or self._rules.own not in theirs.at:
            return f"no rule there shares these keys with {self._rules.own}"
        if theirs.kind != rule.kind:
            return (
                f"the rule there has {_WORDS.get(theirs.kind, theirs.kind)}, this one has {_WORDS[rule.kind]}"
            )
        return ""

    def stores(self, key: bytes) -> bool:
        """Whether its acknowledgement of a key means that it has stored the key."""
        rule = self.rule_for(key)
        return rule is not None and rule.match not in self.unshared
