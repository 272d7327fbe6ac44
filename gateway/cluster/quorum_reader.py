"""What members tell somebody who watches and trusts none of them: true once f + 1 say the same."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec

from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.wire.watch import Course, Update


class _MemberUpdates(msgspec.Struct):
    """One member. What it told lies behind `QuorumReader.after`, and nothing is missing in between."""

    course: Course
    told: list[Update] = msgspec.field(default_factory=list)  # with changes, not believed yet
    oldest: int = 0  # where it no longer keeps what comes next: the first one that it does


class QuorumReader:
    """Ask each member along its `course`, and `hear` what it says; `believe` what follows."""

    def __init__(
        self, members: Iterable[NodeId], first: bytes, end: bytes, *, after: int, faults: int
    ) -> None:
        """`first`, `end`: as in `Course`; `faults`: how many members may lie."""
        self._keys: Final = (first, end)
        self._faults: Final = faults
        self.after = after  # up to there all is known
        self._updates: Final = {node: _MemberUpdates(Course(first, end, after=after)) for node in members}

    def course(self, node: NodeId) -> Course:
        """Where a member is asked next."""
        return self._updates[node].course

    def is_ahead(self, node: NodeId) -> bool:
        """Whether a member told more than others confirm: then it is not asked for more."""
        return bool(self._updates[node].told)

    def hear(self, node: NodeId, updates: list[Update]) -> None:
        """What its course took."""
        member = self._updates[node]
        member.oldest = 0
        member.told += [one for one in updates if one.changes and one.revision > self.after]

    def forget(self, node: NodeId, *, oldest: int = 0) -> None:
        """It made no sense, or does not keep what comes next: it is asked anew from what is known."""
        self._updates[node] = _MemberUpdates(Course(*self._keys, after=self.after), oldest=oldest)

    def believe(self) -> list[Update]:
        """What is certain now and was not before, in order."""
        found: list[Update] = []
        while (update := self._confirmed()) is not None:
            found.append(update)
            self._go_on(update.revision)
        quiet = self._quiet()
        if quiet > self.after:
            self._go_on(quiet)
            found = found or [Update(quiet)]
        return found

    def _confirmed(self) -> Update | None:
        """The next change as f + 1 members have it: an honest one leaves out none before it."""
        heads = [member.told[0] for member in self._updates.values() if member.told]
        return next((head for head in heads if heads.count(head) > self._faults), None)

    def _quiet(self) -> int:
        """Up to which revision f + 1 members say that nothing changed."""
        said = [
            member.told[0].revision - 1 if member.told else member.course.after
            for member in self._updates.values()
        ]
        return sorted(said, reverse=True)[self._faults]

    def _go_on(self, after: int) -> None:
        self.after = after
        for member in self._updates.values():
            member.told = [update for update in member.told if update.revision > after]

    def oldest(self) -> int:
        """Where too few still keep what comes next: the revision from which on f + 1 do; else 0."""
        return sorted(member.oldest for member in self._updates.values())[self._faults]
