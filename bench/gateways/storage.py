"""Benchmark: the storage platform compared with its building blocks, a bare gRPC server and the store's
native client.
"""

from __future__ import annotations

import asyncio
import statistics
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AsyncExitStack, ExitStack, contextmanager
from pathlib import Path
from typing import Final

import grpc
from edge_gateway import AsyncClient

from bench.harness.rig import ROOT
from bench.harness.rows import Figures, Plan
from gateway.aio.host.loop import run
from gateway.cluster.storage.generated import storage_service_pb2 as messages
from tests.cluster.members import Members
from tests.cluster.storage.storage_process import Metadata, Storage

ROUNDS: Final = 5  # each round measures both in sequence, because the machine's load varies
CLIENTS: Final = 64
MANY: Final = 100  # keys per ReadMany call
VALUE: Final = b"v" * 256
_SERVICE: Final = "/edgegateway.v1.StorageService/"
_READ: Final = messages.ReadRequest(key="k7", freshness=messages.FRESHNESS_MAY_BE_OLD)
_READ_MANY: Final = messages.ReadManyRequest(
    keys=[f"k{number}" for number in range(MANY)], freshness=messages.FRESHNESS_MAY_BE_OLD
)
_BARE: Final = """
import asyncio, sys
import grpc
from gateway.aio.host.loop import run

answer = bytes.fromhex(sys.argv[1])

async def read(_request, _context):
    return answer

async def main():
    server = grpc.aio.server()
    methods = {"Read": grpc.unary_unary_rpc_method_handler(read)}
    handler = grpc.method_handlers_generic_handler("edgegateway.v1.StorageService", methods)
    server.add_generic_rpc_handlers((handler,))
    print(server.add_insecure_port("127.0.0.1:0"), flush=True)
    await server.start()
    await server.wait_for_termination()

run(main())
"""


def measure_storage(folder: Path, plan: Plan) -> Figures:
    """Compare the CPU of reads with a bare server that sends as many bytes, and the write rate with the
    native client.
    """
    figures = Figures(row="storage")
    members = Members(folder, 3, site={"storage": {"listen": "127.0.0.1:0"}})
    with ExitStack() as stack:
        stack.callback(members.stop)
        for gateway in members.gateways.values():
            # same scheduler group as the clients (autogroup), or they delay each other
            gateway.is_apart = False
        members.start_all()
        platform = Storage(members.gateways[members.leader()])
        platform.is_apart = False
        stack.callback(platform.kill)
        platform.start()
        assert platform.process is not None
        rights = platform.metadata()
        response, mismatches = run(_write_keys_to_read(platform.address, rights))
        figures.wrong = mismatches
        bare_pid, bare_port = stack.enter_context(_run_bare_server(response))
        bare = f"127.0.0.1:{bare_port}", "Read", _READ.SerializeToString(), bare_pid
        single = platform.address, "Read", _READ.SerializeToString(), platform.process.pid
        many = platform.address, "ReadMany", _READ_MANY.SerializeToString(), platform.process.pid
        span_s = plan.window_s / (3 * ROUNDS)
        rounds = [
            [run(_measure_call_cpu_us(*target, rights, span_s)) for target in (bare, single, many)]
            for _ in range(ROUNDS)
        ]
        bare_us, single_us, many_us = (statistics.median(costs) for costs in zip(*rounds, strict=True))
        figures.extra["read x"] = statistics.median(round_[1] / round_[0] for round_ in rounds)
        figures.extra["read many x"] = statistics.median(round_[2] / MANY / round_[1] for round_ in rounds)
        figures.lines.append(
            f"CPU per read {single_us:.0f} us, bare server {bare_us:.0f} us, in calls "
            f"of {MANY} {many_us / MANY:.1f} us each"
        )
        span_s = plan.window_s / (4 * ROUNDS)
        for programs, name in ((1, f"{CLIENTS} tasks"), (CLIENTS, f"{CLIENTS} programs")):
            rates = [run(_measure_write_rates(members, platform, span_s, programs)) for _ in range(ROUNDS)]
            sdk, native = (statistics.median(samples) for samples in zip(*rates, strict=True))
            figures.extra[f"write x, {name}"] = statistics.median(
                sdk_rate / other for sdk_rate, other in rates
            )
            figures.lines.append(f"writes by {name}: {sdk:.0f}/s, with the native client {native:.0f}/s")
    return figures


@contextmanager
def _run_bare_server(response: bytes) -> Iterator[tuple[int, int]]:
    """Run a bare gRPC server that always returns the given response. Yield its process id and port."""
    command = [sys.executable, "-c", _BARE, response.hex()]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=ROOT) as process:
        assert process.stdout is not None
        try:
            yield process.pid, int(process.stdout.readline())
        finally:
            process.kill()


async def _write_keys_to_read(address: str, rights: Metadata) -> tuple[bytes, int]:
    """Write the keys to read. Return one encoded response and the number of wrong values read back."""
    async with grpc.aio.insecure_channel(address) as channel:
        write = channel.unary_unary(f"{_SERVICE}WriteMany")
        writes = [messages.Write(key=f"k{number}", value=VALUE) for number in range(MANY)]
        await write(messages.WriteManyRequest(writes=writes).SerializeToString(), metadata=rights)
        await channel.unary_unary(f"{_SERVICE}Read")(
            messages.ReadRequest(key="k7").SerializeToString(), metadata=rights
        )
        response = await channel.unary_unary(f"{_SERVICE}Read")(_READ.SerializeToString(), metadata=rights)
        many = await channel.unary_unary(f"{_SERVICE}ReadMany")(
            _READ_MANY.SerializeToString(), metadata=rights
        )
    entries = [
        messages.ReadResponse.FromString(response).entry,
        *messages.ReadManyResponse.FromString(many).entries,
    ]
    return response, sum(entry.value != VALUE for entry in entries)


async def _measure_call_cpu_us(
    address: str, method: str, request: bytes, pid: int, rights: Metadata, span_s: float
) -> float:
    """Return the server's CPU time per call in µs, with 16 concurrent clients."""
    async with grpc.aio.insecure_channel(address) as channel:
        call = channel.unary_unary(f"{_SERVICE}{method}")
        await _call_repeatedly(lambda _: call(request, metadata=rights), 16, span_s / 5)
        before_ns = _read_cpu_ns(pid)
        calls = await _call_repeatedly(lambda _: call(request, metadata=rights), 16, span_s)
        return (_read_cpu_ns(pid) - before_ns) / calls / 1000


async def _measure_write_rates(
    members: Members, platform: Storage, span_s: float, programs: int
) -> tuple[float, float]:
    """Return the writes per second of the Python SDK and of the native client, with 64 tasks spread over
    `programs` clients.
    """
    name, secret = platform.credentials()
    rates = []
    async with AsyncExitStack() as stack:
        clients = [AsyncClient(platform.address, application=name, secret=secret) for _ in range(programs)]
        for client in clients:
            await stack.enter_async_context(client)
        rates.append(
            await _measure_write_rate(lambda at: clients[at % programs].write(f"w{at}", VALUE), span_s)
        )
    async with AsyncExitStack() as stack:
        native = [await stack.enter_async_context(members.client()) for _ in range(programs)]
        rates.append(
            await _measure_write_rate(lambda at: native[at % programs].put(b"w%d" % at, VALUE), span_s)
        )
    return rates[0], rates[1]


async def _measure_write_rate(write: Callable[[int], Awaitable[object]], span_s: float) -> float:
    await _call_repeatedly(write, CLIENTS, span_s / 5)
    return await _call_repeatedly(write, CLIENTS, span_s) / span_s


async def _call_repeatedly(call: Callable[[int], Awaitable[object]], clients: int, span_s: float) -> int:
    """Call a function repeatedly from `clients` tasks for `span_s`, and return the total number of completed
    calls.
    """
    until_s, count = time.monotonic() + span_s, 0

    async def call_until_deadline(number: int) -> None:
        nonlocal count
        while time.monotonic() < until_s:
            await call(number)
            count += 1

    await asyncio.gather(*[call_until_deadline(number) for number in range(clients)])
    return count


def _read_cpu_ns(pid: int) -> int:
    """Return the CPU time of all threads of a process."""
    return sum(
        int((task / "schedstat").read_text().split()[0]) for task in Path(f"/proc/{pid}/task").iterdir()
    )
