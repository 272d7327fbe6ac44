"""A Modbus client that reads a device as fast as it responds, one request at a time, and verifies the values
afterwards.

    python -m bench.fieldbus.modbus_client WHO PORT READS REGISTERS

WHO selects the client:

- `gateway`: the real driver, configured from YAML, with planning, health, qualities and batches.
- `gateway-8`: that driver with 8 devices on one connection, and one request in flight for each.
- `raw`: a bare protocol with one struct.
- `pymodbus`: the asyncio client of pymodbus on uvloop; `pymodbus-asyncio`: on asyncio's default loop.

It prints the CPU time of the reads alone, from getrusage, excluding start-up and verification.
"""

from __future__ import annotations

import asyncio
import json
import resource
import struct
import sys
import tempfile
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from bench.harness.formula import POSITION, Mode, compute_registers, compute_version_at
from bench.harness.sites import SiteSpec, Topics, write_site
from drivers.modbus.assemble import LinkParts, make_driver
from gateway.aio.clock import SystemClock
from gateway.aio.host.loop import loop_factory
from gateway.config.load import load
from gateway.core.batch import Batch
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds

UNIT: Final = 1
WARM_UP: Final = 200  # reads before the measurement starts


def read_cpu_s() -> float:
    """Return the CPU time of this process so far."""
    used = resource.getrusage(resource.RUSAGE_SELF)
    return used.ru_utime + used.ru_stime


class ReadCollector:
    """Collects the blocks that were read, and measures the CPU time until there are enough."""

    def __init__(self, reads: int) -> None:
        self.blocks: list[tuple[int, Sequence[Any]]] = []  # (unit, values)
        self.cpu_s = 0.0
        self._reads = reads + WARM_UP
        self._done = asyncio.Event()

    def add_block(self, values: Sequence[Any], unit: int = 1) -> None:
        """Record one block, and start or stop the CPU measurement when due."""
        blocks = self.blocks
        blocks.append((unit, values))
        if len(blocks) == WARM_UP:
            self.cpu_s = -read_cpu_s()
        elif len(blocks) == self._reads:
            self.cpu_s += read_cpu_s()
            self._done.set()

    async def wait_done(self) -> None:
        """Wait until all reads have been collected."""
        await self._done.wait()


class _CommittedReceipt:
    def is_committed(self) -> bool:
        return True

    def on_commit(self, callback: Callable[[], None]) -> None:
        callback()


class _CollectorSink:
    """A stand-in for the hub that passes batches to the collector."""

    def __init__(self, collector: ReadCollector) -> None:
        self._collector, self._receipt = collector, _CommittedReceipt()

    def put(self, batch: Batch) -> _CommittedReceipt:
        self._collector.add_block(batch.values if batch.quality == 0 else (), int(batch.layout.device[3:]))
        return self._receipt

    def put_all(self, batches: Sequence[Batch]) -> _CommittedReceipt:
        for batch in batches:
            self.put(batch)
        return self._receipt

    def is_blocked(self) -> bool:
        return False

    def commit_soon(self) -> None:
        raise AssertionError(
            "commit_soon was called, but a polling Modbus master never requests a journal commit"
        )

    def is_hurried(self) -> bool:
        return False

    def pause_ns(self) -> int:
        return 0

    def pauses_ns(self, scans: int) -> Sequence[int]:
        return [0] * scans


async def read_with_gateway(port: int, registers: int, collector: ReadCollector, *, units: int = 1) -> None:
    """Read with the real driver, configured from YAML."""
    spec = SiteSpec(
        devices=units, registers=registers, scan="continuous", topics=Topics.DEVICE, in_flight=units
    )  # fmt: skip
    with tempfile.TemporaryDirectory(prefix="gateway-bench-") as folder:
        site = load(write_site(Path(folder), spec, modbus_ports=[port], mqtt_port=1), kinds())
    (parts,) = compile_site(site).links.values()
    assert isinstance(parts, LinkParts)
    driver = make_driver(parts, sink=_CollectorSink(collector), clock=SystemClock())
    running = asyncio.create_task(driver.run())
    await collector.wait_done()
    running.cancel()


class _BareModbusProtocol(asyncio.Protocol):
    def __init__(self, registers: int, collector: ReadCollector) -> None:
        self._unpack, self._collector = struct.Struct(f">{registers}H").unpack_from, collector
        self._request = struct.pack(">HHHBBHH", 1, 0, 6, UNIT, 3, 0, registers)
        self._size, self._rest = 9 + 2 * registers, b""

    def connection_made(self, transport: Any) -> None:
        self._transport = transport
        transport.write(self._request)

    def data_received(self, data: bytes) -> None:
        data = self._rest + data
        if len(data) < self._size:
            self._rest = data
            return
        self._rest = b""
        self._transport.write(self._request)
        self._collector.add_block(self._unpack(data, 9))


async def read_with_bare_protocol(port: int, registers: int, collector: ReadCollector) -> None:
    """Read with a bare protocol that has none of a real client's features."""
    loop = asyncio.get_running_loop()
    transport, _ = await loop.create_connection(
        lambda: _BareModbusProtocol(registers, collector), "127.0.0.1", port
    )
    await collector.wait_done()
    transport.close()


async def read_with_pymodbus(port: int, registers: int, collector: ReadCollector) -> None:
    """Read with pymodbus, as its manual recommends."""
    from pymodbus.client import AsyncModbusTcpClient

    client = AsyncModbusTcpClient("127.0.0.1", port=port)
    await client.connect()
    while not collector.cpu_s > 0:
        result = await client.read_holding_registers(0, count=registers, device_id=UNIT)
        collector.add_block(result.registers)
    client.close()


def count_wrong_blocks(blocks: Sequence[Sequence[Any]], registers: int, *, unit: int) -> int:
    """Return the number of blocks that do not match the plant's consecutive reads."""
    if not blocks or not blocks[0]:
        return max(1, len(blocks))
    first = compute_version_at(POSITION[blocks[0][0]], unit=unit)
    return sum(
        list(block) != compute_registers(first + number, unit=unit, count=registers, mode=Mode.ALL)
        for number, block in enumerate(blocks)
    )


CLIENTS: Final[dict[str, Callable[[int, int, ReadCollector], Awaitable[None]]]] = {
    "gateway": read_with_gateway,
    "gateway-8": partial(read_with_gateway, units=8),
    "raw": read_with_bare_protocol,
    "pymodbus": read_with_pymodbus,
    "pymodbus-asyncio": read_with_pymodbus,
}


def main() -> None:
    """Run the selected client, verify the values and print the result as JSON."""
    client_name, (port, reads, registers) = sys.argv[1], map(int, sys.argv[2:])

    async def measure_reads() -> ReadCollector:
        collector = ReadCollector(reads)
        await CLIENTS[client_name](port, registers, collector)
        return collector

    factory = asyncio.new_event_loop if client_name == "pymodbus-asyncio" else loop_factory()
    with asyncio.Runner(loop_factory=factory) as runner:
        collector = runner.run(measure_reads())
    mismatches = sum(
        count_wrong_blocks([block for of, block in collector.blocks if of == unit], registers, unit=unit)
        for unit in {unit for unit, _ in collector.blocks}
    )
    print(json.dumps({"us": collector.cpu_s / reads * 1e6, "wrong": mismatches}), flush=True)


if __name__ == "__main__":
    main()
