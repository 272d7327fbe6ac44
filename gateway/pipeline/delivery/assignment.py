"""Assigns stored backlogs to the uplinks and servers of a configuration.

A consumer's state is stored under a *key*: its identity when the gateway first saw it. The consumer that
matches it in the next configuration inherits the key, so a rename or a swap moves no data. The name of a
stream is the key, a space, and the identity of a rule or the name of a client group.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Collection, Container, Mapping, Sequence
from functools import cached_property
from itertools import chain, count
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from gateway.config.section_models.servers import DEFAULT_GROUP
from gateway.core.changes.outline import identifying_ports
from gateway.core.identity import IdentityEntry, match
from gateway.pipeline.plan.consumers import Consumer

_HELD: Final = re.compile(r" \(probation \d+\.\d+\)$")


def held_name(stream: str, position: tuple[int, int]) -> str:
    """Return the name of the stream that is held for a rule from a position on. See `held_streams`."""
    return f"{stream} (probation {position[0]}.{position[1]})"


class Holder(msgspec.Struct, frozen=True, omit_defaults=True):
    """The consumer that has or last had a key. This is a stored format."""

    consumer: Consumer
    is_removed: bool = False
    heir: str = ""  # the key of the consumer that delivers the backlogs of this removed one
    replaces: str = ""  # the key of an unrelated uplink whose tags it took over


class _Rule(NamedTuple):
    key: str
    identity: str
    selection: str


class Assignment(msgspec.Struct, frozen=True, omit_defaults=True, dict=True):
    """The owner of each stream. This is a stored format."""

    holders: dict[str, Holder] = {}  # by key
    successors: dict[str, str] = {}  # by removed stream: that of the same rule after a correction
    owners: dict[str, str] = {}  # keys by stream, where an earlier release had reused an uplink's name

    @cached_property
    def keys(self) -> dict[str, str]:
        """The key of each configured consumer, by name."""
        return {item.consumer.name: key for key, item in self.holders.items() if not item.is_removed}

    @cached_property
    def streams(self) -> dict[str, _Rule]:
        """The configured streams."""
        return _streams(self.holders, self.keys.values())

    def split(self, stream: str) -> tuple[str, str]:
        """Return the key in a stream's name, and the rest."""
        first, _, rest = stream.partition(" ")
        server, _, group = rest.partition(" ")
        return (key, group) if (key := f"{first} {server}") in self.holders else (first, rest)

    def owner(self, stream: str) -> str:
        """Return the key of the consumer for which a stream's backlog waits."""
        stream = self.successors.get(stream, stream)
        key = self.owners.get(stream) or self.split(stream)[0]
        while key in self.holders and self.holders[key].heir:
            key = self.holders[key].heir
        return key

    def consumer(self, stream: str) -> Consumer | None:
        """Return the consumer for which a stream's backlog waits, or None if it is not configured."""
        holder = self.holders.get(self.owner(stream))
        return None if holder is None or holder.is_removed else holder.consumer

    def successor(self, stream: str) -> str | None:
        """Return the configured stream with whose settings a stream is delivered, which may be itself."""
        name = f"{self.owner(stream)} {self.split(self.successors.get(stream, stream))[1]}"
        return name if name in self.streams else None

    def is_held(self, stream: str) -> bool:
        """Return whether a stream was recorded during a probation, and no rule has taken it since."""
        return stream not in self.successors and _HELD.search(stream) is not None

    def name(self, key: str) -> str:
        """Return the name under which to show a key. A removed consumer never has that of another."""
        holder = self.holders.get(key)
        name = key if holder is None else holder.consumer.name
        if self.keys.get(name) == key:
            return name
        is_reused = any(item.consumer.name == name for other, item in self.holders.items() if other != key)
        return f"{key}~removed" if is_reused else name


def assign(before: Assignment, consumers: Sequence[Consumer]) -> Assignment:
    """Return the assignment for a new configuration."""
    keys, heirs = _inherited_keys(before, consumers)
    holders = {
        key: replace(item, is_removed=True, heir=heirs.get(key, item.heir))
        for key, item in before.holders.items()
    }
    left = [key for key in before.keys.values() if key not in keys.values() and key not in heirs]
    added = [item for item in consumers if item.name not in keys]
    replaced = _match_by_rules([holders[key].consumer for key in left], added, dict.values)
    replaces = {new: before.keys[old] for old, new in replaced.items()}
    for consumer in consumers:
        key = keys.get(consumer.name) or free_key(consumer.identity, holders)
        other = holders[key].replaces if key in holders else replaces.get(consumer.name, "")
        holders[key] = Holder(consumer, replaces="" if other in keys.values() else other)
    for key in left:  # the rollback of a replacement delivers what was recorded in the meantime
        if holders[key].replaces in keys.values():
            holders[key] = replace(holders[key], heir=holders[key].replaces)
    now = Assignment(holders)
    corrected = _corrected_rules(before, now)
    successors = {old: corrected.get(new, new) for old, new in before.successors.items()} | corrected
    return Assignment(
        holders,
        {old: new for old, new in successors.items() if old not in now.streams},
        {stream: key for stream, key in before.owners.items() if stream not in now.streams},
    )


def free_key(identity: str, taken: Container[str]) -> str:
    """Return the identity, with a number if another consumer has it as its key."""
    numbered = (f"{identity}~{number}" for number in count(2))
    return next(key for key in chain([identity], numbered) if key not in taken)


def _inherited_keys(before: Assignment, new: Sequence[Consumer]) -> tuple[dict[str, str], dict[str, str]]:
    """Return the keys of the consumers that remain or return, by name, and the heirs of superseded keys."""
    previous = {name: before.holders[key].consumer for name, key in before.keys.items()}
    keys = {now: before.keys[old] for old, now in _match(previous.values(), new).items()}
    removed = {key: item.consumer for key, item in before.holders.items() if item.is_removed}
    heirs: dict[str, str] = {}
    by_identity = {item.identity: key for key, item in removed.items()}
    identities = {item.identity for item in previous.values()}
    for item in new:  # the user has added the `uid` of a removed consumer to its replacement
        if item.name in keys and item.uid in by_identity and item.uid not in identities:
            key = heirs[keys[item.name]] = by_identity[item.uid]
            keys[item.name] = key
            del removed[key]
    unmatched = [item for item in new if item.name not in keys]
    receivers = {item.receiver for item in unmatched}
    likeliest_last = sorted(removed, key=lambda key: removed[key].receiver in receivers)
    by_name = {removed[key].name: key for key in likeliest_last}
    returned = _match([removed[key] for key in by_name.values()], unmatched)
    keys |= {now: by_name[old] for old, now in returned.items()}
    taken = {*keys.values(), *heirs}
    renamed = _match_by_rules(  # the name and the address have both changed
        [item for name, item in previous.items() if before.keys[name] not in taken],
        [item for item in unmatched if item.name not in keys and not item.uid],
        dict.keys,
    )
    return keys | {now: before.keys[old] for old, now in renamed.items()}, heirs


def _match(old: Collection[Consumer], new: Collection[Consumer]) -> dict[str, str]:
    users = Counter(item.receiver for item in old) | Counter(item.receiver for item in new)
    ports = identifying_ports((item.port for item in old), (item.port for item in new))

    def entry(item: Consumer) -> IdentityEntry:
        if item.port in ports:
            return IdentityEntry(item.name, item.uid, item.port)
        digest, account = item.receiver.digest, item.account if users[item.receiver] > 1 else ""
        return IdentityEntry(item.name, item.uid, digest and f"{item.kind} {digest} {account}")

    return match(map(entry, old), map(entry, new))


def _match_by_rules(
    old: Sequence[Consumer], new: Sequence[Consumer], traits: Callable[[dict[str, str]], Collection[str]]
) -> dict[str, str]:
    """Pair the uplinks that have a trait of their rules in common with each other, and with no other."""
    pairs = [
        (before.name, now.name)
        for before in old
        for now in new
        if not before.is_server
        and not now.is_server
        and any(set(traits(before.rules)).intersection(traits(now.rules)))
    ]
    olds, news = Counter(name for name, _ in pairs), Counter(name for _, name in pairs)
    return {before: now for before, now in pairs if olds[before] == news[now] == 1}


def _corrected_rules(before: Assignment, now: Assignment) -> dict[str, str]:
    """Return the successors of the rules with another topic, table or `uid`, or whose uplink is gone.

    The first client group that replaces a server's unnamed one is its successor too.
    """
    returned = [key for key in now.keys.values() if key in before.holders and before.holders[key].is_removed]
    previous = before.streams | _streams(before.holders, returned)
    removed = {name: rule for name, rule in previous.items() if now.successor(name) is None}
    added = {name: rule for name, rule in now.streams.items() if name not in before.streams}

    def by_selection(rules: Mapping[str, _Rule]) -> list[IdentityEntry]:
        return [
            IdentityEntry(name, address=rule.selection and f"{now.owner(name)} {rule.selection}")
            for name, rule in rules.items()
        ]

    def has_lost_uplink(rule: _Rule) -> bool:
        consumer = before.holders[rule.key].consumer
        is_renamed_with_uid = (
            bool(now.holders[rule.key].consumer.uid) and not now.holders[rule.key].is_removed
        )
        return not (consumer.is_server or consumer.name in now.keys or is_renamed_with_uid)

    pairs = match(by_selection(removed), by_selection(added))
    for name, rule in removed.items():
        if rule.identity == DEFAULT_GROUP and before.holders[rule.key].consumer.is_server:
            groups = [group for group, new in added.items() if new.key == rule.key]
            pairs |= {name: groups[0]} if groups else {}
    taken = set(pairs.values())
    return pairs | match(
        [
            IdentityEntry(name, address=rule.identity)
            for name, rule in removed.items()
            if name not in pairs and has_lost_uplink(rule)
        ],
        [
            IdentityEntry(name, address=rule.identity)
            for name, rule in added.items()
            if name not in taken and (rule.key not in returned or name in before.successors)
        ],
    )


def _streams(holders: Mapping[str, Holder], keys: Collection[str]) -> dict[str, _Rule]:
    return {
        f"{key} {identity}": _Rule(key, identity, selection)
        for key in keys
        for identity, selection in holders[key].consumer.rules.items()
    }
