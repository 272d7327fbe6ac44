"""Benchmark: the CPU and memory of a growing store, on real gateways and on etcd.

`script/bench size` writes 100-byte values with two labels under random keys, 100 per call. It reads the CPU
time and resident memory of each process after a quarter of the keys and after all of them, once the label
index has caught up. etcd gets the same keys; it has no labels, so they are appended to the value.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from threading import Event, Thread
from typing import Any, Final

import grpc
import msgspec

from bench.gateways.cluster import EtcdCluster, find_etcd_program
from bench.gateways.etcd import decode_fields, encode_varint
from bench.harness.rig import RigError, Usage, usage_of
from gateway.aio.host.loop import run
from gateway.cluster.storage.generated import storage_service_pb2 as messages
from tests.cluster.members import Members
from tests.cluster.storage.storage_process import Storage
from tests.support.grpc_stubs.storage_service_pb2_grpc import StorageServiceStub

CALL_KEYS: Final = 100
VALUE_BYTES: Final = 100
WRITERS: Final = 2
TIMEOUT_S: Final = 300.0
CPU_RATIO_MAX: Final = 5.0  # goal for four times as many keys
KEY_BYTES_MAX: Final = 700  # goal for a gateway and its storage process together


class GeneratedEntry(msgspec.Struct, frozen=True):
    """One generated key."""

    key: str
    value: bytes
    line: int
    result: str


def generate_entry_batches(first: int, end: int) -> Iterator[list[GeneratedEntry]]:
    """Yield the entries of each call. The same range always gives the same entries."""
    for start in range(first, end, CALL_KEYS):
        rng = random.Random(start)
        yield [
            GeneratedEntry(
                f"orders/{rng.getrandbits(64):016x}",
                rng.randbytes(VALUE_BYTES),
                rng.randrange(20),
                rng.choice(("passed", "failed")),
            )
            for _ in range(CALL_KEYS)
        ]


def _make_storage_stub(channel: object) -> Any:
    return StorageServiceStub(channel)  # type: ignore[no-untyped-call]  # generated without annotations


async def write_to_gateway(storage: Storage, first: int, end: int) -> None:
    """Write keys through the platform, and wait until its index has them."""
    remaining, revision = generate_entry_batches(first, end), 0
    async with grpc.aio.insecure_channel(storage.address) as channel:
        service = _make_storage_stub(channel)

        async def write_batches() -> None:
            nonlocal revision
            for entries in remaining:
                request = messages.WriteManyRequest()
                for entry in entries:
                    added = request.writes.add(key=entry.key, value=entry.value)
                    added.labels["line"].integer = entry.line
                    added.labels["result"].text = entry.result
                response = await service.WriteMany(request, metadata=storage.metadata(), timeout=TIMEOUT_S)
                revision = max(revision, response.revision)

        await asyncio.gather(*(write_batches() for _ in range(WRITERS)))
    await check_gateway(storage, end, revision)


async def check_gateway(storage: Storage, end: int, revision: int = 0) -> None:
    """Read a sample of the keys, and find one through the index. Raises `RigError`."""
    sample = [next(generate_entry_batches(start, end))[0] for start in range(0, end, CALL_KEYS * 10)][-1000:]
    async with grpc.aio.insecure_channel(storage.address) as channel:
        request = messages.ReadManyRequest(keys=[entry.key for entry in sample])
        read = await _make_storage_stub(channel).ReadMany(request, metadata=storage.metadata())
        query = messages.QueryRequest(min_revision=revision)
        query.range.prefix = sample[-1].key
        while True:
            try:
                query_result = await _make_storage_stub(channel).Query(query, metadata=storage.metadata())
                break
            except grpc.aio.AioRpcError as error:
                # UNAVAILABLE means that the index is not ready yet
                if error.code() != grpc.StatusCode.UNAVAILABLE:
                    raise
                await asyncio.sleep(0.5)
    if [entry.value for entry in (*read.entries, *query_result.entries)] != [
        e.value for e in (*sample, sample[-1])
    ]:
        raise RigError("the gateway returned values that differ from those written")


async def write_to_etcd(etcd: EtcdCluster, first: int, end: int) -> None:
    """Write the same keys with `KV.Txn`."""
    remaining = generate_entry_batches(first, end)

    def encode_field(number: int, data: bytes) -> bytes:
        return bytes((number << 3 | 2,)) + encode_varint(len(data)) + data

    def encode_put(entry: GeneratedEntry) -> bytes:
        labels = f"line={entry.line},result={entry.result}".encode()
        return encode_field(
            2, encode_field(2, encode_field(1, entry.key.encode()) + encode_field(2, entry.value + labels))
        )

    async def write_batches() -> None:
        client = await etcd.connect_to_leader()
        try:
            for entries in remaining:
                response = await client.call(b"/etcdserverpb.KV/Txn", b"".join(map(encode_put, entries)))
                if dict(decode_fields(response)).get(2) != 1:
                    raise RigError("etcd did not apply a transaction")
        finally:
            client.close()

    await asyncio.gather(*(write_batches() for _ in range(WRITERS)))


def measure_store(
    name: str, pids: Mapping[str, int], write: Callable[[int, int], Awaitable[None]], keys: int
) -> tuple[float, float]:
    """Fill one store and print its rows. Return the CPU ratio and the bytes per key."""
    marks: list[dict[str, Usage]] = []
    began_s = time.monotonic()
    for first, end in ((0, 0), (0, keys // 4), (keys // 4, keys)):
        if end:
            run(_await_work(write(first, end)))
        marks.append({process: usage_of(pid) for process, pid in pids.items()})
    rate = keys / (time.monotonic() - began_s)
    rows = {f"{name}: {process}": [process] for process in pids if len(pids) > 1} | {name: list(pids)}
    for title, processes in rows.items():
        cpu_s = [sum(mark[process].cpu_s for process in processes) for mark in marks]
        empty_mb = sum(marks[0][process].rss_mb for process in processes)
        now, peak = (
            (sum(getattr(marks[2][process], field) for process in processes) - empty_mb) * (1 << 20) / keys
            for field in ("rss_mb", "peak_mb")
        )
        quarter_s, all_s = cpu_s[1] - cpu_s[0], cpu_s[2] - cpu_s[0]
        print(
            f"{title:28}{quarter_s:12.1f}{all_s:10.1f}{all_s / quarter_s:7.2f}"
            f"{empty_mb:10.0f}{now:11.0f}{peak:9.0f}"
        )
    print(f"  {rate:.0f} keys/s", flush=True)
    return all_s / quarter_s, now


async def _await_work(work: Awaitable[None]) -> None:
    await work


@contextmanager
def measure_slowest_responses(storage: Storage) -> Iterator[None]:
    """Poll both processes ten times a second and print the slowest response, which bounds their event loop
    pauses.
    """
    stop, longest_s = Event(), {"gateway": 0.0, "storage": 0.0}
    read = messages.ReadManyRequest(keys=["absent"], freshness=messages.FRESHNESS_MAY_BE_OLD)

    def poll_process(process: str, request: Callable[[], object]) -> None:
        while not stop.wait(0.1):
            began_s, before_s = time.monotonic(), longest_s[process]
            longest_s[process] = float("inf")  # stays if the request fails
            request()
            longest_s[process] = max(before_s, time.monotonic() - began_s)

    with grpc.insecure_channel(storage.address) as channel:
        service = _make_storage_stub(channel)
        requests: dict[str, Callable[[], object]] = {
            "gateway": lambda: storage.gateway.get("/healthz"),
            "storage": lambda: service.ReadMany(read, metadata=storage.metadata()),
        }
        threads = [Thread(target=poll_process, args=pair) for pair in requests.items()]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            stop.set()
            for thread in threads:
                thread.join()
    print("  slowest response: " + ", ".join(f"{name} {took_s:.2f} s" for name, took_s in longest_s.items()))


def measure_restart(members: Members, storage: Storage, keys: int) -> None:
    """Restart both processes, and print how long it takes until reads and queries work."""
    storage.stop()
    storage.gateway.stop()
    began_s = time.monotonic()
    storage.gateway.start()
    members.leader(within_s=TIMEOUT_S)
    storage.start()
    while "the copy follows the store" not in storage.log:
        if time.monotonic() - began_s > TIMEOUT_S:
            raise RigError(f"the platform has not loaded the store: {storage.log}")
        time.sleep(0.1)
    storage.await_applications()
    reads_s = time.monotonic() - began_s
    run(check_gateway(storage, keys))
    print(f"  restart: reads after {reads_s:.0f} s, queries after {time.monotonic() - began_s:.0f} s")
    for process, pid in _get_pids(storage).items():
        usage = usage_of(pid)
        print(
            f"    {process}: {usage.cpu_s:.0f} s of CPU, {usage.rss_mb:.0f} MB, peak {usage.peak_mb:.0f} MB"
        )


def _get_pids(storage: Storage) -> dict[str, int]:
    assert storage.process is not None
    return {"run": storage.gateway.running.pid, "storage": storage.process.pid}


def main() -> int:
    """Return 0 once everything is measured."""
    parser = argparse.ArgumentParser(prog="script/bench size", description=__doc__)
    parser.add_argument("--keys", type=int, default=1_000_000, help="a multiple of 400")
    parser.add_argument(
        "--members", type=int, default=1, help="cluster size; results are those of the leader"
    )
    parser.add_argument("--restart", action="store_true", help="also measure a start with all keys")
    options = parser.parse_args()
    keys, program = options.keys, find_etcd_program()
    if keys <= 0 or keys % (4 * CALL_KEYS):
        parser.error(f"--keys: found {keys}, expected a positive multiple of {4 * CALL_KEYS}")
    print(
        f"{f'{keys:,} keys':28}{'CPU s: 1/4':>12}{'all':>10}{'ratio':>7}"
        f"{'empty MB':>10}{'bytes/key':>11}{'peak':>9}"
    )
    with tempfile.TemporaryDirectory(prefix="gateway-bench-size-") as name:
        folder = Path(name)
        members = Members(folder, options.members, site={"storage": {"listen": "127.0.0.1:0"}})
        with ExitStack() as stack:
            stack.callback(members.stop)
            members.start_all()
            leader = members.leader()
            storage = Storage(members.gateways[leader])
            stack.callback(storage.kill)
            storage.start()
            storage.metadata()
            with measure_slowest_responses(storage):
                ratio, size = measure_store(
                    "gateway", _get_pids(storage), partial(write_to_gateway, storage), keys
                )
            if members.leader() != leader:
                print("  the leader has changed")
            if options.restart:
                measure_restart(members, storage, keys)
        with ExitStack() as stack:
            etcd = EtcdCluster(folder, members, program, stack)
            run(write_to_etcd(etcd, 0, 0))  # waits for a leader
            measure_store("etcd", {"etcd": etcd.leader_pid}, partial(write_to_etcd, etcd), keys)
    for title, result, goal in (("CPU ratio", ratio, CPU_RATIO_MAX), ("bytes/key", size, KEY_BYTES_MAX)):
        print(f"goal: {title} <= {goal:g} ({'met' if result <= goal else 'MISSED'})")
    return 0


if __name__ == "__main__":
    sys.exit(main())
