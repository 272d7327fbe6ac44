"""Members of a cluster in one process, on loopback and on a real disk: started, stopped, wiped, asked."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Self

from gateway.aio.clock import SystemClock
from gateway.cluster.admission import Advice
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
from gateway.cluster.node import GroupSpec
from gateway.cluster.peers import MemberAddress
from gateway.cluster.requests import Answer, Refusal, Unknown
from gateway.cluster.service import ClusterMember
from gateway.cluster.wire.commands import Outcome, Put
from gateway.core.errors import GatewayError
from gateway.disk.filesystem import FileSystem, RealFileSystem
from gateway.features.demo.ports import free_port
from tests.patience import patience, slowness

NAME = "plant"
GROUP = 1
TIMES = {"heartbeat_ns": 50_000_000, "election_ns": 500_000_000}  # on an idle machine
PATIENCE_S = 40.0  # a shared disk may take seconds for a sync


class Together:
    """`async with` it; `start` members, which are its `running`."""

    def __init__(self, folder: Path, algorithm: str = "raft", count: int = 0) -> None:
        self.folder = folder
        self.algorithm = algorithm
        self.numbers = tuple(range(1, 1 + (count or (4 if algorithm == "pbft" else 3))))
        self.places = {number: MemberAddress("127.0.0.1", free_port()) for number in self.numbers}
        self.running: dict[int, ClusterMember] = {}
        self.filesystems: dict[int, FileSystem] = {}  # where one has another disk than that of the machine
        self._tasks: dict[int, asyncio.Task[None]] = {}
        self._slowness = slowness()
        self._keys: Mapping[int, Keyring] = self._make_keys() if algorithm == "pbft" else {}

    def _make_keys(self) -> dict[int, Keyring]:
        secrets = {number: Secret.make(name_of_member(number)) for number in self.numbers}
        path = self.folder / "members.public"
        path.write_text("".join(f"{secret.public_line()}\n" for secret in secrets.values()))
        public = read_public(path)
        return {number: Keyring(one, public, cluster=NAME, group=GROUP) for number, one in secrets.items()}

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

    def home(self, number: int) -> Path:
        """The state of one."""
        return self.folder / f"m{number}"

    def start(self, *numbers: int, is_joining: bool = False) -> None:
        """All of them, or these."""
        for number in numbers or self.numbers:
            self._run(number, number, self.home(number), is_joining=is_joining)

    def start_twin(self, number: int) -> int:
        """A second one with the `copy` of the state of one that runs; its place among `running`."""
        self._run(-number, number, self.folder / f"copy{number}", is_joining=False)
        return -number

    def _run(self, place: int, number: int, home: Path, *, is_joining: bool) -> None:
        first = tuple(one for one in self.numbers if one != number or not is_joining)
        member = self.running[place] = ClusterMember(
            home,
            {GROUP: GroupSpec(Members(first), self._algorithm(number))},
            Identity(NAME, number),
            places=self.places,
            listen=self.places[number] if place > 0 else MemberAddress("127.0.0.1", 0),
            filesystem=self.filesystems.get(number, RealFileSystem()),
            clock=SystemClock(),
            is_joining=is_joining,
            advice=Advice("To take part again", "Taken out"),
        )
        self._tasks[place] = asyncio.create_task(member.run())

    async def stop(self, *numbers: int) -> None:
        """They take part no more."""
        for number in numbers:
            member, task = self.running.pop(number), self._tasks.pop(number)
            if member.failure:  # it ends by itself
                await asyncio.wait([task], timeout=patience(PATIENCE_S))
            task.cancel()
            await asyncio.wait([task])

    def wipe(self, number: int) -> None:
        """The disk of one that is stopped is lost."""
        shutil.rmtree(self.home(number))

    def copy(self, number: int) -> None:
        """Keep its state as it is now."""
        shutil.copytree(self.home(number), self.folder / f"copy{number}", dirs_exist_ok=True)

    def put_back(self, number: int) -> None:
        """The state that was kept replaces what there is."""
        self.wipe(number)
        shutil.copytree(self.folder / f"copy{number}", self.home(number))

    async def until(self, is_so: Callable[[], object], what: str, *, within_s: float = PATIENCE_S) -> None:
        """Wait for it."""
        try:
            async with asyncio.timeout(patience(within_s)):
                while not is_so():
                    for task in self._tasks.values():
                        if task.done():
                            task.result()  # a member that failed otherwise than it tells
                    await asyncio.sleep(0.01)
        except TimeoutError:
            told = {
                number: (
                    one.failure,
                    one.peers.connected(),
                    one.peers.refusals(),
                    one.standing.conditions._told,
                )
                for number, one in self.running.items()
            }
            raise AssertionError(f"not within {within_s} s: {what}; {told}") from None

    def leader(self) -> int:
        """Whom all that take part follow; 0 for nobody."""
        found = set()
        for member in self.running.values():
            try:
                found.add(member.member(GROUP).strategy.audit().leader)
            except GatewayError:
                found.add(NOBODY)
        return found.pop() if len(found) == 1 else NOBODY

    async def led(self) -> int:
        """Once all follow somebody."""
        await self.until(self.leader, "a leader that all follow")
        return self.leader()

    async def put(self, at: int, key: str, value: str) -> None:
        """Acknowledged once it returns."""
        async with asyncio.timeout(patience(PATIENCE_S)):
            operation = Put(key.encode(), value.encode())
            while not isinstance(await self._ask(at, operation), Outcome):  # noqa: ASYNC110 - it elects
                await asyncio.sleep(0.05)

    async def remove(self, number: int) -> None:
        """Take one out, as whoever leads is asked to."""
        others = tuple(one for one in self.numbers if one != number)
        async with asyncio.timeout(patience(PATIENCE_S)):
            while True:
                member = self.running[await self.led()]
                answer: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()
                now_ns = SystemClock().monotonic_ns()
                member.member(GROUP).change(
                    Members(others), answer.set_result, now_ns, until_ns=now_ns + 5 * 10**9
                )
                member.wake()
                if isinstance(await answer, Outcome):
                    return
                await asyncio.sleep(0.05)

    async def _ask(self, at: int, operation: Put) -> Answer:
        answer: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()
        now_ns = SystemClock().monotonic_ns()
        member = self.running[at]
        member.member(GROUP).ask(operation, answer.set_result, now_ns, until_ns=now_ns + 5 * 10**9)
        member.wake()
        return await answer

    async def get(self, at: int, key: str) -> str | None:
        """As of now: who leads is asked."""
        async with asyncio.timeout(patience(PATIENCE_S)):
            while await self._read(at) is not None:  # noqa: ASYNC110 - it elects
                await asyncio.sleep(0.05)
        held = self.running[at].member(GROUP).store.get(key.encode())
        return None if held is None else held.value.decode()

    async def _read(self, at: int) -> Refusal | Unknown | None:
        passed: asyncio.Future[Refusal | Unknown | None] = asyncio.get_running_loop().create_future()
        now_ns = SystemClock().monotonic_ns()
        member = self.running[at]
        member.member(GROUP).read(passed.set_result, now_ns, until_ns=now_ns + 5 * 10**9)
        member.wake()
        return await passed
