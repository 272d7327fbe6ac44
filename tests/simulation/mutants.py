"""Hand-written mutants of Raft members, which check that the simulator detects real bugs.

Each replaces one decision in the production code. Only the invariants (`tests.cluster.consensus.invariants`)
and
the client histories may detect it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

import msgspec
import pytest

from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.membership import Membership
from gateway.cluster.consensus.raft.leadership import Leadership
from gateway.cluster.consensus.raft.messages import Append, Vote, Voted
from gateway.cluster.consensus.raft.raft import Raft
from gateway.cluster.consensus.replicated_log import ReplicatedLog
from gateway.cluster.consensus.strategy import Members, NodeId, Record, Snapshot
from gateway.cluster.keyvalue.store import Session, Store
from gateway.cluster.server.member import Member
from tests.disk.faulty import FaultyFileSystem
from tests.simulation import schedules

Patch = pytest.MonkeyPatch


def commits_an_older_term_by_counting(patch: Patch) -> None:
    """5.4.2, figure 8."""

    def decide(self: Leadership) -> None:
        core = self._core
        index = quorum.quorum_value(core.log.members, self._match_index)
        if index > core.log.committed:
            core.log.committed = index
            self._finish_change()

    patch.setattr(Leadership, "decide", decide)


def truncates_without_a_conflict(patch: Patch) -> None:
    """5.3: a late, short message must not shorten the log."""

    def take(self: ReplicatedLog, entries: Sequence[Record]) -> None:
        fresh = [entry for entry in entries if entry.index > self.committed]
        if fresh:
            if self.view.last >= fresh[0].index:
                self.truncate(fresh[0].index)
            self.append(tuple(fresh))

    patch.setattr(ReplicatedLog, "merge", take)


def responds_before_vote_is_durable(patch: Patch) -> None:
    """Figure 2: updated on stable storage before responding to RPCs."""
    promise = Agenda.send_when_durable

    def hasty(self: Agenda[Any], to: NodeId, message: Any) -> None:
        (self.send if isinstance(message, Voted) else lambda *args: promise(self, *args))(to, message)

    patch.setattr(Agenda, "send_when_durable", hasty)


def responds_before_entries_are_durable(patch: Patch) -> None:
    """The same for entries."""
    patch.setattr(Agenda, "send_when_durable", lambda self, to, message: self.send(to, message))


def commits_unverified_entries(patch: Patch) -> None:
    """Figure 2: min(leaderCommit, index of last new entry)."""
    on_append = Raft._on_append

    def careless(self: Raft, sender: NodeId, message: Append, now_ns: int) -> None:
        on_append(self, sender, message, now_ns)
        core = self._core
        if message.term == core.term:
            core.log.committed = max(core.log.committed, min(message.committed, core.log.view.last))

    patch.setitem(Raft._HANDLERS, Append, careless)


def confirms_overwritten_entries(patch: Patch) -> None:
    """Completion of an old write says nothing about the entries that replaced it."""

    def forget(self: ReplicatedLog, index: int) -> None:
        self.durable = min(self.durable, index - 1)

    patch.setattr(ReplicatedLog, "_mark_not_durable_from", forget)


def counts_a_vote_twice(patch: Patch) -> None:
    """A duplicated message must count as one vote."""
    count = Raft._count

    def twice(self: Raft, voter: NodeId, now_ns: int, *, is_granted: bool) -> None:
        if is_granted and self._votes.get(voter):
            spare = next((node for node in self._core.log.members.voters if node not in self._votes), voter)
            self._votes[spare] = True
        count(self, voter, now_ns, is_granted=is_granted)

    patch.setattr(Raft, "_count", twice)


def reads_before_it_decided_anything(patch: Patch) -> None:
    """8: a leader does not know at first which entries are committed."""
    patch.setattr(Leadership, "_has_decided", lambda self: True)


def grants_votes_during_lease(patch: Patch) -> None:
    """Lease reads require followers to reject votes while they are in contact with a leader."""
    patch.setattr(Raft, "_has_live_leader", lambda self, now_ns: False)


def keeps_its_lease_after_handing_over(patch: Patch) -> None:
    """The target of a leadership transfer does not wait for the lease to expire."""
    hand_over = Leadership._hand_over

    def keep(self: Leadership) -> None:
        until_ns = self.lease_until_ns
        hand_over(self)
        self.lease_until_ns, self._is_lease_over = until_ns, False

    patch.setattr(Leadership, "_hand_over", keep)


def keeps_members_that_were_written_over(patch: Patch) -> None:
    """6: a server uses the latest configuration in its log; a truncated one no longer applies."""
    patch.setattr(Membership, "truncate", lambda self, index: None)


def forgets_sessions_in_snapshots(patch: Patch) -> None:
    """A request that completed before a snapshot would be executed again after it."""

    encode_pieces = Store.encode_chunks

    def encode(self: Store) -> Iterator[bytes]:
        sessions = self._state.sessions
        self._state.sessions = {
            number: Session(session.heard, session.settled) for number, session in sessions.items()
        }
        chunks = encode_pieces(self)
        self._state.sessions = sessions
        return chunks

    patch.setattr(Store, "encode_chunks", encode)


def believes_a_single_voter_at_once(patch: Patch) -> None:
    """Even with a quorum of one, an entry only counts once it is durable."""
    match_of = Leadership._match_index

    def hasty(self: Leadership, node: NodeId) -> int:
        return self._core.log.view.last if node == self._core.id else match_of(self, node)

    patch.setattr(Leadership, "_match_index", hasty)


def installs_an_older_snapshot(patch: Patch) -> None:
    """Figure 13: a snapshot of entries that are already known changes nothing."""

    def received(self: Raft, sender: NodeId, snapshot: Snapshot, term: int, now_ns: int) -> None:
        core = self._core
        if term >= core.term:
            self._become_follower(term, sender, now_ns)
            core.log.replace(snapshot)

    patch.setattr(Raft, "snapshot_received", received)


def uses_stale_snapshot_index(patch: Patch) -> None:
    """If a snapshot's index is lower than its state, an entry is applied twice."""
    snapshot_at = Raft.snapshot_at
    patch.setattr(Raft, "snapshot_at", lambda self, index: snapshot_at(self, max(1, index - 1)))


def does_not_sync_directories(patch: Patch) -> None:
    """A file whose directory entry is not durable disappears in a power cut."""
    patch.setattr(FaultyFileSystem, "sync_directory", lambda self, directory: None)


def trusts_unsynced_data_after_kill(patch: Patch) -> None:
    """Data that is readable after a kill may still be lost in a power cut."""
    patch.setattr("gateway.disk.recovery._make_durable", lambda _filesystem, _directory: None)


def expires_leases_by_local_clock(patch: Patch) -> None:
    """Every member must end a lease at the same entry."""
    tick = Member.tick

    def early(self: Member, now_ns: int) -> None:
        tick(self, now_ns)
        seen: dict[int, int] = self.__dict__.setdefault("seen", {})
        for number, lease in self.store.leases().items():
            if now_ns >= seen.setdefault(number, now_ns) + lease.ttl_ms * 1_000_000:
                for key in list(lease.keys):
                    self.store._remove(key, self.store.revision)

    patch.setattr(Member, "tick", early)


def changes_members_before_the_last_change_is_decided(patch: Patch) -> None:
    """Dissertation, 4.3. Joint sets need no entry of the leader's own term besides; ours waits for both."""

    def change(self: Leadership, requested: Members) -> str:
        self._append_membership(msgspec.structs.replace(requested, outgoing=self._core.log.members.voters))
        return ""

    patch.setattr(Leadership, "change", change)


def votes_before_log_is_complete(patch: Patch) -> None:
    """Having one committed entry of this term does not imply having all entries acknowledged earlier."""

    def check(self: Raft, message: Append) -> None:
        if self._core.log.view.term_of(self._core.log.committed) == self._core.term:
            self._core.end_quarantine()

    patch.setattr(Raft, "_check_log_complete", check)


def votes_in_a_newer_term_while_a_leader_counts_on_it(patch: Patch) -> None:
    """A lease does not end because its holder's follower hears of a newer term."""
    on_vote = Raft._on_vote

    def free(self: Raft, sender: NodeId, vote: Vote, now_ns: int) -> None:
        last_contact_ns, self._leader_contact_ns = self._leader_contact_ns, -(1 << 60)
        on_vote(self, sender, vote, now_ns)
        self._leader_contact_ns = last_contact_ns

    patch.setitem(Raft._HANDLERS, Vote, free)


class Mutant(NamedTuple):
    """A mutation and the scenario that exposes it: a transcript name or a schedule function."""

    patch: Callable[[Patch], None]
    schedule: str | Callable[[], None]
    is_found_by_chance: bool = False  # also detected by one of a few random seeds


MUTANTS = (
    Mutant(commits_an_older_term_by_counting, "an-older-term-is-not-counted"),
    Mutant(truncates_without_a_conflict, "a-late-message-shortens-no-log"),
    Mutant(responds_before_vote_is_durable, "a-vote-is-on-disk-before-it-is-given"),
    Mutant(
        responds_before_entries_are_durable, "entries-are-on-disk-before-they-count", is_found_by_chance=True
    ),
    Mutant(commits_unverified_entries, "only-what-was-compared-is-decided"),
    Mutant(confirms_overwritten_entries, "a-late-disk-confirms-nothing-that-was-written-over"),
    Mutant(counts_a_vote_twice, "a-vote-that-comes-twice-is-one"),
    Mutant(reads_before_it_decided_anything, "a-new-leader-reads-once-it-has-decided-something"),
    Mutant(grants_votes_during_lease, "a-lease-is-kept-by-followers"),
    Mutant(keeps_its_lease_after_handing_over, "a-lease-ends-with-the-order-to-take-over"),
    Mutant(votes_in_a_newer_term_while_a_leader_counts_on_it, "a-lease-is-kept-in-a-newer-term-too"),
    Mutant(changes_members_before_the_last_change_is_decided, "one-change-of-members-at-a-time"),
    Mutant(keeps_members_that_were_written_over, "members-that-were-written-over-do-not-hold"),
    Mutant(believes_a_single_voter_at_once, "a-single-voter-waits-for-its-disk", is_found_by_chance=True),
    Mutant(installs_an_older_snapshot, "an-older-snapshot-changes-nothing"),
    Mutant(votes_before_log_is_complete, "a-member-that-lost-entries-votes-once-it-has-all"),
    Mutant(forgets_sessions_in_snapshots, schedules.retries_after_snapshot),
    Mutant(uses_stale_snapshot_index, schedules.starts_from_a_snapshot),
    Mutant(does_not_sync_directories, schedules.writes_and_loses_power, is_found_by_chance=True),
    Mutant(trusts_unsynced_data_after_kill, schedules.is_killed_between_write_and_sync),
    Mutant(expires_leases_by_local_clock, schedules.lets_a_lease_run_out),
)
