"""The grid of "Find tags" against pymodbus, and the search for readable ranges against picky devices."""

from __future__ import annotations

import asyncio
import contextlib
import random
import socket
import struct

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.modbus.browse.interpretations import VIEWS
from drivers.modbus.browse.ranges import Cause, Failure, RangeReader
from gateway.core.errors import ConfigError, LinkError
from tests.drivers.browse_rig import (
    browsing,
    by_label,
    page_when,
    read_as_tags,
    read_page,
    running_driver,
    site_of,
)
from tests.drivers.can.rig import until
from tests.drivers.modbus.pymodbus_server import pymodbus_server
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

pytestmark = pytest.mark.interop


def words(data):
    return list(struct.unpack(f">{len(data) // 2}H", data))


HOLDING = {
    0: [*words(struct.pack(">f", 230.1)), *reversed(words(struct.pack(">f", 49.98))), 0xFFFB, 0x7FC0, 0, 7],
    20: [*words(b"PUMP-7\0\0"), *words(struct.pack(">q", 2**53 + 1))],
}
COILS = [True, False, False, True, *[False] * 5, True, *[False] * 6]


@pytest.fixture(scope="module")
def link():
    require("pymodbus")
    with pymodbus_server(unit=1, bits=[COILS, [False] * 16], words=[HOLDING, [11, 22, 33]]) as port:
        yield {"driver": "modbus", "host": f"127.0.0.1:{port}"}


def grid(site, **parameters):
    async def read():
        async with browsing(site) as browser:
            return await page_when(browser, lambda page: not page.is_loading, parameters=parameters)

    return asyncio.run(read())


def cell(page, address, group, label):
    node = next(node for node in page.nodes if node.id == address)
    return node.candidates[[(column.group, column.label) for column in page.columns].index((group, label))]


def test_right_interpretations_stand_out_and_holes_have_no_value(link, tmp_path):
    tags = {"voltage": {"at": 40001, "type": "float32"}}
    page = grid(site_of(tmp_path, link, {"unit": 1}, tags), count=30)
    right = [
        ("hr:0", "float32", "ABCD"),
        ("hr:2", "float32", "CDAB"),
        ("hr:4", "int16", "AB"),
        ("hr:20", "text", "AB"),
    ]
    shown = [cell(page, *position) for position in right]
    assert [candidate.value for candidate in shown] == [230.1, 49.98, -5, "PUMP-7"]
    assert all(candidate.is_plausible for candidate in shown)
    assert [candidate.configured for candidate in shown] == ["voltage", "", "", ""]
    assert not cell(page, "hr:0", "float32", "CDAB").is_plausible
    assert cell(page, "hr:5", "float32", "ABCD").value is None  # NaN
    assert cell(page, "hr:7", "float32", "ABCD") is None  # its second half is in the hole
    holes = [node for node in page.nodes if not node.candidates]
    assert [node.id for node in holes] == [f"hr:{number}" for number in (*range(8, 20), 28, 29)]
    assert all("illegal data address" in node.problem.lower() for node in holes)


@pytest.mark.parametrize("view", VIEWS)
def test_each_tag_reads_exactly_the_value_that_was_shown(link, tmp_path, view):
    device = {"unit": 1, "shift": 2, "max_hole": 0, "defaults": {"order": "DCBA"}}
    page = grid(site_of(tmp_path, link, device), count=26, view=view)
    shown = [cell for node in page.nodes for cell in node.candidates if cell and cell.value is not None]
    columns = {(cell.keys["type"], cell.keys["order"], cell.keys.get("bit")) for cell in shown}
    assert columns == set(VIEWS[view][1])
    values = asyncio.run(read_as_tags(tmp_path, link, device, shown))
    assert [repr(value) for value in values] == [repr(cell.value) for cell in shown]


@pytest.mark.diagonal
@pytest.mark.parametrize("order", ["ABCD", "CDAB"])
@pytest.mark.parametrize("first", [0, 1, 2])
def test_each_of_adjacent_floats_is_highlighted_once(tmp_path, order, first):
    require("pymodbus")
    generator, registers = random.Random(first), [0] * first
    for _ in range(6):
        pair = words(struct.pack(">f", generator.uniform(225, 235)))
        registers += pair if order == "ABCD" else pair[::-1]
    with pymodbus_server(unit=1, bits=[COILS, COILS], words=[registers + [0] * 8, [0]]) as port:
        page = grid(site_of(tmp_path, {"driver": "modbus", "host": f"127.0.0.1:{port}"}, {"unit": 1}))
    assert [cell.keys for node in page.nodes for cell in node.candidates if cell and cell.is_plausible] == [
        {"at": f"hr:{first + 2 * number}", "type": "float32", "order": order} for number in range(6)
    ]


def test_the_first_address_is_typed_as_in_a_tag(link, tmp_path):
    site = site_of(tmp_path, link, {"unit": 1})
    starts = {
        "40001": "hr:0",
        " 20": "hr:20",
        "0x14": "hr:20",
        "30002": "ir:1",
        "ir:2": "ir:2",
        40001: "hr:40001",
    }
    assert {start: grid(site, start=start, count=1).nodes[0].id for start in starts} == starts
    with pytest.raises(ConfigError, match="hr:20000"):
        grid(site, start="20000")


def test_coils_and_forbidden_addresses(link, tmp_path):
    site = site_of(tmp_path, link, {"unit": 1, "forbid": ["ir:1"]})
    coils = list(by_label(grid(site, table="co", start=1, count=10)).values())
    assert [coil.value for coil in coils] == COILS[1:11]
    inputs = grid(site, table="ir", count=3)
    assert {label: cell.value for label, cell in by_label(inputs).items()} == {"ir:0": 11, "ir:2": 33}
    assert "forbid" in inputs.nodes[1].problem
    assert asyncio.run(read_as_tags(tmp_path, link, {"unit": 1}, coils)) == COILS[1:11]


def test_running_link_is_used_instead_of_a_second_connection(link, tmp_path):
    async def check():
        site = site_of(tmp_path, link, {"unit": 1})
        async with running_driver(site) as (driver, _), browsing(site, driver) as browser:
            page = await page_when(browser, lambda page: page.nodes, parameters={"count": 4})
            assert cell(page, "hr:0", "float32", "ABCD").value == 230.1
            assert (driver.report(0).connects, driver.report(0).wire.requests) == (1, 1)

    asyncio.run(check())


@contextlib.asynccontextmanager
async def picky_gateway(link):
    """Relay to pymodbus, but ignore unit 9 and disconnect on addresses from 1000."""
    requests = []  # (unit, function, address)

    async def accept(reader, writer):
        from_server, to_server = await asyncio.open_connection(*link["host"].split(":"))
        with contextlib.closing(writer), contextlib.closing(to_server), contextlib.suppress(ConnectionError):
            while frame := await reader.read(12):
                unit, _, address = request = struct.unpack_from(">BBH", frame, 6)
                requests.append(request)
                if address >= 1000:
                    return
                if unit != 9:
                    to_server.write(frame)
                    writer.write(await from_server.read(300))

    async with await asyncio.start_server(accept, "127.0.0.1", 0) as server:
        yield {**link, "host": f"127.0.0.1:{server.sockets[0].getsockname()[1]}"}, requests


def test_request_that_disconnects_the_running_link_is_not_repeated(link, tmp_path):
    async def check():
        clock = StepClock()
        async with picky_gateway(link) as (picky, requests):
            site = site_of(tmp_path, picky, {"unit": 1}, {"seven": {"at": "hr:7", "type": "uint16"}})
            async with running_driver(site) as (driver, sink), browsing(site, driver, clock) as browser:
                await until(lambda: sink.last("seven"))
                for _ in range(3):
                    with pytest.raises(LinkError, match="hr:1000: the device closes the running link's"):
                        await read_page(browser, parameters={"start": 1000})
                    clock.now_ns += 3600 * 10**9
                for table in ("co", "di", "ir", "hr"):
                    assert (await read_page(browser, parameters={"table": table})).nodes[0].candidates
                assert {value for value, _ in sink.history("seven")} == {7}
        assert requests.count((1, 3, 1000)) == 2  # the driver retries a read once
        assert {function for _, function, _ in requests} - {43} == {1, 2, 3, 4}  # 43: identification

    asyncio.run(check())


def test_silent_unit_does_not_interrupt_the_running_link(link, tmp_path):
    async def check():
        async with picky_gateway({**link, "timeout": f"{scaled_timeout(0.5) * 1000:.0f}ms"}) as (picky, _):
            site = site_of(tmp_path, picky, {"unit": 1}, {"seven": {"at": "hr:7", "type": "uint16"}})
            async with running_driver(site) as (driver, sink):
                await until(lambda: sink.last("seven"))
                async with browsing(site_of(tmp_path, picky, {"unit": 9}), driver) as browser:
                    with pytest.raises(LinkError, match="unit 9, hr:0: no response"):
                        await read_page(browser)
                assert {value for value, _ in sink.history("seven")} == {7}
                assert driver.report(0).connects == 1

    asyncio.run(check())


def test_silent_device_is_an_error(tmp_path):
    async def check(listener):
        link = {"driver": "modbus", "host": f"127.0.0.1:{listener.getsockname()[1]}", "timeout": "10ms"}
        async with browsing(site_of(tmp_path, link, {"unit": 9})) as browser:
            with pytest.raises(LinkError, match=r"unit 9, hr:0: no response within 0\.01 s"):
                await read_page(browser)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        asyncio.run(check(listener))


class StepClock:
    now_ns = 0

    def monotonic_ns(self):
        return self.now_ns


@settings(max_examples=60, deadline=None)
@given(holes=st.sets(st.integers(0, 19)), size_max=st.integers(6, 50), step=st.sampled_from([1, 2]))
def test_all_readable_addresses_are_found(holes, size_max, step):
    """`step` 2 is a meter that rejects requests for half of a 32-bit value."""
    readable = {address for address in range(40) if address // step not in holes}

    async def read(start, count):
        is_valid = readable.issuperset(range(start, start + count)) and not start % step and not count % step
        return bytes(2 * count) if is_valid and count <= size_max else Failure(Cause.ADDRESS, "rejected")

    reader = RangeReader(read, 0, 40, size_max=125, clock=StepClock())
    blocks = asyncio.run(reader.read())
    assert {address for block in blocks for address in range(block.start, block.end)} == readable
    assert reader.failures.keys() == set(range(40)) - readable
    for address in readable:
        if readable.issuperset(range(address, address + 4)):
            assert any(block.start <= address <= block.end - 4 for block in blocks)


def test_device_that_stops_responding_loses_its_values_and_is_retried_after_a_pause():
    clock, requests, is_alive = StepClock(), [], True

    async def read(start, count):
        requests.append((start, count))
        clock.now_ns += 1 if is_alive else 1000
        return bytes(2 * count) if is_alive else Failure(Cause.TIMEOUT, "no response")

    reader = RangeReader(read, 0, 10, size_max=125, clock=clock)
    assert asyncio.run(reader.read())
    is_alive = False
    assert not asyncio.run(reader.read())
    is_alive = True
    assert not asyncio.run(reader.read())
    assert len(requests) == 2
    clock.now_ns += 10_000
    assert asyncio.run(reader.read())
    assert not reader.failures
