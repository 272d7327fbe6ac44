"""The complete driver on every transport against pymodbus servers.

Serial links use socat pseudo-terminals.
"""

from __future__ import annotations

import asyncio
import re
import ssl
import subprocess
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

import pytest

from drivers.modbus.assemble import make_driver
from drivers.modbus.polling.driver import ModbusDriver
from gateway.aio.clock import SystemClock
from gateway.aio.endpoint import LinkState
from gateway.aio.host.loop import loop_factory
from gateway.features.demo.ports import free_port
from tests.aio.memory import until
from tests.drivers.modbus.driver_rig import Last, command
from tests.drivers.modbus.rig import compile_link_parts
from tests.support.certificates import Authority
from tests.support.peers import LOOPBACK, READY_S, require
from tests.support.timeouts import scaled_timeout

pytestmark = pytest.mark.interop

UNIT = 17
TAGS = """
      first: {at: "hr:0", type: uint16}
      last: {at: "hr:119", type: uint16, write: {verify: readback}}
      pair: {at: "hr:60", type: int32, write: {verify: readback}}
      input: {at: "ir:5", type: uint16}
      coil: {at: "co:9", write: {verify: readback}}
      contact: {at: "di:39"}
      nowhere: {at: "hr:900", type: uint16}
"""
TRUTH = {
    "d/first": (1000, "good"),
    "d/last": (1119, "good"),
    "d/pair": ((1060 << 16) + 1061, "good"),
    "d/input": (500, "good"),
    "d/coil": (True, "good"),
    "d/contact": (False, "good"),
    "d/nowhere": (None, "bad/no-such-address"),
}


class Cable:
    """Two serial ports connected by socat. `cut` unplugs both ends."""

    def __init__(self, folder: Path) -> None:
        self.ours = folder / "ours"
        self.theirs = folder / "theirs"
        self._process: subprocess.Popen[bytes] | None = None

    def plug(self) -> None:
        """Create both ports and wait until they exist."""
        ends = [f"pty,raw,echo=0,link={path}" for path in (self.ours, self.theirs)]
        program = [require("socat"), "-d", "-d", *ends]
        self._process = subprocess.Popen(program, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE)
        output = b""
        assert self._process.stderr is not None
        while b"starting data transfer loop" not in output:
            line = self._process.stderr.readline()
            assert line, output
            output += line

    def cut(self) -> None:
        """Unplug both adapters."""
        if self._process is not None:
            self._process.terminate()
            self._process.communicate(timeout=scaled_timeout(READY_S))
            self._process = None


@pytest.fixture
def cable(tmp_path: Path) -> Iterator[Cable]:
    cable = Cable(tmp_path)
    cable.plug()
    yield cable
    cable.cut()


def device() -> Any:
    """Return unit 17: 120 holding registers counting from 1000, inputs in steps of 100, every
    third coil on.
    """
    require("pymodbus")
    from pymodbus.simulator import DataType, SimData, SimDevice

    coils = SimData(0, values=[n % 3 == 0 for n in range(40)], datatype=DataType.BITS)
    inputs = SimData(0, values=[n % 2 == 0 for n in range(40)], datatype=DataType.BITS)
    holding = SimData(0, values=list(range(1000, 1120)), datatype=DataType.REGISTERS)
    readings = SimData(0, values=[n * 100 for n in range(40)], datatype=DataType.REGISTERS)
    return SimDevice(id=UNIT, simdata=([coils], [inputs], [holding], [readings]))


@asynccontextmanager
async def serial_slave(port: Path, framer: str) -> AsyncIterator[Any]:
    from pymodbus import FramerType
    from pymodbus.server import ModbusSerialServer

    server = ModbusSerialServer(device(), framer=FramerType(framer), port=str(port), baudrate=115200)
    task = asyncio.get_running_loop().create_task(server.serve_forever(background=False))
    try:
        yield server
    finally:
        await server.shutdown()
        task.cancel()
        await asyncio.wait([task])


@asynccontextmanager
async def network_server(kind: str, **options: Any) -> AsyncIterator[int]:
    from pymodbus import FramerType, server

    instance: Any
    if kind == "udp":
        instance = server.ModbusUdpServer(device(), address=(LOOPBACK, 0))
    elif kind == "tls":
        instance = server.ModbusTlsServer(device(), address=(LOOPBACK, 0), **options)
    else:
        instance = server.ModbusTcpServer(device(), address=(LOOPBACK, 0), framer=FramerType(kind))
    await instance.listen()
    try:
        if kind == "udp":
            yield instance.transport.get_extra_info("sockname")[1]
        else:
            yield instance.transport.sockets[0].getsockname()[1]
    finally:
        await instance.shutdown()


@asynccontextmanager
async def driving(
    link: str, *, response_timeout: str = "1s", tags: str = TAGS
) -> AsyncIterator[tuple[ModbusDriver, Last]]:
    site = (
        f"links: {{plc: {{driver: modbus, timeout: {response_timeout},"
        f" reconnect: {{min: 10ms, max: 50ms}}, {link}}}}}\n"
        f"scan: {{normal: 20ms}}\ndevices:\n  d:\n    link: plc\n    unit: {UNIT}\n    max_hole: 0\n"
        f"    tags:{tags}"
    )
    parts = compile_link_parts(site)
    assert parts.problems == ()
    last = Last()
    driver = make_driver(parts, sink=last, clock=SystemClock())
    task = asyncio.get_running_loop().create_task(driver.run())
    try:
        yield driver, last
    finally:
        task.cancel()
        await asyncio.wait([task])
        if not task.cancelled():
            task.result()


def run(main: Callable[[], Awaitable[None]]) -> None:
    async def bounded() -> None:
        async with asyncio.timeout(scaled_timeout(20)):
            await main()

    with asyncio.Runner(loop_factory=loop_factory()) as runner:
        runner.run(bounded())


async def reads_and_writes(driver: ModbusDriver, last: Last) -> None:
    await last.until(lambda: last.points == TRUTH)
    for tag, value in (("last", 0), ("pair", -2), ("coil", False)):
        result = await command(driver, tag, value)
        assert (tag, result.outcome.value, result.value) == (tag, "verified", value), result.reason
    await last.until(lambda: last.points["d/pair"] == (-2, "good"))
    assert driver.session.counters.mismatched == 0


@pytest.mark.parametrize(("transport", "line"), [("rtu", "115200-8N1"), ("ascii", "115200-8N1")])
def test_a_slave_on_a_serial_line_is_read_and_written(cable: Cable, transport: str, line: str) -> None:
    async def main() -> None:
        async with (
            serial_slave(cable.theirs, transport),
            driving(f"transport: {transport}, port: {cable.ours}, serial: {line}") as (driver, last),
        ):
            await reads_and_writes(driver, last)
            assert driver.session.counters.check_errors == 0

    run(main)


@pytest.mark.parametrize("framer", ["rtu", "ascii"])
def test_a_slave_behind_a_serial_device_server_is_read_and_written(framer: str) -> None:
    async def main() -> None:
        async with (
            network_server(framer) as port,
            driving(f'transport: {framer}_over_tcp, host: "{LOOPBACK}:{port}"') as (driver, last),
        ):
            await reads_and_writes(driver, last)

    run(main)


def test_server_is_read_and_written_over_udp() -> None:
    async def main() -> None:
        async with (
            network_server("udp") as port,
            driving(f'transport: udp, host: "{LOOPBACK}:{port}"') as (driver, last),
        ):
            await reads_and_writes(driver, last)

    run(main)


def test_recovers_after_adapters_are_unplugged_and_reconnected(cable: Cable) -> None:
    link = f"transport: rtu, port: {cable.ours}, serial: 115200-8N1"

    async def main() -> None:
        async with driving(link) as (driver, last):
            async with serial_slave(cable.theirs, "rtu"):
                await last.until(lambda: last.points == TRUTH)
            cable.cut()
            await last.until(lambda: last.points["d/first"] == (None, "bad/comm-lost"))
            assert {quality for _value, quality in last.points.values()} == {"bad/comm-lost"}
            await until(lambda: bool(driver.endpoint.last_error))
            reason = driver.offline_reason("d")
            assert re.match(r"port disconnected|no such port", reason), reason
            result = await command(driver, "last", 1)
            assert result.outcome.value == "rejected"
            assert re.match(r"link plc is down: (port disconnected|no such port)", result.reason), (
                result.reason
            )
            cable.plug()
            async with serial_slave(cable.theirs, "rtu"):
                await last.until(lambda: last.points == TRUTH)
            assert driver.endpoint.traffic.losses == 1

    run(main)


def test_unresponsive_slave_is_lost_while_the_link_stays_up(cable: Cable) -> None:
    link = f"transport: rtu, port: {cable.ours}, serial: 115200-8N1"

    async def main() -> None:
        async with driving(link, response_timeout="50ms") as (driver, last):
            async with serial_slave(cable.theirs, "rtu"):
                await last.until(lambda: last.points == TRUTH)
            await last.until(lambda: last.points["d/first"] == (None, "bad/comm-lost"))
            assert driver.endpoint.state is LinkState.UP  # the port exists; only the slave is offline

    run(main)


# TLS


def files(authority: Authority, name: str) -> str:
    cert, key = authority.issue(name)
    return f"ca: {authority.file}, cert: {cert}, key_file: {key}"


@contextmanager
def server_context(authority: Authority) -> Iterator[ssl.SSLContext]:
    cert, key = authority.issue("server")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(cert, key)
    context.load_verify_locations(authority.file)
    context.verify_mode = ssl.CERT_REQUIRED
    yield context


def test_server_is_read_and_written_over_mutual_tls(tmp_path: Path) -> None:
    authority = Authority(tmp_path, "site")

    link = f"transport: tls, {files(authority, 'us')}"

    async def main() -> None:
        with server_context(authority) as context:
            async with (
                network_server("tls", sslctx=context) as port,
                driving(f'{link}, host: "{LOOPBACK}:{port}"') as (driver, last),
            ):
                await reads_and_writes(driver, last)

    run(main)


def test_untrusted_server_is_reported_and_gets_no_request(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    (tmp_path / "b").mkdir()
    trusted, untrusted = Authority(tmp_path / "a", "site"), Authority(tmp_path / "b", "stranger")
    link = f"transport: tls, {files(trusted, 'us')}"

    async def connect_error(of: Authority, more: str = "") -> str:
        with server_context(of) as context:
            async with (
                network_server("tls", sslctx=context) as port,
                driving(f'{link}, host: "{LOOPBACK}:{port}"{more}') as (driver, _last),
            ):
                await until(lambda: bool(driver.endpoint.last_error))
                assert driver.session.counters.requests == 0
                return driver.endpoint.last_error

    async def main() -> None:
        assert (await connect_error(untrusted)).startswith("TLS certificate rejected: ")
        assert "plc.example" in await connect_error(trusted, ", server_name: plc.example")

    run(main)


@pytest.mark.parametrize("version", ["TLS1.2", "TLS1.3"])
def test_server_behind_a_tls_proxy_is_read_and_written(tmp_path: Path, version: str) -> None:
    """socat terminates TLS in front of an unencrypted server, and OpenSSL verifies the client certificate."""
    authority = Authority(tmp_path, "site")
    cert, key = authority.issue("front")
    link = f"transport: tls, {files(authority, 'us')}"

    async def main() -> None:
        async with network_server("socket") as backend_port:
            port = free_port()
            options = (
                f"bind={LOOPBACK},fork,reuseaddr,cert={cert},key={key},cafile={authority.file},verify=1,"
                f"openssl-min-proto-version={version},openssl-max-proto-version={version}"
            )
            ends = (f"OPENSSL-LISTEN:{port},{options}", f"TCP:{LOOPBACK}:{backend_port}")
            front = await asyncio.create_subprocess_exec(require("socat"), *ends, stderr=subprocess.DEVNULL)
            try:
                async with driving(f'{link}, host: "{LOOPBACK}:{port}"') as (driver, last):
                    await reads_and_writes(driver, last)
            finally:
                front.terminate()
                await front.wait()

    run(main)
