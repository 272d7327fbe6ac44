"""Maps, tags and a recording sink for the Modbus driver."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Any

from hypothesis import strategies as st

from drivers.modbus.field import ORDERS
from drivers.modbus.polling.driver import ModbusDriver
from drivers.modbus.tag import ModbusTag
from drivers.modbus.tools.importing.table.importer import read
from drivers.modbus.wire.pdu import Table
from gateway.aio.clock import SystemClock
from gateway.config.draft import Draft
from gateway.core.batch import Batch
from gateway.core.command import Command, CommandResult
from gateway.core.point import Value
from gateway.core.quality import describe
from tests.support.timeouts import scaled_timeout

MAP = """
links: {plc: {driver: modbus, host: 10.0.0.1, timeout: 200ms, attempts: 3, max_in_flight: %d}}
scan: {normal: 1s}
devices:
  d:
    link: plc
    unit: 1
    tags: {%s}
"""
LOST = (None, "bad/comm-lost")


def tag(**keys: Any) -> ModbusTag:
    return ModbusTag.model_validate({"at": 40001, "type": "uint16", **keys})


PATIENCE_S = 10.0


class Last:
    """A sink that keeps the last value of every point; each batch sets `changed`."""

    def __init__(self) -> None:
        self.points: dict[str, tuple[Value, str]] = {}
        self.changed = asyncio.Event()

    def put(self, batch: Batch) -> Last:
        for point, value, quality, _time in batch.rows():
            self.points[point.name] = (value, describe(quality))
        self.changed.set()
        return self

    def put_all(self, batches: Sequence[Batch]) -> Last:
        for batch in batches:
            self.put(batch)
        return self

    def is_blocked(self) -> bool:
        return False

    def commit_soon(self) -> None:
        raise AssertionError("a master polls: it waits for no disk")

    def is_hurried(self) -> bool:
        return False

    def pauses_ns(self, scans: int) -> Sequence[int]:
        return [0] * scans

    def is_committed(self) -> bool:
        return True

    def on_commit(self, callback: Callable[[], None]) -> None:
        callback()

    async def until(self, condition: Callable[[], bool]) -> None:
        async with asyncio.timeout(scaled_timeout(PATIENCE_S)):
            while not condition():
                self.changed.clear()
                await self.changed.wait()


async def command(driver: ModbusDriver, tag: str, value: Value) -> CommandResult:
    deadline_ns = SystemClock().monotonic_ns() + 5 * 10**9
    request = Command(
        id="c",
        device="d",
        tag=tag,
        value=value,
        issuer="test",
        received_ns=0,
        deadline_monotonic_ns=deadline_ns,
    )
    return await driver.execute(request, lambda: None)


def tags_of(text: str | bytes, **options: str) -> dict[str, dict[str, Any]]:
    return tags_in(read(text.encode() if isinstance(text, str) else text, "list.csv", **options))


def tags_in(draft: Draft) -> dict[str, dict[str, Any]]:
    devices = (*draft.devices.values(), *draft.templates.values())
    return {name: tag.keys for device in devices for name, tag in device.tags.items()}


HOLDING = Table.HOLDING_REGISTERS
orders = st.sampled_from(list(ORDERS.values()))


def swap_bytes(data: bytes) -> bytes:
    return b"".join(data[i : i + 2][::-1] for i in range(0, len(data), 2))
