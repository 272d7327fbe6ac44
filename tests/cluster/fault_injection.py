"""Faults for a real cluster: members are killed, frozen, partitioned or slowed down.

Each fault ends on its own.
"""

from __future__ import annotations

import random
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, TypeAlias

from gateway.cluster.peers import MemberAddress
from tests.cluster.members import Members
from tests.cluster.workload import Workload
from tests.system.waiting import LOOPBACK, Background
from tests.system.wire import Wire

RECOVERY_S: Final = 30.0  # for a member to start on a busy machine, and for an election
KINDS_MIN: Final = 4  # a run on a slow machine continues until it has injected this many kinds of faults
Fault: TypeAlias = Callable[[float], None]  # the argument is the approximate duration in seconds


class FaultInjector:
    """Three members whose connections to each other all pass through proxies that inject faults."""

    def __init__(self, folder: Path, background: Background, *, seed: int, **section: Any) -> None:
        self.wires: Final = {(a, b): Wire(background, 0) for a in (1, 2, 3) for b in (1, 2, 3) if a != b}
        for wire in self.wires.values():
            wire.start()
        self.members: Final = Members(folder, ways=self._route, **section)
        for (_, to), wire in self.wires.items():
            wire.target = self.members.addresses[to].port
        self.members.start_all()
        self.chance: Final = random.Random(seed)
        self.counts: Final[Counter[str]] = Counter()
        self.users: Final = Workload(background, self.members.client, seed=seed)

    def _route(self, start: int, end: int) -> MemberAddress | None:
        return MemberAddress(LOOPBACK, self.wires[start, end].port) if start != end else None

    def run(self, seconds: float) -> None:
        """Inject faults in turn, each kind equally often.

        After each, the clients must get responses again.
        """
        ends = time.monotonic() + seconds
        kinds: list[Fault] = []
        while time.monotonic() < ends or len(self.counts) < KINDS_MIN:
            if not kinds:
                kinds = [
                    self.kill_leader, self.kill_one, self.kill_all, self.hold_leader, self.cut_off_leader,
                    self.deafen_leader, self.slow_down, self.break_connections,
                ]  # fmt: skip
                self.chance.shuffle(kinds)
            inject = kinds.pop()
            inject(self.chance.uniform(0.2, 2.5))
            self.counts[inject.__name__.replace("_", " ")] += 1
            self.users.await_progress(within_s=RECOVERY_S)
            self.users.check_histories()

    def end(self) -> str:
        """Stop the clients and return a one-line summary."""
        self.users.end()
        kinds = ", ".join(f"{count} x {name}" for name, count in sorted(self.counts.items()))
        return f"{kinds}; {self.users.summary()}"

    # Faults

    def kill_leader(self, seconds: float) -> None:
        """Kill the leader with SIGKILL, and restart it after `seconds`."""
        self._kill(seconds, self.members.leader())

    def kill_one(self, seconds: float) -> None:
        """Kill and restart a random member."""
        self._kill(seconds, self.chance.choice(self.members.numbers))

    def kill_all(self, seconds: float) -> None:
        """Kill all members, like a site-wide power cut but without losing unsynced data."""
        self._kill(seconds / 4, *self.members.numbers)

    def _kill(self, seconds: float, *numbers: int) -> None:
        for number in numbers:
            self.members.gateways[number].kill()
        time.sleep(seconds)
        for number in numbers:
            self.members.launch(number)
        for number in numbers:
            self.members.gateways[number].await_log("gateway runs")

    def hold_leader(self, seconds: float) -> None:
        """Freeze the leader with SIGSTOP. When it resumes, it still believes that it is the leader."""
        leader = self.members.leader()
        self.members.hold(leader)
        time.sleep(seconds)
        self.members.release(leader)

    def cut_off_leader(self, seconds: float) -> None:
        """Silently drop all traffic to and from the leader."""
        leader = self.members.leader()
        around = [wire for ends, wire in self.wires.items() if leader in ends]
        for wire in around:
            wire.is_swallowing = True
        time.sleep(seconds)
        self._mend(around)

    def deafen_leader(self, seconds: float) -> None:
        """Drop the traffic on connections to the leader, but not on those from it."""
        leader = self.members.leader()
        around = [wire for (_, to), wire in self.wires.items() if to == leader]
        for wire in around:
            wire.is_swallowing = True
        time.sleep(seconds)
        self._mend(around)

    def _mend(self, wires: list[Wire]) -> None:
        for wire in wires:
            wire.is_swallowing = False
            wire.cut()  # TLS cannot continue after lost bytes

    def slow_down(self, seconds: float) -> None:
        """Add a random delay to each connection."""
        for wire in self.wires.values():
            wire.delay_s = self.chance.uniform(0.005, 0.15)
        time.sleep(seconds)
        for wire in self.wires.values():
            wire.delay_s = 0.0

    def break_connections(self, seconds: float) -> None:
        """Repeatedly break connections in the middle of a frame."""
        cuts = random.Random(self.chance.random())
        for wire in self.wires.values():
            wire.cut_after = lambda: cuts.randint(2_000, 40_000)
            wire.cut()
        time.sleep(seconds)
        for wire in self.wires.values():
            wire.cut_after = lambda: None
            wire.cut()
