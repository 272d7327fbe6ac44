"""The replicated store beside etcd: the same disk, certificates, clients and writes, one after the other.

`script/bench cluster`: three members each, in processes of their own; every write is on the disks of a
majority before it counts, and goes over mutual TLS twice: client to leader, leader to followers. Each client
has its own connection to the member that leads, and writes 256 bytes again and again. While one cluster is
measured the others are stopped (SIGSTOP).

`--algorithm paxos --algorithm zab` measures ours beside ours with Raft, not beside etcd; `--kills 5` tells
how long nobody can write after the leader of each was killed.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import shutil
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Final, Protocol

import msgspec

from bench.etcd import EtcdClient
from bench.rig import ROOT, Proc, RigError, running, usage_of
from gateway.aio.loop import run
from gateway.aio.tls import TlsFiles, client_context
from gateway.cluster.client import ClusterClient
from gateway.features.demo.ports import free_port
from tests.cluster.doubters import Doubters
from tests.cluster.members import NAME, Members
from tests.peers import PEERS
from tests.system.waiting import LOOPBACK

VALUE: Final = b"v" * 256
SETTLE_S: Final = 2.0
ASKERS: Final = 512
MEMBER_MB_MAX: Final = 75  # wanted, after a million writes
GOALS: Final[dict[tuple[str, int], tuple[float, float]]] = {  # least ratio of writes/s, most of p50
    ("gateway", 1): (1.0, 1.2),
    ("gateway", 64): (2.0, float("inf")),
    ("paxos", 64): (0.8, float("inf")),
    ("zab", 64): (0.8, float("inf")),
    ("pbft", 64): (0.25, float("inf")),
}
Put = Callable[[bytes, bytes], Awaitable[object]]


class Window(msgspec.Struct, frozen=True):
    """What one look at one cluster gave."""

    rate: float
    p50_ms: float
    p99_ms: float
    cpu_us: float = 0  # for each write, of all members and the client: the same however busy the machine is


class Side(Protocol):
    """A cluster that is measured."""

    name: str

    async def connect(self) -> tuple[Put, Callable[[], Awaitable[None]]]:
        """A client at the leader: how to write, and how to end."""
        ...

    def signal(self, number: signal.Signals) -> None:
        """To all members."""
        ...

    def cpu_s(self) -> float:
        """What all members have used."""
        ...


class Ours:
    """Gateways whose configuration has nothing but the cluster."""

    def __init__(self, folder: Path, name: str, algorithm: str = "raft") -> None:
        self.name = name
        self.members: Final = (
            Doubters(folder) if algorithm == "pbft" else Members(folder, algorithm=algorithm)
        )
        for gateway in self.members.gateways.values():
            gateway.is_apart = False  # as etcd and the clients: else they wait for each other's turns
        self.members.begin()

    async def connect(self) -> tuple[Put, Callable[[], Awaitable[None]]]:
        """As `Side.connect`; it finds the leader by itself."""
        client: ClusterClient = await self.members.client().__aenter__()

        async def end() -> None:
            await client.__aexit__(None, None, None)

        return client.put, end

    def signal(self, number: signal.Signals) -> None:
        """As `Side.signal`."""
        for gateway in self.members.gateways.values():
            gateway.running.send_signal(number)

    def cpu_s(self) -> float:
        """As `Side.cpu_s`."""
        return sum(usage_of(gateway.running.pid).cpu_s for gateway in self.members.gateways.values())


class Etcd:
    """As Debian has it, with its own defaults."""

    name = "etcd"
    leader_pid = 0

    def __init__(self, folder: Path, members: Members, program: str, stack: ExitStack) -> None:
        self._clients = [free_port() for _ in members.numbers]
        peers = [free_port() for _ in members.numbers]
        cert, key = members.authority.issue("etcd", dns="etcd")
        ca = members.authority.file
        everybody = ",".join(f"m{n}=https://{LOOPBACK}:{port}" for n, port in enumerate(peers))
        self._procs: list[Proc] = []
        for number, (client, peer) in enumerate(zip(self._clients, peers, strict=True)):
            options = {
                "name": f"m{number}", "data-dir": folder / f"m{number}", "log-level": "error",
                "initial-cluster": everybody, "initial-cluster-token": NAME, "initial-cluster-state": "new",
                "listen-client-urls": f"https://{LOOPBACK}:{client}",
                "advertise-client-urls": f"https://{LOOPBACK}:{client}",
                "listen-peer-urls": f"https://{LOOPBACK}:{peer}",
                "initial-advertise-peer-urls": f"https://{LOOPBACK}:{peer}",
                "cert-file": cert, "key-file": key, "trusted-ca-file": ca, "client-cert-auth": "true",
                "peer-cert-file": cert, "peer-key-file": key, "peer-trusted-ca-file": ca,
                "peer-client-cert-auth": "true",
            }  # fmt: skip
            words = [f"--{name}={value}" for name, value in options.items()]
            self._procs.append(
                stack.enter_context(running(f"etcd{number}", [program, *words], folder=folder))
            )
        self._tls = client_context(TlsFiles(ca=ca, cert=cert, key_file=key))
        self._tls.set_alpn_protocols(["h2"])

    async def connect(self) -> tuple[Put, Callable[[], Awaitable[None]]]:
        """As `Side.connect`."""
        client = await self.leader()
        return client.put, _at_once(client.close)

    async def leader(self) -> EtcdClient:
        """Connect to the member that leads, and set `leader_pid`."""
        give_up = time.monotonic() + 30
        while time.monotonic() < give_up:
            for port, proc in zip(self._clients, self._procs, strict=True):
                try:
                    client = await EtcdClient.connect(LOOPBACK, port, self._tls)
                    if await client.leads():
                        self.leader_pid = proc.pid
                        return client
                    client.close()
                except (OSError, RigError):
                    pass  # it starts
            await asyncio.sleep(0.1)
        raise RigError(f"etcd has no leader: {self._procs[0].errors}")

    def signal(self, number: signal.Signals) -> None:
        """As `Side.signal`."""
        for proc in self._procs:
            proc.signal(number)

    def cpu_s(self) -> float:
        """As `Side.cpu_s`."""
        return sum(proc.usage().cpu_s for proc in self._procs)


def etcd_program() -> str:
    """Return the path of etcd. Raises `RigError`."""
    program = PEERS["etcd"].find()
    if program is None:
        raise RigError("etcd is missing: apt-get install etcd-server")
    return program


def _at_once(close: Callable[[], None]) -> Callable[[], Awaitable[None]]:
    async def end() -> None:
        close()

    return end


async def look(side: Side, clients: int, seconds: float) -> Window:
    """So many clients write as fast as they are answered."""
    made = [await side.connect() for _ in range(clients)]
    took: list[float] = []
    done = 0
    clock = time.perf_counter
    begins = clock() + 0.5  # not counted
    ends = begins + seconds

    async def write(put: Put, key: bytes) -> None:
        nonlocal done
        while (began := clock()) < ends:
            await put(key, VALUE)
            done += 1
            if began >= begins:
                took.append(clock() - began)

    used_s = side.cpu_s() + time.process_time()
    await asyncio.gather(*(write(put, b"key%d" % number) for number, (put, _) in enumerate(made)))
    used_s = side.cpu_s() + time.process_time() - used_s
    for _, end in made:
        await end()
    took.sort()
    middle, late = took[len(took) // 2] * 1e3, took[len(took) * 99 // 100] * 1e3
    return Window(len(took) / seconds, middle, late, used_s / done * 1e6)


def sync_rate(folder: Path, seconds: float = 1.0) -> float:
    """How often a second this disk makes 400 appended bytes durable, one after the other."""
    path = folder / "probe"
    descriptor = os.open(path, os.O_CREAT | os.O_WRONLY | os.O_APPEND)
    count, began = 0, time.perf_counter()
    while time.perf_counter() < began + seconds:
        os.write(descriptor, b"x" * 400)
        os.fdatasync(descriptor)
        count += 1
    took = time.perf_counter() - began
    os.close(descriptor)
    path.unlink()
    return count / took


def begin(folder: Path, algorithms: tuple[str, ...], stack: ExitStack) -> list[Side]:
    """The clusters to be compared, each stopped: the first is what the others are compared with."""
    sides: list[Side] = []
    for name, algorithm in [("raft", "raft"), *zip(algorithms, algorithms, strict=True)]:
        ours = Ours(folder / name, name if algorithms else "gateway", algorithm)
        stack.callback(ours.members.stop)
        ours.signal(signal.SIGSTOP)
        sides.append(ours)
    if not algorithms:
        (folder / "etcd").mkdir()
        etcd = Etcd(folder / "etcd", ours.members, etcd_program(), stack)
        run(_once(etcd))
        etcd.signal(signal.SIGSTOP)
        sides.insert(0, etcd)

    def release() -> None:
        for side in sides:
            side.signal(signal.SIGCONT)

    stack.callback(release)
    return sides


def compare(
    folder: Path, *, algorithms: tuple[str, ...], runs: int, seconds: float, counts: tuple[int, ...]
) -> dict[str, list[Window]]:
    """Windows by "name clients", and "disk": how often it syncs."""
    found: dict[str, list[Window]] = {}
    with ExitStack() as stack:
        sides = begin(folder, algorithms, stack)
        for number in range(runs):
            for clients in counts:
                found.setdefault("disk", []).append(Window(sync_rate(folder), 0, 0))
                for side in sides if number % 2 == 0 else sides[::-1]:
                    side.signal(signal.SIGCONT)
                    time.sleep(SETTLE_S)
                    window = run(look(side, clients, seconds))
                    side.signal(signal.SIGSTOP)
                    found.setdefault(f"{side.name} {clients}", []).append(window)
                    print(
                        f"run {number + 1}: {side.name:8} {clients:3} clients: {window.rate:7.0f} writes/s, "
                        f"p50 {window.p50_ms:6.2f} ms, p99 {window.p99_ms:6.2f} ms",
                        file=sys.stderr,
                        flush=True,
                    )
    return found


def remember(folder: Path, writes: int) -> list[str]:
    """So many writes to 10,000 keys; what each member takes before and after, and what is left of its log."""
    ours = Ours(folder, "gateway")
    try:
        before = [_rss_mb(gateway.running.pid) for gateway in ours.members.gateways.values()]
        began = time.monotonic()
        run(_write_all(ours, writes))
        rate = writes / (time.monotonic() - began)
        lines = [f"{writes:,} writes from {ASKERS} askers over one connection: {rate:.0f}/s"]
        for number, gateway in ours.members.gateways.items():
            log = sum(path.stat().st_size for path in (gateway.state / "cluster" / "log").iterdir())
            after = _rss_mb(gateway.running.pid)
            role = "leader" if number == ours.members.leader() else "follower"
            lines.append(
                f"  {role:8} {before[number - 1]:4.0f} → {after:4.0f} MB RSS, log {log / 1e6:.0f} MB"
            )
        lines.append(f"  wanted after a million writes: <= {MEMBER_MB_MAX} MB RSS")
        return lines
    finally:
        ours.members.stop()


async def _write_all(ours: Ours, writes: int) -> None:
    left = iter(range(writes))
    async with ours.members.client() as client:

        async def ask() -> None:
            for number in left:
                await client.put(b"key%05d" % (number % 10_000), VALUE)

        await asyncio.gather(*(ask() for _ in range(ASKERS)))


def _rss_mb(pid: int) -> float:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) / 1024 for line in lines if line.startswith("VmRSS"))


async def _once(side: Side) -> None:
    put, end = await side.connect()
    await put(b"first", VALUE)
    await end()


def outages(folder: Path, algorithm: str, kills: int) -> list[float]:
    """Seconds from the death of a leader (SIGKILL) to the next write that is answered."""
    ours = Ours(folder / f"{algorithm}-kills", algorithm, algorithm)
    members = ours.members
    found = []

    async def write(number: int) -> float:
        leader = members.leader()
        others = [one for one in members.numbers if one != leader]
        async with members.client(*others) as client:
            await client.put(b"before", b"%d" % number)
            began = time.perf_counter()
            members.gateways[leader].kill()
            await client.put(b"after", b"%d" % number)
            took = time.perf_counter() - began
        members.launch(leader)
        return took

    try:
        for number in range(kills):
            found.append(run(write(number)))
            time.sleep(SETTLE_S)
    finally:
        members.stop()
    return found


def table(found: dict[str, list[Window]], counts: tuple[int, ...], names: tuple[str, ...]) -> str:
    """Medians, and what they are to those of the first name."""

    def median(name: str, field: str) -> float:
        values: list[float] = [getattr(window, field) for window in found[name]]
        return statistics.median(values)

    lines = [f"{'':28}{'writes/s':>10}{'p50 ms':>9}{'p99 ms':>9}{'CPU us':>8}"]
    for clients in counts:
        for name in names:
            row, base = f"{name} {clients}", f"{names[0]} {clients}"
            figures = [median(row, field) for field in ("rate", "p50_ms", "p99_ms", "cpu_us")]
            line = f"{name + f', {clients} clients':28}{figures[0]:10.0f}{figures[1]:9.2f}{figures[2]:9.2f}"
            line += f"{figures[3]:8.0f}"
            if name != names[0]:
                rate, p50, cpu = (
                    statistics.median(
                        getattr(own, field) / getattr(other, field)
                        for own, other in zip(found[row], found[base], strict=True)
                    )
                    for field in ("rate", "p50_ms", "cpu_us")
                )
                line += f"   median of the ratios: {rate:.2f}, p50 {p50:.2f}, CPU {cpu:.2f}"
                if goal := GOALS.get((name, clients)):
                    least, most = goal
                    is_met = rate >= least and p50 <= most
                    wanted = f">= {least:g}" + (f", p50 <= {most:g}" if most < float("inf") else "")
                    line += f"   wanted: {wanted} ({'met' if is_met else 'MISSED'})"
            lines.append(line)
    lines.append(f"the disk alone: {median('disk', 'rate'):.0f} syncs/s")
    return "\n".join(lines)


def main() -> int:
    """0 once it is measured."""
    parser = argparse.ArgumentParser(prog="script/bench cluster", description=__doc__)
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=8.0)
    parser.add_argument("--clients", type=int, action="append", help="default: 1 and 64")
    parser.add_argument("--algorithm", action="append", choices=("paxos", "zab", "pbft"), help="beside Raft")
    parser.add_argument("--kills", type=int, default=0, metavar="N", help="of leaders, for each algorithm")
    parser.add_argument("--memory", type=int, metavar="WRITES", help="what members take after so many writes")
    options = parser.parse_args()
    counts = tuple(options.clients or (1, 64))
    algorithms = tuple(options.algorithm or ())
    names = ("raft", *algorithms) if algorithms else ("etcd", "gateway")
    folder = Path(tempfile.mkdtemp(prefix="gateway-bench-cluster-"))
    try:
        if options.memory:
            print("\n".join(remember(folder / "gateway", options.memory)))
            return 0
        found = compare(
            folder, algorithms=algorithms, runs=options.runs, seconds=options.seconds, counts=counts
        )
        for name in ("raft", *algorithms) if options.kills else ():
            took = outages(folder, name, options.kills)
            median = statistics.median(took)
            print(f"{name}: {median:.2f} s (at most {max(took):.2f}) without a leader; election: 1 s")
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    print(table(found, counts, names))
    results = ROOT / "bench" / "results"
    results.mkdir(exist_ok=True)
    path = results / time.strftime("cluster-%Y%m%dT%H%M%SZ.json", time.gmtime())
    path.write_bytes(msgspec.json.format(msgspec.json.encode(found)) + b"\n")
    print(f"written to {path.relative_to(ROOT)}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
