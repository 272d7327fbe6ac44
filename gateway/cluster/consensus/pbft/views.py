"""Which view it is, who leads it, and who wants the next one (section 4.4)."""

from __future__ import annotations

from typing import Final

from gateway.cluster.consensus.pbft import changes, sizes
from gateway.cluster.consensus.pbft.changes import Beginning
from gateway.cluster.consensus.pbft.checkpoints import Checkpoints
from gateway.cluster.consensus.pbft.keys import Keys, is_true, signed
from gateway.cluster.consensus.pbft.messages import NewView, ViewChange
from gateway.cluster.consensus.strategy import NodeId

VIEWS_MAX: Final = 10_000_000_000
"""Of an era. Members leave one a second at most, and pass over no more than there are members."""


def first_view(era: int) -> int:
    """Its number. What was said in a view can so be taken for nothing else in any other era."""
    return era * VIEWS_MAX


def era_of(view: int) -> int:
    """The other way."""
    return view // VIEWS_MAX


class Views:
    """The newest view-change of each member."""

    def __init__(
        self, members: tuple[NodeId, ...], checkpoints: Checkpoints, window: int, keys: Keys, *, first: int
    ) -> None:
        self.view = first
        self.is_active = True  # else we gave up the one before, and wait for this one to begin
        self.new_view: NewView | None = None  # how it began, where we know: for those who missed it
        self.quorum: Final = sizes.quorum_of(len(members))
        self.faults: Final = sizes.faults_of(len(members))
        self.members: Final = members
        self._first: Final = first
        self._checkpoints: Final = checkpoints
        self._window: Final = window
        self._keys: Final = keys
        self._changes: Final[dict[NodeId, ViewChange]] = {}

    def primary(self, view: int | None = None) -> NodeId:
        """p = v mod |R|; without a view, of the present one."""
        return self.members[((self.view if view is None else view) - self._first) % len(self.members)]

    def next_of(self, member: NodeId) -> int:
        """The next view that he leads."""
        turns = (self.members.index(member) - (self.view - self._first)) % len(self.members)
        return self.view + (turns or len(self.members))

    def add(self, change: ViewChange) -> bool:
        """Whether it is new and true."""
        known = self._changes.get(change.member)
        if known is not None and known.view >= change.view:
            return False
        if not self._is_true(change):
            return False
        self._changes[change.member] = change
        return True

    def _is_true(self, change: ViewChange) -> bool:
        if self._changes.get(change.member) == change:
            return True
        return (
            change.member in self.members
            and changes.is_sound(change, self._window)
            and is_true(change, change.member, self._keys)
            and self._checkpoints.is_proof(change.stable, change.proof)
        )

    def own(self, member: NodeId) -> ViewChange | None:
        """What a member said last."""
        return self._changes.get(member)

    def is_agreed(self) -> bool:
        """Whether a quorum waits for the present view to begin, or for a later one."""
        return sum(change.view >= self.view for change in self._changes.values()) >= self.quorum

    def begin(self) -> NewView | None:
        """What the new primary says, once enough members told it where they are."""
        heard = tuple(change for _, change in sorted(self._changes.items()) if change.view == self.view)
        found = self._compute(heard)
        return None if found is None else signed(NewView(self.view, heard, found.chosen), self._keys)

    def judge(self, message: NewView) -> Beginning | None:
        """What the view begins with; None where its primary lies, or it is not his to say.

        "It verifies the correctness of O by performing a computation similar to the one used by the primary."
        """
        members = {change.member for change in message.changes}
        if (
            len(members) < len(message.changes)
            or any(change.view != message.view for change in message.changes)
            or not is_true(message, self.primary(message.view), self._keys)
            or not all(map(self._is_true, message.changes))
        ):
            return None
        found = self._compute(message.changes)
        return found if found is not None and found.chosen == message.chosen else None

    def _compute(self, heard: tuple[ViewChange, ...]) -> Beginning | None:
        if len(heard) < self.quorum:
            return None
        return changes.begin(heard, quorum=self.quorum, faults=self.faults)
