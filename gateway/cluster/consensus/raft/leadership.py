"""What only a leader does: entries to everybody, what is decided, reads, lease, transfer."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final

import msgspec

from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.membership import encode_members
from gateway.cluster.consensus.raft.core import Core
from gateway.cluster.consensus.raft.messages import Append, Appended, ReadAt, TakeOver
from gateway.cluster.consensus.raft.progress import Pace, Progress
from gateway.cluster.consensus.reads import Reads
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

ROUNDS_MAX: Final = 1024  # heartbeats of which the time is known; older ones give no lease


class Leadership:
    """One term of one leader."""

    def __init__(self, core: Core, now_ns: int) -> None:
        self._core: Final = core
        self._since_ns: Final = now_ns
        self._peers: dict[NodeId, Progress] = {}
        self._round = 0
        self._sent: deque[tuple[int, int]] = deque(maxlen=ROUNDS_MAX)  # (round, when it was sent)
        self._reads: Final = Reads(core.settings.reads_max)
        self._transfer = NOBODY
        self._transfer_until_ns = 0
        self._is_lease_over = False  # somebody was told to take over: it may do so at any time from now on
        self.lease_until_ns = 0
        self.beat_ns = now_ns
        self.quorum_ns = now_ns + core.settings.election_ns
        self._follow_members(core.log.view.last + 1)
        self._append(Kind.NOTHING, b"")

    # Entries in

    def refusal(self) -> str:
        """Why nothing is taken now; empty where it is."""
        core = self._core
        if self._transfer:
            return f"member {self._transfer} is taking over"
        log, most = core.log, core.settings.undecided_bytes
        if log.view.bytes > most:
            log.view.trim(log.applied, core.settings.memory_bytes)
            if log.view.bytes > most:
                return f"{log.view.bytes} bytes are undecided already, at most {most}"
        return ""

    def propose(self, data: bytes) -> None:
        """One more command."""
        self._append(Kind.COMMAND, data)

    def _append(self, kind: Kind, data: bytes) -> None:
        core = self._core
        core.log.append((Record(kind, core.log.view.last + 1, core.term, data),))

    # Members

    def change(self, wanted: Members) -> str:
        """Begin a change; why not, where that is so."""
        core = self._core
        now = core.log.members
        if problem := quorum.problem_of(wanted) or _turned(wanted, now):
            return problem
        if not self._has_decided():  # else two leaders could count different majorities for the same entry
            return "this leader has not decided anything yet, try again"
        if now.outgoing or core.log.membership.changed_at > core.log.committed:
            return "another change is under way"
        witnesses = tuple(sorted({*wanted.witnesses, *now.witnesses}))  # those that leave are needed, too
        joint = msgspec.structs.replace(wanted, outgoing=now.voters, witnesses=witnesses)
        self._enter(joint if set(wanted.voters) != set(now.voters) else wanted)
        return ""

    def _enter(self, members: Members) -> None:
        self._append(Kind.MEMBERS, encode_members(members))
        self._follow_members(self._core.log.view.last)

    def _follow_members(self, first: int) -> None:
        """New ones are sent entries from `first` on."""
        core = self._core
        wanted = quorum.everybody(core.log.members) - {core.id}
        for node in wanted - self._peers.keys():
            self._peers[node] = Progress(first, in_flight_max=core.settings.in_flight_max)
        for node in self._peers.keys() - wanted:
            del self._peers[node]

    def _finish_change(self) -> None:
        """The joint set is decided: the new one holds alone from here on (section 6)."""
        core = self._core
        members = core.log.members
        if members.outgoing and core.log.membership.changed_at <= core.log.committed:
            witnesses = tuple(node for node in members.witnesses if node in members.voters)
            self._enter(msgspec.structs.replace(members, outgoing=(), witnesses=witnesses))

    # Entries out

    def replicate(self) -> None:
        """Send everybody what is new, as far as they can take it."""
        last = self._core.log.view.last
        for node, progress in self._peers.items():
            while progress.next <= last and progress.may_send():
                if not self._send_next(node, progress):
                    break

    def _send_next(self, node: NodeId, progress: Progress) -> bool:
        core = self._core
        view = core.log.view
        if view.term_of(progress.next - 1) is None:
            self._ask_snapshot(node, progress)
            return False
        entries = view.read(progress.next, view.last, core.settings.message_bytes)
        if entries is None:
            progress.pace = Pace.LOAD
            core.agenda.loads.append(Load(progress.next, view.first - 1, node))
            return False
        self._send(node, progress, entries)
        return True

    def _ask_snapshot(self, node: NodeId, progress: Progress) -> None:
        progress.wait_for_snapshot()
        self._core.agenda.events.append(WantsSnapshot(node, progress.match))

    def _send(self, node: NodeId, progress: Progress, entries: Sequence[Record]) -> None:
        core = self._core
        if node in core.log.members.witnesses:
            entries = [
                entry if entry.kind != Kind.COMMAND else Record(entry.kind, entry.index, entry.term)
                for entry in entries
            ]
        previous = progress.next - 1
        previous_term = core.log.view.term_of(previous)
        assert previous_term is not None  # looked at before
        core.agenda.say(
            node,
            Append(
                core.term,
                previous,
                previous_term,
                core.log.committed,
                self._round,
                tuple(entries),
                progress.losses,
            ),
        )
        progress.sent(previous + len(entries))

    def loaded(self, load: Load, entries: Sequence[Record]) -> None:
        """Entries for a member came back from the log."""
        progress = self._peers.get(load.reader)
        if progress is None or progress.pace is not Pace.LOAD:
            return
        if not entries:  # spoiled on disk, or deleted meanwhile
            self._ask_snapshot(load.reader, progress)
            return
        progress.probe()
        term_of = self._core.log.view.term_of
        is_current = all(term_of(entry.index) == entry.term for entry in entries)
        if is_current and load.first == progress.next and term_of(progress.next - 1) is not None:
            self._send(load.reader, progress, entries)

    def unreachable(self, node: NodeId) -> None:
        """What was on its way may be lost; loads and snapshots have their own ends."""
        progress = self._peers.get(node)
        if progress is not None and progress.pace is Pace.STREAM:
            progress.probe(progress.match + 1)

    def snapshot_sent(self, node: NodeId, *, is_taken: bool) -> None:
        """A snapshot for a member is through, or failed."""
        progress = self._peers.get(node)
        if progress is None or progress.pace is not Pace.SNAPSHOT:
            return
        if is_taken:
            progress.snapshot_taken(self._round + 1)
        else:
            progress.probe()

    # Time

    def tick(self, now_ns: int) -> bool:
        """Heartbeats. False where this leader must step down: no quorum heard it for too long (9.6)."""
        if self._transfer and now_ns >= self._transfer_until_ns:
            self._transfer = NOBODY
        if now_ns >= self.quorum_ns:
            self.quorum_ns = now_ns + self._core.settings.election_ns
            if not self._hears_quorum(now_ns):
                return False
        if now_ns >= self.beat_ns:
            self.beat(now_ns)
        return True

    def deadline_ns(self) -> int:
        """Of the next heartbeat, or look at who is there."""
        return min(self.beat_ns, self.quorum_ns)

    def _hears_quorum(self, now_ns: int) -> bool:
        since_ns = now_ns - self._core.settings.election_ns
        heard = {
            node for node, one in self._peers.items() if one.heard_ns is not None and one.heard_ns >= since_ns
        }
        return quorum.is_quorum(self._core.log.members, heard | {self._core.id})

    def beat(self, now_ns: int) -> None:
        """A heartbeat to everybody. They fall on a grid, so that all groups of a member beat together."""
        core = self._core
        every_ns = core.settings.heartbeat_ns
        self.beat_ns = (now_ns // every_ns + 1) * every_ns
        self._round += 1
        self._sent.append((self._round, now_ns))
        for node, progress in self._peers.items():
            progress.beat()
            previous = progress.next - 1
            previous_term = core.log.view.term_of(previous)
            if previous_term is None or progress.pace is Pace.SNAPSHOT:  # its answer says how far it got
                previous, previous_term = core.log.view.last, core.log.view.last_term
            core.agenda.say(
                node,
                Append(
                    core.term,
                    previous,
                    previous_term,
                    core.log.committed,
                    self._round,
                    losses=progress.losses,
                ),
            )
        self._count_rounds()

    # Answers

    def appended(self, sender: NodeId, answer: Appended, now_ns: int) -> None:
        """A member took entries, or refused them."""
        progress = self._peers.get(sender)
        if progress is None:
            return
        progress.heard_ns = now_ns
        view = self._core.log.view
        agreed = view.agrees_below(answer.index, answer.hint_term)[0] if answer.is_refused else 0
        progress.answered(answer, agreed)
        self._count_rounds()
        if sender == self._transfer:
            self._hand_over()

    def decide(self) -> None:
        """An entry is decided once a quorum has it, and it is of this term (5.4.2)."""
        core = self._core
        if core.log.committed == core.log.view.last:
            return
        index = quorum.reached(core.log.members, self._match_of)
        if index > core.log.committed and core.log.view.term_of(index) == core.term:
            core.log.committed = index
            self._finish_change()

    def _match_of(self, node: NodeId) -> int:
        return self._core.log.durable if node == self._core.id else self._peers[node].match

    @property
    def is_removed(self) -> bool:
        """Whether a decided change left us out."""
        core = self._core
        members = core.log.members
        if core.id in members.voters or core.id in members.outgoing:
            return False
        return core.log.membership.changed_at <= core.log.committed

    # Reads (dissertation, 6.4)

    def read(self, id: int, by: NodeId, now_ns: int) -> bool:  # noqa: A002
        """Answer once a quorum has confirmed that we lead; at once within a lease. False: too many wait."""
        core = self._core
        if self._has_decided() and now_ns < self.lease_until_ns and core.settings.lease_reads:
            self._answer(id, by, core.log.committed)
            return True
        return self._reads.take(id, by)

    def ask_rounds(self, now_ns: int) -> None:
        """One heartbeat for all reads that came since the last one."""
        if self._has_decided() and self._reads.begin(self._round + 1, self._core.log.committed):
            self.beat(now_ns)

    def _count_rounds(self) -> None:
        if not self._sent and not self._reads:
            return
        core = self._core
        confirmed = quorum.reached(core.log.members, self._round_of)
        while self._sent and self._sent[0][0] <= confirmed:
            _, sent_ns = self._sent.popleft()
            if not self._is_lease_over:
                self.lease_until_ns = sent_ns + core.settings.lease_ns
        for asked in self._reads.confirmed(confirmed):
            self._answer(asked.id, asked.by, asked.index)

    def _round_of(self, node: NodeId) -> int:
        return self._round if node == self._core.id else self._peers[node].round

    def _answer(self, id: int, by: NodeId, index: int) -> None:  # noqa: A002
        core = self._core
        if by == core.id:
            core.agenda.reads.append(Read(id, index))
        else:
            core.agenda.say(by, ReadAt(core.term, id, index))

    def _has_decided(self) -> bool:
        """Whether an entry of this term is decided: before that, what was decided is not known (8)."""
        return self._core.log.view.term_of(self._core.log.committed) == self._core.term

    def end(self) -> None:
        """Nobody waits for a leader that is none."""
        for id_ in self._reads.of(self._core.id):
            self._core.refuse(id_, "this member leads no more")

    # Transfer (dissertation, 3.10)

    def transfer(self, change: Transfer, now_ns: int) -> str:
        """Let another member take over; why not, where that is so."""
        core, to = self._core, change.to
        if to == core.id:
            return f"member {to} leads already"
        if to not in core.log.members.voters or to in core.log.members.witnesses:
            return f"member {to} cannot lead: it is no voter that keeps data"
        self._transfer = to
        self._transfer_until_ns = now_ns + core.settings.election_ns
        self._hand_over()
        return ""

    def _hand_over(self) -> None:
        progress = self._peers[self._transfer]
        if progress.match == self._core.log.view.last:
            self._is_lease_over = True
            self.lease_until_ns = 0
            self._core.agenda.say(self._transfer, TakeOver(self._core.term))


def _turned(wanted: Members, now: Members) -> str:
    """A witness has no data to become anything else with, and nobody forgets what he has."""
    stay = quorum.everybody(wanted) & quorum.everybody(now)
    turned = stay & (set(wanted.witnesses) ^ set(now.witnesses))
    return (
        f"member {min(turned)} cannot begin or end to be a witness: add it under a new id" if turned else ""
    )
