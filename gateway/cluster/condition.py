"""How the members are now: who is there, whose disk writes, who is behind, and how many may still fail."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection
from typing import Final

from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.strategy import NOBODY, Members, NodeId
from gateway.cluster.log import GroupId
from gateway.cluster.memory_check import MemoryCheck
from gateway.cluster.node import Node
from gateway.cluster.peers import Peers
from gateway.cluster.wire.frames import Condition
from gateway.core.errors import GatewayError
from gateway.disk.writer import Writer

TELL_NS: Final = 1_000_000_000  # from word to word
HEARD_NS: Final = 3_500_000_000  # without a word, and a member counts as gone
HANGS_NS: Final = 2_000_000_000  # a disk that takes longer than that for one write


class DiskWatch:
    """Whether the thread that writes the log still answers: a disk can hang without an error."""

    def __init__(self, writer: Writer) -> None:
        self._writer: Final = writer
        self._since_ns: int | None = None  # when it was asked what it did not answer yet

    def look(self, now_ns: int) -> None:
        """To be called often."""
        if not self._writer.is_silent:
            self._since_ns = now_ns
            self._writer.ask()

    def silent_ns(self, now_ns: int) -> int:
        """For how long it has not answered, where that is too long; else 0."""
        silent_ns = 0 if self._since_ns is None or not self._writer.is_silent else now_ns - self._since_ns
        return silent_ns if silent_ns > HANGS_NS else 0


class Conditions:
    """What the other members say of themselves, every `TELL_NS`."""

    def __init__(self, node: NodeId) -> None:
        self._node: Final = node
        self._told: Final[dict[NodeId, tuple[int, Condition]]] = {}  # when, and what
        self._committed: Final[deque[int]] = deque(maxlen=4)  # here, one for each word

    def hear(self, sender: NodeId, condition: Condition, now_ns: int) -> None:
        """A word of another one."""
        self._told[sender] = now_ns, condition

    def note(self, committed: int) -> None:
        """So much is decided, with each word of ours."""
        self._committed.append(committed)

    def trouble_of(self, node: NodeId, now_ns: int) -> str:
        """Why a member that is connected does not count; empty where it does.

        Those of a release that tells nothing count while they are connected.
        """
        if node == self._node or node not in self._told:
            return ""
        told_ns, condition = self._told[node]
        if now_ns - told_ns > HEARD_NS:
            return f"silent for {(now_ns - told_ns) // 10**9} s"
        if condition.trouble:
            return condition.trouble
        if self._committed and condition.applied < self._committed[0]:
            return f"{self._committed[-1] - condition.applied} entries behind"
        return ""


def spare_of(members: Members, able: Collection[NodeId], *, is_doubting: bool) -> int:
    """So many more may fail, and a quorum of voters is left; `is_doubting`: a third may lie."""

    def spare(voters: Collection[NodeId]) -> int:
        count = len(voters)
        quorum = count - (count - 1) // 3 if is_doubting else count // 2 + 1
        return sum(node in able for node in voters) - quorum

    return max(0, min(spare(voters) for voters in (members.voters, members.outgoing) if voters))


class Removed(GatewayError):
    """This member was taken out of the cluster."""


class Standing:
    """How this member is, which others do their part, and whether it still takes part itself."""

    def __init__(
        self, node: Node, group: GroupId, peers: Peers, memory: MemoryCheck, *, is_doubting: bool
    ) -> None:
        """`group`: whose members count. `is_doubting`: a third of them may lie."""
        self.disk: Final = DiskWatch(node.log.writer)
        self.conditions: Final = Conditions(node.node)
        self._node: Final = node
        self._group: Final = group
        self._peers: Final = peers
        self._memory: Final = memory
        self._is_doubting: Final = is_doubting
        self._removers: Final[set[NodeId]] = set()  # who says that we take no part any more
        self._tell_ns = 0

    def look(self, now_ns: int) -> None:
        """To be called often: tells the others every `TELL_NS` how we are."""
        self.disk.look(now_ns)
        member = self._node.members.get(self._group)
        if now_ns < self._tell_ns or member is None:
            return
        self._tell_ns = now_ns + TELL_NS
        told = member.strategy.audit()
        everybody = quorum.everybody(told.members)
        self._memory.was_voter |= self._node.node in told.members.voters and told.leader != NOBODY
        self.conditions.note(told.committed)
        trouble = self.trouble(now_ns)
        for node in self._peers.connected():
            removed_at = 0 if node in everybody else told.committed
            self._peers.tell(node, Condition(told.applied, trouble, removed_at))

    def announce(self) -> None:
        """Send the condition with the next `look`: the others remember a run from its first message."""
        self._tell_ns = 0

    def hear(self, sender: NodeId, condition: Condition, now_ns: int) -> bool:
        """A word of another member. True where that makes it certain that we were taken out."""
        self.conditions.hear(sender, condition, now_ns)
        told = self._node.members[self._group].strategy.audit()
        is_new = not self._memory.was_voter  # it joins, and not all know it yet
        if not condition.removed_at or condition.removed_at < told.committed or is_new:
            self._removers.discard(sender)
            return False
        self._removers.add(sender)
        return len(self._removers) > ((len(told.members.voters) - 1) // 3 if self._is_doubting else 0)

    def trouble(self, now_ns: int) -> str:
        """Why this member does not do its part now; empty where it does."""
        if self._node.log.is_full:
            return "its disk is full: it takes part again once there is room"
        if silent_ns := self.disk.silent_ns(now_ns):
            return f"its disk has not answered for {silent_ns // 10**9} s: check the disk"
        if any(member.strategy.audit().quarantined for member in self._node.members.values()):
            return "a part of its log was lost: it votes again once the others have sent it"
        return ""

    def trouble_of(self, node: NodeId, now_ns: int) -> str:
        """Why another member that is connected does not do its part, where that is known."""
        return self.conditions.trouble_of(node, now_ns) if node in self._peers.connected() else ""

    def able(self, now_ns: int) -> set[NodeId]:
        """Members that do their part now, as far as is known here."""
        found = {node for node in self._peers.connected() if not self.conditions.trouble_of(node, now_ns)}
        return found if self.trouble(now_ns) else found | {self._node.node}

    def spare(self, now_ns: int) -> int:
        """So many more members may fail now."""
        member = self._node.members.get(self._group)
        told = None if member is None else member.strategy.audit()
        if told is None or told.leader == NOBODY:
            return 0
        return spare_of(told.members, self.able(now_ns), is_doubting=self._is_doubting)
