"""The hook by which a kind of rule (`lead`, `all_or_none`) influences the stream of changes."""

from __future__ import annotations

import msgspec

from gateway.cluster.storage.sites.changes import versions
from gateway.cluster.storage.sites.changes.records import Content, Version
from gateway.cluster.storage.sites.changes.rules import KeyRule
from gateway.cluster.storage.sites.changes.twins import merge_twins
from gateway.cluster.storage.sites.changes.versions import Side
from gateway.cluster.wire.commands import Check, Delete, Put
from gateway.core.errors import GatewayError


class Postponed(GatewayError):
    """A received key cannot be applied now. It is not acknowledged, and its sender retries it."""


class LocalChange(msgspec.Struct, frozen=True, kw_only=True):
    """A key whose content differs from its record, or that has no record."""

    key: bytes
    rule: KeyRule
    before: Version  # of its record; empty if it has none
    content: Content
    revision: int  # of the key in this site's store; 0 if it was deleted
    origin: str  # the name under which this site numbers its changes
    now_ms: int
    is_expiry: bool = False  # it was deleted because its lease or its lifetime ended
    replaced: Content = Content()  # what `before` describes, if that is known and may leave this site


class Arrival(msgspec.Struct, frozen=True, kw_only=True):
    """A version from another site, and what this site has of the same key."""

    key: bytes
    rule: KeyRule
    site: str  # that sent it; a third site may have written it
    mine: Side  # includes a local change that has no record yet
    theirs: Side
    revision: int  # of the key in this site's store; 0 if it is absent
    has_time: bool  # whether the clocks can tell which change is the newest


class Merged(msgspec.Struct, frozen=True):
    """What a key becomes. `Side(Version(), Content())` removes key and record, which is not a deletion."""

    side: Side
    also: tuple[Put | Delete, ...] = ()  # further operations of the same transaction
    checks: tuple[Check, ...] = ()  # if one fails, the merge is repeated
    send_back: bool = False  # send the result to the other sites even if nothing changed here


class Arbiter:
    """The behaviour of plain rules. Other kinds override it. No method may block or write to the store."""

    def hold(self, key: bytes) -> str:  # noqa: ARG002 - for subclasses
        """Why local changes of a key are not recorded now, and received ones not applied; usually empty."""
        return ""

    def stamp(self, change: LocalChange) -> Version:
        """The version of a local change. It may be called more than once for the same change."""
        before, rule = Side(change.before, change.replaced), change.rule.both_changed
        version = versions.write(before, change.content, rule, origin=change.origin, now_ms=change.now_ms)
        return (
            msgspec.structs.replace(version, is_expiry=True)
            if change.is_expiry and not version.is_open
            else version
        )

    def merge(self, arrival: Arrival) -> Merged:
        """Combine two versions. All sites must reach the same result in any order. May raise `Postponed`."""
        mine, theirs, rule = arrival.mine, arrival.theirs, arrival.rule.both_changed
        if arrival.rule.keep_ms and rule != "sum" and (side := merge_twins(mine, theirs)) is not None:
            return Merged(side)
        return Merged(versions.merge(mine, theirs, rule, has_time=arrival.has_time))
