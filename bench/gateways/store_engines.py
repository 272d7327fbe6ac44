"""Benchmark: what a gateway needs for a store of four times the supported size, with each engine.

`script/bench engines` fills one gateway's store through its storage platform, by default with 1 GB. It then
restarts both processes, and measures the time until a program reads a key, their resident memory, and single
writes from several clients. etcd and NATS are single servers on the same machine.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final

import grpc

from bench.harness.rig import RigError, usage_of
from gateway.aio.host.loop import run
from gateway.cluster.storage.generated import storage_service_pb2 as messages
from tests.cluster.members import Members
from tests.cluster.storage.engines.etcd_members import EtcdMembers
from tests.cluster.storage.engines.nats_servers import NatsServers
from tests.cluster.storage.storage_process import Storage
from tests.support.grpc_stubs.storage_service_pb2_grpc import StorageServiceStub

ENGINES: Final = ("embedded", "etcd", "nats")
CALL_KEYS: Final = 100
CALL_BYTES: Final = 500_000
CLIENTS: Final = 16
WRITE_S: Final = 3.0
TIMEOUT_S: Final = 900.0


def entry(number: int, size: int) -> tuple[str, bytes]:
    """Return the key and value with this number."""
    rng = random.Random(number)
    return f"orders/{rng.getrandbits(64):016x}", rng.randbytes(size)


def _stub(channel: object) -> Any:
    return StorageServiceStub(channel)  # type: ignore[no-untyped-call]  # generated without annotations


async def fill(storage: Storage, keys: int, size: int) -> None:
    """Write all keys in batches, from two clients."""
    step = max(1, min(CALL_KEYS, CALL_BYTES // size))
    starts = iter(range(0, keys, step))
    async with grpc.aio.insecure_channel(storage.address) as channel:

        async def write_batches() -> None:
            for start in starts:
                request = messages.WriteManyRequest()
                for number in range(start, min(keys, start + step)):
                    key, value = entry(number, size)
                    request.writes.add(key=key, value=value)
                await _stub(channel).WriteMany(request, metadata=storage.metadata(), timeout=TIMEOUT_S)

        await asyncio.gather(write_batches(), write_batches())


async def write_singly(storage: Storage) -> float:
    """Return the confirmed writes per second of `CLIENTS` clients, each with one small write in flight."""
    count, metadata, began_s = 0, storage.metadata(), time.monotonic()
    async with grpc.aio.insecure_channel(storage.address) as channel:
        service = _stub(channel)

        async def write(client: int) -> None:
            nonlocal count
            request = messages.WriteRequest(write=messages.Write(key=f"counters/{client}", value=bytes(100)))
            while time.monotonic() - began_s < WRITE_S:
                await service.Write(request, metadata=metadata, timeout=TIMEOUT_S)
                count += 1

        await asyncio.gather(*map(write, range(CLIENTS)))
    return count / (time.monotonic() - began_s)


def restart(members: Members, storage: Storage, keys: int, size: int) -> float:
    """Restart both processes, and return the seconds until a sample of the keys is read back."""
    storage.kill()
    storage.gateway.kill()
    began_s = time.monotonic()
    storage.gateway.launch()
    members.leader(within_s=TIMEOUT_S)
    storage.start()
    while "the copy follows the store" not in storage.log:
        if time.monotonic() - began_s > TIMEOUT_S:
            raise RigError(f"the platform has not loaded the store: {storage.log}")
        time.sleep(0.1)
    storage.await_applications()
    sample = dict(entry(number, size) for number in (0, keys // 2, keys - 1))
    with storage.channel() as channel:
        read = _stub(channel).ReadMany(messages.ReadManyRequest(keys=sample), timeout=TIMEOUT_S)
    if [stored.value for stored in read.entries] != list(sample.values()):
        raise RigError("the gateway returned values that differ from those written")
    return time.monotonic() - began_s


def start_engine(engine: str, folder: Path, stack: ExitStack) -> tuple[dict[str, Any], int | None]:
    """Start an engine's server, and return the keys for `storage` and the server's process ID."""
    if engine == "etcd":
        etcd = stack.enter_context(EtcdMembers(folder, max_txn_ops=1024, quota_backend_bytes=8 << 30))
        return {"engine": engine, "etcd": {"addresses": list(etcd.settings().addresses)}}, etcd.pid(0)
    if engine == "nats":
        nats = stack.enter_context(NatsServers(folder))
        settings = nats.settings()
        section = {"addresses": list(settings.addresses), "monitoring": list(settings.monitoring)}
        return {"engine": engine, "nats": section}, nats.pid(0)
    return {}, None


def measure(engine: str, keys: int, size: int) -> None:
    """Print one engine's row."""
    with tempfile.TemporaryDirectory(prefix="gateway-bench-engines-") as name, ExitStack() as stack:
        section, server = start_engine(engine, Path(name), stack)
        site = {"storage": {"listen": "127.0.0.1:0", **section}}
        members = Members(Path(name) / "site", 1, site=site)
        stack.callback(members.stop)
        members.start_all()
        storage = Storage(members.gateways[1])
        stack.callback(storage.kill)
        storage.start()
        run(fill(storage, keys, size))
        start_s = restart(members, storage, keys, size)
        rate = run(write_singly(storage))
        assert storage.process is not None
        gateway, platform = usage_of(storage.gateway.running.pid), usage_of(storage.process.pid)
        server_mb = "-" if server is None else f"{usage_of(server).rss_mb:.0f}"
        peak_mb = gateway.peak_mb + platform.peak_mb
        print(
            f"{engine:10}{gateway.rss_mb:8.0f}{platform.rss_mb:12.0f}{peak_mb:11.0f}"
            f"{server_mb:>11}{start_s:9.1f}{rate:10.0f}",
            flush=True,
        )


def main() -> int:
    """Return 0 once everything is measured."""
    parser = argparse.ArgumentParser(prog="script/bench engines", description=__doc__)
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--value-bytes", type=int, default=10_000)
    parser.add_argument("--engine", choices=ENGINES, action="append", help="default: all")
    options = parser.parse_args()
    print(f"{options.keys:,} keys of {options.value_bytes:,} bytes")
    print("            run MB  storage MB   peaks MB  server MB  start s  writes/s")
    for engine in options.engine or ENGINES:
        measure(engine, options.keys, options.value_bytes)
    return 0


if __name__ == "__main__":
    sys.exit(main())
