"""Determine which keys another site accepts, from the rules in its handshake."""

from __future__ import annotations

from typing import Final

from gateway.cluster.replication.rules import RuleFinder
from gateway.cluster.storage.sites.changes.messages import HandshakeResponse
from gateway.cluster.storage.sites.changes.rules import ALL_OR_NONE, LEAD, PLAIN, KeyRule, KeyRules

_KIND_DESCRIPTIONS: Final = {
    PLAIN: "neither `lead` nor `all_or_none`",
    LEAD: "`lead`",
    ALL_OR_NONE: "`all_or_none`",
}


class Peer:
    """The rules of another site. Before the first handshake they are assumed to equal this site's."""

    def __init__(self, site: str, rules: KeyRules, handshake: HandshakeResponse | None = None) -> None:
        self._site: Final = site
        self._rules: Final = rules
        self._remote_rules: Final = () if handshake is None else handshake.shared
        self._finder: Final = RuleFinder([rule.match for rule in self._remote_rules])
        self._has_same_rules: Final = handshake is None or self._remote_rules == rules.summaries()
        self._evicted: Final = () if handshake is None else handshake.given_up
        self.has_greeted: Final = handshake is not None
        self.paused: Final[dict[str, str]] = {}  # by match: why keys of that rule are not sent
        for rule in rules.all:
            sample = rule.prefix + b"\x01" * rule.match.endswith("*")
            if rules.for_key(sample) is rule:
                self.rule_for(sample)

    def rule_for(self, key: bytes) -> KeyRule | None:
        """Return this site's rule for a key, or None if the key is not sent to the peer."""
        rule = self._rules.replicated_rule(key)
        if rule is None or self._site not in rule.at or rule.prefix in self._evicted:
            return None
        if self._has_same_rules:
            return rule
        if reason := self._rejection_reason(key, rule):
            self.paused[rule.match] = f"{rule.match} is not sent to {self._site}: {reason}"
            return None
        return rule

    def _rejection_reason(self, key: bytes, rule: KeyRule) -> str:
        at = self._finder.find(key)
        remote_rule = None if at is None else self._remote_rules[at]
        if remote_rule is None or not remote_rule.kind or self._rules.own not in remote_rule.at:
            return f"no rule there shares these keys with {self._rules.own}"
        if remote_rule.kind != rule.kind:
            return (
                f"the rule there has {_KIND_DESCRIPTIONS.get(remote_rule.kind, remote_rule.kind)}, this one "
                f"has {_KIND_DESCRIPTIONS[rule.kind]}"
            )
        return ""
