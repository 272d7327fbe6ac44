"""What only a leader does: phase 1 discovers the epoch, phase 2 makes followers equal, phase 3 broadcasts."""

from __future__ import annotations

from collections import deque
from typing import Final

import msgspec

from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.membership import encode_members
from gateway.cluster.consensus.reads import Reads
from gateway.cluster.consensus.replicated_log import Mark, ReplicatedLog
from gateway.cluster.consensus.strategy import (
    NOBODY,
    Kind,
    Load,
    Members,
    NodeId,
    Read,
    Record,
    Transfer,
    WantsSnapshot,
)
from gateway.cluster.consensus.zab.messages import (
    Ack,
    AckEpoch,
    FollowerInfo,
    HandOver,
    NewEpoch,
    Propose,
    ReadAt,
)
from gateway.cluster.consensus.zab.settings import Settings


class _Follower(msgspec.Struct):
    """What a leader knows of a member that acknowledged its epoch."""

    next: int
    match: int = 0
    round: int = 0
    sent: deque[int] = msgspec.field(default_factory=deque)  # the last entry of each message on its way
    is_probing: bool = True  # until it is known where the histories agree, one message at a time
    is_waiting: bool = False  # for an answer to that one, a snapshot or entries from disk


class Leader:
    """From being elected to the end of its epoch.

    `is_over`: look for a leader again. `successor`: who goes on without an election, as soon as there is one.
    """

    def __init__(
        self,
        node: NodeId,
        accepted: int,
        *,
        replicated_log: ReplicatedLog,
        settings: Settings,
        agenda: Agenda[Mark],
        now_ns: int,
    ) -> None:
        """`accepted`: the last epoch that we accepted ourselves."""
        self.epoch = 0  # 0 until a majority has told its own
        self.is_over = False
        self.lead_index = 0  # of the entry that begins the epoch; 0 before phase 2
        self._node: Final = node
        self._log_state: Final = replicated_log
        self._settings: Final = settings
        self._agenda: Final = agenda
        self._infos: dict[NodeId, int] = {node: accepted}
        self._acks: set[NodeId] = set()
        self._followers: dict[NodeId, _Follower] = {}
        self._heard_ns: dict[NodeId, int] = {}
        self._round = 0
        self._reads: Final = Reads(settings.reads_max)
        self._is_full = False  # the numbers of this epoch are used up
        self._transfer = NOBODY
        self._transfer_until_ns = 0
        self.beat_ns = now_ns
        self._quorum_ns = now_ns + settings.election_ns

    # Phase 1: discovery

    def informed(self, sender: NodeId, info: FollowerInfo, now_ns: int) -> bool:
        """A member would follow.

        True where the epoch is known with it: it must be durable before it is told.
        """
        if sender not in quorum.everybody(self._log_state.members):
            return False
        self._heard_ns[sender] = now_ns
        self._infos[sender] = info.accepted
        if self.epoch:
            if info.accepted > self.epoch:
                self.is_over = True
            elif sender not in self._followers:
                self._agenda.promise(sender, NewEpoch(self.epoch))
            return False
        return self.look_informed()

    def look_informed(self) -> bool:
        """Whether a majority has told its epochs."""
        if not quorum.is_quorum(self._log_state.members, self._infos.keys()):
            return False
        self.epoch = max(self._infos.values()) + 1
        for node in self._infos.keys() - {self._node}:
            self._agenda.promise(node, NewEpoch(self.epoch))
        return True

    def acknowledged(self, sender: NodeId, ack: AckEpoch, now_ns: int) -> None:
        """A member accepts no lower epoch any more, and says where its history ends."""
        self._heard_ns[sender] = now_ns
        view = self._log_state.view
        is_voter = sender in quorum.all_voters(self._log_state.members)
        if is_voter and self._knows_more(ack):
            self.is_over = True  # it should lead
            return
        index, _ = view.agrees_below(ack.last_index, ack.last_term)
        self._followers[sender] = _Follower(index + 1)
        if ack.is_promise:
            self._acks.add(sender)
            self._look_acknowledged()
        elif not self.lead_index:
            self.is_over = True  # somebody else used this number; the next one is free

    def _knows_more(self, ack: AckEpoch) -> bool:
        """First by the last epoch whose beginning a history has ("currentEpoch"), then by length."""
        view = self._log_state.view
        return (ack.last_term, ack.last_index) > (view.last_term, view.last)

    def durable_epoch(self) -> None:
        """Our own acceptance of the epoch counts from here on."""
        self._acks.add(self._node)
        self._look_acknowledged()

    def _look_acknowledged(self) -> None:
        """Phase 2 begins: our history is that of the epoch, and its first entry says so."""
        if not self.lead_index and quorum.is_quorum(self._log_state.members, self._acks):
            self.lead_index = self._log_state.view.last + 1
            self._append(Kind.NOTHING, b"")

    # Phase 3: broadcast

    @property
    def is_established(self) -> bool:
        """Whether a majority has the whole history: only then is anything new taken."""
        return 0 < self.lead_index <= self._log_state.committed

    def take(self, kind: Kind, data: bytes) -> str:
        """One more; why not, where it is not taken."""
        replicated_log, settings = self._log_state, self._settings
        if not self.is_established:
            return "this member does not lead yet"
        if self._transfer:
            return f"member {self._transfer} is taking over"
        if replicated_log.view.bytes > settings.undecided_bytes:
            replicated_log.view.trim(replicated_log.applied, settings.memory_bytes)
            if replicated_log.view.bytes > settings.undecided_bytes:
                undecided = replicated_log.view.bytes
                return f"{undecided} bytes are undecided already, at most {settings.undecided_bytes}"
        if self._is_used_up():
            self._is_full = True
            return "the numbers of this epoch are used up: a new one begins"
        self._append(kind, data)
        return ""

    def _is_used_up(self) -> bool:
        """Whether the epoch has one number left: for the end of a change of members."""
        return self._log_state.view.last - self.lead_index >= self._settings.counter_max - 1

    def _append(self, kind: Kind, data: bytes) -> None:
        self._log_state.append((Record(kind, self._log_state.view.last + 1, self.epoch, data),))

    def change(self, wanted: Members) -> str:
        """Begin a change of members; why not, where that is so."""
        replicated_log = self._log_state
        now = replicated_log.members
        if wanted.witnesses:
            return "found witnesses, which this algorithm has not"
        if problem := quorum.problem_of(wanted):
            return problem
        if now.outgoing or replicated_log.membership.changed_at > replicated_log.committed:
            return "another change is under way"
        return self.take(Kind.MEMBERS, encode_members(quorum.transition(wanted, now)))

    def decide(self) -> None:
        """What a majority has is decided, the whole history with the first entry of the epoch."""
        if not self.lead_index:
            return
        replicated_log = self._log_state
        index = quorum.reached(replicated_log.members, self._match_of)
        if index > replicated_log.committed and index >= self.lead_index:
            replicated_log.committed = index
            after = quorum.settled(replicated_log.members)
            if after is not None and replicated_log.membership.changed_at <= index:
                self._append(Kind.MEMBERS, encode_members(after))

    def _match_of(self, node: NodeId) -> int:
        if node == self._node:
            return self._log_state.durable
        follower = self._followers.get(node)
        return 0 if follower is None else follower.match

    def answered(self, sender: NodeId, ack: Ack, now_ns: int) -> None:
        """A follower has so much."""
        self._heard_ns[sender] = now_ns
        follower = self._followers.get(sender)
        if follower is None:
            return
        follower.round = max(follower.round, ack.round)
        if ack.is_behind:
            index, _ = self._log_state.view.agrees_below(ack.index, ack.term)
            if index >= follower.match and not (follower.is_waiting and not follower.is_probing):
                follower.next, follower.is_probing, follower.is_waiting = index + 1, True, False
                follower.sent.clear()
            return
        follower.match = max(follower.match, ack.index)
        while follower.sent and follower.sent[0] <= follower.match:
            follower.sent.popleft()
        if follower.is_probing or follower.next <= follower.match:
            follower.next, follower.is_probing, follower.is_waiting = follower.match + 1, False, False

    def replicate(self) -> None:
        """History and proposals, in order, to everybody who acknowledged the epoch."""
        if not self.lead_index:
            return
        view = self._log_state.view
        for node, follower in self._followers.items():
            while (
                follower.next <= view.last
                and not follower.is_waiting
                and len(follower.sent) < self._settings.in_flight_max
            ):
                if not self._send_next(node, follower):
                    break

    def _send_next(self, node: NodeId, follower: _Follower) -> bool:
        view = self._log_state.view
        term = view.term_of(follower.next - 1)
        if term is None:
            self._wait_aside(follower)
            self._agenda.events.append(WantsSnapshot(node, follower.match))
            return False
        entries = view.read(follower.next, view.last, self._settings.message_bytes)
        if entries is None:
            self._wait_aside(follower)
            self._agenda.loads.append(Load(follower.next, view.first - 1, node))
            return False
        self._send(node, follower, tuple(entries), term)
        return True

    def _wait_aside(self, follower: _Follower) -> None:
        """For a snapshot or entries from disk, which end by themselves."""
        follower.is_waiting, follower.is_probing = True, False

    def _send(
        self, node: NodeId, follower: _Follower, entries: tuple[Record, ...], previous_term: int
    ) -> None:
        previous = follower.next - 1
        committed = self._log_state.committed
        self._agenda.say(node, Propose(self.epoch, previous, previous_term, committed, self._round, entries))
        if follower.is_probing:
            follower.is_waiting = True
        else:
            follower.sent.append(previous + len(entries))
            follower.next = previous + len(entries) + 1

    def loaded(self, load: Load, entries: tuple[Record, ...]) -> None:
        """Entries for a follower came back from the log."""
        follower = self._followers.get(load.reader)
        if follower is None:
            return
        if not entries:  # spoiled on disk, or deleted meanwhile
            self._agenda.events.append(WantsSnapshot(load.reader, follower.match))
            return
        follower.is_waiting, follower.is_probing = False, True
        term_of = self._log_state.view.term_of
        term = term_of(load.first - 1)
        if (
            load.first == follower.next
            and term is not None
            and all(term_of(one.index) == one.term for one in entries)
        ):
            self._send(load.reader, follower, entries, term)

    def snapshot_sent(self, node: NodeId, *, is_taken: bool) -> None:  # noqa: ARG002 - found out again either way
        """Find out where it is now."""
        follower = self._followers.get(node)
        if follower is not None and follower.is_waiting and not follower.is_probing:
            follower.is_waiting, follower.is_probing = False, True
            follower.next = max(follower.next, self._log_state.view.base + 1)

    def unreachable(self, node: NodeId) -> None:
        """What was on its way may be lost."""
        follower = self._followers.get(node)
        if follower is not None and not follower.is_waiting:
            follower.is_probing = True
            follower.next = follower.match + 1
            follower.sent.clear()

    # Time

    def tick(self, now_ns: int) -> None:
        """Heartbeats, and the end where no majority is heard."""
        if self._transfer and now_ns >= self._transfer_until_ns:
            self._transfer = NOBODY
        if now_ns >= self._quorum_ns:
            self._quorum_ns = now_ns + self._settings.election_ns
            since_ns = now_ns - self._settings.election_ns
            heard = {node for node, heard_ns in self._heard_ns.items() if heard_ns >= since_ns}
            if not quorum.is_quorum(self._log_state.members, heard | {self._node}):
                self.is_over = True
                return
        if now_ns >= self.beat_ns:
            self.beat(now_ns)

    def deadline_ns(self) -> int:
        """Of the next heartbeat, or look at who is there."""
        return min(self.beat_ns, self._quorum_ns)

    def beat(self, now_ns: int) -> None:
        """A heartbeat to every follower, which shows too whether something was lost."""
        every_ns = self._settings.heartbeat_ns
        self.beat_ns = (now_ns // every_ns + 1) * every_ns
        if not self.lead_index:
            return  # followers offer themselves until they hear an epoch, and are answered
        self._round += 1
        for node in self._followers.keys() - quorum.everybody(self._log_state.members):
            del self._followers[node]
        view = self._log_state.view
        for node, follower in self._followers.items():
            if follower.is_probing:
                follower.is_waiting = False
            previous = follower.next - 1
            term = view.term_of(previous)
            if term is None:
                previous, term = view.base, view.term_of(view.base) or 0
            self._agenda.say(
                node, Propose(self.epoch, previous, term, self._log_state.committed, self._round)
            )
        self.count_rounds()

    # Reads

    def read(self, id_: int, by: NodeId) -> bool:
        """Answered once a majority has confirmed this epoch. False: too many wait."""
        return self._reads.take(id_, by)

    def ask_rounds(self, now_ns: int) -> None:
        """One heartbeat for all reads that came since the last one."""
        if self.is_established and self._reads.begin(self._round + 1, self._log_state.committed):
            self.beat(now_ns)

    def count_rounds(self) -> None:
        """Reads whose heartbeat a majority has answered."""
        confirmed = quorum.reached(self._log_state.members, self._round_of)
        for asked in self._reads.confirmed(confirmed):
            if asked.by == self._node:
                self._agenda.reads.append(Read(asked.id, asked.index))
            else:
                self._agenda.say(asked.by, ReadAt(self.epoch, asked.id, asked.index))

    def _round_of(self, node: NodeId) -> int:
        if node == self._node:
            return self._round
        follower = self._followers.get(node)
        return 0 if follower is None else follower.round

    def unanswered(self) -> list[int]:
        """Reads asked here that will get no answer from this leader."""
        return self._reads.of(self._node)

    # The end of an epoch

    def transfer(self, change: Transfer, now_ns: int) -> str:
        """Let another member take over; why not, where that is so."""
        if change.to == self._node:
            return f"member {change.to} leads already"
        if change.to not in self._log_state.members.voters:
            return f"member {change.to} cannot lead: it is no voter"
        if not self.is_established:
            return "this member does not lead yet"
        self._transfer = change.to
        self._transfer_until_ns = now_ns + self._settings.election_ns
        return ""

    @property
    def successor(self) -> NodeId:
        """Who leads the next epoch; NOBODY while this one goes on.

        Whoever it is, discovery finds out whether he may: he only gets there sooner than by an election.
        """
        replicated_log = self._log_state
        if self._is_full:
            return self._node
        if self._transfer and self._match_of(self._transfer) == replicated_log.view.last:
            return self._transfer
        is_member = self._node in quorum.all_voters(replicated_log.members)
        if is_member or replicated_log.membership.changed_at > replicated_log.committed:
            return NOBODY
        return max(replicated_log.members.voters, key=self._match_of)

    def hand_over(self, to: NodeId) -> None:
        """Tell it to everybody who follows."""
        for node in self._followers:
            self._agenda.say(node, HandOver(self.epoch, to))
