"""Polling, against a scripted server."""

import asyncio
import gzip

import pytest

from gateway.aio.http.client_session import ClientSession
from gateway.core import quality as q
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.advice.security_warnings import security_warnings
from gateway.pipeline.plan.compiled import compile_site
from tests.drivers.http.http_rig import TOKEN, WEBHOOK, in_virtual_time, load_site, reasons, running
from tests.drivers.http.scripted_server import response, server
from tests.support.declared_limits import reaches

LOST, MISSING = (None, q.BAD | q.COMM_LOST), (None, q.BAD | q.NO_SUCH_ADDRESS)
TAGS = {"tags": {"v": {"at": "v"}}}


def test_devices_share_a_request_and_select_their_records(tmp_path):
    records = [{"id": 1, "v": 1.5}, {"id": "2", "v": "x"}, {"id": 3}, {"id": 4, "v": 1}, {"id": 4, "v": 2}]
    responses = {"/api/all": response({"data": records}), "/api/k%C3%BChl/plain": response(b"21.5\n")}
    devices = {
        f"d{n}": {"path": "all?n=5", "records": "data", "where": {"id": n}, **TAGS} for n in range(1, 6)
    }
    devices["plain"] = {"path": "/kühl/{device}", "tags": {"v": {}}}

    async def main():
        async with (
            server(responses) as (url, heads),
            running(tmp_path, {"url": f"{url}/api/?key=k"}, devices) as (_, disk, report),
        ):
            await asyncio.sleep(3)
            assert [disk.last(f"{name}/v") for name in devices] == [
                (1.5, q.GOOD), (None, q.BAD | q.INVALID), MISSING, (None, q.BAD | q.CONFIG_FAULT),
                MISSING, (21.5, q.GOOD),
            ]  # fmt: skip
            shared = [head for head in heads if head.startswith("GET /api/all?key=k&n=5 ")]
            assert len(shared) == len(disk.history("d1/v")) == len(heads) / 2
            assert "found 2 records" in reasons(report())["d4"]
            assert reasons(report())["d2"].startswith("v: found")

    in_virtual_time(main)


def test_a_field_that_disappears_is_bad_at_once(tmp_path):
    responses = {"/": response([{"a": 1, "b": 2}])}
    devices = {"d": {"tags": {"a": {"at": "[0].a"}, "b": {"at": "[0].b"}}}}

    async def main():
        async with (
            server(responses) as (url, _),
            running(tmp_path, {"url": url}, devices) as (_, disk, report),
        ):
            await asyncio.sleep(2)
            responses["/"] = response([{"a": 3}])
            await asyncio.sleep(1)
            assert (disk.last("d/a"), disk.last("d/b")) == ((3, q.GOOD), MISSING)
            assert reasons(report())["d"] == "b: the response has no field [0].b"

    in_virtual_time(main)


def test_dead_paths_do_not_delay_a_working_one(tmp_path):
    devices = {name: {"path": "{device}", **TAGS} for name in ("a", "b", "c", "d", "e", "ok")}

    async def main():
        async with (
            server({"/ok": response({"v": 1})}) as (url, _),
            running(tmp_path, {"url": url}, devices) as (driver, disk, report),
        ):
            await asyncio.sleep(12)
            before = len(disk.history("ok/v"))
            await asyncio.sleep(60)
            assert len(disk.history("ok/v")) - before == 60
            assert disk.history("a/v") == [LOST]
            assert [name for name in devices if not driver.offline_reason(name)] == ["ok"]
            assert report().is_up

    in_virtual_time(main)


@pytest.mark.slow
@reaches("drivers.http.fetching.RETRY_AFTER_S_MAX")
@pytest.mark.parametrize(("requested_s", "waited_s"), [(120, 120), (86_400, 3600)])
def test_retry_after_is_obeyed(tmp_path, requested_s, waited_s):
    responses = {"/": response({}, 429, f"Retry-After: {requested_s}\r\n")}

    async def main():
        async with (
            server(responses) as (url, heads),
            running(tmp_path, {"url": url}, {"d": TAGS}) as (_, disk, report),
        ):
            await asyncio.sleep(waited_s - 1)
            assert (len(heads), disk.last("d/v")) == (1, LOST)
            assert f"waiting {waited_s} s" in report().reason
            responses["/"] = response({"v": 1})
            await asyncio.sleep(3)
            assert disk.last("d/v") == (1, q.GOOD)

    in_virtual_time(main)


GZIP = "Content-Encoding: gzip\r\n"


@pytest.mark.parametrize(
    ("sent", "reason"),
    [
        (response(b"<html>"), "found invalid JSON"),
        (response({"v": 1}, 404), "found 404 Not Found, expected 200 OK: check `url`"),
        (response({"v": 1}, 302, "Location: /other\r\n"), "redirects are not followed"),
        (response({}, 401, "WWW-Authenticate: Digest realm=x\r\n"), "Digest"),
        (response(bytes(2001)), "exceeds the limit of 2000 bytes"),
        (response(gzip.compress(bytes(2001)), headers=GZIP), "at most 2000 bytes"),
        (response(gzip.compress(b'{"v": 1}')[:-1], headers=GZIP), "damaged"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_an_unusable_response_is_reported_without_the_query(tmp_path, sent, reason):
    responses = {"/": sent}

    async def main():
        async with server(responses) as (url, _):
            link = {"url": f"{url}?key=secret", "max_message": "2kB"}
            async with running(tmp_path, link, {"d": TAGS}) as (_, disk, report):
                await asyncio.sleep(1.5)
                assert disk.history("d/v") == [LOST]
                assert not report().is_up
                assert reason in report().reason
                assert "secret" not in report().reason + report().address
                responses["/"] = response(gzip.compress(b'{"v": 1}'), headers=GZIP)
                await asyncio.sleep(1)
                assert disk.last("d/v") == (1, q.GOOD)

    in_virtual_time(main)


@pytest.mark.parametrize(
    ("login", "header"),
    [
        ({"token_file": "token"}, "Bearer renewed"),
        ({"username": "u", "password_file": "token"}, "Basic dTpyZW5ld2Vk"),
    ],
)
def test_a_renewed_secret_is_used_after_a_rejection(tmp_path, login, header):
    async def main():
        async with (
            server({"/": response({}, 401)}) as (url, heads),
            running(tmp_path, {"url": url, **login}, {"d": TAGS}),
        ):
            (tmp_path / "token").write_text("renewed\n")
            await asyncio.sleep(40)
            assert header not in heads[0]
            assert f"Authorization: {header}\r\n" in heads[-1]

    in_virtual_time(main)


@pytest.mark.parametrize(
    ("link", "device", "message"),
    [
        ({}, {}, "neither url nor listen"),
        ({"url": "http://127.0.0.1", **WEBHOOK}, {}, "both url and listen"),
        ({"listen": "127.0.0.1:0"}, {}, "anyone could send values"),
        ({**WEBHOOK, "token_file": "short"}, {}, "a token of 3 characters"),
        ({**WEBHOOK, "timeout": "1s"}, {}, "timeout with listen"),
        ({"url": "http://127.0.0.1", "max_rate": 5}, {}, "max_rate with url"),
        (WEBHOOK, {"path": "/a?b"}, "a query in a webhook's path"),
        (WEBHOOK, {"path": "http://127.0.0.1/a"}, "only a path"),
        (WEBHOOK, {"where": {"id": []}}, "an empty list"),
        (WEBHOOK, {"tags": {"v": {"at": "v", "write": {}}}}, "only reads"),
    ],
)
def test_configuration_errors(tmp_path, link, device, message):
    (tmp_path / "short").touch(0o600)
    (tmp_path / "short").write_text("abc")
    with pytest.raises(ConfigError, match=message):
        compile_site(load_site(tmp_path, link, {"d": TAGS | device}))


def test_check_warns_about_an_unencrypted_webhook(tmp_path):
    (warning,) = security_warnings(load_site(tmp_path, WEBHOOK | {"listen": "0.0.0.0:8090"}, {}))
    assert "unencrypted" in warning.found
    assert TOKEN not in warning.found
    assert not list(security_warnings(load_site(tmp_path, WEBHOOK, {})))


@pytest.mark.slow
@pytest.mark.parametrize("headers", ["", "Connection: close\r\n"])
@pytest.mark.parametrize("padding", [b"\r\n", b"\n\0"])
def test_a_response_that_is_followed_by_a_line_end_is_used(tmp_path, headers, padding):
    async def main():
        async with (
            server({"/": response({"v": 1}, headers=headers) + padding}) as (url, heads),
            running(tmp_path, {"url": url}, {"d": TAGS}) as (_, disk, _),
        ):
            await asyncio.sleep(35)
            assert len(heads) > 2
            assert disk.history("d/v") == [(1, q.GOOD)] * len(heads)

    in_virtual_time(main)


def test_a_line_end_that_arrives_after_the_next_request_is_skipped():
    session, answer = ClientSession(body_bytes_max=100), response(b"1")
    session.request("GET", "/", [("Host", "localhost")], b"")
    session.receive(answer, 0)
    session.request("GET", "/", [("Host", "localhost")], b"")
    assert session.receive(b"\r\n", 0) == []
    assert [one.body for one in session.receive(answer, 0)] == [b"1"]
    assert not session.is_ready


def test_a_body_that_its_length_cuts_short_is_not_a_value(tmp_path):
    async def main():
        async with (
            server({"/": response(b"21") + b"5"}) as (url, _),
            running(tmp_path, {"url": url}, {"d": {"tags": {"v": {}}}}) as (_, disk, report),
        ):
            await asyncio.sleep(35)
            assert set(disk.history("d/v")) == {LOST}
            assert "Content-Length" in reasons(report())["d"]

    in_virtual_time(main)


@pytest.mark.parametrize("silent", [["/a"], ["/a", "/b", "/c"]])
def test_slowly_scanned_devices_follow_their_path_and_the_server_at_once(tmp_path, silent):
    working = dict.fromkeys(["/a", "/b", "/c"], response({"v": 1}))
    responses = dict(working)
    devices = {name: {"path": f"/{name}", "tags": {"v": {"at": "v", "scan": "rare"}}} for name in "abc"}
    devices["quick"] = {"path": "/a", **TAGS}

    async def main():
        async with (
            server(responses) as (url, _),
            running(
                tmp_path, {"url": url, "timeout": "1s"}, devices, scan={"normal": "1s", "rare": "1h"}
            ) as (_, disk, _),
        ):
            await asyncio.sleep(3)
            responses.update(dict.fromkeys(silent, b""))
            await asyncio.sleep(10)
            assert [f"/{name}" for name in "abc" if disk.last(f"{name}/v") == LOST] == silent
            responses.update(working)
            await asyncio.sleep(60)
            assert {disk.last(f"{name}/v") for name in devices} == {(1, q.GOOD)}

    in_virtual_time(main)


def test_a_response_that_follows_the_failure_of_all_other_paths_restores_the_link(tmp_path):
    responses = dict.fromkeys(["/a", "/late"], response({"v": 1}))
    devices = {
        "a": {"path": "/a", **TAGS},
        "late": {"path": "/late", "tags": {"v": {"at": "v", "scan": "rare"}}},
    }

    async def main():
        async with (
            server(responses) as (url, _),
            running(tmp_path, {"url": url}, devices, scan={"normal": "1s", "rare": "1h"}) as (_, disk, _),
        ):
            await asyncio.sleep(0.5)
            responses["/a"] = response(b"", 500)
            await asyncio.sleep(15)
            assert (disk.last("a/v"), disk.last("late/v")) == (LOST, (1, q.GOOD))

    in_virtual_time(main)
