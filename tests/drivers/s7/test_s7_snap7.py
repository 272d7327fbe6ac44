"""The driver against Snap7's C++ server, directly and through a proxy that corrupts responses."""

from __future__ import annotations

import asyncio
import contextlib
import functools
from pathlib import Path

import pytest
from snap7.server import Server
from snap7.type import SrvArea

from drivers.s7 import driver
from gateway.core.contracts.pulses import HELD_PULSES
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import RealFileSystem
from gateway.features.demo.ports import free_port
from gateway.runtime.pulse_store import StoredPulses
from tests.drivers.browse_rig import browsing, read_page, site_of
from tests.drivers.s7.s7_site import parts_of, running
from tests.support.line_peer import LinePeer, line_peer
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

pytestmark = pytest.mark.interop

WRITE = {"write": {"verify": "readback", "within": "30s"}}
LOST = (None, "bad/comm-lost")
# The IEC 61131-3 type, a value, and its bytes in S7 memory
VALUES = [
    ("SInt", -2, "fe"),
    ("Byte", 200, "c8"),
    ("Int", -1500, "fa24"),
    ("Word", 0xBEEF, "beef"),
    ("DInt", -100_000, "fffe7960"),
    ("UDInt", 4_000_000_000, "ee6b2800"),
    ("Time", 90_000, "00015f90"),
    ("LInt", -(2**53) - 1, "ffdfffffffffffff"),
    ("Real", 21.46, "41abae14"),
    ("LReal", 0.1, "3fb999999999999a"),
    ("LWord", 2**64 - 2, "fffffffffffffffe"),
    ("LTime", -1, "ffffffffffffffff"),
    ("S5Time", 127_000, "2127"),
    ("WChar", "€", "20ac"),
    ("Date", "1990-01-02", "0001"),
    ("Date_And_Time", "2004-07-15T12:30:15.200", "0407151230152005"),
    ("Array[1..3] of Int", [1, -1, 3], "0001ffff0003"),
    ("Array[0..9] of Bool", [True, *[False] * 8, True], "0102"),
    ("String[8]", "Größe", "08054772f6df65"),
]


def in_a_loop(test):
    @functools.wraps(test)
    def run(*arguments, **named):
        asyncio.run(test(*arguments, **named))

    return run


@pytest.fixture(scope="module")
def plc():
    port = free_port()
    with line_peer(
        LinePeer, [require("snap7"), str(Path(__file__).with_name("snap7_server.py")), str(port)]
    ) as peer:
        peer.port = port
        peer.send_request("mode 8")
        yield peer


@contextlib.asynccontextmanager
async def proxy(port, spoil):
    """Run a proxy that forwards the result of `spoil(request, response)` instead of the response.

    An empty result drops the response.
    """

    async def frame(reader):
        head = await reader.readexactly(4)
        return head + await reader.readexactly(int.from_bytes(head[2:]) - 4)

    async def converse(reader, writer):
        tasks.add(asyncio.current_task())
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError, asyncio.CancelledError):
            from_plc, to_plc = await asyncio.open_connection("127.0.0.1", port)
            with contextlib.closing(to_plc):
                while True:
                    to_plc.write(request := await frame(reader))
                    writer.write(spoil(request, await frame(from_plc)))

    tasks = set()
    async with await asyncio.start_server(converse, "127.0.0.1", 0) as server:
        yield server.sockets[0].getsockname()[1]
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


def function_of(request):
    return request[17] if request[7:9] == b"\x32\x01" else None


@in_a_loop
async def test_each_type_is_read_and_written_with_the_right_bytes(plc, tmp_path):
    tags = {
        f"t{n}": {"at": f"DB10.{10 * n}.0", "type": kind, **WRITE} for n, (kind, _, _) in enumerate(VALUES)
    }
    for number, (_, _, data) in enumerate(VALUES):
        plc.send_request(f"set DB10 {10 * number} {data}")
    async with running(parts_of(tmp_path, tags, plc.port)) as site:
        await site.shows(**{f"t{number}": value for number, (_, value, _) in enumerate(VALUES)})
        plc.send_request(f"set DB10 0 {'00' * 10 * (len(VALUES) - 1)}0800")
        await site.shows(t0=0)
        for number, (_, value, data) in enumerate(VALUES):
            assert await site.write(f"t{number}", value) == "verified"
            assert plc.send_request(f"get DB10 {10 * number} {len(data) // 2}") == data


@in_a_loop
async def test_all_areas_and_many_data_blocks_share_requests(plc, tmp_path):
    tags = {f"d{number}": {"at": f"DB{number}.DBB0"} for number in range(100, 130)}
    tags |= {"timer": {"at": "T0", **WRITE}, "counter": {"at": "Z0", **WRITE}, "lost": {"at": "DB99.DBB0"}}
    for number in range(100, 130):
        plc.send_request(f"add DB{number} 1")
        plc.send_request(f"set DB{number} 0 {number:02x}")
    plc.send_request("set T 0 1250")
    plc.send_request("set C 0 0042")
    requests = []
    async with proxy(plc.port, lambda request, answer: requests.append(request) or answer) as port:  # noqa: SIM117
        async with running(parts_of(tmp_path, tags, port)) as site:
            await site.shows(**{f"d{number}": number for number in range(100, 130)})
            await site.shows(timer=25_000, counter=42, lost=(None, "bad/no-such-address"))
            requests.clear()  # a new connection first asks whether each block exists
            for number in (1, 2):
                plc.send_request(f"set DB129 0 {number:02x}")
                await site.shows(d129=number)
            assert min(request[18] for request in requests if function_of(request) == 4) >= 10
            assert [await site.write("timer", 500), await site.write("counter", 999)] == ["verified"] * 2
    assert [plc.send_request(f"get {area} 0 2") for area in "TC"] == ["0050", "0999"]


@in_a_loop
async def test_inputs_outputs_flags_and_single_bit_write(plc, tmp_path):
    tags = {
        "lid": {"at": "%E 0.3"},
        "valve": {"at": "Q1.5", **WRITE},
        "count": {"at": "MD20", "type": "dint", "range": [0, 5]},
    }
    for line in ("set I 0 08", "set Q 1 c3", "set M 20 00000007"):
        plc.send_request(line)
    requests = []
    async with proxy(plc.port, lambda request, answer: requests.append(request) or answer) as port:  # noqa: SIM117
        async with running(parts_of(tmp_path, tags, port)) as site:
            await site.shows(lid=True, valve=False, count=(7, "uncertain/out-of-range"))
            assert await site.write("valve", True) == "verified"
    assert plc.send_request("get Q 1 1") == "e3"
    [write] = [request for request in requests if function_of(request) == 5]
    assert (
        write[19:].hex() == "120a10010001000082" + "00000d" + "0003000101"
    )  # one bit, at bit 13 of the outputs


@in_a_loop
async def test_numbers_of_odd_and_even_sizes_share_requests(plc, tmp_path):
    numbers = [row for row in VALUES if isinstance(row[1], int | float)] * 3
    tags = {
        f"t{n}": {"at": f"DB10.{500 + 10 * n}.0", "type": row[0], **WRITE} for n, row in enumerate(numbers)
    }
    tags["beyond"] = {"at": "DB10.DBW2000", "type": "int", **WRITE}
    requests = []
    async with proxy(plc.port, lambda request, answer: requests.append(request) or answer) as port:  # noqa: SIM117
        async with running(parts_of(tmp_path, tags, port)) as site:
            await site.shows(t0=0)
            values = {f"t{n}": value for n, (_, value, _) in enumerate(numbers)}
            assert await site.write_all(values) == ["verified"] * len(numbers)
            for n, (_, _, data) in enumerate(numbers):
                assert plc.send_request(f"get DB10 {500 + 10 * n} 10") == data.ljust(20, "0")
            results = await site.write_all({"t0": 1, "beyond": 2, "t1": 3})
    assert results == ["verified", "rejected DB10.2000.0: invalid address", "verified"]
    assert [request[18] for request in requests if function_of(request) == 5] == [20, 19, 3]


@in_a_loop
async def test_python_snap7s_server_which_writes_only_the_first_item_gets_all_values(tmp_path):
    server, memory, port = Server(log=False), bytearray(8), free_port()
    server.register_area(SrvArea.DB, 1, memory)
    server.start_to("127.0.0.1", port)
    try:
        tags = {f"t{n}": {"at": f"DB1.DBW{2 * n}", "type": "Int", "write": {}} for n in range(3)}
        async with running(parts_of(tmp_path, tags, port)) as site:
            await site.shows(t0=0)
            assert await site.write_all({"t0": 1, "t1": 2, "t2": 3}) == ["sent"] * 3
    finally:
        server.stop()
    assert memory.hex() == "0001000200030000"


@in_a_loop
async def test_missing_address_affects_only_its_tag_and_recovers(plc, tmp_path, monkeypatch):
    monkeypatch.setattr(driver, "REJECTED_RETRY_NS", 10**8)
    tags = {
        "last": {"at": "DB10.DBW1998", "type": "int"},
        "beyond": {"at": "DB10.DBW2000", "type": "int", **WRITE},
        "later": {"at": "DB11.DBB0"},
        "nan": {"at": "DB10.DBD1990", "type": "real"},
        "text": {"at": "DB10.1980.0", "type": "string[4]", **WRITE},
    }
    plc.send_request("set DB10 1980 0203414243 0000000000 7fc00000 00000000 002a")
    missing, invalid = (None, "bad/no-such-address"), (None, "bad/invalid")
    async with running(parts_of(tmp_path, tags, plc.port)) as site:
        await site.shows(last=42, beyond=missing, later=missing, nan=invalid, text=invalid)
        assert (
            site.reason
            == "DB10.2000.0: invalid address; check that the data block is long enough and not optimized"
        )
        assert await site.write("beyond", 1) == "rejected DB10.2000.0: invalid address"
        assert await site.write("text", "ABCD") == "rejected DB10.1980.0: found String[2], expected String[4]"
        assert await site.write("beyond", 40_000) == "rejected found 40000, which the type int cannot hold"
        assert (await site.write("beyond", 1, within_s=-1)).startswith("expired")
        plc.send_request("add DB11 2")
        await site.shows(later=0)
        wire = site.driver.report(0).wire
        assert wire.requests > wire.errors >= 3, "two addresses and a write were refused"


@in_a_loop
async def test_values_of_a_cpu_in_stop_are_not_good(plc, tmp_path, monkeypatch):
    monkeypatch.setattr(driver, "MODE_NS", 0)
    plc.send_request("set M 0 05")
    async with running(parts_of(tmp_path, {"step": {"at": "MB0"}}, plc.port)) as site:
        await site.shows(step=5)
        plc.send_request("mode 4")
        await site.shows(step=(5, "uncertain/stale"))
        assert site.reason == "the CPU is in STOP"
        plc.send_request("mode 8")
        await site.shows(step=5)


@in_a_loop
async def test_cpu_without_put_get_reports_remedy(plc, tmp_path):
    def refuse(request, response):
        rejection = b"\x03\x00\x00\x13" + response[4:13] + bytes.fromhex("000000008104")
        return rejection if function_of(request) == 4 else response

    async with (
        proxy(plc.port, refuse) as port,
        running(parts_of(tmp_path, {"step": {"at": "MB0"}}, port)) as site,
    ):
        await site.shows(step=(None, "bad/config-fault"))
        assert "allow PUT/GET access" in site.reason


@pytest.mark.parametrize(
    "spoil",
    [
        pytest.param(lambda _: b"", id="silent"),
        pytest.param(lambda _: b"HTTP/1.1 400 Bad Request\r\n\r\n", id="another protocol"),
        pytest.param(lambda answer: b"\x03\x00\x00\x13" + answer[4:13] + bytes(6), id="empty"),
        pytest.param(lambda answer: answer[:23] + b"\x00\x10" + answer[25:], id="wrong length"),
    ],
)
@in_a_loop
async def test_invalid_response_loses_connection_and_recovers(plc, tmp_path, spoil):
    plc.send_request("set M 0 05")
    is_spoiled = False

    def change(request, response):
        return spoil(response) if is_spoiled and function_of(request) == 4 else response

    tags, timeout = {"step": {"at": "MB0"}}, f"{min(scaled_timeout(0.2), 10):.1f}s"
    async with proxy(plc.port, change) as port, running(parts_of(tmp_path, tags, port, timeout)) as site:
        await site.shows(step=5)
        is_spoiled = True
        await site.shows(step=LOST)
        is_spoiled = False
        await site.shows(step=5)


@in_a_loop
async def test_write_without_response_is_unknown_and_not_retried(plc, tmp_path):
    writes = []

    def swallow(request, response):
        return writes.append(request) or b"" if function_of(request) == 5 else response

    plc.send_request("set M 1 00")
    tags, timeout = {"step": {"at": "MB1", **WRITE}}, f"{min(scaled_timeout(0.5), 10):.1f}s"
    async with proxy(plc.port, swallow) as port, running(parts_of(tmp_path, tags, port, timeout)) as site:
        await site.shows(step=0)
        assert (await site.write("step", 9)).startswith("unknown no response within")
        await site.shows(step=9)
    assert len(writes) == 1


@in_a_loop
async def test_find_tags_shows_a_block_and_the_flags_to_their_ends(plc, tmp_path):
    plc.send_request("add DB77 11")
    plc.send_request("set DB77 4 41abae14")
    link = {"driver": "s7", "host": f"127.0.0.1:{plc.port}", "slot": 2, "timeout": "30s"}
    async with browsing(site_of(tmp_path, link, {})) as browser:
        page = await read_page(browser, parameters={"db": 77})
        assert (page.total, page.nodes[2].candidates[4].value) == (6, 21.46)
        page = await read_page(browser, parameters={"area": "M", "view": "bits"})
        assert (page.total, page.nodes[2].candidates[1].keys) == (64, {"at": "M2.1", "type": "bool"})


@in_a_loop
async def test_a_download_rejects_writes_and_holds_the_end_of_a_pulse(plc, tmp_path):
    tags = {
        "done": {"at": "DB20.DBW0", "type": "Int", "write": {}},
        "horn": {"at": "DB20.DBX2.1", "write": {"pulse": "1h"}},
    }
    expect = {"layout": {"at": "DB20.DBW4", "values": [4711]}}
    plc.send_request("add DB20 10")
    plc.send_request("set DB20 0 0007 0100 1267")
    store = StoredPulses(AtomicFile(RealFileSystem(), tmp_path / "pulses"), asyncio.to_thread)
    async with running(parts_of(tmp_path, tags, plc.port, expect=expect)) as site:
        site.driver.store_pulses_in(store)
        await site.shows(done=7, horn=False)
        assert await site.write("horn", True) == "sent"
        assert plc.send_request("get DB20 0 6") == "000703001267"
        plc.send_request("set DB20 0 003c ffff 0007 0300 1267")
        assert (await site.write("done", 8)).endswith("found 7 at DB20.4.0, expected 4711")
        ending = asyncio.create_task(site.driver.end_pulses())
        await site.shows(done=(None, "bad/config-fault"))
        async with asyncio.timeout(scaled_timeout(10)):
            while [component.name for component in store.components()] != [HELD_PULSES]:  # noqa: ASYNC110 - no event
                await asyncio.sleep(0.01)
        assert plc.send_request("get DB20 0 10") == "003cffff000703001267"
        plc.send_request("set DB20 0 0007 0300 1267")
        await ending
        await site.shows(done=7, horn=False)
        assert (plc.send_request("get DB20 0 6"), list(store.components())) == ("000701001267", [])


@in_a_loop
async def test_a_block_with_a_new_length_is_uncertain_and_takes_no_write(plc, tmp_path):
    plc.send_request("add DB77 6")
    tags = {"speed": {"at": "DB77.DBW2", "type": "Int", "write": {}}, "flag": {"at": "M63.7"}}
    async with running(parts_of(tmp_path, tags, plc.port)) as site:
        await site.shows(speed=0)
        plc.send_request("add DB77 300")
        assert (await site.write("speed", 7)).startswith("rejected DB77 has changed its length from 6 to 300")
        await site.shows(speed=(0, "uncertain/config-fault"), flag=False)
        assert plc.send_request("get DB77 2 2") == "0000"
        [doubt] = site.driver.address_doubts()
        doubt.confirm()
        assert await site.write("speed", 7) == "sent"
        await site.shows(speed=7)
