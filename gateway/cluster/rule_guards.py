"""Computes the guards that a site's rules require, and which of them its agent has not stored yet.

A rule is enforced by its guard. Until the guard is in the store, code that knows the rule rejects the
affected writes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Final, TypeAlias

import msgspec

from gateway.cluster.keyvalue.guards import Guards, guard_of_prefix
from gateway.cluster.keyvalue.paused_rules import PausedRules
from gateway.cluster.keyvalue.rejections import AGENT_WRITES
from gateway.cluster.replication.intelligent import WAIT
from gateway.cluster.wire.changes import Item
from gateway.cluster.wire.commands import Delete, Put
from gateway.cluster.write_rules import WriteRules

if TYPE_CHECKING:
    from gateway.cluster.settings.sites import SiteRule

LEADS: Final = b"\x00sites/agreement/leads/"  # followed by a rule's `match`: the site that leads those keys
COMPARING: Final = f"{AGENT_WRITES}, once this site has compared itself with the others".encode()
_IDENTITY: Final = b"\x00sites/identity"  # stored by the first agent of a site

ReadKey: TypeAlias = Callable[[bytes], Item | None]


class RuleLeader(msgspec.Struct, frozen=True, array_like=True):
    """The site that leads a rule's keys.

    `after` is the previous leading site's revision up to which this one had all changes.
    """

    epoch: int
    site: str
    after: int = 0

    def is_newer(self, other: RuleLeader) -> bool:
        """Return whether this leadership supersedes `other`."""
        return (self.epoch, self.site) > (other.epoch, other.site)


decode_lead: Final = msgspec.msgpack.Decoder(RuleLeader).decode


def read_leader(rule: SiteRule, read: ReadKey) -> RuleLeader:
    """Return the leadership of a rule's keys, as recorded in the store."""
    item = read(LEADS + rule.match.encode())
    return RuleLeader(1, rule.lead) if item is None else decode_lead(item.value)


def prefix_of(rule: SiteRule) -> bytes:
    """Return the common prefix of a rule's keys."""
    return rule.match.removesuffix("*").encode()


def guard_text(rule: SiteRule, local_site: str, leader: str) -> bytes:
    """Return the guard text for a rule's keys at a site, or empty bytes if any client may write them."""
    if local_site not in rule.at:
        return b""
    if rule.all_or_none:
        return f"{AGENT_WRITES}, at {' and '.join(sorted(rule.at))} or at none".encode()
    if rule.lead and leader != local_site:
        return f"{AGENT_WRITES}, by way of {leader}, which leads these keys".encode()
    if rule.lead and rule.take_over == "automatic":
        return f"{AGENT_WRITES}, while {rule.witness} confirms that it leads".encode()
    if rule.classify is not None:
        return f"{AGENT_WRITES}, and classifies it".encode()
    may_wait = {*rule.at} != {local_site} and WAIT in {rule.send, *rule.send_by_analyst}
    return f"{AGENT_WRITES}, and waits until another site has it".encode() if may_wait else b""


class RuleGuards:
    """The guards that the rules of one site require."""

    def __init__(self, rules: Sequence[SiteRule], local_site: str) -> None:
        self._local_site: Final = local_site
        self._rules: Final[dict[bytes, list[SiteRule]]] = {}  # rules by guard; `a` and `a*` share one
        for rule in rules:
            if guard_text(rule, local_site, leader=""):
                self._rules.setdefault(guard_of_prefix(prefix_of(rule)), []).append(rule)
        self._guards: Final = Guards(self._rules)
        self.writes: Final = WriteRules(rules, local_site)
        self.when_restored: Final = PausedRules.of_shared(rules, local_site)
        self.has_commands: Final = any(rule.commands and local_site in rule.at for rule in rules)

    def required(self, read: ReadKey) -> dict[bytes, bytes]:
        """Return the guards that the store must have, with their texts."""
        return {guard: required[1] for guard in self._rules if (required := self._first(guard, read))}

    def missing_guard_error(self, changes: Iterable[Put | Delete], read: ReadKey) -> str:
        """Return an error message if a guard for the changed keys is not stored yet, otherwise an empty
        string.
        """
        for change in changes if self._guards else ():
            for guard in self._guards.for_change(change):
                if read(guard) is None and (required := self._first(guard, read)):
                    return (
                        f"nothing was written: the rule for {required[0].match} is new, and the gateway that "
                        "represents this site has not started with it yet"
                    )
        return ""

    def _first(self, guard: bytes, read: ReadKey) -> tuple[SiteRule, bytes] | None:
        """Return the first rule that currently requires a guard, and the guard's text, or None."""
        for rule in self._rules[guard]:
            if text := guard_text(rule, self._local_site, read_leader(rule, read).site):
                return rule, text
            # this site may be the empty replacement of a leading site
            if rule.lead and read(_IDENTITY) is None:
                return rule, COMPARING
        return None
