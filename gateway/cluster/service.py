"""Runs a cluster member with real I/O: disk threads, network connections and event loop timers.

Any error here stops only this member; the rest of the gateway keeps running.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

from gateway.aio.environment import current_environment
from gateway.aio.tasks.deadline_timer import DeadlineTimer
from gateway.aio.tasks.supervisor import Supervisor
from gateway.aio.tasks.threads import Worker
from gateway.cluster.cache_requests import CacheRequests
from gateway.cluster.clients import execute, staleness_reason
from gateway.cluster.condition import MemberHealth, MemberRemovedError
from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.strategy import NOBODY, NodeId, Record, Transfer
from gateway.cluster.files.member_files import MemberFiles
from gateway.cluster.incoming import Identity, IncomingConnections, unknown_member
from gateway.cluster.keyvalue.lease_extensions import LeaseExtensions
from gateway.cluster.keyvalue.rejections import WriteDeniedError
from gateway.cluster.keyvalue.watchers import Watchers
from gateway.cluster.membership.admission import FIRST_START_WAIT_S, RESTART_WAIT_S, Admission, Advice
from gateway.cluster.membership.exclusion import Exclusion
from gateway.cluster.membership.state_loss import SAVE_NS, StateLossCheck, StateLostError
from gateway.cluster.peers import MemberAddress, Peers
from gateway.cluster.server.channels import Channels
from gateway.cluster.server.encoding import decode_message, encode_message, is_urgent
from gateway.cluster.server.log import GroupId
from gateway.cluster.server.member import Member
from gateway.cluster.server.node import GroupSpec, Node
from gateway.cluster.server.requests import RequestResult
from gateway.cluster.server.snapshots import NewSnapshot
from gateway.cluster.wire.commands import Outcome
from gateway.cluster.wire.files import AppendChunk, FileRequest
from gateway.cluster.wire.frames import ClientRequest, Condition, Reply
from gateway.cluster.wire.sessions import SnapshotReceived
from gateway.cluster.write_rules import WriteRules
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError, RemoteProtocolError, StorageError
from gateway.disk.filesystem import DISK_FULL_ERRNOS, FileSystem

_log = logging.getLogger("gateway.cluster")

CLIENTS_GROUP: Final = 1  # the group whose store clients use
DIRECT_GROUP: Final = 0xFFFF  # marks messages outside the consensus; a member ignores groups that it lacks
EXTENSION_GROUP: Final = 0xFFFE  # marks the messages of `LeaseExtensions`
# interval of the periodic checks, and so the precision of request timeouts
POLL_INTERVAL_NS: Final = 100_000_000
HAND_OVER_S: Final = 0.5  # time to wait at shutdown for another member to take over leadership
DISK_FULL_RETRY_S: Final = 1.0  # retry delay when the disk is full


_NO_ADVICE: Final = Advice()


class ClusterMember:
    """A running cluster member. Call `run` once. Implements `MemberIO` and `MessageReceiver`."""

    def __init__(
        self,
        directory: Path,
        groups: Mapping[GroupId, GroupSpec],
        identity: Identity,
        *,
        places: Mapping[NodeId, MemberAddress],
        listen: MemberAddress,
        filesystem: FileSystem,
        clock: Clock,
        is_joining: bool = False,
        advice: Advice = _NO_ADVICE,
    ) -> None:
        """`places` has the addresses of the members."""
        self._groups: Final = groups
        self._addresses: dict[NodeId, MemberAddress] = dict(places)
        self._clock: Final = clock
        self._disk: Final = Worker("cluster-disk")
        self._loop = asyncio.get_running_loop()
        self._supervisor: Final = Supervisor()
        self.failure = ""  # why this member stopped participating
        self._startup_error = ""  # why this member is not participating yet
        self._advice: Final = advice
        self._is_joining: Final = is_joining
        self.memory: Final = StateLossCheck(filesystem, directory)
        is_byzantine = any(spec.algorithm.keys is not None for spec in groups.values())
        self._is_byzantine: Final = is_byzantine
        self._is_saving = False
        self._save_ns = 0
        self.channels: Final = Channels(identity.node)
        self.watchers: Final = Watchers()
        self._caches: Final = CacheRequests(self.watchers, clock, self.wake)
        # returns the write rules if this site has peer sites
        self.write_rules: Callable[[], WriteRules | None] = lambda: None
        self.on_direct: Callable[[NodeId, bytes], None] = lambda _sender, _data: None
        self.extensions: Final = LeaseExtensions(
            identity.node,
            send=partial(self.send_direct, group=EXTENSION_GROUP),
            restart_count=self._restart_lease,
        )
        self.peers: Final = Peers(
            identity,
            memory=self.memory,
            lost=self._lost,
            accepted=self._on_handshake,
            delivered=self.wake,
            clock=clock,
            spawn=self._supervisor.spawn,
            launch=self._supervisor.launch,
        )
        self.incoming: Final = IncomingConnections(
            identity, listen.host, listen.port, receiver=self, memory=self.memory, clock=clock
        )
        self.node: Final = Node(
            identity.node,
            directory,
            groups,
            filesystem=filesystem,
            member_io=self,
            notify=self._notify,
            wall_ns=clock.wall_ns,
            seed=int.from_bytes(current_environment().random_bytes(8)),
            salt=current_environment().salt,
            is_joining=is_joining,
        )
        self.files: Final = MemberFiles(
            directory.with_name(f"{directory.name}-files"),
            identity,
            places=lambda: self._addresses,
            store=lambda: self.node.members[CLIENTS_GROUP].store if self._is_open else None,
            wake=self.wake,
            filesystem=filesystem,
            clock=clock,
            launch=self._supervisor.launch,
        )
        self.health: Final = MemberHealth(
            self.node, CLIENTS_GROUP, self.peers, self.memory, is_byzantine=is_byzantine
        )
        self._transfer_count = 0  # number of leadership transfers attempted so far
        self._timer: Final = DeadlineTimer(loop=self._loop, clock=clock, fire=self._on_timer)
        self._is_awake = False
        self._is_pumping = False
        self._was_in_transit = False  # whether a line was busy after the last pump
        self._next_poll_ns = 0
        self._is_open = False
        self._is_connected = False
        self.admission: Final = Admission(self._voters, identity.node, is_byzantine=is_byzantine)
        self._exclusion: Final = Exclusion(identity.node, advice, is_byzantine=is_byzantine)
        self._ended: Final = asyncio.Event()

    def member(self, group: GroupId) -> Member:
        """Return a group's `Member` for submitting requests.

        Raises `GatewayError` if this gateway is not participating.
        """
        if not self._is_open or self.failure or self._exclusion.reason:
            raise GatewayError(f"this gateway is not participating in the cluster: {self.absence}")
        return self.node.members[group]

    @property
    def absence(self) -> str:
        """The reason why this member is not participating."""
        if reason := self.failure or self._startup_error or self._exclusion.reason:
            return reason
        if not self.admission.awaited:
            return "starting"
        names = ", ".join(map(str, self.admission.awaited))
        if self.memory.is_copy:
            return (
                f"{self.node.directory} was copied or restored: all other members must confirm that it is "
                f"current, but member {names} is unreachable: start it"
            )
        return f"starting: waiting for member {names} to confirm this member's state"

    def _voters(self) -> frozenset[NodeId]:
        """Return the voters of all groups."""
        members = (member.strategy.audit().members for member in self.node.members.values())
        return frozenset[NodeId]().union(*map(quorum.all_voters, members))

    async def run(self) -> None:
        """Participate in the cluster until cancelled or until an error occurs."""
        try:
            await self._disk.run(lambda: self.node.open(self._clock.monotonic_ns()))
            await self._record_run()
            self.node.log.start()
            for group, member in self.node.members.items():
                member.releases = self.memory.releases
                member.restore_skip.min_revision = self.memory.min_revision
                self.channels.listen(group, member)
            async with self._supervisor:
                self._is_connected = True
                for node, address in self._addresses.items():
                    self._connect(node, address)
                self._supervisor.spawn("cluster listener", self.incoming.listener.serve)
                await self._await_others()
                self._is_open = True
                self._on_handshake()
                if not self._is_byzantine:
                    self._supervisor.spawn("cluster files", self.files.run)
                    self._supervisor.spawn("cluster scrub", self.files.scrub)
                self.wake()
                await self._ended.wait()
        except Exception as error:  # noqa: BLE001 - the data path continues without the cluster
            self._fail(error)
        finally:
            await self._close()

    async def _record_run(self) -> None:
        """Record the new run durably, retrying while the disk is full.

        The other members check this record.
        """
        records, run = (
            self.node.log.writer.committed[1],
            int.from_bytes(current_environment().random_bytes(6)),
        )
        while True:
            try:
                await self._disk.run(partial(self.memory.record_run, records, run))
            except StorageError as error:
                if getattr(error.__cause__, "errno", None) not in DISK_FULL_ERRNOS:
                    raise
                self._startup_error = f"{error}: this member participates once there is free space"
                await asyncio.sleep(DISK_FULL_RETRY_S)
            else:
                self._startup_error = ""
                break
        self.memory.was_voter |= not self._is_joining
        if self.memory.was_voter:
            for member in self.node.members.values():
                member.stop_joining()

    async def _await_others(self) -> None:
        """Wait for the other members to check this member's state against their records."""
        memory = self.memory
        timeout_s = FIRST_START_WAIT_S if memory.is_new else RESTART_WAIT_S
        await self.admission.wait(self.peers.connected, timeout_s=timeout_s, needs_all=memory.is_copy)
        if memory.is_copy and not self.failure:
            await self._disk.run(memory.mark_current)
            await self._disk.run(partial(memory.save, memory.to_save()))

    def _save_runs(self, now_ns: int) -> None:
        """Save the record of the other members' runs in the background, if that is due."""
        if self._is_saving or not (
            self.memory.is_save_due() or (now_ns >= self._save_ns and self.memory.is_changed())
        ):
            return

        def ended(_: object) -> None:  # a failed save is retried; the log reports the disk error
            self._is_saving = False

        self._is_saving, self._save_ns = True, now_ns + SAVE_NS
        self._disk.submit(partial(self.memory.save, self.memory.to_save()), done=ended, failed=ended)

    async def _close(self) -> None:
        self._is_open = self._is_connected = False
        self._timer.cancel()
        self.watchers.fail_all("this gateway is no longer participating in the cluster")
        try:
            await self._disk.run(self.node.close)
            if self.memory.is_changed():
                await self._disk.run(partial(self.memory.save, self.memory.to_save()))
        except Exception as error:  # noqa: BLE001 - as in `run`
            self._fail(error)
        self._disk.close()

    def _fail(self, error: BaseException) -> None:
        """Stop the member after an error. The gateway keeps running."""
        if not self.failure:
            self.failure = str(error) if isinstance(error, GatewayError) else f"internal error: {error!r}"
            if isinstance(error, StateLostError | MemberRemovedError):
                advice = (
                    self._advice.removed if isinstance(error, MemberRemovedError) else self._advice.forgotten
                )
                self.failure += f". {advice}"
            _log.error(
                "this gateway is no longer participating in the cluster",
                extra={"reason": self.failure},
                exc_info=None if isinstance(error, StorageError | MemberRemovedError) else error,
            )
        self.admission.end()
        self._ended.set()

    async def hand_over(self) -> None:
        """Transfer leadership before stopping, so that the cluster does not have to wait for an election."""
        if not self._is_open or self.failure:
            return
        for group, member in self.node.members.items():
            if self._transfer_leadership(member):
                await self.channels.elect.until(
                    lambda led, group=group: led.group == group and led.leader != self.node.node,  # type: ignore[misc]  # mypy does not infer it
                    timeout_s=HAND_OVER_S,
                )

    def hand_over_to(self, successors: frozenset[int]) -> bool:
        """Start to transfer the leadership of the store to one of these members. Return whether it began."""
        is_started = self._transfer_leadership(self.node.members[CLIENTS_GROUP], successors)
        self.wake()
        return is_started

    def _transfer_leadership(self, member: Member, successors: frozenset[int] | None = None) -> bool:
        """Start a leadership transfer if this member leads and a healthy voter exists.

        Return whether it was started.
        """
        now_ns = self._clock.monotonic_ns()
        members = member.strategy.audit().members
        candidates = sorted(
            self.health.healthy_members(now_ns)
            & set(members.voters) - set(members.witnesses) - {self.node.node}
        )
        candidates = [node for node in candidates if successors is None or node in successors]
        if member.leader != self.node.node or not candidates or members.outgoing:
            return False
        self._transfer_count += 1
        # rotate the candidates, because a transfer to one may fail
        successor = candidates[self._transfer_count % len(candidates)]
        member.change(Transfer(successor), _ignore, now_ns, until_ns=now_ns + int(HAND_OVER_S * 1e9))
        return True

    def _poll(self, now_ns: int) -> None:
        """Run the periodic checks.

        They are needed because a follower that receives heartbeats has no deadline of its own.
        """
        self._next_poll_ns = now_ns + POLL_INTERVAL_NS
        self.node.tick(now_ns)
        self._save_runs(now_ns)
        self.health.poll(now_ns, lacks_files=self.files.missing > 0)
        # A leader could apply commits and respond only once its disk works again, so transfer leadership.
        if self.node.log.is_full or self.health.disk.unresponsive_ns(now_ns):
            for member in self.node.members.values():
                self._transfer_leadership(member)

    def receive_condition(self, sender: NodeId, condition: Condition) -> None:
        """Handle a member's condition report, and stop if it confirms that this member was removed."""
        if self._is_open and self.health.on_report(sender, condition, self._clock.monotonic_ns()):
            self._fail(MemberRemovedError(f"member {self.node.node} was removed from the cluster"))

    # Other members

    def send_direct(self, to: NodeId, data: bytes, *, group: GroupId = DIRECT_GROUP) -> bool:
        """Send data to another member, by default to its `on_direct`. Return False if it is dropped."""
        is_queued = self._is_connected and self.peers.post(
            to, group, data, is_urgent=group == EXTENSION_GROUP
        )
        if is_queued:
            self.peers.flush()
        return is_queued

    def possible_members(self) -> frozenset[NodeId]:
        """Return the members of the store, and those that the configuration allows to join."""
        members = self.node.members[CLIENTS_GROUP].strategy.audit().members
        return frozenset({*quorum.all_members(members), *self._addresses})

    def _restart_lease(self, lease: int) -> bool:
        member = self.node.members.get(CLIENTS_GROUP)
        if member is None or not self._is_open or self.failure:
            return False
        return not self.health.local_error(self._clock.monotonic_ns()) and member.restart_lease(lease)

    def is_unknown_to(self, node: NodeId) -> bool:
        """Return whether a member last rejected this one because its configuration does not list it."""
        return self.peers.rejections().get(node) == unknown_member(self.node.node)

    def _connect(self, node: NodeId, address: MemberAddress) -> None:
        self.incoming.known.add(node)
        self.peers.connect(node, address)

    def _lost(self, node: NodeId) -> None:
        """Notify the strategies that the connection to a member was lost."""
        for member in self.node.members.values():
            member.strategy.unreachable(node)
        self.wake()

    def _on_handshake(self) -> None:
        """Re-evaluate whether this member participates, after another one has accepted or rejected it."""
        rejections = self.peers.rejections()
        self.admission.update_rejections(rejections)
        self._exclusion.update(rejections, self._voters())
        self.memory.is_provisional = not self._is_open or bool(self.failure or self._exclusion.reason)
        self.health.announce()
        self._next_poll_ns = 0
        self.wake()

    async def set_addresses(self, addresses: Mapping[NodeId, MemberAddress]) -> None:
        """Apply the member addresses of a new configuration."""
        for node in [node for node, address in self._addresses.items() if addresses.get(node) != address]:
            self.incoming.known.discard(node)
            if node not in addresses:
                self.incoming.disconnect(node)
            if self._is_connected:
                await self._supervisor.stop(self.peers.disconnect(node))
        self._addresses = dict(addresses)
        if self._is_connected:
            for node, address in addresses.items():
                self._connect(node, address)

    # Event loop iterations

    def wake(self) -> None:
        """Schedule a pump. All calls in one event loop iteration share it."""
        if not self._is_awake:
            self._is_awake = True
            self._loop.call_soon(self._pump)

    def _pump(self) -> None:
        """Process pending work in order of urgency: other members, then the disk, then clients."""
        self._is_awake = False
        if self._is_open and not self.failure:
            self._is_pumping = True
            now_ns = self._clock.monotonic_ns()
            try:
                if now_ns >= self._next_poll_ns:
                    self._poll(now_ns)
                self.node.pump(now_ns)
                self.memory.records = self.node.log.writer.committed[1]
                is_in_transit = self.peers.flush() or bool(self.incoming.receiving)
                if is_in_transit or self._was_in_transit:
                    self._was_in_transit = is_in_transit
                    for group, member in self.node.members.items():
                        member.set_transit(self.peers.sending(group), self.incoming.receiving.values())
                self._notify_watchers(now_ns)
                dues = [self.node.deadline_ns(), self.watchers.deadline_ns()]
                self._timer.set(min((due for due in dues if due is not None), default=None))
                self.node.log.flush()  # last, because the writer thread immediately competes for the GIL
            except Exception as error:  # noqa: BLE001 - as in `run`
                self._fail(error)
            finally:
                self._is_pumping = False
        self.incoming.flush()

    def _notify_watchers(self, now_ns: int) -> None:
        member = self.node.members.get(CLIENTS_GROUP)
        if member is not None:
            get_error = partial(staleness_reason, member, is_full=self.node.log.is_full)
            self.watchers.notify(member.store, now_ns, get_error)

    def _on_timer(self, now_ns: int) -> None:
        self._guard(partial(self.node.tick, now_ns))
        self._pump()

    def _notify(self, work: Callable[[], None]) -> None:
        """Run a callback on the event loop. Any thread may call this."""
        self._loop.call_soon_threadsafe(self._run_and_pump, work)

    def _guard(self, work: Callable[[], None]) -> None:
        try:
            work()
        except Exception as error:  # noqa: BLE001 - as in `run`
            self._fail(error)

    def _run_and_pump(self, work: Callable[[], None]) -> None:
        """Run `work` and pump immediately instead of in the next iteration, because other members are
        waiting.
        """
        is_awake, self._is_awake = self._is_awake, True  # keep `wake` from scheduling another pump
        self._guard(work)
        self._pump()
        self._is_awake |= is_awake  # a pump that was already scheduled is still pending

    # MessageReceiver

    def receive(self, sender: NodeId, messages: tuple[tuple[int, bytes], ...]) -> None:
        """Decode and handle a member's messages.

        Raises `RemoteProtocolError`, which closes its connection.
        """
        if self.memory.releases.is_too_old(sender):
            messages = tuple(message for message in messages if message[0] == DIRECT_GROUP)
        for group, data in messages:
            if group == DIRECT_GROUP:
                self.on_direct(sender, data)
            elif group == EXTENSION_GROUP:
                self.extensions.receive(sender, data)
        if not self._is_open:
            return
        decoded: list[tuple[Member, Any]] = []
        for group, data in messages:
            member = self.node.members.get(group)
            if member is None:
                continue  # this member is not in that group
            try:
                message = decode_message(self._groups[group].algorithm, data)
            except DECODE_ERRORS as error:
                raise RemoteProtocolError(
                    f"invalid message from member {sender} for group {group}: {error}"
                ) from error
            decoded.append((member, message))

        def deliver() -> None:
            now_ns = self._clock.monotonic_ns()
            for member, message in decoded:
                member.receive(sender, message, now_ns)

        self._run_and_pump(deliver)

    def receive_snapshot(self, received: SnapshotReceived, on_stored: Callable[[], None]) -> None:
        """Pass a received snapshot to its group's member, which calls `on_stored` once it is durable."""
        member = self.node.members.get(received.group)
        if member is not None and self._is_open and not self.memory.releases.is_too_old(received.sender):
            now_ns = self._clock.monotonic_ns()
            member.receive_snapshot(received.sender, received.term, received.data, now_ns, on_stored)

    def receive_requests(
        self, requests: tuple[ClientRequest, ...], reply: Callable[[Reply], None], *, is_local: bool
    ) -> None:
        """As `MessageReceiver.receive_requests`."""
        try:
            member = self.member(CLIENTS_GROUP)
        except GatewayError as error:
            for request in requests:
                reply(Reply(request.id, None, str(error)))
            self.wake()
            return
        now_ns = self._clock.monotonic_ns()
        keys = self._groups[CLIENTS_GROUP].algorithm.keys
        rules = self.write_rules()
        wall_ms = 0 if rules is None else self._clock.wall_ns() // 1_000_000
        for request in requests:
            if isinstance(request.what, FileRequest):
                if self._is_byzantine:
                    reply(Reply(request.id, None, "files are not supported with pbft"))
                elif error_text := _site_error(request.what, rules):
                    reply(Reply(request.id, Outcome(0, is_done=False, error=error_text)))
                else:
                    self.files.handle_request(request.id, request.what, reply)
            elif (plain := self._caches.handle(member, request, reply)) is not None:
                execute(
                    member,
                    self.watchers,
                    plain,
                    reply,
                    now_ns,
                    keys=keys,
                    rules=rules,
                    wall_ms=wall_ms,
                    is_local=is_local,
                )
        self.wake()

    def report_lost_state(self, by: NodeId, reason: str) -> None:
        """Pass another member's report of lost state to the admission check."""
        self._guard(partial(self.admission.report_lost_state, by, reason))

    def on_peer_lost_state(self, sender: NodeId) -> None:
        """Reconnect to a member that has lost its state, so that the handshake notifies it."""
        self.peers.reconnect(sender)

    def leader(self) -> NodeId:
        """Return the current leader, or `NOBODY`."""
        members = self.node.members
        return members[CLIENTS_GROUP].leader if self._is_open and CLIENTS_GROUP in members else NOBODY

    # MemberIO

    def post(self, to: NodeId, group: GroupId, message: Any) -> None:
        """Encode a message and queue it for another member."""
        if self.memory.releases.is_too_old(to):
            return
        data = encode_message(self._groups[group].algorithm, message)
        self.peers.post(to, group, data, is_urgent=is_urgent(message, data))
        if not self._is_pumping:
            self.wake()

    def post_snapshot(self, to: NodeId, group: GroupId, *, term: int, ended: Callable[[bool], None]) -> None:
        """Read the newest snapshot and send it to another member."""

        def read(data: bytes | None) -> None:
            if data is None:
                ended(False)
            else:
                self.peers.post_snapshot(to, group, term=term, data=data, ended=ended)

        self.read_snapshot(group, read)

    def read_snapshot(self, group: GroupId, done: Callable[[bytes | None], None]) -> None:
        """Read the newest snapshot on the disk thread."""
        self._run_on_disk_thread(partial(self.node.snapshots.newest, group), done)

    def save_snapshot(
        self, group: GroupId, make: Callable[[], bytes | NewSnapshot], saved: Callable[[], None]
    ) -> None:
        """Build and save a snapshot on the disk thread."""
        self._run_on_disk_thread(lambda: self.node.snapshots.save(group, make()), lambda _: saved())

    def read_log(
        self, group: GroupId, first: int, upto: int, bytes_max: int, done: Callable[[list[Record]], None]
    ) -> None:
        """Read log entries on the disk thread."""
        self._run_on_disk_thread(partial(self.node.log.read, group, first, upto, bytes_max), done)

    def _run_on_disk_thread(self, work: Callable[[], Any], done: Callable[[Any], None]) -> None:
        def on_done(result: Any) -> None:
            self._guard(partial(done, result))

        self._disk.submit(work, done=on_done, failed=self._fail)

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depths of all of this member's queues."""
        member_levels = [level for member in self.node.members.values() for level in member.levels()]
        listening = [level.of("cluster") for level in self.incoming.listener.levels()]
        return (
            *member_levels,
            self.watchers.level(),
            *self.channels.levels(),
            *self.peers.levels(),
            *listening,
        )


def _site_error(request: FileRequest, rules: WriteRules | None) -> str:
    """Return why this site may not store the file that a request announces, or an empty string."""
    if rules is not None and isinstance(request, AppendChunk):
        try:
            rules.check_site(request.key)
        except WriteDeniedError as error:
            return str(error)
    return ""


def _ignore(_: RequestResult) -> None:
    """Ignore the result of a transfer, because the next leader event shows it."""
