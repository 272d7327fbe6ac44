"""Cluster members in one process, on loopback and a real disk, which tests can start, stop,
wipe and query.
"""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Self

from gateway.aio.clock import SystemClock
from gateway.cluster.algorithm import Algorithm
from gateway.cluster.algorithms.paxos import PaxosAlgorithm
from gateway.cluster.algorithms.pbft import PbftAlgorithm
from gateway.cluster.algorithms.raft import RaftAlgorithm
from gateway.cluster.algorithms.zab import ZabAlgorithm
from gateway.cluster.consensus.paxos.settings import Settings as PaxosSettings
from gateway.cluster.consensus.pbft.settings import Settings as PbftSettings
from gateway.cluster.consensus.raft.settings import Settings as RaftSettings
from gateway.cluster.consensus.strategy import NOBODY, Members
from gateway.cluster.consensus.zab.settings import Settings as ZabSettings
from gateway.cluster.incoming import Identity
from gateway.cluster.keyring import Keyring, Secret, name_of_member, read_public
from gateway.cluster.membership.admission import Advice
from gateway.cluster.peers import MemberAddress
from gateway.cluster.server.node import GroupSpec
from gateway.cluster.server.requests import Rejection, RequestResult, UnknownOutcome
from gateway.cluster.service import ClusterMember
from gateway.cluster.wire.commands import Outcome, Put
from gateway.core.errors import GatewayError
from gateway.disk.filesystem import FileSystem, RealFileSystem
from gateway.features.demo.ports import free_port
from tests.support.timeouts import scaled_timeout, slowness

NAME = "plant"
GROUP = 1
TIMES = {"heartbeat_ns": 50_000_000, "election_ns": 500_000_000}  # on an idle machine
TIMEOUT_S = 40.0  # a shared disk may take seconds for a sync


class InProcessCluster:
    """An in-process cluster, used with `async with`. Started members are in `running`."""

    def __init__(self, folder: Path, algorithm: str = "raft", count: int = 0) -> None:
        self.folder = folder
        self.algorithm = algorithm
        self.numbers = tuple(range(1, 1 + (count or (4 if algorithm == "pbft" else 3))))
        self.addresses = {number: MemberAddress("127.0.0.1", free_port()) for number in self.numbers}
        self.running: dict[int, ClusterMember] = {}
        self.filesystems: dict[int, FileSystem] = {}  # overrides the real file system for a member
        self._tasks: dict[int, asyncio.Task[None]] = {}
        self._slowness = slowness()
        self._keys: Mapping[int, Keyring] = self._make_keys() if algorithm == "pbft" else {}

    def _make_keys(self) -> dict[int, Keyring]:
        secrets = {number: Secret.make(name_of_member(number)) for number in self.numbers}
        path = self.folder / "members.public"
        path.write_text("".join(f"{secret.public_line()}\n" for secret in secrets.values()))
        public = read_public(path)
        return {
            number: Keyring(secret, public, cluster=NAME, group=GROUP) for number, secret in secrets.items()
        }

    def _algorithm(self, number: int) -> Algorithm:
        times = {name: round(value * self._slowness) for name, value in TIMES.items()}
        if self.algorithm == "pbft":
            clock = SystemClock()
            keys = self._keys[number]
            return PbftAlgorithm(PbftSettings(**times), keys, wall_ms=lambda: clock.wall_ns() // 1_000_000)
        if self.algorithm == "paxos":
            return PaxosAlgorithm(PaxosSettings(**times))
        if self.algorithm == "zab":
            return ZabAlgorithm(ZabSettings(**times, settle_ns=2 * times["heartbeat_ns"]))
        return RaftAlgorithm(RaftSettings(**times))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop(*self.running)

    def state_dir(self, number: int) -> Path:
        """Return a member's state directory."""
        return self.folder / f"m{number}"

    def start(self, *numbers: int, is_joining: bool = False) -> None:
        """Start the given members, or all."""
        for number in numbers or self.numbers:
            self._run(number, number, self.state_dir(number), is_joining=is_joining)

    def start_twin(self, number: int) -> int:
        """Start a second instance of a running member from the `copy` of its state.

        Return its key in `running`.
        """
        self._run(-number, number, self.folder / f"copy{number}", is_joining=False)
        return -number

    def _run(self, key: int, number: int, state_dir: Path, *, is_joining: bool) -> None:
        first = tuple(other for other in self.numbers if other != number or not is_joining)
        member = self.running[key] = ClusterMember(
            state_dir,
            {GROUP: GroupSpec(Members(first), self._algorithm(number))},
            Identity(NAME, number),
            places=self.addresses,
            listen=self.addresses[number] if key > 0 else MemberAddress("127.0.0.1", 0),
            filesystem=self.filesystems.get(number, RealFileSystem()),
            clock=SystemClock(),
            is_joining=is_joining,
            advice=Advice("To take part again", "Taken out"),
        )
        self._tasks[key] = asyncio.create_task(member.run())

    async def stop(self, *numbers: int) -> None:
        """Stop the given members."""
        for number in numbers:
            member, task = self.running.pop(number), self._tasks.pop(number)
            if member.failure:  # a failed member exits on its own
                await asyncio.wait([task], timeout=scaled_timeout(TIMEOUT_S))
            task.cancel()
            await asyncio.wait([task])

    def wipe(self, number: int) -> None:
        """Delete the state of a stopped member, as if its disk were lost."""
        shutil.rmtree(self.state_dir(number))

    def copy(self, number: int) -> None:
        """Save a copy of a member's current state."""
        shutil.copytree(self.state_dir(number), self.folder / f"copy{number}", dirs_exist_ok=True)

    def restore_copy(self, number: int) -> None:
        """Replace a member's state with the saved copy."""
        self.wipe(number)
        shutil.copytree(self.folder / f"copy{number}", self.state_dir(number))

    async def until(
        self, is_so: Callable[[], object], description: str, *, within_s: float = TIMEOUT_S
    ) -> None:
        """Wait until `is_so` is true. Raises `AssertionError` on timeout."""
        try:
            async with asyncio.timeout(scaled_timeout(within_s)):
                while not is_so():
                    for task in self._tasks.values():
                        if task.done():
                            task.result()  # re-raise an error that the member did not report
                    await asyncio.sleep(0.01)
        except TimeoutError:
            states = {
                number: (
                    member.failure,
                    member.peers.connected(),
                    member.peers.rejections(),
                    member.health.conditions._reports,
                )
                for number, member in self.running.items()
            }
            raise AssertionError(f"not within {within_s} s: {description}; {states}") from None

    def leader(self) -> int:
        """Return the leader that all running members follow, or 0 if there is none."""
        leaders = set()
        for member in self.running.values():
            try:
                leaders.add(member.member(GROUP).strategy.audit().leader)
            except GatewayError:
                leaders.add(NOBODY)
        return leaders.pop() if len(leaders) == 1 else NOBODY

    async def wait_for_leader(self) -> int:
        """Wait until all members follow the same leader, and return it."""
        await self.until(self.leader, "a leader that all follow")
        return self.leader()

    async def put(self, at: int, key: str, value: str) -> None:
        """Write a key and wait for the acknowledgement."""
        async with asyncio.timeout(scaled_timeout(TIMEOUT_S)):
            operation = Put(key.encode(), value.encode())
            while not isinstance(await self._submit(at, operation), Outcome):  # noqa: ASYNC110 - election
                await asyncio.sleep(0.05)

    async def remove(self, number: int) -> None:
        """Remove a member through the current leader."""
        others = tuple(other for other in self.numbers if other != number)
        async with asyncio.timeout(scaled_timeout(TIMEOUT_S)):
            while True:
                member = self.running[await self.wait_for_leader()]
                response: asyncio.Future[RequestResult] = asyncio.get_running_loop().create_future()
                now_ns = SystemClock().monotonic_ns()
                member.member(GROUP).change(
                    Members(others), response.set_result, now_ns, until_ns=now_ns + 5 * 10**9
                )
                member.wake()
                if isinstance(await response, Outcome):
                    return
                await asyncio.sleep(0.05)

    async def _submit(self, at: int, operation: Put) -> RequestResult:
        response: asyncio.Future[RequestResult] = asyncio.get_running_loop().create_future()
        now_ns = SystemClock().monotonic_ns()
        member = self.running[at]
        member.member(GROUP).submit(operation, response.set_result, now_ns, until_ns=now_ns + 5 * 10**9)
        member.wake()
        return await response

    async def get(self, at: int, key: str) -> str | None:
        """Return a key's value by a linearisable read."""
        async with asyncio.timeout(scaled_timeout(TIMEOUT_S)):
            while await self._read(at) is not None:  # noqa: ASYNC110 - election in progress
                await asyncio.sleep(0.05)
        item = self.running[at].member(GROUP).store.get(key.encode())
        return None if item is None else item.value.decode()

    async def _read(self, at: int) -> Rejection | UnknownOutcome | None:
        passed: asyncio.Future[Rejection | UnknownOutcome | None] = asyncio.get_running_loop().create_future()
        now_ns = SystemClock().monotonic_ns()
        member = self.running[at]
        member.member(GROUP).read(passed.set_result, now_ns, until_ns=now_ns + 5 * 10**9)
        member.wake()
        return await passed
