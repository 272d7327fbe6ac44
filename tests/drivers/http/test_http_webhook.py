"""Webhooks, against a client that writes its requests by hand."""

import asyncio
import base64
import gzip
import time
from urllib.parse import quote

import pytest

from driver_conformance.packet_loss import PacketLoss
from drivers.http import retries
from gateway.aio.tls import verifying_context
from gateway.core import quality as q
from gateway.core.batch import Recurrence
from gateway.kit.messages import selection
from gateway.pipeline.flow.streams.receipts import COMMITTED
from gateway.pipeline.plan.compiled import compile_site
from tests.drivers.http.http_rig import TOKEN, WEBHOOK, in_virtual_time, load_site, reasons, running
from tests.drivers.http.webhook_sender import BEARER, connected, read_response, request, send
from tests.support.certificates import Authority
from tests.support.declared_limits import reaches

TANK = {"tank": {"tags": {"level": {"at": "level", "deadband": 0.1}, "flow": {"at": "flow"}}}}


@reaches("drivers.http.webhook.COMMIT_TIMEOUT_S")
def test_the_response_waits_for_the_disk(tmp_path):
    async def main():
        async with running(tmp_path, WEBHOOK, TANK) as (driver, disk, _):
            disk.is_stalled = True
            assert (await send(driver, request({"level": 1})))[0] == 503
            disk.put = lambda _batch: COMMITTED  # as the hub does for a value that it does not report
            retry = asyncio.create_task(send(driver, request({"level": 1})))  # within the deadband
            await asyncio.sleep(10)
            assert not retry.done()
            del disk.put
            disk.commit()
            assert await retry == (200, {"stored": 1, "ignored": 0})
            disk.is_full = True
            assert (await send(driver, request({"level": 2})))[0] == 503
            disk.is_full = False
            assert (await send(driver, request({"level": 2})))[0] == 200
            assert disk.history("tank/level") == [(1, q.GOOD), (2, q.GOOD)]

    in_virtual_time(main)


@pytest.mark.parametrize(
    ("line", "headers", "status"),
    [
        ("PUT /t%61nk/?event=up", f"X-Api-Key: {TOKEN}\r\n", 200),
        (f"POST /tank?a=b&token={quote(TOKEN)}", "", 200),
        ("POST /tank", f"Authorization: Basic {base64.b64encode(f'u:{TOKEN}'.encode()).decode()}\r\n", 200),
        ("POST /tank", "", 401),
        ("POST /other", "", 401),
        ("POST /tank", f"Authorization: Bearer {TOKEN[:-1]}\r\n", 401),
        ("POST /tank", "Authorization: Basic ü\r\n", 401),
        ("POST /other", BEARER, 404),
        ("GET /tank", BEARER, 405),
    ],
)
def test_token_path_and_method(tmp_path, line, headers, status):
    async def main():
        async with running(tmp_path, WEBHOOK, TANK) as (driver, disk, report):
            assert (await send(driver, request({"level": 1}, line, headers)))[0] == status
            assert bool(disk.batches) == (status == 200) != bool(report().warning)

    in_virtual_time(main)


def test_records_are_assigned_by_a_field_of_the_record_or_the_body(tmp_path):
    tags = {"records": "data", "tags": {"v": {"at": "v"}}}
    devices = {"a": {"where": {"id": 1, "site": "x"}, **tags}, "b": {"where": {"id": [2, 3]}, **tags}}
    data = [{"id": 1, "v": 1}, {"id": "2", "v": 2}, {"id": 9, "v": 9}, 7, {"id": 3.0, "v": 3}, {"id": 1}]

    async def main():
        async with running(tmp_path, WEBHOOK, devices) as (driver, disk, _):
            response = await send(driver, request({"site": "x", "data": data}, "POST /"))
            assert response == (200, {"stored": 3, "ignored": 3})
            response = await send(driver, request({"site": "y", "data": data[:1]}, "POST /"))
            assert response == await send(driver, request({}, "POST /")) == (200, {"stored": 0, "ignored": 1})
            assert disk.history("a/v") == [(1, q.GOOD)]
            assert disk.history("b/v") == [(2, q.GOOD), (3, q.GOOD)]

    in_virtual_time(main)


def test_no_scan_period_makes_a_webhook_stale(tmp_path):
    """The status, servers, alarms and calculated tags derive a deadline from a layout's scan class."""
    site = load_site(tmp_path, WEBHOOK, TANK)
    (layout,) = compile_site(site).links["web"].layouts
    assert layout.scan not in site.scans


def test_a_silent_sender_is_stale_after_an_hour(tmp_path):
    async def main():
        async with running(tmp_path, WEBHOOK, TANK) as (driver, disk, report):
            assert reasons(report()) == {"tank": "waiting for a request"}
            await send(driver, request([{"level": 1, "flow": 1}, {"level": 2}]))
            await asyncio.sleep(3590)
            assert (disk.last("tank/level"), disk.last("tank/flow")) == ((2, q.GOOD), (1, q.GOOD))
            await asyncio.sleep(20)
            assert disk.last("tank/level") == (None, q.BAD | q.STALE)
            assert reasons(report()) == {"tank": "no values within `stale_after`"}

    in_virtual_time(main)


@reaches(
    "drivers.http.models.MESSAGE_BYTES_MAX",
    "gateway.kit.messages.selection.RECORDS_MAX",
    "drivers.http.server_connection.HEADER_BYTES_MAX",
)
def test_bad_requests_store_nothing_and_do_not_block_the_next(tmp_path):
    chunked = f"POST /tank HTTP/1.1\r\nHost: g\r\n{BEARER}Transfer-Encoding: chunked\r\n\r\n".encode()
    compressed = BEARER + "Content-Encoding: gzip\r\n"
    cases = [
        (request(b'{"level": 1'), 400),
        (request(b"[" * 100 + b"]" * 100), 400),
        (b"\x16\x03\x01\r\n\r\n", 400),
        (request(bytes(1_000_001))[:500], 413),
        (chunked + b"f4241\r\n" + bytes(1_000_001), 413),
        (request(gzip.compress(bytes(1_000_001)), headers=compressed), 413),
        (request([{"level": 1}] + [0] * selection.RECORDS_MAX), 413),
        (request({}, headers=f"{BEARER}X: {'x' * 33_000}\r\n"), 431),
    ]

    async def main():
        async with running(tmp_path, WEBHOOK, TANK) as (driver, disk, report):
            for data, status in cases:
                found, body = await send(driver, data)
                assert found == status
                assert body["error"] in report().warning
            assert not disk.batches
            assert (await send(driver, request(gzip.compress(b'{"level": 1}'), headers=compressed)))[0] == 200
            assert report().wire.errors == len(cases)

    in_virtual_time(main)


@reaches("drivers.http.models.RATE_MAX")
def test_the_rate_is_limited(tmp_path):
    async def main():
        async with running(tmp_path, WEBHOOK | {"max_rate": 3}, TANK) as (driver, _, _):
            assert [(await send(driver, request({})))[0] for _ in range(4)] == [200, 200, 200, 429]
            await asyncio.sleep(1)
            assert (await send(driver, request({})))[0] == 200

    in_virtual_time(main)


@reaches("drivers.http.server_connection.REQUEST_TIMEOUT_NS")
def test_pipelining_continue_half_close_and_a_slow_client(tmp_path):
    async def main():
        async with running(tmp_path, WEBHOOK, TANK) as (driver, disk, _):
            async with connected(driver) as (reader, writer):
                writer.write(request({"flow": 1}) + request({"flow": 2}))
                assert [(await read_response(reader))[0] for _ in range(2)] == [200, 200]
                head, _, body = request({"flow": 3}, headers=BEARER + "Expect: 100-continue\r\n").partition(
                    b"{"
                )
                writer.write(head)
                assert b" 100 " in await reader.readuntil(b"\r\n\r\n")
                disk.is_stalled = True
                writer.write(b"{" + body)
                writer.write_eof()
                await asyncio.sleep(1)
                disk.commit()
                assert (await read_response(reader))[0] == 200
                assert await reader.read() == b""
            assert [value for value, _ in disk.history("tank/flow")] == [1, 2, 3]
            async with connected(driver) as (reader, writer), asyncio.timeout(61):
                writer.write(request({"flow": 4})[:-1])
                assert await reader.read() == b""

    in_virtual_time(main)


def test_tls_with_a_client_certificate(tmp_path):
    authority = Authority(tmp_path, "ca")
    cert, key = authority.issue("gateway")
    link = {"listen": "127.0.0.1:0", "ca": str(authority.file), "cert": str(cert), "key_file": str(key)}

    async def main():
        async with running(tmp_path, link, TANK) as (driver, disk, _):
            tls = verifying_context(file=authority.file)
            with pytest.raises((OSError, asyncio.IncompleteReadError)):
                await send(driver, request({"level": 1}, headers=""), tls)
            tls.load_cert_chain(*authority.issue("sender"))
            assert (await send(driver, request({"level": 2}, headers=""), tls))[0] == 200
            assert disk.history("tank/level") == [(2, q.GOOD)]

    in_virtual_time(main)


def test_a_records_path_that_no_body_has_is_reported(tmp_path):
    device = {"path": "/", "tags": {"v": {"at": "v"}}}
    devices = {"right": {"records": "data", **device}, "typo": {"records": "dta", **device}}

    async def main():
        async with running(tmp_path, WEBHOOK, devices) as (driver, disk, report):
            for body in ({"event": "join"}, {"data": [{"v": 1}]}, {"event": "join"}):
                await send(driver, request(body, "POST /"))
            assert [(one.state, one.reason) for one in report().devices] == [
                ("ok", ""),
                ("degraded", "no message so far has the field dta; check `records`"),
            ]
            await asyncio.sleep(3610)
            assert disk.last("typo/v") == (None, q.BAD | q.NO_SUCH_ADDRESS)

    in_virtual_time(main)


@reaches("drivers.http.retries.REMEMBERED_MAX")
def test_a_retry_with_an_idempotency_key_continues_after_the_stored_records(tmp_path, monkeypatch):
    monkeypatch.setattr(retries, "REMEMBERED_MAX", 2)

    async def main():
        async with running(tmp_path, WEBHOOK, TANK) as (driver, disk, _):

            async def post(key, *flows):
                headers = f"{BEARER}Idempotency-Key: {key}\r\n"
                return await send(driver, request([{"flow": flow} for flow in flows], headers=headers))

            disk.is_blocked = lambda: len(disk.batches) == 2
            assert (await post("a", 1, 1, 2))[0] == 503
            del disk.is_blocked
            for _ in range(2):
                assert await post("a", 1, 1, 2) == (200, {"stored": 3, "ignored": 0})
            assert [flow for flow, _ in disk.history("tank/flow")] == [1, 1, 2]
            await post("b", 1, 1, 2)
            await post("a", 3)
            await post("a", 1, 1, 2)  # it is no longer remembered
            assert [flow for flow, _ in disk.history("tank/flow")] == [1, 1, 2, 1, 1, 2, 3, 1, 1, 2]

    in_virtual_time(main)


@pytest.mark.parametrize("connection", ["keep-alive", "close"])
def test_a_retry_is_marked_if_the_network_has_lost_the_response(tmp_path, connection):
    data = request({"flow": 1}, headers=f"{BEARER}Connection: {connection}\r\n")

    async def main():
        async with running(tmp_path, WEBHOOK, TANK) as (driver, disk, _):
            async with connected(driver) as (reader, writer):
                writer.write(data)
                await read_response(reader)
                assert connection == "keep-alive" or not await reader.read()
            async with connected(driver) as (_, writer):
                loss = PacketLoss(writer)
                writer.write(data)
                async with asyncio.timeout(30):
                    while len(disk.batches) < 2 or driver._lost._watches:
                        time.sleep(0.02)  # noqa: ASYNC251 - the kernel's time is real
                        await asyncio.sleep(0.02)
                loss.end()
            for _ in range(2):
                await send(driver, data)
            qualities = [batch.quality_column()[0] for batch in disk.batches]
            assert qualities == [q.GOOD, q.GOOD, q.as_possible_repeat(q.GOOD), q.GOOD]

    in_virtual_time(main)


def test_readings_are_marked_if_their_body_is_known_or_they_precede_the_start(tmp_path):
    async def main():
        async with running(tmp_path, WEBHOOK, {"tank": {**TANK["tank"], "time": "t"}}) as (driver, disk, _):
            now_s = driver._clock.wall_ns() // 10**9 + 1
            for times in ([now_s], [now_s], [now_s + 1], [now_s - 9, now_s - 9]):
                await send(driver, request([{"flow": 1, "t": at_s} for at_s in times]))
            marked = [batch.recurrence is Recurrence.PAST for batch in disk.batches]
            assert marked == [False, True, False, True, False]

    in_virtual_time(main)
