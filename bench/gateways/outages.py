"""Benchmark: the bytes sent between sites after an outage, compared with restarting `etcdctl make-mirror`,
which copies all.
"""

from __future__ import annotations

import asyncio
import json
import random
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

from bench.harness.rig import RigError
from bench.harness.rows import Figures
from gateway.aio.clock import SystemClock
from gateway.aio.server.listener import Listener, Medium
from gateway.aio.tls import TlsFiles, client_context, server_context
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.sites.agent import election_operations
from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.changes.changes import Changes
from gateway.cluster.storage.sites.changes.records import RECEIVED
from gateway.cluster.storage.sites.lines import SiteConnections, SiteRoute, site_name
from gateway.cluster.wire.commands import Put, Transaction
from gateway.features.demo.ports import free_port
from tests.cluster.storage.sites.wan_link import WanLink
from tests.cluster.storage.store_engine import StoreEngine
from tests.support.certificates import Authority
from tests.system.waiting import LOOPBACK, Background

KEYS: Final = 10_000
CHANGED: Final = KEYS // 100
BATCH_SIZE: Final = 100  # keys per transaction
QUIET_S: Final = 3.0  # extra wait so that all remaining traffic is counted
WITHIN_S: Final = 300.0
SITES: Final = ("north", "south")
RULE: Final = SiteRule.model_validate({"match": "*", "at": list(SITES)})


def measure_resync_bytes(folder: Path) -> Figures:
    """Measure the bytes after an outage: when streams resume, when the sites must be compared, and for the
    mirror.
    """
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    background = Background()
    try:
        mirror = _measure_mirror_bytes(folder, background)
        follows, compares = asyncio.run(_measure_site_sync_bytes(folder, background))
    finally:
        background.close()
    summary = (
        f"{CHANGED} of {KEYS:,} keys changed: {follows / 1000:.0f} kB; {compares / 1000:.0f} kB if the sites "
        f"must be compared; restarting `etcdctl make-mirror`: {mirror / 1000:.0f} kB"
    )
    return Figures(
        row="outages",
        extra={"of a mirror": follows / mirror, "of a mirror, compared": compares / mirror},
        lines=[summary],
    )


def _generate_recipes() -> dict[bytes, bytes]:
    rng = random.Random(1)
    return {b"recipes/%05d" % number: _generate_recipe(rng) for number in range(KEYS)}


def _generate_recipe(rng: random.Random) -> bytes:
    """Return a random recipe without spaces or quotes, at which `etcdctl` would split the value."""
    steps = [f"{name}={rng.uniform(0, 300):.1f}" for name in ("heat", "hold", "cool", "speed", "flow")]
    return ";".join([f"product={rng.getrandbits(32):08x}", *steps]).encode()


# etcd


def _measure_mirror_bytes(folder: Path, background: Background) -> int:
    """Return the bytes that `make-mirror` transfers, running at the source or the destination, whichever is
    less.
    """
    program = shutil.which("etcdctl")
    if program is None:
        raise RigError("etcdctl is missing: apt-get install etcd-client")
    with ExitStack() as stack:
        source, *targets = [stack.enter_context(_run_etcd(folder / f"etcd{number}")) for number in range(3)]
        _fill_etcd(program, source)
        byte_counts = []
        for reads_far, target in zip((True, False), targets, strict=True):
            relay = WanLink(source if reads_far else target, background, delay_s=0)
            source_address = relay.address if reads_far else f"{LOOPBACK}:{source}"
            target_address = f"{LOOPBACK}:{target}" if reads_far else relay.address
            command = [
                program,
                f"--endpoints={source_address}",
                "make-mirror",
                "--dest-insecure-transport",
                target_address,
            ]
            with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as mirror:
                try:
                    _wait_for_etcd(lambda target=target: _count_etcd_keys(program, target) == KEYS)  # type: ignore[misc]  # bind
                finally:
                    mirror.kill()
            byte_counts.append(relay.passed)
    return min(byte_counts)


@contextmanager
def _run_etcd(folder: Path) -> Iterator[int]:
    port, peers = free_port(), free_port()
    client, peer = f"http://{LOOPBACK}:{port}", f"http://{LOOPBACK}:{peers}"
    command = [
        "etcd",
        "--data-dir",
        str(folder),
        "--listen-client-urls",
        client,
        "--advertise-client-urls",
        client,
    ]
    command += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
    command += ["--initial-cluster", f"default={peer}"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as proc:
        try:
            yield port
        finally:
            proc.kill()


def _fill_etcd(program: str, port: int) -> None:
    pairs = list(_generate_recipes().items())
    _wait_for_etcd(lambda: _count_etcd_keys(program, port) == 0)
    for at in range(0, KEYS, BATCH_SIZE):
        puts = "\n".join(f"put {key.decode()} {value.decode()}" for key, value in pairs[at : at + BATCH_SIZE])
        command = [program, f"--endpoints={LOOPBACK}:{port}", "txn"]
        subprocess.run(command, input=f"\n{puts}\n\n\n".encode(), check=True, capture_output=True)


def _count_etcd_keys(program: str, port: int) -> int:
    """Return the number of keys in etcd, or -1 while it does not respond."""
    command = [
        program,
        f"--endpoints={LOOPBACK}:{port}",
        "get",
        "",
        "--prefix",
        "--limit=1",
        "--write-out=json",
    ]
    output = subprocess.run(command, check=False, capture_output=True, text=True).stdout
    return int(json.loads(output).get("count", 0)) if output else -1


def _wait_for_etcd(is_done: Callable[[], bool]) -> None:
    ends_s = time.monotonic() + WITHIN_S
    while not is_done():
        if time.monotonic() > ends_s:
            raise RigError(f"the etcd mirror did not catch up within {WITHIN_S:g} s")
        time.sleep(0.5)


# Gateway sites


class _InMemorySite:
    """A site with an in-memory store and the real inter-site connections."""

    def __init__(self, name: str, files: TlsFiles) -> None:
        self.name: Final = name
        self.engine: Final = StoreEngine()
        self.copy: Final = StoreCopy(self.engine)
        self.client, self.server = client_context(files), server_context(files)
        self.lines: SiteConnections | None = None
        self.tasks: list[asyncio.Task[None]] = []

    async def listen(self) -> int:
        """Start listening and return the port."""
        listener = Listener(
            "sites", LOOPBACK, 0, accept=lambda tcp: self.lines.accept(tcp) if self.lines else "it starts",
            clock=SystemClock(), over=Medium.TLS, tls=self.server,
        )  # fmt: skip
        asyncio.create_task(self.copy.run())  # noqa: RUF006 - runs until the loop ends
        asyncio.create_task(listener.serve())  # noqa: RUF006 - as above
        while not listener.bound:  # noqa: ASYNC110 - no event to wait for
            await asyncio.sleep(0.01)
        return listener.bound[1]

    async def start_replication(self, other: str, address: str) -> None:
        """Start replicating to the other site."""
        result = await self.engine.change(Transaction((), election_operations(b"1", "bench", SystemClock())))
        await self.copy.wait_for_revision(result.revision)
        store = AgentStore(self.engine, self.copy, term=result.revision)
        host, _, port = address.rpartition(":")
        self.lines = SiteConnections(
            self.name,
            {other: [SiteRoute("line", ((host, int(port)),))]},
            clock=SystemClock(),
            tls=self.client,
        )
        changes = Changes(store, self.lines, [RULE], clock=SystemClock())
        self.lines.handlers = changes.handlers
        self.tasks = [asyncio.create_task(component.run()) for component in (self.lines, changes)]

    async def stop(self) -> None:
        """Stop the site's replication tasks."""
        for task in self.tasks:
            task.cancel()
        await asyncio.gather(*self.tasks, return_exceptions=True)

    async def write_keys(self, pairs: Sequence[tuple[bytes, bytes]]) -> None:
        """Write the keys in transactions of `BATCH_SIZE`."""
        for at in range(0, len(pairs), BATCH_SIZE):
            puts = tuple([Put(*pair) for pair in pairs[at : at + BATCH_SIZE]])
            await self.engine.change(Transaction((), puts))

    def read_contents(self) -> dict[bytes, bytes]:
        """Return the site's keys and values."""
        return {key: item.value for key, item in self.copy.range(b"\x01")}


async def _measure_site_sync_bytes(folder: Path, background: Background) -> tuple[int, int]:
    """Return the bytes transferred when both sites know their last positions, and when they do not."""
    authority = Authority(folder, "sites")
    sites = []
    for name in SITES:
        cert, key = authority.issue(name, dns=site_name(name))
        sites.append(_InMemorySite(name, TlsFiles(ca=authority.file, cert=cert, key_file=key)))
    north, south = sites
    lines = [
        await asyncio.to_thread(WanLink, await site.listen(), background, delay_s=0)
        for site in (north, south)
    ]

    async def measure_sync_bytes() -> int:
        """Connect the sites and return the bytes transferred until their contents are equal."""
        before = sum(line.passed for line in lines)
        await north.start_replication("south", lines[1].address)
        await south.start_replication("north", lines[0].address)
        await _wait_until(lambda: north.read_contents() == south.read_contents() != {})
        await asyncio.sleep(QUIET_S)
        return sum(line.passed for line in lines) - before

    rng, contents = random.Random(2), list(_generate_recipes().items())
    await north.write_keys(contents)
    await measure_sync_bytes()
    byte_counts = []
    for forgets in (False, True):
        for site in sites:
            await site.stop()
            if forgets:
                other = SITES[site.name == SITES[0]].encode()
                await site.engine.change(Put(RECEIVED + other, b"\x93\xa0\x80\x80"))
        await north.write_keys([(key, _generate_recipe(rng)) for key, _ in rng.sample(contents, CHANGED)])
        byte_counts.append(await measure_sync_bytes())
    for site in sites:
        await site.stop()
    return byte_counts[0], byte_counts[1]


async def _wait_until(is_done: Callable[[], bool]) -> None:
    async with asyncio.timeout(WITHIN_S):
        while not is_done():  # noqa: ASYNC110 - no event to wait for
            await asyncio.sleep(0.2)
