"""Instruments with prompts and checksums, and those that close the connection."""

import asyncio
import contextlib

import pytest

from gateway.core import quality as q
from tests.aio.memory import Network
from tests.drivers.http.http_rig import running
from tests.support.virtual_time import run

LOST = (None, q.BAD | q.COMM_LOST)
PLAIN = {"tags": {"v": {}}}
POLLED = {"d": PLAIN | {"request": "SI\r\n"}}
SHARED = {
    name: {"request": name, "columns": ["id", "v"], "where": {"id": name}, "tags": {"v": {"at": "v"}}}
    for name in "ab"
}


@contextlib.asynccontextmanager
async def instrument(folder, devices, respond=None, scan="1s", **link):
    network = Network(respond)
    network.install()
    link |= {"driver": "text", "host": "127.0.0.1:4001"}
    async with running(folder, link, devices, scan={"normal": scan}) as (_, disk, report):
        yield network, disk, report


def respond_and_close(wire, request):
    if len(wire.sent) == 1:
        wire.feed_later(request + b",7\r\n", 0.01)
        asyncio.get_running_loop().call_later(0.02, wire.close_by_peer)


@pytest.mark.parametrize(
    ("prompt", "scan_s", "link"),
    [(b">", 5, {}), (b">", 1, {}), (b"> ", 0.1, {}), (b"scpi> ", 5, {}), (b">", 5, {"delimiter": "\r"})],
)
def test_a_prompt_is_only_counted(tmp_path, prompt, scan_s, link):
    def respond(wire, _request):
        wire.feed_later(b"12.5\r\n", 0.01)
        wire.feed_later(prompt, 0.02)

    async def main():
        async with instrument(tmp_path, POLLED, respond, f"{scan_s * 1000:.0f}ms", **link) as parts:
            _, disk, report = parts
            await asyncio.sleep(0.25 + 3.5 * scan_s)
            assert disk.history("d/v") == [(12.5, q.GOOD)] * 4
            assert (report().counters, report().warning) == ({"bytes between lines": 3 * len(prompt)}, "")

    run(main())


@pytest.mark.parametrize("head", [b"1", b"-", b">1"])
@pytest.mark.parametrize("scan", ["1s", "5s"])
def test_a_request_does_not_make_the_rest_of_a_line_good(tmp_path, head, scan):
    def respond(wire, _request):
        wire.feed(b"7\r\n" + head if len(wire.sent) == 1 else b"2.5\r\n" if len(wire.sent) == 2 else b"")

    async def main():
        async with instrument(tmp_path, POLLED, respond, scan) as (_, disk, _):
            await asyncio.sleep(6)
            assert disk.history("d/v")[1] != (2.5, q.GOOD)

    run(main())


@pytest.mark.parametrize("pause_s", [0.1, 2.5])
def test_any_checksum_may_follow_a_line(tmp_path, pause_s):
    """Toledo continuous output: STX, 3 status bytes, weight, tare, CR, checksum (WILDCAT manual, app. 2)."""
    scale = {"d": {"pattern": r"...(\d{6})\d{6}", "tags": {"v": {"at": "1"}}}}

    async def main():
        async with instrument(tmp_path, scale, start="\x02") as (network, disk, report):
            for checksum in range(128):
                network.wire.feed(b"\x02,0 000125000000\r" + bytes([checksum]))
                await asyncio.sleep(pause_s)
            assert disk.history("d/v") == [(125, q.GOOD)] * 128
            assert (list(report().counters), report().warning) == (["bytes between lines"], "")

    run(main())


@pytest.mark.parametrize("data", [b"5\r", b"\x025", b"\x025\x026\r", b"<12.5 kg;"])
def test_a_line_without_its_start_or_end_is_still_reported(tmp_path, data):
    async def main():
        async with instrument(tmp_path, {"d": PLAIN}, start="\x02") as (network, _, report):
            network.wire.feed(data)
            await asyncio.sleep(3)
            assert report().counters == {"lines dropped": 1}

    run(main())


@pytest.mark.parametrize("names", ["a", "ab"])
@pytest.mark.parametrize(("scan_ms", "aligned"), [(1000, False), (100, True)])
def test_a_device_may_close_after_each_response(tmp_path, caplog, names, scan_ms, aligned):
    async def main():
        devices, scan = {name: SHARED[name] for name in names}, f"{scan_ms}ms"
        async with instrument(tmp_path, devices, respond_and_close, scan, aligned=aligned) as parts:
            network, disk, report = parts
            for _ in range(200):
                await asyncio.sleep(scan_ms / 10_000)
                assert report().is_up
            for name in names:
                assert set(disk.history(f"{name}/v")) == {(7, q.GOOD)}
                assert len(disk.history(f"{name}/v")) >= 18  # of 20; the first request waits 0.25 s
            assert not [record for record in caplog.records if record.levelname == "WARNING"]
            network.is_listening = False
            await asyncio.sleep(2)
            assert (disk.last("a/v"), report().is_up) == (LOST, False)

    run(main())


@pytest.mark.parametrize("response", [b"", b"a,1", b"ERROR\r\n"])
def test_closing_without_a_readable_response_is_a_failure(tmp_path, response):
    requests = []

    def respond(wire, request):
        requests.append(request)
        wire.feed(b"a,7\r\n" if len(requests) == 1 else response)
        asyncio.get_running_loop().call_later(0.01, wire.close_by_peer)

    async def main():
        async with instrument(tmp_path, {"a": SHARED["a"]}, respond, "10s") as (_, disk, _):
            await asyncio.sleep(15)
            assert disk.history("a/v") == [(7, q.GOOD), LOST]
            assert len(requests) <= 3

    run(main())


@pytest.mark.parametrize(
    ("request_text", "response", "link"),
    [
        ("SI", b"12.5\r\n", {}),
        ("\x1bP", b"\r\n12.5\r\n", {}),
        ("12.5", b"12.5\r\n", {}),  # the response equals the request
        ("?", b"12.5\r\n", {}),  # the request looks like a prompt
        ("SI\r\n", b"12.5\r\n", {}),
        ("SI\r\n", b"12.5>", {"delimiter": ">"}),
        ("S\rS", b"12.5\r", {}),
        ("WEIGHT", b"\x0212.5\r", {"start": "\x02"}),
    ],
)
@pytest.mark.parametrize("step_s", [0, 0.01])
def test_a_declared_echo_is_no_part_of_the_response(tmp_path, request_text, response, link, step_s):
    def respond(wire, request):
        if not step_s:
            wire.feed(request + response)
        for position, byte in enumerate(request + response if step_s else b""):
            wire.feed_later(bytes([byte]), position * step_s)

    async def main():
        devices = {"d": PLAIN | {"request": request_text}}
        async with instrument(tmp_path, devices, respond, echo=True, **link) as (_, disk, report):
            await asyncio.sleep(3)
            assert (disk.history("d/v"), report().warning) == ([(12.5, q.GOOD)] * 3, "")

    run(main())


def test_an_echo_without_a_response_does_not_spoil_the_next_one(tmp_path):
    def respond(wire, request):
        wire.feed(request + (b"" if len(wire.sent) == 1 else b"7\r\n"))

    async def main():
        devices = {"d": PLAIN | {"request": "01"}}
        async with instrument(tmp_path, devices, respond, "5s", echo=True) as (_, disk, report):
            await asyncio.sleep(6)
            assert (disk.history("d/v"), report().warning) == ([LOST, (7, q.GOOD)], "")

    run(main())


@pytest.mark.parametrize(
    ("line", "kind", "expected"),
    [
        (b"-   1.25", "float", (-1.25, q.GOOD)),
        (b"+ 12", "int", (12, q.GOOD)),
        (b"- 12", "string", ("- 12", q.GOOD)),
        (b"- - 12", "float", (None, q.BAD | q.INVALID)),
        (b"- 1 2", "float", (None, q.BAD | q.INVALID)),
    ],
)
def test_a_whole_line_may_have_spaces_after_its_sign(tmp_path, line, kind, expected):
    async def main():
        async with instrument(tmp_path, {"d": {"tags": {"v": {"type": kind}}}}) as (network, disk, _):
            await asyncio.sleep(1)
            network.wire.feed(line + b"\r\n")
            await asyncio.sleep(1)
            assert disk.last("d/v") == expected

    run(main())
