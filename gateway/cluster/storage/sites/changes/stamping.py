"""Compute the version of a local change, so that it has the same identity after a restore."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import decode_details
from gateway.cluster.storage.sites.changes.arbiter import Arbiter, LocalChange
from gateway.cluster.storage.sites.changes.records import (
    RECORDS,
    REVISION,
    Version,
    decode_record,
    digest_of,
    site_of,
)
from gateway.cluster.storage.sites.changes.rules import PLAIN, KeyRules
from gateway.cluster.storage.sites.changes.transactions import DELETIONS_AT_ONCE
from gateway.cluster.storage.sites.changes.versioning.origins import Origins
from gateway.cluster.storage.sites.changes.versioning.unrecorded import UnrecordedAdditions
from gateway.cluster.storage.sites.changes.versioning.versions import with_revision
from gateway.cluster.wire.changes import Change
from gateway.core.crdt.conflict_resolution import SPLITTING_RULES


class Stamper:
    """Gives local changes their origin, number and revision."""

    def __init__(self, copy: StoreCopy, origins: Origins, rules: KeyRules) -> None:
        self._copy: Final = copy
        self._origins: Final = origins
        self._additions: Final = UnrecordedAdditions(copy, origins, rules)
        self._first_revision = 0
        self._first_position = 0
        self._store_name = ""
        self._deleted_at: dict[bytes, int] | None = None  # set while the changes found at startup are stamped

    def begin_startup(self, store_name: str, position: int) -> None:
        """Prepare for the changes that no agent has recorded. `position` is that of the last record."""
        copy = self._copy
        self._first_revision, self._first_position, self._store_name = copy.revision, position, store_name
        self._deleted_at = {
            change.key: change.revision for change in copy.retained_changes() if change.item is None
        }

    def deletion_groups(self, missing: Sequence[bytes]) -> list[list[bytes]]:
        """During startup, group missing keys by the transaction that deleted them.

        Those whose transaction the store no longer has form one group, if one transaction can apply it.
        """
        groups: dict[int, list[bytes]] = {}
        for key in missing:
            groups.setdefault((self._deleted_at or {}).get(key, 0), []).append(key)
        return [keys for revision, keys in groups.items() if revision or len(keys) <= DELETIONS_AT_ONCE]

    def end_startup(self) -> None:
        """Treat further deletions as new."""
        self._deleted_at = None

    def is_undone(self, change: Change, transaction: Sequence[Change]) -> bool:
        """Return whether a program's change was replaced without a version that has seen it.

        The key then needs a new version even with its recorded value again: a backup may hold the change.
        """
        item, name = self._copy.get(change.key), RECORDS + change.key
        if (item and item.value) == (change.item and change.item.value):
            return False
        origin, stored = self._origins.at(change.revision), self._copy.get(name)
        if origin is None or stored is None:
            return False
        record = decode_record(stored.value)
        if stored.changed >= change.revision and (
            record.source or any(other.key == name for other in transaction)
        ):
            return False  # the agent wrote or replaced it
        return record.version.seen.get(origin.name + REVISION, 0) < 2 * change.revision

    def stamp(self, change: LocalChange, arbiter: Arbiter) -> Version:
        """Return the version for a change that was created with the agent's origin and the current time."""
        if change.rule.kind != PLAIN:  # the agent or the leader orders these writes
            return arbiter.stamp(replace(change, now_ms=self._number(change, 0)))
        additions = self._additions.overwritten(change.key) if change.rule.both_changed == "sum" else []
        writes = {write.revision: write for write in (*additions, *self._origins.overwritten(change.key))}
        for _, write in sorted(writes.items()):
            if write.revision != change.revision and not change.rule.is_local_only(write.content):
                earlier = replace(change, content=write.content, revision=write.revision, is_expiry=False)
                change = replace(change, before=self._stamp(earlier, arbiter), replaced=write.content)
        return self._stamp(change, arbiter)

    def _stamp(self, change: LocalChange, arbiter: Arbiter) -> Version:
        # `order` sorts the writes of an origin. A deletion leaves no revision, so it goes between two.
        if change.revision:
            revision, order = change.revision, 2 * change.revision
        elif self._deleted_at is None:
            revision, order = self._copy.revision, 2 * self._copy.revision + 1
        else:
            revision, order = self._deleted_at.get(change.key, self._copy.oldest - 1), 0
        origin = self._origins.at(revision)
        if origin is not None:
            name = origin.name
            # An early number keeps these parts below the lost changes of the same origin.
            is_split = change.rule.both_changed in SPLITTING_RULES
            number = self._number(change, origin.since_ms if is_split else 0)
        elif change.before.paths:  # a release without markers numbered its changes under the store's name
            return arbiter.stamp(replace(change, origin=self._store_name, now_ms=self._number(change, 1)))
        else:
            name = f"{site_of(change.origin)}~{revision:x}-{digest_of(change.content)[:4].hex()}"
            number = self._number(change, 0)
        version = arbiter.stamp(replace(change, origin=name, now_ms=number))
        return with_revision(version, name, order, change.rule.both_changed)

    def _number(self, change: LocalChange, default_ms: int) -> int:
        """Return the time of a change. An old one without a time gets `default_ms`, or now if that is 0."""
        is_new = change.revision > self._first_revision if change.revision else self._deleted_at is None
        if is_new:
            return change.now_ms
        written_ms = decode_details(change.content.details).written_ms if change.content.details else 0
        return min(change.now_ms, max(written_ms or default_ms or change.now_ms, self._first_position + 1))
