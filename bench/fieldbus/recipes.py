"""Benchmark: the time of a recipe over a slow line, against the same recipe with one request for each value.

The controllers are the simulators of the S7 and Logix drivers, and asyncua's server. Each has its own line.
"""

from __future__ import annotations

import asyncio
import json
import logging
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from typing import Any, Final, NamedTuple
from unittest.mock import patch

from asyncua import Server, ua

from bench.harness.rig import RigError
from driver_conformance import listen
from drivers.logix.tools.controller import Controller as LogixController
from drivers.logix.tools.server import serve
from drivers.s7.tools.controller import Controller as S7Controller
from drivers.s7.variable import Area
from gateway.config.load import load
from gateway.core.command import Assignment
from gateway.pipeline.commands import shared_requests
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.runtime import Gateway

HOST: Final = "127.0.0.1"
VALUES: Final = 500
ROUND_TRIP_S: Final = 0.03
RATIO_MAX: Final = 0.2


class Plc(NamedTuple):
    """A controller behind its line."""

    link: dict[str, Any]
    tags: list[dict[str, Any]]
    values: Callable[[], list[int]]  # returns what it holds


async def _slow_line(stack: AsyncExitStack, port: int) -> int:
    """Return a port whose data takes half of `ROUND_TRIP_S` in each direction."""
    loop = asyncio.get_running_loop()

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        def deliver(data: bytes) -> None:
            if not writer.is_closing():
                writer.write(data)

        with suppress(ConnectionError):
            while data := await reader.read(1 << 16):
                loop.call_later(ROUND_TRIP_S / 2, deliver, data)
        writer.close()

    async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        far_reader, far_writer = await asyncio.open_connection(HOST, port)
        await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer))

    return await listen(stack, forward)


async def _s7(stack: AsyncExitStack) -> Plc:
    controller = S7Controller(pdu_bytes=240)  # the smallest, as in an S7-1200
    memory = controller.memory[Area.DATA_BLOCK, 1] = bytearray(4 * VALUES)
    port = await _slow_line(stack, await stack.enter_async_context(controller.listening(HOST, 0)))
    return Plc(
        {"driver": "s7", "host": f"{HOST}:{port}"},
        [{"at": f"DB1.DBD{4 * n}", "type": "DInt"} for n in range(VALUES)],
        lambda: [int.from_bytes(memory[at : at + 4]) for at in range(0, len(memory), 4)],
    )


async def _logix(stack: AsyncExitStack) -> Plc:
    names = [f"Parameter{n}" for n in range(VALUES)]
    controller = LogixController(dict.fromkeys(names, "DINT"))
    port = await _slow_line(stack, await stack.enter_async_context(serve(controller, HOST)))
    return Plc(
        {"driver": "logix", "host": f"{HOST}:{port}"},
        [{"at": name, "type": "DINT"} for name in names],
        lambda: [int(str(controller.get(name))) for name in names],
    )


async def _opcua(stack: AsyncExitStack) -> Plc:
    server: Any = Server()
    await server.init()
    server.set_security_policy([ua.SecurityPolicyType.NoSecurity])
    server.set_endpoint(f"opc.tcp://{HOST}:0/")
    space = await server.register_namespace("urn:bench")
    nodes = [ua.NodeId(f"p{n}", space) for n in range(VALUES)]
    for node in nodes:
        variable = await server.nodes.objects.add_variable_with_id(
            node, ua.QualifiedName(str(node.Identifier)), ua.Variant.from_python(0, ua.VariantType.Int32)
        )
        await variable.set_writable()
    await stack.enter_async_context(server)
    port = await _slow_line(stack, server.bserver.port)
    return Plc(
        {"driver": "opcua", "url": f"opc.tcp://{HOST}:{port}", "security": "none"},
        [{"at": f"nsu=urn:bench;s=p{n}", "type": "int"} for n in range(VALUES)],
        lambda: [server.read_attribute_value(node).Value.Value for node in nodes],
    )


def _write_site(folder: Path, plcs: dict[str, Plc]) -> None:
    site = {
        "version": 1,
        "gateway": {"name": "bench"},
        "http": {"listen": f"{HOST}:0"},
        "links": {name: plc.link for name, plc in plcs.items()},
        "devices": {
            name: {"link": name, "tags": {f"p{n}": tag | {"write": {}} for n, tag in enumerate(plc.tags)}}
            for name, plc in plcs.items()
        },
    }
    (folder / "gateway.yaml").write_text(json.dumps(site))


async def _seconds(gateway: Gateway, name: str, plc: Plc, first: int) -> float:
    """Send a recipe, check the controller's memory, and return the time until the result."""
    values = list(range(first, first + VALUES))
    recipe = [Assignment(device=name, tag=f"p{n}", value=value) for n, value in enumerate(values)]
    started_s = time.monotonic()
    result = await gateway.dispatcher.command_all(recipe, issuer="bench")
    seconds = time.monotonic() - started_s
    if not result.outcome.is_confirmed or plc.values() != values:
        raise RigError(f"{name} lacks values of the recipe: {result.outcome.value} {result.reason}")
    return seconds


async def _measure(folder: Path) -> dict[str, tuple[float, float]]:
    """Return the seconds with shared requests and without. The first includes looking up the types."""
    async with AsyncExitStack() as stack:
        plcs = {"s7": await _s7(stack), "logix": await _logix(stack), "opcua": await _opcua(stack)}
        _write_site(folder, plcs)
        started = asyncio.Event()
        gateway = Gateway(folder, state=folder / "state", loaded=started.set)
        running = asyncio.create_task(gateway.run(load(folder, kinds())))
        try:
            async with asyncio.timeout(60):
                await started.wait()
                while any(map(gateway.dispatcher.offline_reason, plcs)):  # noqa: ASYNC110 - there is no event
                    await asyncio.sleep(0.1)
            await asyncio.sleep(3)  # the first scan
            shared = [await _seconds(gateway, name, plc, 1) for name, plc in plcs.items()]
            with patch.object(shared_requests, "BATCH_MAX", 1):
                single = await asyncio.gather(*(_seconds(gateway, *item, 1001) for item in plcs.items()))
        finally:
            gateway.stop()
            await running
    return dict(zip(plcs, zip(shared, single, strict=True), strict=True))


def main() -> int:
    """Print the table. Return 1 if a ratio is above its goal."""
    logging.getLogger("asyncua").setLevel(logging.CRITICAL)
    with tempfile.TemporaryDirectory(prefix="bench-recipe-") as folder:
        rows = asyncio.run(_measure(Path(folder)))
    print(f"{VALUES} values, with a round trip of {ROUND_TRIP_S * 1000:g} ms; goal: a ratio of {RATIO_MAX}\n")
    print("| driver | shared requests | one for each value | ratio |\n|---|---|---|---|")
    for name, (shared_s, single_s) in rows.items():
        print(f"| {name} | {shared_s:.1f} s | {single_s:.1f} s | {shared_s / single_s:.2f} |")
    return int(any(shared_s / single_s > RATIO_MAX for shared_s, single_s in rows.values()))


if __name__ == "__main__":
    sys.exit(main())
