"""The complete driver against a pymodbus server over loopback: reads and writes of every type
and byte order.
"""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from drivers.modbus.assemble import make_driver
from drivers.modbus.polling.driver import ModbusDriver
from gateway.aio.clock import SystemClock
from gateway.aio.host.loop import loop_factory
from gateway.core.point import Value
from tests.drivers.modbus.driver_rig import Last, command
from tests.drivers.modbus.rig import compile_link_parts
from tests.support.peers import LOOPBACK, require

pytestmark = pytest.mark.interop

UNIT = 17
VALUES: dict[str, tuple[str, Value]] = {  # type → big-endian `struct` format and a sample value
    "int16": (">h", -12345),
    "uint16": (">H", 54321),
    "int32": (">i", -1234567890),
    "uint32": (">I", 4234567890),
    "int64": (">q", -1234567890123456789),
    "uint64": (">Q", 12345678901234567890),
    "float32": (">f", 1234.5),
    "float64": (">d", -1234.56789),
}
ORDERS = ("ABCD", "CDAB", "BADC", "DCBA")


def encode_registers(code: str, value: Value, order: str) -> list[int]:
    """Encode a value as registers with plain slices: CDAB swaps words, BADC swaps bytes, DCBA swaps both."""
    data = struct.pack(code, value)
    pairs = [data[at : at + 2] for at in range(0, len(data), 2)]
    if order in {"CDAB", "DCBA"}:
        pairs.reverse()
    if order in {"BADC", "DCBA"}:
        pairs = [pair[::-1] for pair in pairs]
    return [int.from_bytes(pair, "big") for pair in pairs]


def layout() -> tuple[str, dict[str, Value], list[int]]:
    """Return the tags as YAML, their expected values, and 200 holding registers."""
    lines: list[str] = []
    truth: dict[str, Value] = {}
    registers = [0] * 200
    at = 0
    for name, (code, value) in VALUES.items():
        for order in ORDERS:
            tag = f"{name}-{order}".lower()
            encoded = encode_registers(code, value, order)
            registers[at : at + len(encoded)] = encoded
            lines.append(
                f'{tag}: {{at: "hr:{at}", type: {name}, order: {order}, write: {{verify: readback}}}}'
            )
            truth[f"d/{tag}"] = value
            at += len(encoded)
    registers[at : at + 3] = [0x1234, 0x1234, 0x5678]
    lines.append(f'bcd16: {{at: "hr:{at}", type: bcd16}}')
    lines.append(f'bcd32: {{at: "hr:{at + 1}", type: bcd32}}')
    truth |= {"d/bcd16": 1234, "d/bcd32": 12345678}
    at += 3
    registers[at : at + 3] = [0x5055, 0x4D50, 0x3700]
    lines.append(f'name: {{at: "hr:{at}", type: string, length: 6, write: {{verify: readback}}}}')
    truth["d/name"] = "PUMP7"
    at += 3
    registers[at] = 0b1000
    lines += [
        f'bit3: {{at: "hr:{at}", bit: 3, write: {{verify: readback}}}}',
        f'bit4: {{at: "hr:{at}", bit: 4, write: {{verify: readback}}}}',
        f'scaled: {{at: "hr:{at + 1}", type: int16, scale: 0.1, write: {{verify: readback}}}}',
        'coil: {at: "co:9", write: {verify: readback}}',
        'contact: {at: "di:8"}',
        'input: {at: "ir:5", type: uint16}',
        'nowhere: {at: "hr:900", type: uint16}',
    ]
    registers[at + 1] = 215
    truth |= {"d/bit3": True, "d/bit4": False, "d/scaled": 21.5}
    truth |= {"d/coil": True, "d/contact": True, "d/input": 500}
    return "\n".join(f"      {line}" for line in lines), truth, registers


@contextmanager
def pymodbus_device(registers: list[int]) -> Iterator[Any]:
    """Yield a factory for a pymodbus server, which must be created inside the event loop that runs it."""
    require("pymodbus")
    from pymodbus.server import ModbusTcpServer
    from pymodbus.simulator import DataType, SimData, SimDevice

    def make(port: int = 0) -> Any:
        coils = SimData(0, values=[n % 3 == 0 for n in range(40)], datatype=DataType.BITS)
        inputs = SimData(0, values=[n % 2 == 0 for n in range(40)], datatype=DataType.BITS)
        holding = SimData(0, values=registers, datatype=DataType.REGISTERS)
        readings = SimData(0, values=[n * 100 for n in range(40)], datatype=DataType.REGISTERS)
        device = SimDevice(id=UNIT, simdata=([coils], [inputs], [holding], [readings]))
        return ModbusTcpServer(device, address=(LOOPBACK, port))

    yield make


def driven(
    script: Callable[[ModbusDriver, Last, Any, Callable[..., Any]], Awaitable[None]], *, options: str = ""
) -> None:
    """Run `script` with a pymodbus server and the driver in one event loop."""
    tags, _truth, registers = layout()

    async def main() -> None:
        with pymodbus_device(registers) as make:
            server = make()
            await server.listen()
            port = server.transport.sockets[0].getsockname()[1]
            site = (
                f'links: {{plc: {{driver: modbus, host: "{LOOPBACK}:{port}", timeout: 2s,'
                " reconnect: {min: 10ms, max: 50ms}}}\n"
                "scan: {normal: 20ms}\n"
                f"devices:\n  d:\n    link: plc\n    unit: {UNIT}\n{options}    tags:\n{tags}\n"
            )
            last = Last()
            driver = make_driver(compile_link_parts(site), sink=last, clock=SystemClock())
            task = asyncio.get_running_loop().create_task(driver.run())
            try:
                await script(driver, last, server, make)
            finally:
                task.cancel()
                await asyncio.wait([task])
                await server.shutdown()

    with asyncio.Runner(loop_factory=loop_factory()) as runner:
        runner.run(main())


def test_reads_every_type_and_order_from_pymodbus() -> None:
    _tags, truth, _registers = layout()

    async def script(driver: ModbusDriver, last: Last, server: Any, make: Any) -> None:
        await last.until(lambda: len(last.points) == len(truth) + 1 and last.points["d/name"][0] is not None)
        values = {name: value for name, (value, _quality) in last.points.items() if name in truth}
        assert values == truth
        assert last.points.pop("d/nowhere") == (None, "bad/no-such-address")  # the only bad point
        assert {quality for _value, quality in last.points.values()} == {"good"}

    driven(script)


@pytest.mark.parametrize("function", ["auto", "multiple", "read_write"])
def test_writes_every_type_and_order_to_pymodbus(function: str) -> None:
    _tags, truth, _registers = layout()
    new: dict[str, Value] = {"name": "VALVE", "scaled": -1.5, "coil": False, "bit3": False, "bit4": True}
    changed: dict[str, Value] = {"int16": 1, "uint16": 0, "int32": 7, "uint32": 0, "int64": -1, "uint64": 1}
    changed |= {"float32": -0.5, "float64": 0.0}

    async def script(driver: ModbusDriver, last: Last, server: Any, make: Any) -> None:
        await last.until(lambda: len(last.points) == len(truth) + 1)
        for name, value in changed.items():
            for order in ORDERS:
                new[f"{name}-{order}".lower()] = value
        for tag, value in new.items():
            result = await command(driver, tag, value)
            assert (tag, result.outcome.value, result.value) == (tag, "verified", value), result.reason
        stored = await server.async_getValues(UNIT, 3, 0, 200)
        at = 0
        for name, (code, _value) in VALUES.items():
            for order in ORDERS:
                expected = encode_registers(code, changed[name], order)
                assert stored[at : at + len(expected)] == expected, (name, order)
                at += len(expected)
        assert stored[at : at + 3] == [0x1234, 0x1234, 0x5678]  # its neighbours are untouched
        assert stored[199] == (5 if function == "read_write" else 0)
        assert stored[at + 3 : at + 8] == [0x5641, 0x4C56, 0x4500, 0b10000, 0x10000 - 15]
        assert list(await server.async_getValues(UNIT, 1, 8, 3)) == [False, False, False]
        assert driver.session.counters.exceptions == {2: driver.session.counters.exceptions[2]}

    bit_write = "mask" if function == "auto" else "rmw"
    scratch = "    scratch: {at: 'hr:199', value: 5}\n" if function == "read_write" else ""
    driven(script, options=f"    write_function: {function}\n    bit_write: {bit_write}\n{scratch}")


def test_reconnects_after_server_restart() -> None:
    _tags, truth, _registers = layout()

    async def script(driver: ModbusDriver, last: Last, server: Any, make: Any) -> None:
        await last.until(lambda: len(last.points) == len(truth) + 1)
        port = server.transport.sockets[0].getsockname()[1]
        await server.shutdown()
        await last.until(lambda: last.points["d/bcd16"] == (None, "bad/comm-lost"))
        assert {quality for _value, quality in last.points.values()} == {"bad/comm-lost"}
        second = make(port)
        await second.listen()
        try:
            await last.until(lambda: last.points["d/bcd16"] == (1234, "good"))
        finally:
            await second.shutdown()

    driven(script)
