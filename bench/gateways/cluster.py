"""Benchmark: the replicated store compared with etcd, using the same disk, certificates, clients and writes.

`script/bench cluster` runs three members of each, in separate processes. A write counts once it is on the
disks of a majority, and crosses mutual TLS twice: client to leader, leader to followers. Each client has its
own connection to the leader and repeatedly writes 256 bytes. While one cluster is measured, the others are
stopped (SIGSTOP).

`--algorithm paxos --algorithm zab` compares these algorithms with the gateway's Raft instead of etcd.
`--kills 5` measures how long writes are unavailable after the leader is killed.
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

from bench.gateways.etcd import EtcdClient
from bench.harness.rig import ROOT, Proc, RigError, running, usage_of
from gateway.aio.host.loop import run
from gateway.aio.tls import TlsFiles, client_context
from gateway.cluster.client import ClusterClient
from gateway.features.demo.ports import free_port
from tests.cluster.members import NAME, Members
from tests.cluster.pbft_members import PbftMembers
from tests.support.peers import PEERS
from tests.system.waiting import LOOPBACK

VALUE: Final = b"v" * 256
SETTLE_S: Final = 2.0
WRITERS: Final = 512
MEMBER_MB_MAX: Final = 75  # goal for RSS after a million writes
# minimum ratio of writes/s, maximum ratio of p50
GOALS: Final[dict[tuple[str, int], tuple[float, float]]] = {
    ("gateway", 1): (1.0, 1.2),
    ("gateway", 64): (2.0, float("inf")),
    ("paxos", 64): (0.8, float("inf")),
    ("zab", 64): (0.8, float("inf")),
    ("pbft", 64): (0.25, float("inf")),
}
Put = Callable[[bytes, bytes], Awaitable[object]]


class WriteMeasurement(msgspec.Struct, frozen=True):
    """The results of one measurement of one cluster."""

    rate: float
    p50_ms: float
    p99_ms: float
    cpu_us: float = 0  # per write, for all members and the client; independent of machine load


class ClusterUnderTest(Protocol):
    """A cluster under test."""

    name: str

    async def connect(self) -> tuple[Put, Callable[[], Awaitable[None]]]:
        """Connect a client to the leader, and return its write and close functions."""
        ...

    def signal_members(self, number: signal.Signals) -> None:
        """Send a signal to all members."""
        ...

    def read_cpu_s(self) -> float:
        """Return the total CPU time of all members."""
        ...


class GatewayCluster:
    """A cluster of gateways that are configured with nothing but the cluster."""

    def __init__(self, folder: Path, name: str, algorithm: str = "raft") -> None:
        self.name = name
        self.members: Final = (
            PbftMembers(folder) if algorithm == "pbft" else Members(folder, algorithm=algorithm)
        )
        for gateway in self.members.gateways.values():
            # same scheduler group as etcd and the clients (autogroup), or they delay each other
            gateway.is_apart = False
        self.members.start_all()

    async def connect(self) -> tuple[Put, Callable[[], Awaitable[None]]]:
        """Return the write and close functions of a new client, which finds the leader automatically."""
        client: ClusterClient = await self.members.client().__aenter__()

        async def close_client() -> None:
            await client.__aexit__(None, None, None)

        return client.put, close_client

    def signal_members(self, number: signal.Signals) -> None:
        """Send a signal to all members."""
        for gateway in self.members.gateways.values():
            gateway.running.send_signal(number)

    def read_cpu_s(self) -> float:
        """Return the total CPU time of all members."""
        return sum(usage_of(gateway.running.pid).cpu_s for gateway in self.members.gateways.values())


class EtcdCluster:
    """A cluster of Debian's etcd with its default settings."""

    name = "etcd"
    leader_pid = 0

    def __init__(self, folder: Path, members: Members, program: str, stack: ExitStack) -> None:
        self._clients = [free_port() for _ in members.numbers]
        peers = [free_port() for _ in members.numbers]
        cert, key = members.authority.issue("etcd", dns="etcd")
        ca = members.authority.file
        peer_urls = ",".join(f"m{n}=https://{LOOPBACK}:{port}" for n, port in enumerate(peers))
        self._procs: list[Proc] = []
        for number, (client, peer) in enumerate(zip(self._clients, peers, strict=True)):
            options = {
                "name": f"m{number}", "data-dir": folder / f"m{number}", "log-level": "error",
                "initial-cluster": peer_urls, "initial-cluster-token": NAME, "initial-cluster-state": "new",
                "listen-client-urls": f"https://{LOOPBACK}:{client}",
                "advertise-client-urls": f"https://{LOOPBACK}:{client}",
                "listen-peer-urls": f"https://{LOOPBACK}:{peer}",
                "initial-advertise-peer-urls": f"https://{LOOPBACK}:{peer}",
                "cert-file": cert, "key-file": key, "trusted-ca-file": ca, "client-cert-auth": "true",
                "peer-cert-file": cert, "peer-key-file": key, "peer-trusted-ca-file": ca,
                "peer-client-cert-auth": "true",
            }  # fmt: skip
            arguments = [f"--{name}={value}" for name, value in options.items()]
            self._procs.append(
                stack.enter_context(running(f"etcd{number}", [program, *arguments], folder=folder))
            )
        self._tls = client_context(TlsFiles(ca=ca, cert=cert, key_file=key))
        self._tls.set_alpn_protocols(["h2"])

    async def connect(self) -> tuple[Put, Callable[[], Awaitable[None]]]:
        """Connect a client to the leader, and return its write and close functions."""
        client = await self.connect_to_leader()
        return client.put, _as_async(client.close)

    async def connect_to_leader(self) -> EtcdClient:
        """Connect to the leader and set `leader_pid`."""
        deadline = time.monotonic() + 30
        while time.monotonic() < deadline:
            for port, proc in zip(self._clients, self._procs, strict=True):
                try:
                    client = await EtcdClient.connect(LOOPBACK, port, self._tls)
                    if await client.is_leader():
                        self.leader_pid = proc.pid
                        return client
                    client.close()
                except (OSError, RigError):
                    pass  # still starting
            await asyncio.sleep(0.1)
        raise RigError(f"etcd has no leader: {self._procs[0].errors}")

    def signal_members(self, number: signal.Signals) -> None:
        """Send a signal to all members."""
        for proc in self._procs:
            proc.signal(number)

    def read_cpu_s(self) -> float:
        """Return the total CPU time of all members."""
        return sum(proc.usage().cpu_s for proc in self._procs)


def find_etcd_program() -> str:
    """Return the path of etcd. Raises `RigError`."""
    program = PEERS["etcd"].find()
    if program is None:
        raise RigError("etcd is missing: apt-get install etcd-server")
    return program


def _as_async(close: Callable[[], None]) -> Callable[[], Awaitable[None]]:
    async def close_client() -> None:
        close()

    return close_client


async def measure_writes(side: ClusterUnderTest, clients: int, seconds: float) -> WriteMeasurement:
    """Measure a cluster while `clients` clients write back to back for `seconds`."""
    connections = [await side.connect() for _ in range(clients)]
    latencies: list[float] = []
    done = 0
    clock = time.perf_counter
    begins = clock() + 0.5  # after a warm-up
    ends = begins + seconds

    async def write_until_deadline(put: Put, key: bytes) -> None:
        nonlocal done
        while (started := clock()) < ends:
            await put(key, VALUE)
            done += 1
            if started >= begins:
                latencies.append(clock() - started)

    used_s = side.read_cpu_s() + time.process_time()
    await asyncio.gather(
        *(write_until_deadline(put, b"key%d" % number) for number, (put, _) in enumerate(connections))
    )
    used_s = side.read_cpu_s() + time.process_time() - used_s
    for _, end in connections:
        await end()
    latencies.sort()
    p50_ms, p99_ms = latencies[len(latencies) // 2] * 1e3, latencies[len(latencies) * 99 // 100] * 1e3
    return WriteMeasurement(len(latencies) / seconds, p50_ms, p99_ms, used_s / done * 1e6)


def measure_sync_rate(folder: Path, seconds: float = 1.0) -> float:
    """Return how many sequential 400-byte appends per second this disk can sync."""
    path = folder / "probe"
    descriptor = os.open(path, os.O_CREAT | os.O_WRONLY | os.O_APPEND)
    count, started = 0, time.perf_counter()
    while time.perf_counter() < started + seconds:
        os.write(descriptor, b"x" * 400)
        os.fdatasync(descriptor)
        count += 1
    elapsed = time.perf_counter() - started
    os.close(descriptor)
    path.unlink()
    return count / elapsed


def start_clusters(folder: Path, algorithms: tuple[str, ...], stack: ExitStack) -> list[ClusterUnderTest]:
    """Start the clusters to compare and pause each with SIGSTOP. The first is the baseline."""
    sides: list[ClusterUnderTest] = []
    for name, algorithm in [("raft", "raft"), *zip(algorithms, algorithms, strict=True)]:
        cluster = GatewayCluster(folder / name, name if algorithms else "gateway", algorithm)
        stack.callback(cluster.members.stop)
        cluster.signal_members(signal.SIGSTOP)
        sides.append(cluster)
    if not algorithms:
        (folder / "etcd").mkdir()
        etcd = EtcdCluster(folder / "etcd", cluster.members, find_etcd_program(), stack)
        run(_write_once(etcd))
        etcd.signal_members(signal.SIGSTOP)
        sides.insert(0, etcd)

    def resume_clusters() -> None:
        for side in sides:
            side.signal_members(signal.SIGCONT)

    stack.callback(resume_clusters)
    return sides


def measure_all_clusters(
    folder: Path, *, algorithms: tuple[str, ...], runs: int, seconds: float, counts: tuple[int, ...]
) -> dict[str, list[WriteMeasurement]]:
    """Measure all clusters. Return the results keyed by "name clients", plus the sync rate under "disk"."""
    windows: dict[str, list[WriteMeasurement]] = {}
    with ExitStack() as stack:
        sides = start_clusters(folder, algorithms, stack)
        for number in range(runs):
            for clients in counts:
                windows.setdefault("disk", []).append(WriteMeasurement(measure_sync_rate(folder), 0, 0))
                for side in sides if number % 2 == 0 else sides[::-1]:
                    side.signal_members(signal.SIGCONT)
                    time.sleep(SETTLE_S)
                    window = run(measure_writes(side, clients, seconds))
                    side.signal_members(signal.SIGSTOP)
                    windows.setdefault(f"{side.name} {clients}", []).append(window)
                    print(
                        f"run {number + 1}: {side.name:8} {clients:3} clients: {window.rate:7.0f} writes/s, "
                        f"p50 {window.p50_ms:6.2f} ms, p99 {window.p99_ms:6.2f} ms",
                        file=sys.stderr,
                        flush=True,
                    )
    return windows


def measure_memory(folder: Path, writes: int) -> list[str]:
    """Write `writes` times to 10,000 keys, and report each member's RSS before and after, and
    its log size.
    """
    cluster = GatewayCluster(folder, "gateway")
    try:
        before = [_read_rss_mb(gateway.running.pid) for gateway in cluster.members.gateways.values()]
        started = time.monotonic()
        run(_write_keys(cluster, writes))
        rate = writes / (time.monotonic() - started)
        lines = [f"{writes:,} writes from {WRITERS} concurrent writers over one connection: {rate:.0f}/s"]
        for number, gateway in cluster.members.gateways.items():
            log = sum(path.stat().st_size for path in (gateway.state / "cluster" / "log").iterdir())
            after = _read_rss_mb(gateway.running.pid)
            role = "leader" if number == cluster.members.leader() else "follower"
            lines.append(
                f"  {role:8} {before[number - 1]:4.0f} → {after:4.0f} MB RSS, log {log / 1e6:.0f} MB"
            )
        lines.append(f"  goal after a million writes: <= {MEMBER_MB_MAX} MB RSS")
        return lines
    finally:
        cluster.members.stop()


async def _write_keys(cluster: GatewayCluster, writes: int) -> None:
    left = iter(range(writes))
    async with cluster.members.client() as client:

        async def write_loop() -> None:
            for number in left:
                await client.put(b"key%05d" % (number % 10_000), VALUE)

        await asyncio.gather(*(write_loop() for _ in range(WRITERS)))


def _read_rss_mb(pid: int) -> float:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) / 1024 for line in lines if line.startswith("VmRSS"))


async def _write_once(side: ClusterUnderTest) -> None:
    put, end = await side.connect()
    await put(b"first", VALUE)
    await end()


def measure_failovers(folder: Path, algorithm: str, kills: int) -> list[float]:
    """Return the seconds from each SIGKILL of the leader to the next successful write."""
    cluster = GatewayCluster(folder / f"{algorithm}-kills", algorithm, algorithm)
    members = cluster.members
    durations = []

    async def measure_one_failover(number: int) -> float:
        leader = members.leader()
        others = [member for member in members.numbers if member != leader]
        async with members.client(*others) as client:
            await client.put(b"before", b"%d" % number)
            started = time.perf_counter()
            members.gateways[leader].kill()
            await client.put(b"after", b"%d" % number)
            elapsed = time.perf_counter() - started
        members.launch(leader)
        return elapsed

    try:
        for number in range(kills):
            durations.append(run(measure_one_failover(number)))
            time.sleep(SETTLE_S)
    finally:
        members.stop()
    return durations


def format_table(
    windows: dict[str, list[WriteMeasurement]], counts: tuple[int, ...], names: tuple[str, ...]
) -> str:
    """Format the median results, and their ratios to those of the first cluster in `names`."""

    def compute_median(name: str, field: str) -> float:
        values: list[float] = [getattr(window, field) for window in windows[name]]
        return statistics.median(values)

    lines = [f"{'':28}{'writes/s':>10}{'p50 ms':>9}{'p99 ms':>9}{'CPU us':>8}"]
    for clients in counts:
        for name in names:
            row, base = f"{name} {clients}", f"{names[0]} {clients}"
            figures = [compute_median(row, field) for field in ("rate", "p50_ms", "p99_ms", "cpu_us")]
            line = f"{name + f', {clients} clients':28}{figures[0]:10.0f}{figures[1]:9.2f}{figures[2]:9.2f}"
            line += f"{figures[3]:8.0f}"
            if name != names[0]:
                rate, p50, cpu = (
                    statistics.median(
                        getattr(window, field) / getattr(other, field)
                        for window, other in zip(windows[row], windows[base], strict=True)
                    )
                    for field in ("rate", "p50_ms", "cpu_us")
                )
                line += f"   median of the ratios: {rate:.2f}, p50 {p50:.2f}, CPU {cpu:.2f}"
                if goal := GOALS.get((name, clients)):
                    least, most = goal
                    is_met = rate >= least and p50 <= most
                    goal_text = f">= {least:g}" + (f", p50 <= {most:g}" if most < float("inf") else "")
                    line += f"   goal: {goal_text} ({'met' if is_met else 'MISSED'})"
            lines.append(line)
    lines.append(f"the disk alone: {compute_median('disk', 'rate'):.0f} syncs/s")
    return "\n".join(lines)


def main() -> int:
    """Run the benchmark, print and save the results, and return 0."""
    parser = argparse.ArgumentParser(prog="script/bench cluster", description=__doc__)
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=8.0)
    parser.add_argument("--clients", type=int, action="append", help="default: 1 and 64")
    parser.add_argument(
        "--algorithm",
        action="append",
        choices=("paxos", "zab", "pbft"),
        help="compare this algorithm with Raft",
    )
    parser.add_argument("--kills", type=int, default=0, metavar="N", help="leader kills per algorithm")
    parser.add_argument(
        "--memory", type=int, metavar="WRITES", help="measure the members' memory after this many writes"
    )
    options = parser.parse_args()
    counts = tuple(options.clients or (1, 64))
    algorithms = tuple(options.algorithm or ())
    names = ("raft", *algorithms) if algorithms else ("etcd", "gateway")
    folder = Path(tempfile.mkdtemp(prefix="gateway-bench-cluster-"))
    try:
        if options.memory:
            print("\n".join(measure_memory(folder / "gateway", options.memory)))
            return 0
        windows = measure_all_clusters(
            folder, algorithms=algorithms, runs=options.runs, seconds=options.seconds, counts=counts
        )
        for name in ("raft", *algorithms) if options.kills else ():
            durations = measure_failovers(folder, name, options.kills)
            median = statistics.median(durations)
            print(f"{name}: {median:.2f} s (at most {max(durations):.2f}) without a leader; election: 1 s")
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    print(format_table(windows, counts, names))
    results = ROOT / "bench" / "results"
    results.mkdir(exist_ok=True)
    path = results / time.strftime("cluster-%Y%m%dT%H%M%SZ.json", time.gmtime())
    path.write_bytes(msgspec.json.format(msgspec.json.encode(windows)) + b"\n")
    print(f"written to {path.relative_to(ROOT)}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
