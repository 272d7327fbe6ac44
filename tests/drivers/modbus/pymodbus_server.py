"""pymodbus servers, each in a thread with its own event loop."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from tests.support.timeouts import scaled_timeout

PATIENCE_S = 10.0
LOOPBACK = "127.0.0.1"
Parts = dict[int, list[int]]


@contextmanager
def serving(start: Callable[[], Any]) -> Iterator[Any]:
    """A pymodbus server in a thread; yields the server once it listens."""
    ready, state = threading.Event(), dict[str, Any]()

    async def serve() -> None:
        server = start()
        await server.listen()
        state.update(server=server, stop=asyncio.Event(), loop=asyncio.get_running_loop())
        ready.set()
        await state["stop"].wait()
        await server.shutdown()

    thread = threading.Thread(target=asyncio.run, args=(serve(),))
    thread.start()
    try:
        assert ready.wait(scaled_timeout(PATIENCE_S))
        yield state["server"]
    finally:
        state["loop"].call_soon_threadsafe(state["stop"].set)
        thread.join(scaled_timeout(PATIENCE_S))


@contextmanager
def pymodbus_server(
    *,
    unit: int,
    bits: list[list[bool]],
    words: list[list[int]] | list[dict[int, list[int]]],
    identity: Any = None,
) -> Iterator[int]:
    """Run a server with one unit and yield its port.

    `bits` are the coils and inputs and `words` the holding and input registers, from address 0. For a table
    with gaps, pass a dict of blocks by start address.
    """
    from pymodbus.pdu.device import ModbusControlBlock
    from pymodbus.server import ModbusTcpServer
    from pymodbus.simulator import DataType as SimType
    from pymodbus.simulator import SimData, SimDevice

    def start() -> Any:
        tables = [[SimData(0, values=list(row), datatype=SimType.BITS)] for row in bits]
        for row in words:
            parts = row if isinstance(row, dict) else {0: row}
            tables.append(
                [SimData(at, values=list(part), datatype=SimType.REGISTERS) for at, part in parts.items()]
            )
        control = ModbusControlBlock(identity=identity)
        return ModbusTcpServer(SimDevice(id=unit, simdata=tuple(tables), mcb=control), address=(LOOPBACK, 0))

    with serving(start) as server:
        yield server.transport.sockets[0].getsockname()[1]
