"""One member of one group.

It executes the consensus algorithm's output in the order that durability requires.

It does no I/O itself: the log, the network and threads are behind `MemberIO`, which the simulator also
implements.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Any, Final

import msgspec

from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.strategy import (
    NOBODY,
    ByzantineStrategy,
    Checkpointing,
    Compactable,
    Event,
    Kind,
    Load,
    Members,
    NodeId,
    Ready,
    Record,
    Replied,
    RequestRejected,
    Snapshot,
    Strategy,
    Transfer,
    Transit,
    WantsSnapshot,
)
from gateway.cluster.keyvalue.leases import Leases
from gateway.cluster.keyvalue.reserved_keys import RESERVED_ERROR, changes_reserved_keys, needs_current_copy
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.membership.releases import MemberReleases
from gateway.cluster.server.byzantine_member import ByzantineMember, as_byzantine_strategy
from gateway.cluster.server.log import GroupId, MemberLog
from gateway.cluster.server.member_io import Forward, Forwarded, Join, MemberIO, SnapshotPolicy
from gateway.cluster.server.parts import GotPart, Outline, SnapshotTransfer, WantParts
from gateway.cluster.server.requests import Rejection, RequestResult, Requests, ResultCallback, UnknownOutcome
from gateway.cluster.server.restore_skip import RestoreSkip
from gateway.cluster.server.retention import LogRetention
from gateway.cluster.server.snapshots import NewSnapshot, check_snapshot, decode_verified_state
from gateway.cluster.wire.commands import (
    Operation,
    Outcome,
    Request,
    Skip,
    decode_request,
    encode_request,
    min_format_version,
    operation_error,
)
from gateway.core.bounded import QueueLevel
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.disk.written_formats import version_to_write

JOIN_ENTRIES: Final = 1_000  # a learner becomes a voter once it lags by at most this many entries
JOIN_EVERY_NS: Final = 1_000_000_000
POLL_INTERVAL_NS: Final = 100_000_000  # interval for checking request timeouts
LOAD_BYTES: Final = 1 << 20  # bytes of log read for one `Load`
_LEADERLESS: Final = "there is no leader: more than half of the members must be able to reach each other"


def _ignore(_: object) -> None:
    """Ignore the argument. This is the default callback."""


def _nothing() -> None:
    """Do nothing. This is the default completion callback."""


def store_from(data: bytes, snapshot: Snapshot, node: NodeId, strategy: Strategy) -> Store:
    """Return the store that member `node` has after a snapshot with the verified content `data`."""
    if node in snapshot.members.witnesses:
        store = Store()
    else:
        store = Store.decode(
            decode_verified_state(data), keeps_insertion_order=as_byzantine_strategy(strategy) is not None
        )
    store.skip(snapshot.index)
    return store


class Member:
    """Drives one group's strategy and store.

    Call `pump` after every other call, to execute the resulting actions.
    """

    def __init__(
        self,
        node: NodeId,
        group: GroupId,
        strategy: Strategy,
        *,
        store: Store,
        log: MemberLog,
        member_io: MemberIO,
        first_id: int,
        snapshot_policy: SnapshotPolicy,
        is_joining: bool = False,
    ) -> None:
        """`first_id` is the first request ID; IDs must not repeat across runs.

        With `is_joining`, the member sends join requests until it is a voter.
        """
        self.node: Final = node
        self.group: Final = group
        self.strategy: Final = strategy
        self.store = store
        self.leader = NOBODY
        self.on_event: Callable[[Event], None] = _ignore
        self.on_applied: Callable[[int], None] = _ignore
        self.releases = MemberReleases()  # of the other members
        self.restore_skip: Final = RestoreSkip(first_id)
        self._log: Final = log
        self._io: Final = member_io
        self._store_version: Final = version_to_write("store")
        self._requests: Final = Requests(first_id, self._reply)
        byzantine_strategy = as_byzantine_strategy(strategy)
        self.byzantine: Final = (
            None
            if byzantine_strategy is None
            else ByzantineMember(node, byzantine_strategy, self._requests.finish, snapshot_policy.part_bytes)
        )
        self._parts: Final = (
            None
            if byzantine_strategy is None
            else self._create_parts(byzantine_strategy, snapshot_policy.part_bytes)
        )
        self._changes: list[int] = []  # IDs of the membership changes requested since the last `pump`
        self._is_joining = is_joining
        self._join_ns = 0
        self._next_poll_ns = 0
        # pending reads as (index that must be applied first, request ID)
        self._reads_at: list[tuple[int, int]] = []
        self._snapshot_index = store.applied_index
        self._applied_bytes = 0  # size of the entries applied since the last snapshot
        # stores of received snapshots by (index, term), kept until the next `pump`
        self._received: dict[tuple[int, int], Store] = {}
        self._snapshot_policy: Final = snapshot_policy
        self._retention: Final = LogRetention(snapshot_policy)
        self._is_saving = False
        self._pending_snapshots: dict[NodeId, WantsSnapshot] = {}  # snapshots that cannot be sent yet
        self._sending_snapshots: Final[set[NodeId]] = set()
        self._transit = Transit()
        self._leases: Final = Leases()
        self._is_pending = False  # whether a log write is not yet durable

    def _create_parts(self, byzantine_strategy: ByzantineStrategy, part_bytes: int) -> SnapshotTransfer:
        return SnapshotTransfer(
            send=lambda to, message: self._io.post(to, self.group, message),
            read=lambda done: self._io.read_snapshot(self.group, done),
            is_vouched=byzantine_strategy.is_vouched,
            on_complete=lambda sender, data, now_ns: self._store_snapshot(sender, 0, data, now_ns, _nothing),
            ask_another=byzantine_strategy.want_state,
            part_bytes=part_bytes,
        )

    # Messages

    def receive(self, sender: NodeId, message: Any, now_ns: int) -> None:
        """Handle a message from another member."""
        if isinstance(message, Forward):
            self._handle_forward(sender, message, now_ns)
        elif isinstance(message, Forwarded):
            self._requests.finish(message.id, message.answer or Rejection(message.refusal))
        elif isinstance(message, Join):
            self._handle_join(sender, message, now_ns)
        elif isinstance(message, Outline | WantParts | GotPart):
            if self._parts is not None:
                self._parts.step(sender, message, now_ns)
        else:
            self.strategy.step(sender, message, now_ns)

    def receive_snapshot(
        self, sender: NodeId, term: int, data: bytes, now_ns: int, on_stored: Callable[[], None]
    ) -> None:
        """Handle a complete snapshot from another member, and call `on_stored` once it is durable.

        Raises `RemoteProtocolError` if it is corrupted.
        """
        if self.byzantine is None:
            # with PBFT it could be forged, so `SnapshotTransfer` fetches verified chunks instead
            self._store_snapshot(sender, term, data, now_ns, on_stored)

    def _store_snapshot(
        self, sender: NodeId, term: int, data: bytes, now_ns: int, on_stored: Callable[[], None]
    ) -> None:
        snapshot, _ = check_snapshot(data)
        store = Store()

        def decode() -> bytes:  # runs on the thread that saves it: a large store takes seconds
            nonlocal store
            store = store_from(data, snapshot, self.node, self.strategy)
            return data

        def saved() -> None:
            self._received = {(snapshot.index, snapshot.term): store}
            self.strategy.snapshot_received(sender, snapshot, term, now_ns)
            on_stored()
            self._io.wake()

        self._io.save_snapshot(self.group, decode, saved)

    def set_transit(self, sending: Collection[NodeId], receiving: Collection[NodeId]) -> None:
        """Report the busy lines, as in `Transit`. Call this after the messages of a `pump` have been sent."""
        before = self._transit
        if not (sending or receiving or before.sending or before.receiving):
            return
        self._transit = Transit(frozenset(sending), frozenset(receiving))
        if self._transit != before:
            self.strategy.on_transit(self._transit)
            self._io.wake()

    # Requests

    def submit(
        self, operation: Operation, on_result: ResultCallback, now_ns: int, *, until_ns: int,
        session: int = 0,
        serial: int = 0, settled: int = 0, may_change_reserved: bool = False,
    ) -> None:  # fmt: skip
        """Propose a change to the store, or forward it to the leader. `on_result` is called exactly once."""

        def propose() -> None:
            if not may_change_reserved and changes_reserved_keys(operation, self.store):
                on_result(Outcome(self.store.revision, is_done=False, error=RESERVED_ERROR))
                return
            if (
                problem := operation_error(operation)
                or self._unavailable_reason()
                or self._version_error(operation)
            ):
                on_result(Rejection(problem))
                return
            id_ = self._requests.add(on_result, until_ns)
            if id_:
                request = Request(id_, operation, session, serial, settled)
                self._propose_or_forward(encode_request(request), id_, now_ns)

        def on_current(error: Rejection | UnknownOutcome | None) -> None:
            if error is None:
                propose()
                self._io.wake()
            else:
                on_result(error)

        if may_change_reserved or self.byzantine is not None or not needs_current_copy(operation, self.store):
            propose()
        else:
            self.read(on_current, now_ns, until_ns=until_ns)

    def _version_error(self, operation: Operation | Skip) -> str:
        """Return why some member could not apply an operation, or an empty string."""
        version = min_format_version(operation)
        if version == 1:
            return ""
        if version > self._store_version:
            return (
                "this release is on probation, and the previous release could not read this operation "
                "in the log"
            )
        members = self.strategy.audit().members
        return self.releases.store_error(
            version, quorum.all_members(members) - {self.node, *members.witnesses}
        )

    def _unavailable_reason(self) -> str:
        """Return why nothing can be committed at the moment, or an empty string."""
        if self.leader != NOBODY or self.byzantine is not None:
            return ""
        return _LEADERLESS if self.strategy.audit().leader == NOBODY else ""

    def _propose(self, data: bytes, id_: int, now_ns: int) -> None:
        self._skip_if_restored(now_ns)
        self.strategy.propose(data, id_, now_ns)

    def _skip_if_restored(self, now_ns: int) -> None:
        if self.store.revision < self.restore_skip.min_revision and (
            entry := self.restore_skip.entry(self.strategy.audit().members, self.releases)
        ):
            self.strategy.propose(entry, 0, now_ns)  # only the leader's is accepted, except with PBFT

    def _propose_or_forward(self, data: bytes, id_: int, now_ns: int) -> None:
        if self.leader in {NOBODY, self.node} or self.byzantine is not None:
            self._propose(data, id_, now_ns)
        else:
            self._io.post(self.leader, self.group, Forward(data))

    def _handle_forward(self, sender: NodeId, message: Forward, now_ns: int) -> None:
        if self.byzantine is not None:
            return  # with PBFT, each member signs and submits its own requests
        try:
            request = decode_request(message.data)
        except DECODE_ERRORS:
            return  # the sender times out and reports an unknown outcome
        if problem := self._version_error(request.operation):  # the sender's release may not check
            self._reply(sender, request.id, Rejection(problem))
            return
        local_id = self._requests.add_forwarded(sender, request.id, now_ns)
        if local_id:
            self._propose(encode_request(msgspec.structs.replace(request, id=local_id)), local_id, now_ns)

    def _reply(self, to: NodeId, number: int, result: Outcome | Rejection) -> None:
        if isinstance(result, Outcome):
            self._io.post(to, self.group, Forwarded(number, result))
        else:
            self._io.post(to, self.group, Forwarded(number, None, result.reason))

    def read(
        self, on_result: Callable[[Rejection | UnknownOutcome | None], None], now_ns: int, *, until_ns: int
    ) -> None:
        """Call `on_result(None)` once `store` includes every write acknowledged so far, or call it with an
        error.
        """
        if self.node in self.strategy.audit().members.witnesses:
            on_result(Rejection("this member is a witness: it votes but stores no data"))
            return
        if problem := self._unavailable_reason():
            on_result(Rejection(problem))
            return

        def passed(result: RequestResult) -> None:
            on_result(None if isinstance(result, Outcome) else result)

        id_ = self._requests.add(passed, until_ns)
        if id_:
            self.strategy.read_index(id_, now_ns)

    def change(
        self, target: Members | Transfer, on_result: ResultCallback, now_ns: int, *, until_ns: int
    ) -> None:
        """Start a membership change or a leadership transfer.

        This works only on the leader. `strategy.audit` shows the progress.
        """
        if problem := self._unavailable_reason():
            on_result(Rejection(problem))
            return
        id_ = self._requests.add(on_result, until_ns)
        if id_:
            self._changes.append(id_)
            self.strategy.reconfigure(target, id_, now_ns)
            self._io.wake()

    # Time

    def tick(self, now_ns: int) -> None:
        """Handle the algorithm's timeouts, request timeouts and expired leases."""
        deadline_ns = self.strategy.deadline_ns()
        if deadline_ns is not None and now_ns >= deadline_ns:
            self.strategy.tick(now_ns)
        self._next_poll_ns = now_ns + POLL_INTERVAL_NS
        self._requests.expire(now_ns)
        if self.byzantine is not None:
            self.byzantine.expire(now_ns)
        if self._parts is not None:
            self._parts.tick(now_ns, self._transit.receiving)
        self._end_leases(now_ns)
        if self._is_joining and now_ns >= self._join_ns:
            self._join_ns = now_ns + JOIN_EVERY_NS
            self._request_join()
        pending, self._pending_snapshots = self._pending_snapshots, {}
        for request in pending.values():
            self._send_snapshot(request)

    def deadline_ns(self) -> int | None:
        """Return when `tick` is due: at the algorithm's deadline, and every `POLL_INTERVAL_NS` while anything
        is
        waiting for a response.
        """
        due_ns = self.strategy.deadline_ns()
        if not (self._is_joining or self._pending_snapshots or self._requests.are_waiting):
            return due_ns
        return self._next_poll_ns if due_ns is None else min(due_ns, self._next_poll_ns)

    def restart_lease(self, lease: int) -> bool:
        """Restart this member's count of a lease's time. Return False if the lease cannot be extended."""
        if self.byzantine is not None or lease not in self.store.leases():
            return False
        self._leases.restart(lease)
        return True

    def _end_leases(self, now_ns: int) -> None:
        # with PBFT every member revokes leases, because the leader may never do it
        if self.leader != self.node and self.byzantine is None:
            self._leases.clear()
            return
        for ended in self._leases.due(self.store, now_ns):
            self._propose(encode_request(Request(0, ended)), 0, now_ns)

    # Joining

    def stop_joining(self) -> None:
        """Stop sending join requests, so that a member that was removed does not rejoin automatically."""
        self._is_joining = False

    def _request_join(self) -> None:
        members = self.strategy.audit().members
        if self.node in members.voters:
            self._is_joining = False
            return
        for node in members.voters:
            self._io.post(node, self.group, Join(self.store.applied_index))

    def _handle_join(self, sender: NodeId, message: Join, now_ns: int) -> None:
        """Handle a join request: add the sender as a learner, and make it a voter once it has nearly caught
        up.

        A lagging voter would only delay commits.
        """
        audit = self.strategy.audit()
        members = audit.members
        # with PBFT, each member approves the change itself
        if self.byzantine is not None and sender not in members.voters:
            self.strategy.reconfigure(Members((*members.voters, sender)), 0, now_ns)
        if self.byzantine is not None or audit.leader != self.node or members.outgoing:
            return
        if sender in members.voters:
            if message.applied < audit.committed:
                return  # it learns that it is a voter when it catches up
            # a founding member that was started with `join`: repeat the membership for it
            new_members = members
        elif sender not in members.learners:
            new_members = msgspec.structs.replace(members, learners=(*members.learners, sender))
        elif audit.committed - message.applied <= JOIN_ENTRIES:
            others = tuple(node for node in members.learners if node != sender)
            new_members = msgspec.structs.replace(members, voters=(*members.voters, sender), learners=others)
        else:
            return
        self.strategy.reconfigure(new_members, 0, now_ns)  # if this is rejected, the sender retries

    # Executing the algorithm's output

    def pump(self, now_ns: int) -> None:
        """Execute all pending actions of the algorithm."""
        if self.restore_skip.leader != self.leader:  # at the start and after each election
            self.restore_skip.leader = self.leader
            self._skip_if_restored(now_ns)
        while (ready := self.strategy.ready(now_ns)) is not None:
            self._execute(ready, now_ns)
        self._received.clear()  # discard snapshots that the algorithm did not install
        for id_ in self._changes:  # not rejected, so the change is in progress
            self._requests.finish(id_, Outcome(self.store.revision))
        self._changes.clear()

    def _execute(self, ready: Ready, now_ns: int) -> None:
        if ready.snapshot is not None:
            self._install(ready.snapshot)
        if ready.records:
            self._receipt = self._log.append(self.group, ready.records)
            self._is_pending = True
        for envelope in ready.send:
            self._io.post(envelope.to, self.group, envelope.message)
        if self._is_pending:
            self._receipt.on_commit(partial(self._on_persisted, ready))
        else:
            self._confirm(ready)
        if ready.committed:
            self._apply(ready.committed)
            self.strategy.on_applied(self.store.applied_index)
            self.on_applied(self.store.applied_index)
        self._reads_at += [(read.index, read.id) for read in ready.reads]
        if self._reads_at:
            self._complete_reads()
        for load in ready.loads:
            self._load(load, now_ns)
        for event in ready.events:
            self._handle_event(event)
        self._maybe_snapshot()

    def _on_persisted(self, ready: Ready) -> None:
        """Handle the completion of a log write. This runs after `pump` has returned."""
        if self._is_pending and self._receipt.is_committed():
            self._is_pending = False
        self._confirm(ready)
        self._io.wake()

    def _confirm(self, ready: Ready) -> None:
        self.strategy.on_persisted(ready.id)
        for envelope in ready.send_durable:
            self._io.post(envelope.to, self.group, envelope.message)

    def _apply(self, entries: Sequence[Record]) -> None:
        store, byzantine, finish = self.store, self.byzantine, self._requests.finish
        bytes_before = self._applied_bytes
        for entry in entries:
            if byzantine is not None:
                byzantine.apply(entry, store)
            elif entry.kind != Kind.COMMAND or not entry.data:  # a witness gets no data
                store.skip(entry.index)
            else:
                self._applied_bytes += len(entry.data)
                request = decode_request(entry.data)
                finish(request.id, store.apply(entry.index, request))
        self._retention.on_applied(store.applied_index, self._applied_bytes - bytes_before)

    def _complete_reads(self) -> None:
        applied = self.store.applied_index
        waiting = self._reads_at
        self._reads_at = [read for read in waiting if read[0] > applied]
        for index, id_ in waiting:
            if index <= applied:
                self._requests.finish(id_, Outcome(self.store.revision))

    def _handle_event(self, event: Event) -> None:
        if isinstance(event, RequestRejected):
            self._requests.finish(event.id, Rejection(event.reason, event.leader))
        elif isinstance(event, WantsSnapshot):
            self._send_snapshot(event)
        elif isinstance(event, Checkpointing | Compactable | Replied):
            self._handle_byzantine_event(event)
        else:
            leader = self.strategy.audit().leader
            if leader != self.leader and self.leader != NOBODY:
                self._requests.fail_all(f"member {self.leader} is no longer the leader")
            self.leader = leader
            self.on_event(event)

    def _handle_byzantine_event(self, event: Checkpointing | Compactable | Replied) -> None:
        assert self.byzantine is not None
        if isinstance(event, Replied):
            self.byzantine.on_reply(event)
        elif isinstance(event, Compactable):
            self._log.compact(self.group, event.upto)
        else:
            self.byzantine.checkpoint(event.index, self.store, self._save_checkpoint)

    def _save_checkpoint(self, data: bytes, callback: Callable[[], None]) -> None:
        def saved() -> None:
            callback()
            self._io.wake()

        self._io.save_snapshot(self.group, lambda: data, saved)

    def _load(self, load: Load, now_ns: int) -> None:
        def done(entries: list[Record]) -> None:
            self.strategy.entries_loaded(load, entries, now_ns)
            self._io.wake()

        self._io.read_log(self.group, load.first, load.upto, LOAD_BYTES, done)

    # Snapshots

    def _install(self, snapshot: Snapshot) -> None:
        self.store = self._received.pop((snapshot.index, snapshot.term))
        self._snapshot_index, self._applied_bytes = snapshot.index, 0

    def _maybe_snapshot(self) -> None:
        if self.store.has_unsaved_skip and self.take_snapshot():  # then no later start proposes it again
            self.store.has_unsaved_skip = False
        if self.byzantine is not None:
            return
        new_entries, policy = self.store.applied_index - self._snapshot_index, self._snapshot_policy
        is_reducible = new_entries > policy.entries_kept or self._applied_bytes > policy.bytes_kept
        is_large = is_reducible and self._log.size_bytes > policy.log_bytes_max
        if (new_entries >= policy.entries_max or is_large) and policy.is_worthwhile(
            store_bytes=self.store.size_bytes, applied_bytes=self._applied_bytes
        ):
            self.take_snapshot()

    def take_snapshot(self, then: Callable[[], None] = _nothing) -> bool:
        """Save a snapshot of the current state, and then compact the log.

        Returns False and does nothing while another snapshot is being saved or installed.
        """
        if self._is_saving or self._received:
            return False
        if self.byzantine is not None:
            self.byzantine.want_checkpoint(then)
            self._io.wake()
            return True
        index = self.store.applied_index
        snapshot = self.strategy.snapshot_at(index)
        state = () if self.node in snapshot.members.witnesses else self.store.encode_chunks()
        self._is_saving, self._applied_bytes = True, 0
        upto = self._retention.last_to_discard(index)

        def saved() -> None:
            self._is_saving = False
            self._snapshot_index = max(index, self._snapshot_index)
            self.strategy.compact(upto)
            self._log.compact(self.group, upto)
            then()

        self._io.save_snapshot(self.group, partial(NewSnapshot, snapshot, state), saved)
        return True

    def _send_snapshot(self, request: WantsSnapshot) -> None:
        """Send the newest snapshot, or take a new one first if that is too old."""
        if self._parts is not None:
            self._parts.offer(request.to, request.after)
            self.strategy.snapshot_sent(request.to, is_taken=False)  # so that the peer can request it again
            return

        def ended(is_taken: bool) -> None:  # noqa: FBT001 - a callback
            self._sending_snapshots.discard(request.to)
            self.strategy.snapshot_sent(request.to, is_taken=is_taken)
            self._io.wake()

        def send() -> None:
            if request.to in self._sending_snapshots:
                return  # the end of that transfer is reported
            self._sending_snapshots.add(request.to)
            term = self.strategy.audit().term
            self._io.post_snapshot(request.to, self.group, term=term, ended=ended)

        if self._snapshot_index > request.after:
            send()
        elif self.store.applied_index <= request.after or not self.take_snapshot(then=send):
            self._pending_snapshots[request.to] = request  # retried on the next tick

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depth of the queue of pending requests."""
        return (self._requests.level(self.group),)
