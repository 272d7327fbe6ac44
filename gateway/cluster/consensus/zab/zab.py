"""Zab state machine for one member of one group. Implements `Strategy`.

Follows Junqueira, Reed and Serafini, "Zab: High-performance broadcast for primary-backup systems" (2011),
preceded by ZooKeeper's leader election. The leader has the newest history of a majority, its epoch is new to
that majority, and nothing is broadcast in the epoch until a majority has the complete history.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

import msgspec

from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.membership import has_invalid_entries
from gateway.cluster.consensus.reads import PendingReads
from gateway.cluster.consensus.replicated_log import Mark, ReplicatedLog
from gateway.cluster.consensus.strategy import (
    NOBODY,
    Audit,
    Kind,
    Led,
    Load,
    Members,
    NodeId,
    Read,
    Ready,
    Record,
    Refused,
    Snapshot,
    Transfer,
)
from gateway.cluster.consensus.zab.election import Election
from gateway.cluster.consensus.zab.leader import Leader
from gateway.cluster.consensus.zab.messages import (
    Ack,
    AckEpoch,
    AskRead,
    FollowerInfo,
    HandOver,
    NewEpoch,
    Notification,
    Propose,
    ReadAt,
    Standing,
    Vote,
)
from gateway.cluster.consensus.zab.saved import Accepted, Saved
from gateway.cluster.consensus.zab.settings import Settings
from gateway.core.errors import LocalProtocolError


class Zab:
    """One Zab member. See `Strategy` for the methods."""

    def __init__(self, id: NodeId, saved: Saved, settings: Settings, *, seed: int, now_ns: int) -> None:  # noqa: A002, ARG002
        """Initialise the member.

        `seed` is unused: the newest history wins an election, so no random timeout is needed.
        """
        self._id: Final = id
        self._settings: Final = settings
        self._agenda: Final = Agenda[Mark]()
        self._log_state: Final = ReplicatedLog(saved.log, self._agenda, apply_bytes=settings.apply_bytes)
        self._accepted = saved.accepted  # last accepted epoch, "f.p" in the paper
        self._accepted_of = saved.accepted_of
        self._followed = NOBODY
        self._leader: Leader | None = None
        self._election: Election | None = None
        self._round = 0
        self._heard_ns = now_ns
        self._ask_ns = now_ns  # when to resend `FollowerInfo` to the leader
        self._is_told = False  # whether the leader's epoch is known to be established
        self._errands: Final = PendingReads(settings.reads_max, settings.election_ns)
        self._look(now_ns)

    # Leader election

    def _look(self, now_ns: int) -> None:
        """Start a leader election (phase 0)."""
        self._leave()
        self._round += 1
        view, members = self._log_state.view, self._log_state.members
        # A removed member may hold the only copy of the entry that removes it, and must lead once more to
        # commit it.
        before = self._log_state.membership.before(self._log_state.committed)
        is_voter = self._id in quorum.all_voters(members) | quorum.all_voters(before)
        own_vote = Vote(view.last_term, view.last, self._id) if is_voter else Vote(-1, 0, NOBODY)
        self._election = Election(
            own_vote, self._round, members, self._settings, self._agenda.say, now_ns, node=self._id
        )

    def _leave(self) -> None:
        """Stop following or leading."""
        if self._leader is not None:
            for id_ in self._leader.unanswered():
                self._refuse(id_, "this member is no longer the leader")
            self._leader = None
        if self._followed != NOBODY:
            self._agenda.events.append(Led(NOBODY, self._accepted))
        self._followed = NOBODY
        self._is_told = False

    def _look_elected(self, now_ns: int) -> None:
        election = self._election
        if election is not None and election.elected is not None:
            self._round = election.round
            self._election = None
            self._join(election.elected, now_ns)

    def _join(self, leader: NodeId, now_ns: int) -> None:
        """Start phase 1 with `leader`, in which discovery checks whether it may lead."""
        self._heard_ns = now_ns
        self._followed = leader
        if leader == self._id:
            self._leader = Leader(
                self._id,
                self._accepted,
                replicated_log=self._log_state,
                settings=self._settings,
                agenda=self._agenda,
                now_ns=now_ns,
            )
            if self._leader.look_informed():
                self._accept_epoch(self._leader.epoch, self._id)
        else:
            self._offer(now_ns)

    def _offer(self, now_ns: int) -> None:
        self._ask_ns = now_ns + self._settings.heartbeat_ns
        self._agenda.say(self._followed, FollowerInfo(self._accepted))

    # Messages

    def step(self, sender: NodeId, message: Any, now_ns: int) -> None:
        """As `Strategy.step`."""
        entries = getattr(message, "entries", ())
        if entries and has_invalid_entries(entries):
            return
        handle = self._HANDLERS.get(type(message))
        if handle is not None and sender != self._id:
            handle(self, sender, message, now_ns)

    def _on_notification(self, sender: NodeId, message: Notification, now_ns: int) -> None:
        if self._election is not None:
            self._election.take(sender, message, now_ns)
            self._look_elected(now_ns)
        elif message.standing is Standing.LOOKING:
            if sender == self._followed and message.round > self._round:  # the leader has stepped down
                self._look(now_ns)
                self._on_notification(sender, message, now_ns)
            else:
                self._tell_standing(sender)
        elif message.standing is Standing.LEADING and sender == self._followed:
            self._heard_ns = now_ns

    def _tell_standing(self, to: NodeId) -> None:
        standing = Standing.FOLLOWING if self._leader is None else Standing.LEADING
        vote = Vote(self._accepted, self._log_state.view.last, self._followed)
        self._agenda.say(to, Notification(self._round, vote, standing))

    def _on_info(self, sender: NodeId, message: FollowerInfo, now_ns: int) -> None:
        if self._leader is None:
            return
        self._tell_standing(sender)  # keep the follower waiting while the epoch is made durable
        if self._leader.informed(sender, message, now_ns):
            self._accept_epoch(self._leader.epoch, self._id)

    def _accept_epoch(self, epoch: int, leader: NodeId) -> None:
        self._accepted, self._accepted_of = epoch, leader
        self._agenda.records.append(self._state())

    def _on_new_epoch(self, sender: NodeId, message: NewEpoch, now_ns: int) -> None:
        """Handle a `NewEpoch` (phase 1). Each epoch is accepted once, from one leader."""
        if sender != self._followed:
            return
        self._heard_ns = now_ns
        if message.epoch > self._accepted:
            self._accept_epoch(message.epoch, sender)
        elif message.epoch < self._accepted:
            self._look(now_ns)
            return
        view = self._log_state.view
        is_promise = self._accepted_of == sender
        self._agenda.promise(sender, AckEpoch(message.epoch, view.last_term, view.last, is_promise))

    def _on_ack_epoch(self, sender: NodeId, message: AckEpoch, now_ns: int) -> None:
        if self._leader is not None and message.epoch == self._leader.epoch:
            self._leader.acknowledged(sender, message, now_ns)

    def _on_hand_over(self, sender: NodeId, message: HandOver, now_ns: int) -> None:
        if sender == self._followed and message.epoch == self._accepted:
            self._leave()
            self._join(message.to, now_ns)

    def _on_propose(self, sender: NodeId, message: Propose, now_ns: int) -> None:
        """Append proposed entries (phases 2 and 3), provided that they directly follow the local history."""
        if sender != self._followed or message.epoch != self._accepted:
            return
        # a majority acknowledged the epoch to the sender, so no other leader can use it
        if self._accepted_of != sender:
            self._accept_epoch(message.epoch, sender)
        replicated_log = self._log_state
        self._heard_ns = now_ns
        previous, entries = message.previous_index, message.entries
        if previous < replicated_log.committed:  # committed entries are identical, so skip them
            entries = entries[replicated_log.committed - previous :]
            previous = replicated_log.committed
        elif replicated_log.view.term_of(previous) != message.previous_term:
            index, term = replicated_log.view.agrees_below(previous, message.previous_term)
            self._agenda.say(sender, Ack(message.epoch, index, message.round, is_behind=True, term=term))
            return
        verified = previous + len(entries)
        replicated_log.take(entries)
        replicated_log.committed = max(replicated_log.committed, min(message.committed, verified))
        if not self._is_told and replicated_log.view.term_of(replicated_log.committed) == message.epoch:
            self._is_told = True
            self._agenda.events.append(Led(sender, message.epoch))
        if message.entries:
            self._agenda.promise(sender, Ack(message.epoch, verified, message.round))
        else:  # acknowledges only what is already durable, so it need not wait for the disk
            self._agenda.say(sender, Ack(message.epoch, min(verified, replicated_log.durable), message.round))

    def _on_ack(self, sender: NodeId, message: Ack, now_ns: int) -> None:
        if self._leader is not None and message.epoch == self._leader.epoch:
            self._leader.answered(sender, message, now_ns)
            self._leader.count_rounds()

    def _on_ask_read(self, sender: NodeId, message: AskRead, now_ns: int) -> None:  # noqa: ARG002 - handler
        if self._leader is None or not self._leader.read(message.id, sender):
            self._agenda.say(sender, ReadAt(self._accepted, message.id, 0))

    def _on_read_at(self, sender: NodeId, message: ReadAt, now_ns: int) -> None:  # noqa: ARG002
        if not self._errands.end(message.id):
            return
        if message.index:
            self._agenda.reads.append(Read(message.id, message.index))
        else:
            self._refuse(message.id, "the leader cannot serve the read now")

    # Time

    def deadline_ns(self) -> int | None:
        """As `Strategy.deadline_ns`."""
        if self._election is not None:
            return self._election.deadline_ns()
        if self._leader is not None:
            return self._leader.deadline_ns()
        lost_ns = self._heard_ns + self._settings.election_ns
        return lost_ns if self._is_told else min(lost_ns, self._ask_ns)

    def tick(self, now_ns: int) -> None:
        """As `Strategy.tick`."""
        self._give_up(now_ns)
        if self._election is not None:
            self._election.tick(now_ns)
            self._look_elected(now_ns)
        elif self._leader is not None:
            self._leader.tick(now_ns)
        elif now_ns >= self._heard_ns + self._settings.election_ns:
            self._look(now_ns)
        elif not self._is_told and now_ns >= self._ask_ns:
            self._offer(now_ns)

    # Requests

    def _refuse(self, id: int, reason: str) -> None:  # noqa: A002 - the field name
        self._agenda.events.append(Refused(id, reason, self._followed if self._is_led() else NOBODY))

    def _is_led(self) -> bool:
        return self._is_told or (self._leader is not None and self._leader.is_established)

    def propose(self, data: bytes, id: int, now_ns: int) -> None:  # noqa: A002, ARG002 - Strategy signature
        """As `Strategy.propose`."""
        reason = (
            "this member is not the leader" if self._leader is None else self._leader.take(Kind.COMMAND, data)
        )
        if reason:
            self._refuse(id, reason)

    def read_index(self, id: int, now_ns: int) -> None:  # noqa: A002
        """As `Strategy.read_index`."""
        too_many = f"{self._settings.reads_max} reads are already pending"
        self._give_up(now_ns)
        if self._leader is not None:
            if not self._leader.read(id, self._id):
                self._refuse(id, too_many)
        elif not self._is_led():
            self._refuse(id, "there is no leader")
        elif not self._errands.take(id, now_ns):
            self._refuse(id, too_many)
        else:
            self._agenda.say(self._followed, AskRead(self._accepted, id))

    def _give_up(self, now_ns: int) -> None:
        for id_ in self._errands.late(now_ns):
            self._refuse(id_, "the leader did not respond")

    def reconfigure(self, change: Members | Transfer, id: int, now_ns: int) -> None:  # noqa: A002
        """As `Strategy.reconfigure`."""
        if self._leader is None:
            reason = "this member is not the leader"
        elif isinstance(change, Transfer):
            reason = self._leader.transfer(change, now_ns)
        else:
            reason = self._leader.change(change)
        if reason:
            self._refuse(id, reason)

    # Completion callbacks

    def persisted(self, ready_id: int) -> None:
        """As `Strategy.persisted`."""
        for mark in self._agenda.persisted(ready_id):
            self._log_state.persisted(mark)
            if self._leader is not None and mark.state == self._leader.epoch > 0:
                self._leader.durable_epoch()

    def applied(self, upto: int) -> None:
        """As `Strategy.applied`."""
        replicated_log = self._log_state
        replicated_log.applied = max(replicated_log.applied, upto)
        replicated_log.view.trim(replicated_log.applied, self._settings.memory_bytes)

    def compact(self, upto: int) -> None:
        """As `Strategy.compact`."""
        self._log_state.view.compact(min(upto, self._log_state.applied))

    def snapshot_received(self, sender: NodeId, snapshot: Snapshot, term: int, now_ns: int) -> None:
        """As `Strategy.snapshot_received`.

        This is phase 2 for a follower that has fallen behind the leader's log.
        """
        if sender != self._followed or term != self._accepted:
            return
        replicated_log = self._log_state
        self._heard_ns = now_ns
        if snapshot.index > replicated_log.committed:
            if replicated_log.view.term_of(snapshot.index) == snapshot.term:
                replicated_log.committed = snapshot.index
            else:
                replicated_log.replace(snapshot)
        self._agenda.promise(sender, Ack(term, replicated_log.committed, 0))

    def entries_loaded(self, load: Load, entries: Sequence[Record], now_ns: int) -> None:  # noqa: ARG002
        """As `Strategy.entries_loaded`."""
        if load.reader == NOBODY:
            self._log_state.fetched(load, entries)
        elif self._leader is not None:
            self._leader.loaded(load, tuple(entries))

    def _state(self) -> Record:
        return Record(Kind.STATE, 0, self._accepted, msgspec.msgpack.encode(Accepted(self._accepted_of)))

    def carry(self) -> tuple[Record, ...]:
        """As `Strategy.carry`."""
        return (self._state(),)

    def snapshot_at(self, index: int) -> Snapshot:
        """As `Strategy.snapshot_at`."""
        term = self._log_state.view.term_of(index)
        if term is None or index > self._log_state.applied:
            raise LocalProtocolError(f"zab: cannot snapshot entry {index}")
        return Snapshot(index, term, self._log_state.membership.at(index))

    def snapshot_sent(self, peer: NodeId, *, is_taken: bool) -> None:
        """As `Strategy.snapshot_sent`."""
        if self._leader is not None:
            self._leader.snapshot_sent(peer, is_taken=is_taken)

    def unreachable(self, peer: NodeId) -> None:
        """As `Strategy.unreachable`."""
        if self._leader is not None:
            self._leader.unreachable(peer)

    # Output

    def ready(self, now_ns: int) -> Ready | None:
        """As `Strategy.ready`."""
        leader = self._leader
        if leader is not None:
            was_established = leader.is_established
            leader.decide()
            if leader.is_established and not was_established:
                self._agenda.events.append(Led(self._id, leader.epoch))
            if leader.is_over:
                self._look(now_ns)
            elif successor := leader.successor:
                leader.hand_over(successor)
                self._leave()
                self._join(successor, now_ns)
            else:
                leader.ask_rounds(now_ns)
                leader.replicate()
        committed = self._log_state.take_committed()
        if self._agenda.is_empty() and not committed:
            return None
        return self._agenda.take(committed, Mark(self._log_state.view.last, self._accepted))

    def audit(self) -> Audit:
        """As `Strategy.audit`."""
        replicated_log, leader = self._log_state, self._leader
        role = "looking" if self._election is not None else "follower"
        if leader is not None:
            role = "leader" if leader.is_established else "candidate"
        return Audit(
            id=self._id,
            role=role,
            term=self._accepted,
            leader=self._followed if self._is_led() else NOBODY,
            voted_for=self._accepted_of,
            committed=replicated_log.committed,
            applied=replicated_log.applied,
            durable=replicated_log.durable,
            last=replicated_log.view.last,
            members=replicated_log.members,
        )

    _HANDLERS: Final[dict[type, Callable[[Any, NodeId, Any, int], None]]] = {
        Notification: _on_notification,
        FollowerInfo: _on_info,
        NewEpoch: _on_new_epoch,
        AckEpoch: _on_ack_epoch,
        HandOver: _on_hand_over,
        Propose: _on_propose,
        Ack: _on_ack,
        AskRead: _on_ask_read,
        ReadAt: _on_read_at,
    }
