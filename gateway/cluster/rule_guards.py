"""The guards that the rules of a site call for, and which of them its agent has not stored yet.

A rule holds by its guard. Until that is in the store, whoever knows the rule holds such writes back.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Final, TypeAlias

import msgspec

from gateway.cluster.asked_writes import AGENT_WRITES
from gateway.cluster.guards import Guards, guard_of_prefix
from gateway.cluster.replication.intelligent import WAIT
from gateway.cluster.wire.changes import Item
from gateway.cluster.wire.commands import Delete, Put
from gateway.cluster.write_rules import WriteRules

if TYPE_CHECKING:
    from gateway.cluster.storage.sites.config import SiteRule

LEADS: Final = b"\x00sites/agreement/leads/"  # and what a rule matches: who leads it
COMPARING: Final = f"{AGENT_WRITES}, once this site has compared itself with the others".encode()
_IDENTITY: Final = b"\x00sites/identity"  # stored by the first agent of a site

ReadKey: TypeAlias = Callable[[bytes], Item | None]


class Lead(msgspec.Struct, frozen=True, array_like=True):
    """`after`: the revision of the site that led before, up to which this one had everything."""

    epoch: int
    site: str
    after: int = 0

    def is_newer(self, other: Lead) -> bool:
        """Whether it counts, and the other one no longer does."""
        return (self.epoch, self.site) > (other.epoch, other.site)


decode_lead: Final = msgspec.msgpack.Decoder(Lead).decode


def lead_of(rule: SiteRule, read: ReadKey) -> Lead:
    """Who leads its keys, as a store says."""
    item = read(LEADS + rule.match.encode())
    return Lead(1, rule.lead) if item is None else decode_lead(item.value)


def prefix_of(rule: SiteRule) -> bytes:
    """With which all its keys begin."""
    return rule.match.removesuffix("*").encode()


def guard_text(rule: SiteRule, own: str, leader: str) -> bytes:
    """What the guard of its keys says at a site; empty where anybody may write them."""
    if own not in rule.at:
        return b""
    if rule.all_or_none:
        return f"{AGENT_WRITES}, at {' and '.join(sorted(rule.at))} or at none".encode()
    if rule.lead and leader != own:
        return f"{AGENT_WRITES}, by way of {leader}, which leads these keys".encode()
    if rule.lead and rule.take_over == "automatic":
        return f"{AGENT_WRITES}, while {rule.witness} confirms that it leads".encode()
    may_wait = {*rule.at} != {own} and WAIT in {rule.send, *rule.send_by_analyst}
    return f"{AGENT_WRITES}, and waits until another site has it".encode() if may_wait else b""


class RuleGuards:
    """Those of one site."""

    def __init__(self, rules: Sequence[SiteRule], own: str) -> None:
        self._own: Final = own
        self._rules: Final[dict[bytes, list[SiteRule]]] = {}  # by guard: `a` and `a*` have the same one
        for rule in rules:
            if guard_text(rule, own, leader=""):
                self._rules.setdefault(guard_of_prefix(prefix_of(rule)), []).append(rule)
        self._guards: Final = Guards(self._rules)
        self.writes: Final = WriteRules(rules, own)
        self.has_commands: Final = any(rule.commands and own in rule.at for rule in rules)

    def wanted(self, read: ReadKey) -> dict[bytes, bytes]:
        """The guards that a store must have, and what they say."""
        return {guard: found[1] for guard in self._rules if (found := self._first(guard, read))}

    def why_not_yet(self, changes: Iterable[Put | Delete], read: ReadKey) -> str:
        """Empty unless a guard of these keys is missing."""
        for change in changes if self._guards else ():
            for guard in self._guards.of(change):
                if read(guard) is None and (found := self._first(guard, read)):
                    return (
                        f"nothing was written: the rule for {found[0].match} is new, and the gateway that "
                        "speaks for this site has not started with it yet"
                    )
        return ""

    def _first(self, guard: bytes, read: ReadKey) -> tuple[SiteRule, bytes] | None:
        """The rule that calls for a guard now, and its text."""
        for rule in self._rules[guard]:
            if text := guard_text(rule, self._own, lead_of(rule, read).site):
                return rule, text
            if rule.lead and read(_IDENTITY) is None:  # it may be the empty replacement of a leader
                return rule, COMPARING
        return None
