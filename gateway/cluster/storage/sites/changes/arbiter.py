"""The hook through which a kind of rule (`lead`, `all_or_none`) customises the change stream."""

from __future__ import annotations

import msgspec

from gateway.cluster.storage.sites.changes.records import Content, Version
from gateway.cluster.storage.sites.changes.rules import KeyRule
from gateway.cluster.storage.sites.changes.twins import merge_twins
from gateway.cluster.storage.sites.changes.versioning import versions
from gateway.cluster.storage.sites.changes.versioning.versions import Side
from gateway.cluster.wire.commands import Check, Delete, Put
from gateway.core.errors import GatewayError


class PostponedError(GatewayError):
    """A received key cannot be applied now. It is not acknowledged, and its sender retries it."""


class LocalChange(msgspec.Struct, frozen=True, kw_only=True):
    """A key whose content differs from its record, or that has no record."""

    key: bytes
    rule: KeyRule
    before: Version  # the version in the key's record; empty if it has none
    content: Content
    revision: int  # the key's revision in this site's store; 0 if it was deleted
    origin: str  # the name under which this site numbers its changes
    now_ms: int
    is_expiry: bool = False  # the key was deleted because its lease or its lifetime ended
    # the content that `before` describes, if it is known and may leave this site
    replaced: Content = Content()


class Arrival(msgspec.Struct, frozen=True, kw_only=True):
    """A version received from another site, together with the local version of the same key."""

    key: bytes
    rule: KeyRule
    site: str  # the sending site; a third site may have written the version
    mine: Side  # includes a local change that has no record yet
    theirs: Side
    revision: int  # the key's revision in this site's store; 0 if it is absent
    has_time: bool  # whether the clocks are accurate enough to determine the newest change


class Merged(msgspec.Struct, frozen=True):
    """The result of a merge.

    `Side(Version(), Content())` removes the key and its record without a deletion.
    """

    side: Side
    also: tuple[Put | Delete, ...] = ()  # further operations of the same transaction
    checks: tuple[Check, ...] = ()  # if one fails, the merge is repeated
    send_back: bool = False  # send the result to the other sites even if nothing changed here


class Arbiter:
    """The arbiter for plain rules; other kinds override it. No method may block or write to the store."""

    def hold(self, key: bytes) -> str:  # noqa: ARG002 - for subclasses
        """Return why a key's local changes must not be recorded, nor received ones applied, for now; usually
        empty.
        """
        return ""

    def stamp(self, change: LocalChange) -> Version:
        """Return the version for a local change. This may be called more than once for the same change."""
        before, rule = Side(change.before, change.replaced), change.rule.both_changed
        version = versions.write(before, change.content, rule, origin=change.origin, now_ms=change.now_ms)
        return (
            msgspec.structs.replace(version, is_expiry=True)
            if change.is_expiry and not version.is_in_conflict
            else version
        )

    def merge(self, arrival: Arrival) -> Merged:
        """Combine two versions. All sites must reach the same result in any order. May raise
        `PostponedError`.
        """
        local, remote, rule = arrival.mine, arrival.theirs, arrival.rule.both_changed
        if arrival.rule.keep_ms and rule != "sum" and (side := merge_twins(local, remote)) is not None:
            return Merged(side)
        return Merged(versions.merge(local, remote, rule, has_time=arrival.has_time))
