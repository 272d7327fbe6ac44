"""Raft: one member of one group. Implements `Strategy`.

After Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm (Extended Version)", and
Ongaro's dissertation (clauses with a dot and a number above 2 are the dissertation's where it says so):
trial votes and checked quorums (9.6), transfer of leadership (3.10), reads without log entries (6.4), joint
consensus (section 6 of the paper).
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Sequence
from typing import Any, Final

from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.membership import has_invalid_entries
from gateway.cluster.consensus.raft.core import Core
from gateway.cluster.consensus.raft.leadership import Leadership
from gateway.cluster.consensus.raft.messages import (
    Append,
    Appended,
    AskRead,
    ReadAt,
    TakeOver,
    Vote,
    Voted,
)
from gateway.cluster.consensus.raft.saved import Saved
from gateway.cluster.consensus.raft.settings import Settings
from gateway.cluster.consensus.reads import PendingReads
from gateway.cluster.consensus.splitmix import SplitMix64
from gateway.cluster.consensus.strategy import (
    NOBODY,
    Audit,
    Healed,
    Led,
    Load,
    Members,
    NodeId,
    Read,
    Ready,
    Record,
    Snapshot,
    Transfer,
)
from gateway.core.errors import LocalProtocolError


class Role(enum.Enum):
    """Figure 4, and the trial before an election (dissertation, 9.6)."""

    FOLLOWER = "follower"
    TRIAL = "trial"
    CANDIDATE = "candidate"
    LEADER = "leader"


class Raft:
    """One member. Everything durable goes through `ready`; see `Strategy` for the verbs."""

    def __init__(self, id: NodeId, saved: Saved, settings: Settings, *, seed: int, now_ns: int) -> None:  # noqa: A002
        """`seed`: other members get other ones, so that their time-outs differ."""
        self._core: Final = Core(id, saved, settings)
        self._settings: Final = settings
        self._chance: Final = SplitMix64(seed)
        self._role = Role.FOLLOWER
        self._leadership: Leadership | None = None
        self._votes: dict[NodeId, bool] = {}
        self._errands: Final = PendingReads(settings.reads_max, settings.election_ns)
        # What we answered to a leader right before a crash may hold its lease: it is not known any more.
        self._heard_ns = now_ns
        self._election_ns = 0
        self._answer: tuple[NodeId, Appended] | None = None
        self._wait_for_leader(now_ns)

    # Messages

    def step(self, sender: NodeId, message: Any, now_ns: int) -> None:
        """A message of another member."""
        entries = getattr(message, "entries", ())
        if entries and has_invalid_entries(entries):
            return
        handle = self._HANDLERS.get(type(message))
        if handle is None or sender == self._core.id:
            return
        if message.term > self._core.term:
            if not self._takes_term(sender, message, now_ns):
                return
            leader = sender if isinstance(message, Append) else NOBODY
            self._follow(message.term, leader, now_ns)
        handle(self, sender, message, now_ns)

    def _takes_term(self, sender: NodeId, message: Any, now_ns: int) -> bool:
        """Whether a higher term is a reason to follow it; else the message may still be answered."""
        if isinstance(message, Vote):
            if message.is_trial:
                self._judge_trial(sender, message, now_ns)
                return False
            return message.is_transfer or not self._hears_leader(now_ns)  # do not be disrupted (4.2.3)
        if isinstance(message, Voted) and message.is_granted:  # of a trial: it names the next term
            if self._role is Role.TRIAL:
                self._count(sender, now_ns, is_granted=True)
            return False
        return True

    def _on_vote(self, sender: NodeId, vote: Vote, now_ns: int) -> None:
        core = self._core
        if vote.term < core.term or vote.is_trial:
            core.agenda.say(sender, Voted(core.term, is_granted=False, is_trial=vote.is_trial))
            return
        # Another member's answer may have brought us to this term while a leader counts on us (6.4.1).
        is_free = core.voted_for == sender or (
            core.voted_for == NOBODY and (vote.is_transfer or not self._hears_leader(now_ns))
        )
        is_free = is_free and core.leader == NOBODY
        if is_free and not core.is_quarantined and self._is_up_to_date(vote):
            if core.voted_for != sender:
                core.set_state(core.term, sender)
            self._wait_for_leader(now_ns)
            core.agenda.promise(sender, Voted(core.term, is_granted=True))
        else:
            core.agenda.say(sender, Voted(core.term, is_granted=False))

    def _is_up_to_date(self, vote: Vote) -> bool:
        """5.4.1: the last entries' terms, then the lengths of the logs."""
        view = self._core.log.view
        return (vote.last_term, vote.last_index) >= (view.last_term, view.last)

    def _on_append(self, sender: NodeId, message: Append, now_ns: int) -> None:
        core = self._core
        if message.term < core.term:
            refusal = Appended(core.term, 0, message.round, is_refused=True, losses=core.losses)
            core.agenda.say(sender, refusal)
            return
        if core.leader != sender:
            self._follow(core.term, sender, now_ns)
        self._heard_ns = now_ns
        self._wait_for_leader(now_ns)
        previous = message.previous_index
        entries = message.entries
        if previous < core.log.committed:  # decided, so equal: begin behind it
            entries = entries[core.log.committed - previous :]
            previous = core.log.committed
        elif core.log.view.term_of(previous) != message.previous_term:
            index, term = core.log.view.agrees_below(previous, message.previous_term)
            refusal = Appended(
                core.term, index, message.round, is_refused=True, hint_term=term, losses=core.losses
            )
            core.agenda.say(sender, refusal)
            return
        verified = previous + len(entries)
        core.log.take(entries)
        core.log.committed = max(core.log.committed, min(message.committed, verified))
        if core.is_quarantined:
            self._look_whole(message)
        if message.entries:
            self._answer = (sender, Appended(core.term, verified, message.round, losses=core.losses))
        else:  # says no more than what is durable already, and so does not wait for the disk
            durable = min(verified, core.log.durable)
            core.agenda.say(sender, Appended(core.term, durable, message.round, losses=core.losses))

    def _look_whole(self, message: Append) -> None:
        """Whether everything that was ever decided is here again.

        What was decided because we once had it was so before the leader knew of our loss: all of that is in
        what it calls decided since, once an entry of its own term is among it.
        """
        core = self._core
        is_durable = message.committed <= core.log.durable
        is_of_now = core.log.view.term_of(message.committed) == core.term
        if is_durable and is_of_now and message.losses == core.losses:
            core.heal()
            core.agenda.events.append(Healed())

    def _on_appended(self, sender: NodeId, answer: Appended, now_ns: int) -> None:
        if self._leadership is not None and answer.term == self._core.term:
            self._leadership.appended(sender, answer, now_ns)  # `ready` looks what is decided with it

    def _on_take_over(self, sender: NodeId, message: TakeOver, now_ns: int) -> None:
        if message.term == self._core.term and sender == self._core.leader and self._may_lead():
            self._campaign(now_ns, is_transfer=True)

    def _on_ask_read(self, sender: NodeId, message: AskRead, now_ns: int) -> None:
        lead = self._leadership
        if lead is None or not lead.read(message.id, sender, now_ns):
            self._core.agenda.say(sender, ReadAt(self._core.term, message.id, 0))

    def _on_read_at(self, sender: NodeId, answer: ReadAt, now_ns: int) -> None:  # noqa: ARG002 - one shape for all
        if not self._errands.end(answer.id):
            return
        if answer.index:
            self._core.agenda.reads.append(Read(answer.id, answer.index))
        else:
            self._core.refuse(answer.id, "the leader cannot answer now")

    # Elections

    def _hears_leader(self, now_ns: int) -> bool:
        """Whether a leader was heard so lately that nobody else may be elected."""
        return now_ns < self._heard_ns + self._settings.election_ns or self._leadership is not None

    def _judge_trial(self, sender: NodeId, vote: Vote, now_ns: int) -> None:
        """Whether we would vote for it; nothing changes here, so nothing must be durable."""
        core = self._core
        would = not core.is_quarantined and not self._hears_leader(now_ns) and self._is_up_to_date(vote)
        core.agenda.say(sender, Voted(vote.term if would else core.term, is_granted=would, is_trial=True))

    def _may_lead(self) -> bool:
        """Whoever is being removed may still be needed, until that is decided (dissertation, 4.2.2)."""
        core = self._core
        before = core.log.membership.before(core.log.committed)
        may = [quorum.all_voters(members) - set(members.witnesses) for members in (core.log.members, before)]
        return core.id in may[0] | may[1] and not core.is_quarantined

    def _campaign(self, now_ns: int, *, is_trial: bool = False, is_transfer: bool = False) -> None:
        core = self._core
        self._set_leader(NOBODY)
        self._role = Role.TRIAL if is_trial else Role.CANDIDATE
        self._votes = {}
        if not is_trial:
            core.set_state(core.term + 1, core.id)
        self._wait_for_leader(now_ns)
        term = core.term + 1 if is_trial else core.term
        vote = Vote(term, core.log.view.last, core.log.view.last_term, is_trial, is_transfer)
        for node in sorted(quorum.all_voters(core.log.members) - {core.id}):
            core.agenda.say(node, vote)
        if is_trial:
            self._votes[core.id] = True
            self._look_elected(now_ns)

    def _on_voted(self, sender: NodeId, answer: Voted, now_ns: int) -> None:
        """Of this term; a trial that is granted names the next one and is counted before."""
        if (
            self._role is (Role.TRIAL if answer.is_trial else Role.CANDIDATE)
            and answer.term == self._core.term
        ):
            self._count(sender, now_ns, is_granted=answer.is_granted and not answer.is_trial)

    def _count(self, voter: NodeId, now_ns: int, *, is_granted: bool) -> None:
        self._votes[voter] = is_granted
        self._look_elected(now_ns)

    def _look_elected(self, now_ns: int) -> None:
        core = self._core
        granted = {node for node, is_granted in self._votes.items() if is_granted}
        refused = self._votes.keys() - granted
        if quorum.is_quorum(core.log.members, granted):
            if self._role is Role.TRIAL:
                self._campaign(now_ns)
            elif (
                core.id in granted
            ):  # without our own durable vote, a crash could make us lead this term twice
                self._lead(now_ns)
        elif quorum.is_lost(core.log.members, refused):
            self._role = Role.FOLLOWER  # until the next time-out

    def _lead(self, now_ns: int) -> None:
        self._role = Role.LEADER
        self._set_leader(self._core.id)
        self._leadership = Leadership(self._core, now_ns)

    def _follow(self, term: int, leader: NodeId, now_ns: int) -> None:
        core = self._core
        if self._leadership is not None:
            self._leadership.end()
            self._leadership = None
        if term > core.term:
            core.set_state(term, NOBODY)
        self._role = Role.FOLLOWER
        self._answer = None
        self._set_leader(leader)
        self._wait_for_leader(now_ns)

    def _set_leader(self, leader: NodeId) -> None:
        if leader != self._core.leader:
            self._core.leader = leader
            self._core.agenda.events.append(Led(leader, self._core.term))

    # Time

    def _wait_for_leader(self, now_ns: int) -> None:
        """5.2: time-outs are random, so that few members become candidates at once."""
        is_asked = self._role is Role.CANDIDATE  # whoever votes alone waits for his disk all the same
        alone = quorum.all_voters(self._core.log.members) == {self._core.id} and not is_asked
        patience_ns = self._settings.election_ns + self._chance.below(self._settings.election_ns)
        self._election_ns = now_ns + (0 if alone else patience_ns)

    def deadline_ns(self) -> int | None:
        """When `tick` has something to do."""
        if self._leadership is not None:
            return self._leadership.deadline_ns()
        return self._election_ns

    def tick(self, now_ns: int) -> None:
        """Heartbeats of a leader, an election where there is none."""
        if self._leadership is not None:
            if not self._leadership.tick(now_ns):
                self._follow(self._core.term, NOBODY, now_ns)
        elif now_ns >= self._election_ns:
            self._give_up_reads(now_ns)
            if self._may_lead():
                self._campaign(now_ns, is_trial=True)
            else:
                self._set_leader(NOBODY)
                self._wait_for_leader(now_ns)

    # What is asked of us

    def propose(self, data: bytes, id: int, now_ns: int) -> None:  # noqa: A002, ARG002 - the protocol's
        """As `Strategy.propose`."""
        lead = self._leadership
        if lead is None:
            self._core.refuse(id, "this member does not lead")
        elif reason := lead.refusal():
            self._core.refuse(id, reason)
        else:
            lead.propose(data)

    def read_index(self, id: int, now_ns: int) -> None:  # noqa: A002
        """As `Strategy.read_index`; a follower asks its leader."""
        core, lead = self._core, self._leadership
        self._give_up_reads(now_ns)
        if lead is not None:
            if not lead.read(id, core.id, now_ns):
                core.refuse(id, f"{self._settings.reads_max} reads wait already")
        elif core.leader == NOBODY:
            core.refuse(id, "there is no leader")
        elif not self._errands.take(id, now_ns):
            core.refuse(id, f"{self._settings.reads_max} reads wait already")
        else:
            core.agenda.say(core.leader, AskRead(core.term, id))

    def _give_up_reads(self, now_ns: int) -> None:
        for id_ in self._errands.late(now_ns):
            self._core.refuse(id_, "the leader did not answer")

    def reconfigure(self, change: Members | Transfer, id: int, now_ns: int) -> None:  # noqa: A002
        """As `Strategy.reconfigure`."""
        lead = self._leadership
        if lead is None:
            reason = "this member does not lead"
        elif isinstance(change, Transfer):
            reason = lead.transfer(change, now_ns)
        else:
            reason = lead.refusal() or lead.change(change)
        if reason:
            self._core.refuse(id, reason)

    # What was done

    def persisted(self, ready_id: int) -> None:
        """As `Strategy.persisted`. What follows from it comes with the next `ready`."""
        self._core.persisted(ready_id)

    def applied(self, upto: int) -> None:
        """As `Strategy.applied`."""
        core = self._core
        core.log.applied = max(core.log.applied, upto)
        core.log.view.trim(core.log.applied, self._settings.memory_bytes)

    def compact(self, upto: int) -> None:
        """As `Strategy.compact`."""
        self._core.log.view.compact(min(upto, self._core.log.applied))

    def snapshot_received(self, sender: NodeId, snapshot: Snapshot, term: int, now_ns: int) -> None:
        """As `Strategy.snapshot_received`."""
        core = self._core
        if term < core.term:
            return
        if term > core.term or core.leader != sender:
            self._follow(term, sender, now_ns)
        self._heard_ns = now_ns
        self._wait_for_leader(now_ns)
        if snapshot.index > core.log.committed:
            if (
                core.log.view.term_of(snapshot.index) == snapshot.term
            ):  # we have it all, and now know that it is decided
                core.log.committed = snapshot.index
            else:
                core.log.replace(snapshot)
        self._answer = (sender, Appended(core.term, core.log.committed, 0, losses=core.losses))

    def entries_loaded(self, load: Load, entries: Sequence[Record], now_ns: int) -> None:  # noqa: ARG002
        """As `Strategy.entries_loaded`."""
        if load.reader == NOBODY:
            self._core.log.fetched(load, entries)
        elif self._leadership is not None:
            self._leadership.loaded(load, entries)

    def unreachable(self, peer: NodeId) -> None:
        """As `Strategy.unreachable`."""
        if self._leadership is not None:
            self._leadership.unreachable(peer)

    def snapshot_sent(self, peer: NodeId, *, is_taken: bool) -> None:
        """As `Strategy.snapshot_sent`."""
        if self._leadership is not None:
            self._leadership.snapshot_sent(peer, is_taken=is_taken)

    # What to do

    def ready(self, now_ns: int) -> Ready | None:
        """As `Strategy.ready`."""
        core = self._core
        if self._role is Role.CANDIDATE and core.voted_durably == core.term:
            self._count(core.id, now_ns, is_granted=True)
        if self._leadership is not None:
            self._leadership.decide()
            if self._leadership.is_removed:  # it steps down once that is decided (6)
                self._follow(core.term, NOBODY, now_ns)
            else:
                self._leadership.ask_rounds(now_ns)
                self._leadership.replicate()
        if self._answer is not None:
            core.agenda.promise(*self._answer)
            self._answer = None
        return core.take()

    def carry(self) -> tuple[Record, ...]:
        """As `Strategy.carry`."""
        return self._core.carry()

    def snapshot_at(self, index: int) -> Snapshot:
        """As `Strategy.snapshot_at`."""
        term = self._core.log.view.term_of(index)
        if term is None or index > self._core.log.applied:
            raise LocalProtocolError(f"raft: no snapshot can be made of entry {index}")
        return Snapshot(index, term, self._core.log.membership.at(index))

    def audit(self) -> Audit:
        """As `Strategy.audit`."""
        core = self._core
        return Audit(
            id=core.id,
            role=self._role.value,
            term=core.term,
            leader=core.leader,
            voted_for=core.voted_for,
            committed=core.log.committed,
            applied=core.log.applied,
            durable=core.log.durable,
            last=core.log.view.last,
            members=core.log.members,
            quarantined=core.is_quarantined,
        )

    _HANDLERS: Final[dict[type, Callable[[Any, NodeId, Any, int], None]]] = {
        Vote: _on_vote,
        Voted: _on_voted,
        Append: _on_append,
        Appended: _on_appended,
        TakeOver: _on_take_over,
        AskRead: _on_ask_read,
        ReadAt: _on_read_at,
    }
