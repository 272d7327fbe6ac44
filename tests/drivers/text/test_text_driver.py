"""The text driver over TCP and a pseudo-terminal, and its tools."""

import asyncio
import os
import socket
import termios
import tty
from concurrent.futures import ThreadPoolExecutor

import pytest
from click.testing import CliRunner

from drivers.text import dry_run
from drivers.text.driver import HELD_MAX
from drivers.text.tools.commands import probe
from drivers.text.tools.simulate import SimulatedLink
from gateway.aio.clock import SystemClock
from gateway.core import quality as q
from gateway.core.errors import ConfigError
from gateway.features.demo.ports import free_port
from gateway.pipeline.plan.compiled import compile_site
from tests.drivers.http.http_rig import Disk, in_virtual_time, load_site, reasons, running
from tests.drivers.text.text_rig import connected, connected_driver
from tests.support.declared_limits import reaches
from tests.support.timeouts import Deadline

LOST = (None, q.BAD | q.COMM_LOST)
PLAIN = {"d": {"tags": {"v": {}}}}
SCALE = {"request": r"SI\r\n", "columns": ["id", "v"], "tags": {"v": {"at": "v"}}}
TCP = {"driver": "text", "host": "127.0.0.1:4001"}


def test_a_scale_on_a_pseudo_terminal(tmp_path):
    master, slave = os.openpty()
    tty.setraw(slave)
    site = load_site(tmp_path, {"driver": "text", "port": os.ttyname(slave), "timeout": "5m"}, {"d": SCALE})
    disk, received = Disk(), bytearray()

    async def until(condition):
        deadline = Deadline(30)
        while not condition():
            assert not deadline.has_expired()
            await asyncio.sleep(0.01)

    async def main():
        driver = compile_site(site).links["web"].make_driver(sink=disk, clock=SystemClock())
        task, loop = asyncio.create_task(driver.run()), asyncio.get_running_loop()
        loop.add_reader(master, lambda: received.extend(os.read(master, 100)))
        await until(lambda: received == b"SI\r\n")
        assert termios.tcgetattr(slave)[0] & (termios.INPCK | termios.IGNPAR) == termios.INPCK
        disk.batches.clear()
        os.write(master, b"1,12.5\r\n\xff\xfe\r\n1,12.5\r\n1,1")
        await until(lambda: len(disk.batches) == 2)
        loop.remove_reader(master)
        os.close(master)  # as when the adapter is unplugged
        await until(lambda: len(disk.batches) == 3)
        task.cancel()

    asyncio.run(main())
    os.close(slave)
    assert disk.history("d/v") == [(12.5, q.GOOD), (12.5, q.GOOD), LOST]


def test_damaged_lines_are_reported_and_never_good(tmp_path):
    async def main():
        async with connected(tmp_path, PLAIN, max_line=9) as (_, writer, disk, report):
            writer.write(b"2.5\n1234567890\n7\n8")
            await asyncio.sleep(5)
            assert disk.history("d/v") == [(2.5, q.UNCERTAIN | q.PARTIAL), (7, q.GOOD)]
            assert report().counters == {"lines dropped": 2, "lines whose start may be missing": 1}
            assert "'8': it did not end" in report().warning

    in_virtual_time(main)


def test_a_weight_does_not_stay_good_while_only_unreadable_lines_follow(tmp_path):
    scale = {"columns": ["id", "v"], "tags": {"v": {"at": "v"}}}

    async def main():
        async with connected(tmp_path, {"d": scale}, aligned=True) as (_, writer, disk, _):
            for lines in [b"noise\nST,1\n", *[b""] * 5, b"ST,2\n", *[b"OVER\n"] * 9, b"ST,3\n"]:
                writer.write(lines)
                await asyncio.sleep(1)
            assert disk.history("d/v") == [(1, q.GOOD), (2, q.GOOD), (None, q.BAD | q.INVALID), (3, q.GOOD)]

    in_virtual_time(main)


@pytest.mark.parametrize(
    ("link", "text"), [({}, "{}\r\n"), ({"start": "<", "delimiter": ">"}, "<{}>")], ids=["plain", "framed"]
)
def test_the_echo_of_a_request_is_no_response(tmp_path, link, text):
    devices = {"d": {"request": text.format("01"), "tags": {"v": {}}}}

    async def main():
        async with connected(tmp_path, devices, **link) as (reader, writer, disk, _):
            for response in "7", "01", "":
                writer.write(await reader.read(99) + text.format(response).encode())
            await asyncio.sleep(3)
            assert disk.history("d/v") == [(7, q.GOOD), (1, q.GOOD), LOST]

    in_virtual_time(main)


@reaches("drivers.text.driver.HELD_MAX")
def test_lines_wait_while_the_storage_is_full(tmp_path):
    async def main():
        async with connected(tmp_path, PLAIN, aligned=True) as (_, writer, disk, report):
            disk.is_full = True
            writer.write(b"1\n" * (HELD_MAX + 2))
            writer.close()
            await asyncio.sleep(5)
            disk.is_full = False
            await asyncio.sleep(1)
            assert disk.history("d/v") == [(1, q.GOOD)] * HELD_MAX + [LOST]
            assert report().counters["lines dropped"] == 2

    in_virtual_time(main)


def test_devices_take_turns_and_a_late_response_reaches_its_own(tmp_path):
    devices = {name: SCALE | {"request": f"{name}\n", "where": {"id": name}} for name in "ab"}

    async def main():
        async with connected(tmp_path, devices) as (reader, writer, disk, report):
            assert await reader.read(99) == b"a\n"
            assert await reader.read(99) == b"b\n"
            assert "no readable response" in reasons(report())["a"]
            writer.write(b"a,1\nb,2\n")
            assert await reader.read(99) == b"b\n"
            assert (disk.history("a/v"), disk.history("b/v")) == ([LOST, (1, q.GOOD)], [(2, q.GOOD)])

    in_virtual_time(main)
    with pytest.raises(ConfigError, match="responses to other requests"):
        compile_site(load_site(tmp_path, TCP, devices | {"c": SCALE}))


@pytest.mark.parametrize(
    "keys",
    [
        SCALE | {"quality": {"at": "id", "good": "S"}},
        SCALE | {"separator": ";", "decimal_comma": True},
        {"pattern": r"N (\d+)", "tags": {"v": {"at": "1"}}},
        {"records": "data", "where": {"id": 7}, "tags": {"v": {"at": "values[id=A].v"}}},
    ],
)
def test_the_driver_and_explain_read_the_simulator(tmp_path, keys):
    link = TCP | {"host": f"127.0.0.1:{free_port()}", "start": "<", "delimiter": ">"}
    site = load_site(tmp_path, link, {"d": keys})

    async def main():
        simulator = SimulatedLink(site, "web", SystemClock(), ["N 5"])
        task = asyncio.create_task(simulator.run(10**9, print, print))
        async with running(tmp_path, link, {"d": keys}) as (driver, disk, _):
            await asyncio.sleep(10)
            parts, value = compile_site(site).links["web"], disk.last("d/v")[0]
            line = dry_run.held(parts, driver, "d", "v")
            assert dry_run.read_case(parts, {"line": line}) == {"v": (value, q.GOOD)}
            assert dry_run.read_steps(parts, "d", "v", line).value == value
        task.cancel()
        await asyncio.sleep(1)

    in_virtual_time(main)


def test_the_probe_shows_lines_and_fields():
    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor() as pool:
        server.settimeout(60)

        def respond():
            with server.accept()[0] as peer:
                request = peer.recv(4, socket.MSG_WAITALL)
                peer.sendall(b"N 12\r\n\x1b[2J\r\n")
                return request

        request, host = pool.submit(respond), f"127.0.0.1:{server.getsockname()[1]}"
        options = ["--host", host, "--request", r"SI\r\n", "--pattern", r"N (?P<net>\d+)", "--for", "60s"]
        output = CliRunner().invoke(probe, options, catch_exceptions=False).output
    assert request.result() == b"SI\r\n"
    assert 'net: {at: "net", type: float}  # 12.0' in output
    assert r"\x1b[2J  # found" in output


def test_a_device_is_offline_only_while_it_does_not_respond(tmp_path):
    async def main():
        async with connected_driver(tmp_path, {"d": SCALE}) as (driver, reader, writer, _, _):
            await reader.readline()
            await reader.readline()
            assert "no readable response" in driver.offline_reason("d")
            writer.write(b"S,1\r\n")
            await asyncio.sleep(0.1)
            assert driver.offline_reason("d") == ""
            writer.close()
            await asyncio.sleep(0.01)
            assert driver.offline_reason("d") == ""
            await asyncio.sleep(5)  # the new connection gets no response
            assert "no readable response" in driver.offline_reason("d")

    in_virtual_time(main)
