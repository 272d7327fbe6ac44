"""Benchmark: `gateway cluster move` against writing the same keys to the same etcd directly.

`script/bench move` fills a gateway with the keys of `script/bench size`, and moves them to a new etcd. The
time includes the command's start, its checks and the verification. The direct writer sends the same keys and
metadata to that etcd, in transactions of etcd's default limit of 128 operations, and reads nothing back.
"""

from __future__ import annotations

import argparse
import asyncio
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

import msgspec

from bench.gateways.store_size import CALL_KEYS, check_gateway, generate_entry_batches, write_to_gateway
from gateway.aio.host.loop import run
from gateway.api.management.wire import EtcdSettings
from gateway.cluster.storage.engines.etcd_client import RANGE, TRANSACTION, EtcdClient
from gateway.cluster.storage.engines.etcd_writes import Layout
from gateway.cluster.storage.entries import DETAILS, Details, LabelValue
from gateway.cluster.storage.generated import etcd_pb2 as m
from tests.cluster.storage.engines.etcd_members import EtcdMembers
from tests.cluster.storage.move.moving_site import MovingSite, engine_section
from tests.cluster.storage.storage_process import EVERYTHING
from tests.system.waiting import until

TRANSACTION_OPERATIONS: Final = 128
TIMEOUT_S: Final = 600.0
DIRECT_RATIO_MAX: Final = 2.0  # goal against the direct writer
GROWTH_RATIO_MAX: Final = 12.0  # goal for ten times as many keys


async def write_directly(settings: EtcdSettings, keys: int) -> float:
    """Write the keys under another cluster's name, and return the seconds without generating them."""
    layout, now_ms, pairs = Layout("direct"), time.time_ns() // 1_000_000, []
    for entries in generate_entry_batches(0, keys):
        for entry in entries:
            labels: dict[str, LabelValue] = {"line": entry.line, "result": entry.result}
            details = Details(labels=labels, written_ms=now_ms, application=EVERYTHING)
            key = entry.key.encode()
            pairs += [(key, entry.value), (DETAILS + key, msgspec.msgpack.encode(details))]
    client = EtcdClient(settings)
    try:
        await client.request(RANGE, m.RangeRequest(first=layout.changed))  # waits for a leader
        began_s = time.monotonic()
        for first in range(0, len(pairs), TRANSACTION_OPERATIONS):
            steps = [
                m.Step(put=m.PutRequest(key=layout.etcd_key(key), value=value))
                for key, value in pairs[first : first + TRANSACTION_OPERATIONS]
            ]
            await client.request(TRANSACTION, m.TransactionRequest(then=steps))
        return time.monotonic() - began_s
    finally:
        await client.close()


def measure(keys: int, etcd_members: int, *, with_direct: bool) -> tuple[float, float | None]:
    """Return the seconds of the move, and of the direct writer."""
    with (
        tempfile.TemporaryDirectory(prefix="gateway-bench-move-") as name,
        MovingSite(Path(name) / "site") as site,
        EtcdMembers(Path(name), etcd_members, max_txn_ops=1024, quota_backend_bytes=8 << 30) as etcd,
    ):
        storage = site.storages[1]
        storage.metadata()
        run(write_to_gateway(storage, 0, keys))
        storage.stop()
        section = engine_section(etcd.settings())
        site.write_draft(section)
        began_s = time.monotonic()
        site.move()
        move_s = time.monotonic() - began_s
        site.configure(1, section)
        storage.start()
        until(lambda: "the copy follows the store" in storage.log, "the moved store", within_s=TIMEOUT_S)
        storage.await_applications()
        run(check_gateway(storage, keys))
        storage.stop()
        return move_s, asyncio.run(write_directly(etcd.settings(), keys)) if with_direct else None


def main() -> int:
    """Return 0 once everything is measured."""
    parser = argparse.ArgumentParser(prog="script/bench move", description=__doc__)
    parser.add_argument("--keys", type=int, default=100_000, help=f"a multiple of {CALL_KEYS}")
    parser.add_argument("--etcd-members", type=int, default=3)
    parser.add_argument("--tenfold", action="store_true", help="also move ten times as many keys")
    options = parser.parse_args()
    if options.keys <= 0 or options.keys % CALL_KEYS:
        parser.error(f"--keys: found {options.keys}, expected a positive multiple of {CALL_KEYS}")
    move_s, direct_s = measure(options.keys, options.etcd_members, with_direct=True)
    assert direct_s is not None
    print(f"{options.keys:,} keys: moved in {move_s:.1f} s, written directly in {direct_s:.1f} s", flush=True)
    goals = [("move / direct", move_s / direct_s, DIRECT_RATIO_MAX)]
    if options.tenfold:
        tenfold_s, _ = measure(10 * options.keys, options.etcd_members, with_direct=False)
        print(f"{10 * options.keys:,} keys: moved in {tenfold_s:.1f} s")
        goals.append(("tenfold / move", tenfold_s / move_s, GROWTH_RATIO_MAX))
    for title, result, goal in goals:
        print(f"goal: {title} = {result:.2f} <= {goal:g} ({'met' if result <= goal else 'MISSED'})")
    return 0


if __name__ == "__main__":
    sys.exit(main())
