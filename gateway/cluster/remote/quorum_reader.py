"""Merges the watch updates from untrusted members. An update is accepted once f + 1 members report it."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec

from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.wire.watch import Update, WatchCursor


class _MemberUpdates(msgspec.Struct):
    """The updates from one member. They follow `QuorumReader.after` without gaps."""

    course: WatchCursor
    # updates with changes that are not confirmed yet
    pending: list[Update] = msgspec.field(default_factory=list)
    oldest: int = 0  # the member's oldest available revision, if it has compacted the next one


class QuorumReader:
    """Confirms updates by quorum.

    Poll each member with its `course`, pass the result to `add_updates`, and call `pop_confirmed` for
    confirmed updates.
    """

    def __init__(
        self, members: Iterable[NodeId], first: bytes, end: bytes, *, after: int, faults_max: int
    ) -> None:
        """`first` and `end` are the key range, as in `WatchCursor`.

        `faults_max` is the number of members that may lie.
        """
        self._keys: Final = (first, end)
        self.faults_max: Final = faults_max
        self.after = after  # all changes up to this revision are confirmed
        self._updates: Final = {
            node: _MemberUpdates(WatchCursor(first, end, after=after)) for node in members
        }
        self.size: Final = len(self._updates)  # the number of members

    def course(self, node: NodeId) -> WatchCursor:
        """Return the watch position from which to poll a member next."""
        return self._updates[node].course

    def is_ahead(self, node: NodeId) -> bool:
        """Return whether a member has unconfirmed updates.

        It is not polled again until they are confirmed.
        """
        return bool(self._updates[node].pending)

    def add_updates(self, node: NodeId, updates: list[Update]) -> None:
        """Record the updates that a member reported."""
        member = self._updates[node]
        member.oldest = 0
        member.pending += [update for update in updates if update.changes and update.revision > self.after]

    def reset_member(self, node: NodeId, *, oldest: int = 0) -> None:
        """Discard a member's updates after an invalid or compacted response, and restart it from the
        confirmed revision.
        """
        self._updates[node] = _MemberUpdates(WatchCursor(*self._keys, after=self.after), oldest=oldest)

    def pop_confirmed(self) -> list[Update]:
        """Return the newly confirmed updates, in order."""
        updates: list[Update] = []
        while (update := self._next_confirmed_update()) is not None:
            updates.append(update)
            self._advance(update.revision)
        quiet = self._unchanged_revision()
        if quiet > self.after:
            self._advance(quiet)
            updates = updates or [Update(quiet)]
        return updates

    def _next_confirmed_update(self) -> Update | None:
        """Return the next update if f + 1 members agree on it.

        At least one of them is honest, so none was skipped.
        """
        heads = [member.pending[0] for member in self._updates.values() if member.pending]
        return next((head for head in heads if heads.count(head) > self.faults_max), None)

    def _unchanged_revision(self) -> int:
        """Return the revision up to which f + 1 members report no changes."""
        revisions = [
            member.pending[0].revision - 1 if member.pending else member.course.after
            for member in self._updates.values()
        ]
        return sorted(revisions, reverse=True)[self.faults_max]

    def _advance(self, after: int) -> None:
        self.after = after
        for member in self._updates.values():
            member.pending = [update for update in member.pending if update.revision > after]

    def oldest(self) -> int:
        """Return the oldest revision that f + 1 members still have if too few have the next
        one, otherwise 0.
        """
        return sorted(member.oldest for member in self._updates.values())[self.faults_max]
