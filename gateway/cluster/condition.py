"""The health of the members: which are reachable, can write to disk or are lagging, and how many more may
fail.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection
from typing import Final

from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.strategy import NOBODY, Members, NodeId
from gateway.cluster.membership.state_loss import StateLossCheck
from gateway.cluster.peers import Peers
from gateway.cluster.server.log import GroupId
from gateway.cluster.server.node import Node
from gateway.cluster.wire.frames import Condition
from gateway.core.errors import GatewayError
from gateway.disk.writer import Writer

REPORT_INTERVAL_NS: Final = 1_000_000_000  # interval between condition reports
REPORT_TIMEOUT_NS: Final = 3_500_000_000  # a member that sends no report for this long counts as unresponsive
DISK_TIMEOUT_NS: Final = 2_000_000_000  # a disk write that takes longer than this counts as hung


class DiskWatchdog:
    """Checks that the log writer thread still responds, because a disk can hang without an error."""

    def __init__(self, writer: Writer) -> None:
        self._writer: Final = writer
        self._since_ns: int | None = None  # when the outstanding probe was sent

    def poll(self, now_ns: int) -> None:
        """Send a new probe if the previous one was answered. Call this frequently."""
        if not self._writer.is_unresponsive:
            self._since_ns = now_ns
            self._writer.request_liveness_check()

    def unresponsive_ns(self, now_ns: int) -> int:
        """Return how long the writer has been unresponsive if that exceeds `DISK_TIMEOUT_NS`, otherwise 0."""
        silent_ns = (
            0 if self._since_ns is None or not self._writer.is_unresponsive else now_ns - self._since_ns
        )
        return silent_ns if silent_ns > DISK_TIMEOUT_NS else 0


class Conditions:
    """The conditions that the other members report every `REPORT_INTERVAL_NS`."""

    def __init__(self, node: NodeId) -> None:
        self._node: Final = node
        # each member's last report and when it arrived
        self._reports: Final[dict[NodeId, tuple[int, Condition]]] = {}
        # the local commit index at each of the last reports
        self._committed: Final[deque[int]] = deque(maxlen=4)

    def on_report(self, sender: NodeId, condition: Condition, now_ns: int) -> None:
        """Record another member's condition report."""
        self._reports[sender] = now_ns, condition

    def record_commit_index(self, committed: int) -> None:
        """Record the local commit index. Called with each report that this member sends."""
        self._committed.append(committed)

    def lacks_files(self, node: NodeId) -> bool:
        """Return whether another member has reported that it has yet to fetch a file."""
        return node in self._reports and self._reports[node][1].lacks_files

    def error_of(self, node: NodeId, now_ns: int) -> str:
        """Return why a connected member does not count as healthy, or an empty string."""
        if node == self._node or node not in self._reports:
            return ""
        received_ns, condition = self._reports[node]
        if now_ns - received_ns > REPORT_TIMEOUT_NS:
            return f"unresponsive for {(now_ns - received_ns) // 10**9} s"
        if condition.trouble:
            return condition.trouble
        if self._committed and condition.applied < self._committed[0]:
            return f"{self._committed[-1] - condition.applied} entries behind"
        return ""


def failures_tolerated(members: Members, able: Collection[NodeId], *, is_byzantine: bool) -> int:
    """Return how many more members may fail without losing the quorum.

    With `is_byzantine`, a third may lie.
    """

    def spare(voters: Collection[NodeId]) -> int:
        count = len(voters)
        quorum = count - (count - 1) // 3 if is_byzantine else count // 2 + 1
        return sum(node in able for node in voters) - quorum

    return max(0, min(spare(voters) for voters in (members.voters, members.outgoing) if voters))


class MemberRemovedError(GatewayError):
    """This member was removed from the cluster."""


class MemberHealth:
    """Tracks the health of this member and the others, and whether this member has been removed."""

    def __init__(
        self, node: Node, group: GroupId, peers: Peers, memory: StateLossCheck, *, is_byzantine: bool
    ) -> None:
        """`group` is the group whose members count. With `is_byzantine`, a third of them may lie."""
        self.disk: Final = DiskWatchdog(node.log.writer)
        self.conditions: Final = Conditions(node.node)
        self._node: Final = node
        self._group: Final = group
        self._peers: Final = peers
        self._memory: Final = memory
        self._is_byzantine: Final = is_byzantine
        self._removers: Final[set[NodeId]] = set()  # members that report this one as removed
        self._next_report_ns = 0
        self.is_removed = False  # whether enough members have reported that

    def poll(self, now_ns: int, *, lacks_files: bool) -> None:
        """Probe the disk, and send this member's condition to the others every `REPORT_INTERVAL_NS`.

        Call this frequently.
        """
        self.disk.poll(now_ns)
        member = self._node.members.get(self._group)
        if now_ns < self._next_report_ns or member is None:
            return
        self._next_report_ns = now_ns + REPORT_INTERVAL_NS
        audit = member.strategy.audit()
        all_members = quorum.all_members(audit.members)
        self._memory.was_voter |= self._node.node in audit.members.voters and audit.leader != NOBODY
        self.conditions.record_commit_index(audit.committed)
        local_error, too_old = self.local_error(now_ns), self._peers.too_old()
        for node in self._peers.connected():
            removed_at = 0 if node in all_members else audit.committed
            error = f"ignores this member: {too_old[node]}" if node in too_old else local_error
            self._peers.send_condition(node, Condition(audit.applied, error, removed_at, lacks_files))

    def announce(self) -> None:
        """Send the condition with the next `poll`, because the others record a run only with its first
        message.
        """
        self._next_report_ns = 0

    def on_report(self, sender: NodeId, condition: Condition, now_ns: int) -> bool:
        """Record another member's condition report.

        Return True if it confirms that this member was removed.
        """
        self.conditions.on_report(sender, condition, now_ns)
        audit = self._node.members[self._group].strategy.audit()
        is_new = not self._memory.was_voter  # this member is joining, which not all others know yet
        if not condition.removed_at or condition.removed_at < audit.committed or is_new:
            self._removers.discard(sender)
            return False
        self._removers.add(sender)
        liars_max = (len(audit.members.voters) - 1) // 3 if self._is_byzantine else 0
        self.is_removed = len(self._removers) > liars_max
        return self.is_removed

    def local_error(self, now_ns: int) -> str:
        """Return why this member is not healthy, or an empty string."""
        if self._node.log.is_full:
            return "its disk is full: it participates again when there is free space"
        if silent_ns := self.disk.unresponsive_ns(now_ns):
            return f"its disk has not responded for {silent_ns // 10**9} s: check the disk"
        if any(member.strategy.audit().quarantined for member in self._node.members.values()):
            return "part of its log was lost: it votes again once the other members have resent it"
        return ""

    def error_of(self, node: NodeId, now_ns: int) -> str:
        """Return why another connected member is not healthy, or an empty string if no problem is known."""
        if node not in self._peers.connected():
            return ""
        if self._memory.releases.is_too_old(node):
            return "runs a release that is too old"
        return self.conditions.error_of(node, now_ns)

    def healthy_members(self, now_ns: int) -> set[NodeId]:
        """Return the members that are currently healthy, as far as this member knows."""
        healthy = {node for node in self._peers.connected() if not self.error_of(node, now_ns)}
        return healthy if self.local_error(now_ns) else healthy | {self._node.node}

    def spare(self, now_ns: int) -> int:
        """Return how many more members may fail."""
        member = self._node.members.get(self._group)
        audit = None if member is None else member.strategy.audit()
        if audit is None or audit.leader == NOBODY:
            return 0
        return failures_tolerated(
            audit.members, self.healthy_members(now_ns), is_byzantine=self._is_byzantine
        )
